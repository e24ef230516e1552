"""Members that run as the Helm chart's pods do, without a kubelet (doc/decisions/restore.md)."""
import contextlib
import json
import os
import shutil
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import harness
from builds import Background
from cluster import QUICK_ELECTIONS
from harness import BIN, Member, Tap, expect, expect_in, until
from pki import Authority
from ports import free_port, free_ports

PASSWORD = "open sesame"
PATIENCE_S = harness.DEADLINE_S


def wait(condition: Callable[[], object], about: str) -> object:
    return until(condition, about, PATIENCE_S, pause_s=0.1)


def peer_port() -> int:
    """A pod also reports, two ports above this one."""
    while True:
        first, _, last = free_ports(3)
        if last == first + 2:
            return first


class Pod:
    """Starts its member again whenever that ends, as the kubelet does."""

    def __init__(self, folder: Path, name: str) -> None:
        self.name, self.volume, self.log_path = name, folder / name, folder / f"{name}.log"
        self.client, self.peer = f"127.0.0.1:{free_port()}", f"127.0.0.1:{peer_port()}"
        self.command: list[str] = []
        self.stopping, self.lock = threading.Event(), threading.Lock()
        self.volume.mkdir()
        self.log_path.touch()

    def supervise(self) -> None:
        while not self.stopping.wait(0.1):  # the pause only limits the rate of restarts
            with self.lock, self.log_path.open("ab") as log:
                if not self.stopping.is_set() and (not self.child or self.child.poll() is not None):
                    self.child = subprocess.Popen(self.command, stdin=subprocess.DEVNULL,
                                                  stdout=log, stderr=log,
                                                  env={**os.environ, "TMPDIR": str(self.volume)})

    def start(self) -> None:
        self.child: subprocess.Popen[bytes] | None = None
        self.stopping.clear()
        self.thread = threading.Thread(target=self.supervise, daemon=True)
        self.thread.start()
        harness.RUNNING.append(self)

    def kill(self) -> None:
        self.stopping.set()
        self.thread.join()
        if self.child:
            self.child.kill()
            self.child.wait()
        harness.RUNNING.remove(self)

    def file(self, suffix: str) -> Path:
        return self.volume / f"default{suffix}"

    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def wipe(self) -> None:
        if self in harness.RUNNING:
            self.kill()
        self.volume.rename(f"{self.volume}.lost.{free_port()}")
        self.volume.mkdir()

    def ctl(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([f"{BIN}/etcd-ctl", "--endpoints", self.client, *words],
                              capture_output=True, text=True, check=False)

    def value(self, *flags: str) -> str | None:
        """Returns the value of the one key that the cases write, or None without a response."""
        done = self.ctl("get", "key", "--print-value-only", *flags)
        if done.returncode != 0:
            return None
        expect(done.stdout != "", True, f"{self.name} serves an empty store")
        return done.stdout.strip()


class Release:
    def __init__(self, folder: str, *flags: str, size: int = 3) -> None:
        self.folder, self.login = Path(folder), ()
        self.settings, self.backup = self.folder / "settings", self.folder / "backup.db"
        self.pods = [Pod(self.folder, f"etcd-{n}") for n in range(size)]
        self.outside: list[Pod] = []  # beyond the StatefulSet's size; their volumes stay
        self.ca = Authority(folder, "ca")
        self.identity = self.ca.issue("etcd", names=["127.0.0.1"])
        self.source_url, self.source = f"https://127.0.0.1:{free_port()}", None
        self.settings.mkdir()
        (self.settings / "source").write_text(self.source_url)
        self.want(0)
        self.configure(*flags)

    def configure(self, *flags: str) -> None:
        self.flags = flags
        cluster = ",".join(f"{pod.name}=https://{pod.peer}" for pod in self.pods)
        for pod in self.pods:
            pod.command = [
                f"{BIN}/etcd-server", f"--name={pod.name}", f"--data-dir={pod.file('')}",
                f"--initial-cluster={cluster}", f"--listen-client-urls=http://{pod.client}",
                f"--advertise-client-urls=http://{pod.client}",
                f"--listen-peer-urls=https://{pod.peer}",
                f"--initial-advertise-peer-urls=https://{pod.peer}",
                f"--peer-cert-file={self.identity.cert}", f"--peer-key-file={self.identity.key}",
                f"--peer-trusted-ca-file={self.ca.cert}", "--peer-cert-allowed-cn=etcd",
                "--auto-rejoin", f"--pod-dir={self.settings}", *QUICK_ELECTIONS, *flags]

    def require_password(self) -> None:
        (self.folder / "password").write_text(PASSWORD)
        self.configure(f"--root-password-file={self.folder}/password", "--bcrypt-cost=4")
        self.login = (f"--user=root:{PASSWORD}",)

    def set(self, name: str, text: str) -> None:
        (self.settings / "new").write_text(text)
        (self.settings / "new").rename(self.settings / name)

    def want(self, number: int) -> None:
        self.set("restore", str(number))

    def resize(self, size: int) -> None:
        """The pods that stay get the new list at their next start."""
        before, known = len(self.pods), self.pods + self.outside
        known += [Pod(self.folder, f"etcd-{n}") for n in range(len(known), size)]
        for pod in self.pods[size:]:
            pod.kill()
        self.pods, self.outside = known[:size], known[size:]
        self.set("members", str(size))
        self.configure(*self.flags)
        for pod in self.pods[before:]:
            pod.start()

    def offer(self, number: int, file: Path | None = None) -> None:
        self.withdraw()
        self.source = Background(
            f"{self.folder}/source.log", f"{BIN}/etcd-server", "pod", "source",
            f"--number={number}", f"--file={file or self.backup}",
            f"--listen-url={self.source_url}", f"--cert-file={self.identity.cert}",
            f"--key-file={self.identity.key}", f"--trusted-ca-file={self.ca.cert}",
            "--common-name=etcd").wait_for("offering the backup")

    def withdraw(self) -> None:
        if self.source:
            self.source.kill()
        self.source = None

    def restore(self, number: int, file: Path | None = None) -> None:
        self.offer(number, file)
        self.want(number)

    def roll_back(self) -> None:
        self.withdraw()
        self.want(0)

    def start(self) -> None:
        for pod in self.pods:
            pod.start()

    def kill(self) -> None:
        for pod in self.pods:
            if pod in harness.RUNNING:
                pod.kill()

    def put(self, value: str) -> None:
        wait(lambda: self.pods[0].ctl("put", "key", value, *self.login).returncode == 0, "a put")

    def expect(self, value: str, set_aside: int) -> None:
        for pod in self.pods:
            wait(lambda pod=pod: pod.value(*self.login) == value, f"{value} at {pod.name}")
        expect([len(list(pod.volume.glob("default.replaced.*"))) for pod in self.pods],
               [set_aside] * len(self.pods), "directories that are set aside")

    def await_log(self, text: str, *pods: Pod) -> None:
        for pod in pods or self.pods:
            wait(lambda pod=pod: text in pod.log(), f"'{text}' from {pod.name}")

    def revision(self) -> int:
        return json.loads(self.pods[0].ctl("get", "key", "-w", "json").stdout)["header"]["revision"]


@contextlib.contextmanager
def release(folder: str, size: int = 3, starts: bool = True) -> Iterator[Release]:
    """The backup has the value "saved", and a release that starts has the value "old"."""
    r = Release(folder, size=size)
    os.mkdir(f"{folder}/origin")
    origin = Member(f"{folder}/origin", *QUICK_ELECTIONS)
    origin.start()
    origin.ctl("put", "key", "saved")
    origin.ctl("snapshot", "save", str(r.backup))
    origin.kill()
    try:
        if starts:
            r.start()
            r.put("old")
            r.expect("old", 0)
        yield r
    except AssertionError as error:
        logs = "".join(f"\n--- {pod.name}\n{pod.log()[-2500:]}" for pod in r.pods)
        raise AssertionError(f"{error}{logs}") from None


def a_higher_number_restores(folder: str, size: int) -> None:
    with release(folder, size) as r:
        r.restore(2)
        r.expect("saved", 1)
        expect(r.revision() > 10**13, True, "the revision is raised")
        old = subprocess.check_output([f"{BIN}/etcd-utl", "get", r.pods[0].file(".replaced.1"),
                                       "key"], text=True)
        expect(old, "key\nold\n")
        r.put("new")
        for number in (2, 1, 0):
            r.kill()
            r.restore(max(number, 1))
            r.want(number)
            r.start()
            r.expect("new", 1)
        r.restore(3)
        r.expect("saved", 2)


def lost_volumes_keep_the_number(folder: str) -> None:
    """The number stays known although every volume is replaced while the value is missing."""
    with release(folder, starts=False) as r:
        r.restore(1)
        r.start()
        r.expect("saved", 0)
        r.put("new")
        for pod, number in zip([r.pods[0], *r.pods[::-1]], (1, 0, 0, 0)):
            r.want(number)
            pod.wipe()
            pod.start()
            r.expect("new", 0)
            wait(lambda pod=pod: "true" not in pod.ctl("member", "list").stdout, "the promotion")
            wait(pod.file(".restore-number").exists, "the number")
            expect(pod.file(".restore-number").read_text(), "1")
        r.kill()
        r.want(1)
        r.start()
        r.expect("new", 0)


def a_number_may_have_more_lines_but_no_higher_format(folder: str) -> None:
    r = Release(folder, size=1)
    r.want(1)
    pod = r.pods[0]
    pod.file(".restore-number").write_text("format 2\n1")
    pod.start()
    r.await_log(".restore-number has format 2")
    pod.kill()
    pod.file(".restore-number").write_text("0\na later field\n")
    pod.start()
    r.await_log("the backup is not ready")


def empty_volumes_wait_for_the_backup(folder: str) -> None:
    with release(folder, starts=False) as r:
        r.want(1)
        r.start()
        r.await_log("the backup is not ready")
        expect([pod.file("").exists() for pod in r.pods], [False] * 3)
        r.offer(1)
        r.expect("saved", 0)
        r.put("new")
        for pod in r.pods:
            pod.wipe()
        r.start()
        r.expect("saved", 0)


# Each of these takes a restore to one of its steps, and returns what lets it continue.

def before_the_backup_is_ready(r: Release) -> Callable[[], None]:
    r.offer(7)
    r.want(1)
    r.await_log("the backup is not ready", r.pods[0])
    r.expect("old", 0)
    return lambda: r.offer(1)


def while_a_pod_is_down(r: Release) -> Callable[[], None]:
    r.pods[2].kill()
    r.restore(1)
    wait(r.pods[1].file(".restore-promise").exists, "the promise")
    r.await_log("not all members have stopped", r.pods[0])
    expect(r.pods[0].file(".restore-download").exists(), False)
    return lambda: None


def during_the_download(r: Release) -> Callable[[], None]:
    """The source blocks on a FIFO."""
    os.mkfifo(r.folder / "fifo")
    r.restore(1, r.folder / "fifo")
    wait(r.pods[0].file(".restore-download").exists, "the download")
    expect([pod.value("--consistency=s", "--command-timeout=1s") for pod in r.pods], [None] * 3)
    return lambda: r.offer(1)


def with_a_damaged_backup(r: Release) -> Callable[[], None]:
    (r.folder / "short.db").write_bytes(r.backup.read_bytes()[:-4096])
    r.restore(1, r.folder / "short.db")
    r.await_log("etcd-utl has failed", r.pods[0])
    return lambda: r.offer(1)


def feed(r: Release) -> None:
    (r.folder / "fifo").write_bytes(r.backup.read_bytes())


def after_the_commit(r: Release) -> Callable[[], None]:
    """A directory in the place of a temporary file keeps the others from following."""
    during_the_download(r)
    obstacles = [pod.file(".restore-committed.tmp") for pod in r.pods[1:]]
    for path in obstacles:
        path.mkdir()
    feed(r)
    r.await_log("restore: installed", r.pods[0])
    r.await_log("restore-committed", *r.pods[1:])

    def remove() -> None:
        for path in obstacles:
            path.rmdir()
    return remove


Step = Callable[[Release], Callable[[], None]]


def an_interruption_continues(folder: str, step: Step) -> None:
    with release(folder) as r:
        resume = step(r)
        r.kill()
        resume()
        r.start()
        r.expect("saved", 1)


def a_rollback_leaves_one_cluster(folder: str, step: Step) -> None:
    with release(folder) as r:
        resume = step(r)
        r.roll_back()
        if step is after_the_commit:
            resume()
        if step is while_a_pod_is_down:
            r.pods[2].start()
        r.expect(*(("saved", 1) if step is after_the_commit else ("old", 0)))
        expect([path.name for pod in r.pods for path in pod.volume.glob("*.restore-[pd]*")], [])


def a_late_rollback_is_honoured(folder: str) -> None:
    with release(folder) as r:
        during_the_download(r)
        r.want(0)
        feed(r)
        r.expect("old", 0)


def a_promise_outlasts_the_first_pod(folder: str) -> None:
    """The two others are a quorum of the old cluster, whose writes would be set aside later."""
    with release(folder) as r:
        resume = after_the_commit(r)
        r.kill()
        r.roll_back()
        resume()
        for pod in r.pods[1:]:
            pod.log_path.write_text("")
            pod.start()
        r.await_log("the first pod has not finished", *r.pods[1:])
        r.pods[0].start()
        r.expect("saved", 1)


def an_installation_is_finished(folder: str, renames: int) -> None:
    """The second pod has crashed after its own commit, and after that many renames."""
    with release(folder) as r:
        resume = after_the_commit(r)
        r.kill()
        r.roll_back()
        resume()
        pod = r.pods[1]
        pod.file(".restore-committed").write_text("1")
        pod.file(".restore-data").mkdir(exist_ok=True)
        for old, new in (("", ".replaced.1"), (".restore-data", ""))[:renames]:
            pod.file(old).rename(pod.file(new))
        r.start()
        r.expect("saved", 1)


def emptied_pods_bootstrap_nothing(folder: str) -> None:
    with release(folder) as r:
        r.restore(1)
        r.expect("saved", 1)
        r.kill()
        r.roll_back()
        for pod in r.pods:
            shutil.rmtree(pod.file(""))
        r.start()
        r.await_log("no pod has data, but the cluster has served")


def foreign_data_stops_an_empty_member(folder: str) -> None:
    with release(folder, size=1, starts=False) as r:
        (r.pods[0].volume / "data").mkdir()
        r.start()
        r.await_log("which another chart has made")
        expect(r.pods[0].file("").exists(), False)
        r.restore(1)
        r.expect("saved", 0)


def first_response(pod: Pod) -> int:
    """Returns the status of the first anonymous read that the member answers."""
    def status() -> int:
        try:
            return urllib.request.urlopen(f"http://{pod.client}/v3/kv/range", b'{"key":"aw=="}',
                                          PATIENCE_S).status
        except urllib.error.HTTPError as error:
            return 0 if error.code == 503 else error.code
        except OSError:
            return 0
    return until(status, f"a response of {pod.name}", PATIENCE_S)


def no_client_precedes_the_password(folder: str) -> None:
    with release(folder, starts=False) as r:
        r.require_password()
        r.start()
        expect([first_response(pod) for pod in r.pods], [400] * 3, "in a new cluster")
        r.put("old")
        r.restore(1)
        r.await_log("restore: installed", r.pods[0])
        expect([first_response(pod) for pod in r.pods], [400] * 3, "after a backup without users")
        r.expect("saved", 1)


def a_roll_turns_the_password_on(folder: str) -> None:
    with release(folder, size=1) as r:
        expect(r.pods[0].ctl("user", "add", "root:forgotten").returncode, 0)
        r.kill()
        r.require_password()
        r.start()
        expect(first_response(r.pods[0]), 400)
        r.expect("old", 0)


def a_client_gets_no_backup(folder: str) -> None:
    with release(folder, starts=False) as r:
        r.offer(1)
        for name, expected in (("etcd", r.backup.read_bytes()), ("client", b"")):
            identity = r.ca.issue(name)
            done = subprocess.run(["openssl", "s_client", "-quiet", "-connect", r.source_url[8:],
                                   "-cert", identity.cert, "-key", identity.key], input=b"b",
                                  capture_output=True, check=False)
            expect(done.stdout, expected, name)


def misplaced_flags_are_refused(folder: str) -> None:
    for flag, text in (("--root-password-file=x", "needs --pod-dir"),
                       (f"--pod-dir={folder}", "needs --auto-rejoin")):
        status, log = Member(folder, flag).fails()
        expect(status, 1)
        expect_in(text, log)
    done = subprocess.run([f"{BIN}/etcd-utl", "snapshot", "restore", "x", "--only"], cwd=folder,
                          capture_output=True, text=True, check=False)
    expect_in("--only needs", done.stderr)


def flags_win_over_the_default_context(folder: str) -> None:
    os.mkdir(f"{folder}/other")
    member, other = Member(folder, "--bcrypt-cost=4"), Member(f"{folder}/other", "--bcrypt-cost=4")
    for each in (member, other):
        each.start()
        for words in ("user add root:secret", "user add guest:guest", "auth enable"):
            each.ctl(*words.split())
    Path(folder, "pod.env").write_text(
        f"ETCDCTL_ENDPOINTS=http://{member.endpoint}\nETCDCTL_USER=root\nETCDCTL_PASSWORD=secret\n")
    for flags, text in (((), "OK"), ((f"--endpoints={member.endpoint}",), "OK"),
                        (("--user=guest:guest",), "permission denied"),
                        ((f"--endpoints={other.endpoint}",), "user name is empty")):
        done = subprocess.run([f"{BIN}/etcd-ctl", "put", "k", "v", *flags], check=False, text=True,
                              env={**os.environ, "ETCDCTL_DEFAULT_CONTEXT": f"{folder}/pod.env"},
                              capture_output=True)
        expect_in(text, done.stdout + done.stderr, f"{flags}")


def register(tap: Tap) -> None:
    tap.case("pods: only a higher number restores one member", a_higher_number_restores, 1)
    tap.long_case("pods: only a higher number restores three members", a_higher_number_restores, 3)
    tap.long_case("pods: lost volumes keep the number", lost_volumes_keep_the_number)
    tap.case("pods: a number's file may grow", a_number_may_have_more_lines_but_no_higher_format)
    tap.case("pods: empty volumes wait for the backup", empty_volumes_wait_for_the_backup)
    for step in (before_the_backup_is_ready, while_a_pod_is_down, during_the_download,
                 with_a_damaged_backup, after_the_commit):
        when = step.__name__.replace("_", " ")
        tap.long_case(f"pods: a restore continues after a crash {when}", an_interruption_continues,
                      step)
        tap.long_case(f"pods: a rollback leaves one cluster {when}", a_rollback_leaves_one_cluster,
                      step)
    tap.long_case("pods: a rollback just before the commit holds", a_late_rollback_is_honoured)
    tap.case("pods: a promise outlasts the first pod", a_promise_outlasts_the_first_pod)
    for renames in range(3):
        tap.long_case(f"pods: an installation is finished after {renames} renames",
                      an_installation_is_finished, renames)
    tap.long_case("pods: emptied pods bootstrap nothing", emptied_pods_bootstrap_nothing)
    tap.case("pods: another chart's data stops an empty member", foreign_data_stops_an_empty_member)
    tap.case("pods: no client precedes the password", no_client_precedes_the_password)
    tap.case("pods: a roll turns the password on", a_roll_turns_the_password_on)
    tap.case("pods: a client gets no backup", a_client_gets_no_backup)
    tap.case("pods: misplaced flags are refused", misplaced_flags_are_refused)
    tap.case("pods: flags win over the default context", flags_win_over_the_default_context)
