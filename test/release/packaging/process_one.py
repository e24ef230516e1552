"""The programs as process 1, for which the kernel drops the signals that it does not handle."""
import os
import re
import signal

from builds import read
from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from machine import UNSHARE, child_of, needs_root
from process import Process
from sources import TOOLS


def stalled(folder, program):
    """Returns a command in which the program waits for a full pipe to take its version."""
    script = ('mkfifo $0; exec 1<>$0; dd if=/dev/zero of=$0 bs=4096 oflag=nonblock 2>/dev/null; '
              'rm $0; exec "$@"')
    return ["sh", "-c", script, f"{folder}/pipe", f"{BIN}/{program}", "--version"]


def wait_for_handler(pid, program, signum):
    def handles():
        status = dict(re.findall(r"(\w+):\t(.*)", read(f"/proc/{pid}/status")))
        return status["Name"] == program and int(status["SigCgt"], 16) >> (signum - 1) & 1
    until(handles, f"{program} handles {signum.name}")


class First(Process):
    """Process 1 of a namespace. A background job of a shell would inherit an ignored SIGINT."""

    def __init__(self, folder, *command):
        needs_root()
        super().__init__(folder, "first", [*UNSHARE, "env", "--default-signal", *command])
        self.pid = child_of(self.spawn().child.pid)

    def wait_for(self, text):
        until(lambda: text in self.log() or self.child.poll() is not None, f"'{text}'")
        expect(self.child.poll(), None, self.log())
        return self

    def end_by(self, signum):
        os.kill(self.pid, signum)
        return self.child.wait(DEADLINE_S)


def ctl(member, *words):
    return [f"{BIN}/etcd-ctl", f"--endpoints={member.endpoint}", "--dial-timeout=10m",
            "--command-timeout=10m", *words]


def every_program_ends(folder):
    for program in ("etcd-server", *TOOLS):
        for signum in (signal.SIGTERM, signal.SIGINT):
            first = First(folder, *stalled(folder, program))
            wait_for_handler(first.pid, program, signum)
            expect(first.end_by(signum), 128 + signum if program in TOOLS else 0, program)


def running_commands_end(folder):
    member = Member(folder).start()
    member.ctl("put", "a/key", "value")
    watch = First(folder, *ctl(member, "watch", "a/key", "--rev=1")).wait_for("value")
    expect(watch.end_by(signal.SIGINT), 130)

    mirror = First(folder, *ctl(member, "make-mirror", member.endpoint, "--prefix=a/",
                                "--dest-prefix=b/"))
    until(lambda: member.ctl("get", "b/key"), "the mirrored key")
    expect(mirror.end_by(signal.SIGTERM), 143)

    backup = First(folder, *ctl(member, "backup", f"{folder}/backups",
                                "--filter=echo filtering >&2; sleep 600")).wait_for("filtering")
    expect(backup.end_by(signal.SIGTERM), 143)
    expect([name for name in os.listdir(f"{folder}/backups") if "part" in name], [])

    os.mkfifo(f"{folder}/input")
    feed = 'exec <>$0; printf "%s\\n" "$1" >$0; shift; exec "$@"'
    line = '{"key": "imported", "value": "value"}'
    load = First(folder, "sh", "-c", feed, f"{folder}/input", line, *ctl(member, "import"))
    until(lambda: member.ctl("get", "imported"), "the imported key")
    expect(load.end_by(signal.SIGTERM), 143)


def a_crash_ends(folder):
    server = First(folder, *Member(folder).command()).wait_for("ready to serve")
    expect(server.end_by(signal.SIGABRT), 128 + signal.SIGABRT)
    expect_in("\n    etcd-server+0x", server.log())


def add(tap):
    tap.case("process 1: SIGTERM and SIGINT end every program", every_program_ends)
    tap.case("process 1: watch, make-mirror, backup and import end", running_commands_end)
    tap.case("process 1: a fatal signal is reported, and ends the server", a_crash_ends)
