"""`etcd-ctl top` in tmux and in a pipe."""
import json
import re
import subprocess

import harness
from cluster import QUICK_ELECTIONS, Cluster, upstream
from harness import DEADLINE_S, Member, expect, expect_in, until
from ports import free_port
from tested import tested

PATIENT = f"--command-timeout={DEADLINE_S}s"


class Terminal:
    """An interactive shell in a tmux server of its own, which ends with the case."""

    def __init__(self, folder):
        self.folder = folder
        # Unlike bash with readline, this shell does not repair the terminal after a command.
        self.tmux("new-session", "-d", "-x", "120", "-y", "24", "-c", folder,
                  "env", "LC_ALL=C.UTF-8", "PS1=prompt> ", "ENV=", "sh", "-i")
        harness.RUNNING.append(self)
        self.wait_for("prompt>")

    def tmux(self, *arguments):
        command = ["tmux", "-u", "-f", "/dev/null", "-S", f"{self.folder}/tmux", *arguments]
        return subprocess.run(command, capture_output=True, encoding="utf-8", check=True).stdout

    def kill(self):
        harness.RUNNING.remove(self)
        self.tmux("kill-server")

    def type(self, *keys):
        self.tmux("send-keys", *keys)

    def screen(self):
        return self.tmux("capture-pane", "-p")

    def wait_for(self, pattern):
        try:
            until(lambda: re.search(pattern, self.screen(), re.M), pattern, pause_s=0.05)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.screen()}") from None

    def resize(self, columns, rows):
        self.tmux("resize-window", "-x", str(columns), "-y", str(rows))

    def modes(self):
        return self.tmux("display", "-p", "#{alternate_on} #{cursor_flag} #{wrap_flag}").strip()

    def settings(self, label):
        """Returns the terminal's settings, and the exit code of the last command."""
        self.type(f'echo "{label}=$? $(stty -g | cksum)."', "Enter")
        pattern = rf"{label}=(\d+) (\d+ \d+)\."
        self.wait_for(pattern)
        return re.search(pattern, self.screen()).groups()

    def expect_restored(self, label, code, settings):
        until(lambda: self.modes() == "0 1 1", "the main screen, with cursor and wrapping")
        expect(self.settings(label), (code, settings))


def survives_a_death_and_a_resize(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    terminal = Terminal(folder)
    settings = terminal.settings("before")[1]
    # top exits with 2 if its first sample times out, as it can on a busy machine.
    top = f"etcd-ctl top --interval 50ms --command-timeout 300ms --endpoints {cluster[0].endpoint}"
    terminal.type(f"while {top}; s=$?; [ $s = 2 ]; do :; done; (exit $s)", "Enter")
    terminal.wait_for(r"3 of 3 up")
    terminal.wait_for(r"^m\d +leader +\d+ +\d+ +[\d.]+ms .* \d+ kB +\S*127")
    terminal.wait_for(r"^m3 .*[▁-█]{3}")
    expect(terminal.modes(), "1 0 0")

    cluster[0].kill()  # the only endpoint that top was given
    terminal.wait_for(r"^m1 +down +- ")
    terminal.wait_for(r"^m[23] +leader")
    terminal.resize(20, 3)
    terminal.wait_for(r"\A\S+  cluster \w\w\n\nMEMBER ROLE +REA?\n\Z")
    terminal.resize(1, 1)
    terminal.resize(200, 30)
    terminal.wait_for(r"^.{190,}size$")
    cluster.start()
    terminal.wait_for(r"^m1 +(follower|leader)")
    terminal.type("q")
    terminal.expect_restored("after", "0", settings)


def restores_the_terminal_on_signals(folder):
    m = Member(folder).start()
    terminal = Terminal(folder)
    settings = terminal.settings("before")[1]
    top = f"etcd-ctl top {PATIENT} --interval 1h --endpoints {m.endpoint}"
    terminal.type(f"LC_ALL=C {top}", "Enter")
    terminal.wait_for(r"^default +# +#$")
    terminal.resize(60, 24)  # redrawn at once, not at the next sample
    terminal.wait_for(r"^ {6,}reads .* size\n.{40,59}#$")
    terminal.type("C-z")
    terminal.expect_restored("suspended", "148", settings)
    terminal.type("fg", "Enter")
    terminal.wait_for("1 of 1 up")
    terminal.type("C-c")
    terminal.expect_restored("interrupted", "130", settings)


def prints_samples_in_a_pipe(folder, variable):
    m = Member(folder, program=upstream(variable) if variable else None).start()
    command = ["etcd-ctl", "top", f"--endpoints={m.endpoint}", PATIENT, "--interval=20ms"]
    with subprocess.Popen([*command, "-w", "jsonl"], stdout=subprocess.PIPE) as top:
        def sample():
            return json.loads(top.stdout.readline())
        try:
            first, idle = sample(), sample()
            expect((first["name"], first["role"]), ("default", "leader"))
            expect((first["writes_per_second"], first["size_bytes"] > 0), (None, True))
            expect((idle["reads_per_second"], idle["writes_per_second"]), (0, 0))
            for words, figure in ((["put", "a", "1"], "writes_per_second"),
                                  (["put", "a", "2"], "sync_seconds"),
                                  (["get", "a"], "reads_per_second")):
                m.ctl(*words)
                until(lambda figure=figure: sample()[figure], figure, pause_s=0)
        finally:
            top.terminate()
    text = tested(m, "top", "--count=2", "--interval=10ms")
    expect((text.count("1 of 1 up"), "\033" in text), (2, False), text)


def fails_without_a_member(_folder):
    done = subprocess.run(["etcd-ctl", "top", f"--endpoints=127.0.0.1:{free_port()}",
                           "--command-timeout=50ms"], capture_output=True, text=True, check=False)
    expect(done.returncode, 2)
    expect_in("no member responds", done.stderr)
    needed = subprocess.check_output(["readelf", "-d", f"{harness.BIN}/etcd-ctl"], text=True)
    expect(re.findall("curses|tinfo", needed), [], "every command would have to load these")


def add(tap):
    tap.case("top: survives a member's death and a resize", survives_a_death_and_a_resize)
    tap.case("top: restores the terminal on signals", restores_the_terminal_on_signals)
    tap.case("top: prints samples in a pipe", prints_samples_in_a_pipe, None)
    tap.long_case("top, upstream: prints samples in a pipe", prints_samples_in_a_pipe, "ETCD_PEER")
    tap.case("top: fails without a member, and needs no curses", fails_without_a_member)
