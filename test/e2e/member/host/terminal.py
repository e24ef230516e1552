"""Servers with a pseudo-terminal as their controlling terminal. Closing its master hangs it up."""
import contextlib
import os
import signal
from pathlib import Path

from harness import DEADLINE_S, Member, expect, expect_in, until
from ports import free_port
from process import gateway

HUNG_UP = "the terminal has hung up"


@contextlib.contextmanager
def terminal(script='exec "$@"'):
    """Yields a wrapper that runs `script` as the leader of a session. Hangs up at the end."""
    master, slave = os.openpty()
    try:
        yield ("env", "--default-signal=HUP", "setsid", "sh", "-c", f'exec <"$0"; {script}',
               os.ttyname(slave))
    finally:
        os.close(slave)
        os.close(master)


def watches(pid):
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "comm").read_text() == "hangup\n":
                return True
    return False


def serving(folder, wrap):
    m = Member(folder, wrap=wrap).start()
    m.child.send_signal(signal.SIGHUP)
    expect(m.ctl("put", "a", "b"), "OK\n")
    expect(HUNG_UP in m.log(), False)
    return m


def waiting(folder, wrap):
    m = Member(folder, "--auto-rejoin", wrap=wrap)
    m.flags += (f"--initial-cluster=default=http://127.0.0.1:{m.peer_port},"
                f"b=http://127.0.0.1:{free_port()},c=http://127.0.0.1:{free_port()}",)
    m.spawn()
    until(lambda: "starting an etcd server" in m.log(), "the start")
    return m


def relaying(folder, wrap):
    return gateway(folder, f"--endpoints=127.0.0.1:{free_port()}", wrap=wrap)


def stops(folder, start):
    with terminal() as wrap:
        process = start(folder, wrap)
    expect(process.child.wait(DEADLINE_S), -signal.SIGTERM)
    if start is not waiting:  # SIGTERM ends that one before its log is flushed
        expect_in(HUNG_UP, process.log())


def nohup_survives(folder):
    with terminal('exec nohup "$@"') as wrap:
        m = Member(folder, wrap=wrap).start()
        expect(watches(m.child.pid), False)
    expect(m.ctl("put", "a", "b"), "OK\n")


def job_of_a_shell(folder, forwards):
    """The shell outlives its terminal, so only the shell can pass the hang-up on."""
    action = "kill -HUP $!" if forwards else ":"
    script = (f'setpriv --pdeathsig KILL "$@" & trap "{action}" HUP; echo $! >{folder}/pid; '
              "wait; wait")
    with terminal(script) as wrap:
        m = Member(folder, wrap=wrap).start()
        file = Path(folder, "pid")
        pid = int(until(lambda: file.exists() and file.read_text(), "the member's ID"))
        until(lambda: watches(pid), "the thread that watches the terminal")
    if forwards:
        m.child.wait(DEADLINE_S)
    else:
        os.kill(pid, signal.SIGHUP)
        until(lambda: not watches(pid), "the end of that thread", pause_s=0.1)
        expect(m.ctl("put", "a", "b"), "OK\n")
    expect(HUNG_UP in m.log(), forwards)


def signal_comes_first(folder):
    """The shell passes SIGHUP on while the terminal is still open, and sends no second one."""
    script = (f"trap 'kill -HUP $!; echo $! >{folder}/pid' USR1; "
              'setpriv --pdeathsig KILL "$@" & trap "" HUP; wait; wait')
    with terminal(script) as wrap:
        m = Member(folder, wrap=wrap).start()
        m.child.send_signal(signal.SIGUSR1)
        file = Path(folder, "pid")
        pid = int(until(lambda: file.exists() and file.read_text(), "the member's ID"))
        until(lambda: f"ShdPnd:\t{0:016}" in Path(f"/proc/{pid}/status").read_text(),
              "the delivery of the signal")
    m.child.wait(DEADLINE_S)
    expect_in(HUNG_UP, m.log())


def register(tap):
    for what, start in (("a member", serving), ("a member that waits to join", waiting),
                        ("a gateway", relaying)):
        tap.case(f"terminal: a hang-up stops {what}", stops, start)
    tap.case("terminal: a member under nohup survives", nohup_survives)
    tap.case("terminal: a shell passes the hang-up on", job_of_a_shell, True)
    tap.long_case("terminal: a disowned member survives, and a later SIGHUP too", job_of_a_shell,
                  False)
    tap.long_case("terminal: SIGHUP may come before the terminal closes", signal_comes_first)
