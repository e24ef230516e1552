"""No process of a lock's job runs beside the next holder, whichever process is killed."""
import contextlib
import os
import signal
import subprocess
from pathlib import Path

from background import Background
from deliver import needs_strace
from harness import DEADLINE_S, PATIENCE, Member, expect, expect_in, until
from hazards_read import ctl
from top import Terminal

SLEEPER = "echo $$ >$1.new; mv $1.new $1; exec sleep 600 >&- 2>&-"


def children(pid):
    return [*map(int, subprocess.check_output(["pgrep", "-P", str(pid)]).split())]


def warden_of(holder):
    [pid] = children(holder.child.pid)
    return pid


def runs(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


def pid_in(folder, name):
    until(Path(folder, name).exists, name)
    return int(Path(folder, name).read_text())


def holding(member, script):
    """Returns a lock whose command has printed `started`, and which only waits by now."""
    holder = Background(member.folder, ["etcd-ctl", f"--endpoints={member.endpoint}", *PATIENCE,
                                        "lock", "l", "--", "sh", "-c", script])
    holder.wait_for("started")
    holder.child.send_signal(signal.SIGUSR1)
    holder.wait_for("passed on")
    return holder


def a_killed_lock_ends_its_command_and_all_that_it_has_started(folder):
    script = ("trap 'echo passed on' USR1; trap 'echo ended; exit' TERM;"
              "sh -c 'trap \"\" TERM; echo $$ >deaf; echo started; exec sleep 600' & wait; wait")
    holder = holding(Member(folder).start(), script)
    started_by_it = [warden_of(holder), *children(warden_of(holder)), pid_in(folder, "deaf")]
    holder.child.kill()
    until(lambda: "ended" in holder.output(), "the end of the command")
    until(lambda: not any(map(runs, started_by_it)), "the end of all processes")


@contextlib.contextmanager
def job_with_daemons(folder):
    """Gives a member, the lock, and the processes of its job."""
    m = Member(folder).start()
    lock = f"etcd-ctl --endpoints={m.endpoint} {' '.join(PATIENCE)} lock"
    Path(folder, "sleeper").write_text(SLEEPER)
    holder = holding(m, f"""
        (env -i PATH="$PATH" setsid sh sleeper daemon &)
        (sh sleeper orphan &)
        {lock} inner -- sh -c '(setsid sh sleeper nested &)'
        echo $$ >command; trap 'echo passed on' USR1; echo started; sleep 600 & wait; wait""")
    job = [pid_in(folder, name) for name in ("daemon", "orphan", "nested", "command")]
    try:
        yield m, holder, job
    finally:
        for pid in filter(runs, job):
            os.kill(pid, signal.SIGKILL)


def daemons_end_with_a_killed_lock(folder, kill):
    with job_with_daemons(folder) as (_, holder, job):
        warden = warden_of(holder)
        expect(Path(f"/proc/{warden}/cmdline").read_text().strip("\0") in "lock-warden", True)
        kill(holder.child.pid, signal.SIGKILL)
        until(lambda: not any(map(runs, [*job, warden])), "the end of the job and of the warden")


def the_job_ends_before_the_release_if_the_warden_is_killed(folder):
    with job_with_daemons(folder) as (m, holder, job):
        alive = f"for p in {' '.join(map(str, job))}; do ! kill -0 $p 2>&- || echo $p; done"
        waiter = Background(folder, ["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, "lock",
                                     "l", "--", "sh", "-c", alive])
        until(lambda: m.ctl("get", "l/", "--prefix", "--count-only") == "2\n", "the waiter")
        os.kill(warden_of(holder), signal.SIGKILL)
        expect((waiter.child.wait(DEADLINE_S), waiter.output()), (0, ""))
        expect(holder.child.wait(DEADLINE_S), 1)
        expect_in("lock-warden was killed", holder.output())


def a_command_that_kills_at_once_is_ended(folder, victim):
    """etcd-ctl is held up after it has started the warden."""
    needs_strace()
    held = ["strace", "-o/dev/null", "--inject=/^(clone|vfork):delay_exit=300ms"]
    pid = ctl(Member(folder).start().endpoint, "lock", "l", "--", "sh", "-c",
              f"echo $$; kill -9 {victim}; exec sleep 600 >&- 2>&-", under=held).stdout.strip()
    expect(pid.isdigit(), True, pid)
    until(lambda: not runs(pid), "the end of the command")


def a_lock_that_ends_normally_leaves_only_what_its_command_left(folder):
    script = ("trap 'echo passed on' USR1; trap exit USR2; sleep 600 & echo $! >left; echo started;"
              "wait; wait")
    holder = holding(Member(folder).start(), script)
    own, left = [warden_of(holder), *children(warden_of(holder))], pid_in(folder, "left")
    holder.child.send_signal(signal.SIGUSR2)
    holder.child.wait(DEADLINE_S)
    expect([pid for pid in (*own, left) if runs(pid)], [left])
    os.kill(left, signal.SIGKILL)


def the_command_has_the_terminal(folder):
    m, t = Member(folder).start(), Terminal(folder)
    Path(folder, "job").write_text("echo ready; while read -r line; do echo got $line; done")
    t.type(f"etcd-ctl --endpoints={m.endpoint} {' '.join(PATIENCE)} lock l --ttl=1h --stdin --"
           " sh job", "Enter")
    t.wait_for("ready")
    t.type("one", "Enter")
    t.wait_for("got one")
    t.type("C-z")
    t.wait_for("Stopped")
    t.type("fg", "Enter", "two", "Enter")
    t.wait_for("got two")
    t.type("C-c")
    t.wait_for("signal: interrupt")
    expect(m.ctl("get", "l/", "--prefix"), "")


def add(tap):
    for case in (a_killed_lock_ends_its_command_and_all_that_it_has_started,
                 the_job_ends_before_the_release_if_the_warden_is_killed,
                 a_lock_that_ends_normally_leaves_only_what_its_command_left,
                 the_command_has_the_terminal):
        tap.case("killed lock: " + case.__name__.replace("_", " "), case)
    for name, kill in (("etcd-ctl", os.kill), ("its process group", os.killpg)):
        tap.case(f"killed lock: daemons end with {name}", daemons_end_with_a_killed_lock, kill)
    for name, victim in (("the warden", "$PPID"), ("etcd-ctl", "$(ps -o ppid= $PPID)")):
        tap.case(f"killed lock: a command that kills {name} at once is ended",
                 a_command_that_kills_at_once_is_ended, victim)
