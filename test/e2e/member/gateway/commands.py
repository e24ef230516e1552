"""etcd-ctl lock and elect."""

import os
import signal
import subprocess
import sys

import harness
from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from ports import free_port
from users import enable_auth
from web import add_cases, await_watchers, b64, call, grant, keys, metric, receive, send

# Prints "ready", then the name of each signal, and exits with 3 at the end of a SIGTERM.
REPORTER = """
import signal, sys
watched = {signal.SIGHUP, signal.SIGINT, signal.SIGUSR1, signal.SIGTERM}
assert not signal.pthread_sigmask(signal.SIG_BLOCK, watched), "signals were blocked"
print("ready", flush=True)
while (number := signal.sigwait(watched)) != signal.SIGTERM or "deaf" in sys.argv:
    print(number.name, flush=True)
sys.exit(3)
"""


class Ctl:
    """An etcd-ctl in the background, in a process group that ends with the case."""

    def __init__(self, endpoints, *arguments, program=f"{BIN}/etcd-ctl"):
        self.child = subprocess.Popen(
            [program, f"--endpoints={endpoints}", "--command-timeout=60s", *arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        harness.RUNNING.append(self)

    def kill(self):
        if self.child.poll() is None:
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        harness.RUNNING.remove(self)

    def line(self):
        return self.child.stdout.readline().removesuffix("\n")

    def end(self, signum=None):
        """Returns the exit code and standard error."""
        if signum is not None:
            self.child.send_signal(signum)
        return self.child.wait(DEADLINE_S), self.child.stderr.read()


def lock(member, *arguments):
    return Ctl(member.endpoint, "lock", "l", "--ttl=3600", *arguments)


def await_keys(member, count):
    return until(lambda: len(found := keys(member, "l")) == count and found, f"{count} keys")


def leases(member):
    return call(member, "lease/leases", {}).get("leases", [])


def revoke(member, key):
    call(member, "lease/revoke", {"ID": int(key.split("/")[1], 16)})


def lock_excludes_the_lock_service_and_revokes_its_lease(folder):
    m = Member(folder).start()
    holder = lock(m)
    key = holder.line()
    expect(keys(m, "l"), [key])
    lease = grant(m)
    service = send(m, "lock/lock", {"name": b64("l"), "lease": lease})
    await_keys(m, 2)
    last = lock(m, "--", "sh", "-c", "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV")
    queue = await_keys(m, 3)
    expect(holder.end(signal.SIGTERM), (0, ""))
    expect(receive(service)[1]["key"], b64(queue[1]))
    revision = call(m, "lease/revoke", {"ID": lease})["header"]["revision"]
    expect((last.line(), last.end()), (f"{queue[2]} {revision}", (0, "")))
    expect(leases(m), [])


def a_waiting_lock_gives_up_and_leaves_nothing(folder):
    m = Member(folder).start()
    key = lock(m).line()
    expect(
        lock(m, "--wait-timeout=200ms", "echo").end(),
        (9, 'Error: "l" was not acquired within 200ms (--wait-timeout)\n'),
    )
    waiter = lock(m, "echo")
    await_keys(m, 2)
    expect(waiter.end(signal.SIGINT), (1, "Error: context canceled\n"))
    expect(keys(m, "l"), [key])
    waiter = lock(m, "echo", "ran")
    revoke(m, await_keys(m, 2)[1])
    expect((waiter.end(), waiter.line()), ((1, "Error: session expired\n"), ""))


def lock_passes_signals_on_to_its_command(folder):
    m = Member(folder).start()
    holder = lock(m, "--", sys.executable, "-c", REPORTER)
    expect(holder.line(), "ready")
    for number in (signal.SIGINT, signal.SIGUSR1):
        holder.child.send_signal(number)
        expect(holder.line(), number.name)
    expect(len(keys(m, "l")), 1)
    expect(holder.end(signal.SIGTERM), (3, "Error: exit status 3\n"))
    expect(leases(m), [])


def lock_reports_how_its_command_failed(folder):
    m = Member(folder).start()
    for command, end in (
        (["sh", "-c", "kill -9 $$"], (255, "Error: signal: killed\n")),
        (["/absent"], (1, "Error: fork/exec /absent: no such file or directory\n")),
        (["absent"], (1, 'Error: exec: "absent": executable file not found in $PATH\n')),
    ):
        expect(lock(m, "--", *command).end(), end)
    expect(lock(m, "--on-lost=stop").end()[0], 4)
    expect(leases(m), [])


def lock_fails_without_a_server(folder):
    end = Ctl(f"127.0.0.1:{free_port()}", "lock", "l", "--command-timeout=100ms").end()
    expect((end[0], end[1].splitlines()[-1]), (1, "Error: context deadline exceeded"))


def lose_lease(member, *arguments):
    """Runs lock with a command that reports signals, and revokes its lease long before the
    next renewal."""
    holder = lock(member, *arguments)
    expect(holder.line(), "ready")
    revoke(member, keys(member, "l")[0])
    return holder


def a_lost_lease_ends_the_command_unless_that_is_turned_off(folder):
    m = Member(folder).start()
    killed = lose_lease(m, "--", sys.executable, "-c", REPORTER)
    ignored = lose_lease(m, "--on-lost=ignore", "--", sys.executable, "-c", REPORTER)
    expect(killed.end(), (1, "Error: session expired\n"))
    expect_in("continues without the lock", ignored.child.stderr.readline())
    ignored.child.send_signal(signal.SIGUSR1)
    expect(ignored.line(), "SIGUSR1")
    expect(ignored.end(signal.SIGTERM), (3, "Error: exit status 3\n"))


# Starts a child and an orphan, and prints their process IDs.
SCRIPT = "(sleep 3600 >&- 2>&- & echo $!); sleep 3600 >&- 2>&- & echo $!; wait"


def exists(pid):
    return os.path.exists(f"/proc/{int(pid)}")


def the_processes_of_a_script_do_not_outlive_the_lock(folder):
    m = Member(folder).start()
    for stop, end in (
        (lambda _: revoke(m, keys(m, "l")[0]), (1, "Error: session expired\n")),
        (lambda ctl: ctl.child.terminate(), (255, "Error: signal: terminated\n")),
    ):
        holder = lock(m, "--", "sh", "-c", SCRIPT)
        pids = [holder.line(), holder.line()]
        stop(holder)
        expect(holder.end(), end)
        expect([pid for pid in pids if exists(pid)], [])


def a_process_from_before_the_command_is_left_alone(folder):
    m = Member(folder).start()
    wrapper = os.path.join(folder, "wrapper")
    with open(wrapper, "w") as file:
        file.write(f'#!/bin/sh\nsleep 3600 >&- 2>&- &\necho $!\nexec {BIN}/etcd-ctl "$@"\n')
    os.chmod(wrapper, 0o755)
    holder = Ctl(m.endpoint, "lock", "l", "--ttl=3600", "--", "sh", "-c", SCRIPT, program=wrapper)
    earlier, _, _ = (holder.line() for _ in range(3))
    expect(holder.end(signal.SIGTERM)[0], 255)
    expect(exists(earlier), True)
    os.kill(int(earlier), signal.SIGKILL)


def a_holder_without_a_command_notices_a_revocation_before_its_next_renewal(folder):
    m = Member(folder).start()
    holder = lock(m)
    revoke(m, holder.line())
    expect(holder.end(), (1, "Error: session expired\n"))


def deleted(key, prefix=""):
    return 1, f"Warning: the holder's key {key} was deleted\nError: {prefix}session expired\n"


def delete(member, key):
    call(member, "kv/deleterange", {"key": b64(key)})


def a_deleted_key_ends_every_kind_of_holder(folder):
    m = Member(folder).start()
    command = ["--", "sh", "-c", "echo $ETCD_LOCK_KEY; exec sleep 3600"]
    for words in (["lock", "l", "--ttl=3600"], ["lock", "l", "--ttl=3600", *command],
                  ["elect", "l", "v"]):
        holder = Ctl(m.endpoint, *words)
        delete(m, key := holder.line())
        expect(holder.end(), deleted(key, "elect: " if "elect" in words else ""), words)
        expect(leases(m), [])
    ignored = lock(m, "--on-lost=ignore", "--", sys.executable, "-c", REPORTER)
    expect(ignored.line(), "ready")
    delete(m, keys(m, "l")[0])
    expect_in("continues without the lock", ignored.child.stderr.readline())
    expect(ignored.end(signal.SIGTERM)[0], 3)


def a_deleted_key_is_noticed_although_it_is_back_and_the_history_is_compacted(folder):
    m = Member(folder).start()
    holder = lock(m)
    key = holder.line()
    holder.child.send_signal(signal.SIGSTOP)
    m.kill()
    m.start()
    delete(m, key)
    put = call(m, "kv/put", {"key": b64(key), "lease": int(key.split("/")[1], 16)})
    call(m, "kv/compaction", {"revision": put["header"]["revision"]})
    expect(holder.end(signal.SIGCONT), deleted(key))


def a_deleted_key_fails_a_command_that_ends_before_the_watch_reports_it(folder):
    m = Member(folder).start()
    holder = lock(m, "--", "sh", "-c", f"echo $ETCD_LOCK_KEY; echo $$; {SCRIPT}")
    key, pid, *left = holder.line(), *(int(holder.line()) for _ in range(3))
    holder.child.send_signal(signal.SIGSTOP)
    m.kill()  # the watch needs a new connection
    m.start()
    delete(m, key)
    os.kill(pid, signal.SIGKILL)
    expect(holder.end(signal.SIGCONT), deleted(key))
    expect([pid for pid in left if exists(pid)], [])
    own = f'echo $ETCD_LOCK_KEY; exec {BIN}/etcd-ctl --endpoints={m.endpoint} del l/ --prefix'
    holder = lock(m, "--", "sh", "-c", own)
    key = holder.line()
    expect(holder.end(), deleted(key))


def a_deleted_key_is_noticed_after_checks_that_were_refused(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    enable_auth(m)
    holder = lock(m, "--user=u:p")
    key = holder.line()
    m.ctl("--user=root:r", "user", "revoke-role", "u", "locker")
    m.kill()
    m.start()
    until(lambda: txns(m, "PermissionDenied") >= 2, "two refused checks")
    expect(holder.child.poll(), None)
    m.ctl("--user=root:r", "user", "grant-role", "u", "locker")
    m.ctl("--user=root:r", "del", key)
    expect(holder.end(), deleted(key))


def txns(member, code):
    return metric(member, f'grpc_server_handled_total.grpc_code="{code}",grpc_method="Txn"')


def a_holder_keeps_its_key_through_a_write_a_compaction_and_a_restart(folder):
    m = Member(folder).start()
    holder = lock(m, "--", sys.executable, "-c", REPORTER)
    expect(holder.line(), "ready")
    key, = keys(m, "l")
    holder.child.send_signal(signal.SIGSTOP)
    m.kill()
    m.start()
    for _ in range(2):
        put = call(m, "kv/put", {"key": b64(key), "ignore_lease": True})
    call(m, "kv/compaction", {"revision": put["header"]["revision"]})
    holder.child.send_signal(signal.SIGCONT)
    until(lambda: txns(m, "OK") >= 1, "the check")
    await_watchers(m, 1)
    expect(holder.end(signal.SIGTERM), (3, "Error: exit status 3\n"))


def a_command_that_ignores_sigterm_is_killed(folder):
    m = Member(folder).start()
    holder = lose_lease(m, "--", sys.executable, "-c", REPORTER, "deaf")
    expect((holder.line(), holder.end()), ("SIGTERM", (1, "Error: session expired\n")))


def a_lock_is_renewed_and_lost_when_the_member_stays_silent(folder):
    m = Member(folder).start()
    holder = lock(m, "--ttl=4")
    key = holder.line()
    until(lambda: renewals(m) > 5, "renewals for longer than the TTL")
    expect(keys(m, "l"), [key])
    m.child.send_signal(signal.SIGSTOP)
    reason = "Warning: the lease could not be renewed: context deadline exceeded\n"
    expect(holder.end(), (1, reason + "Error: session expired\n"))


def renewals(member):
    return metric(member, "etcd_debugging_lease_renewed_total")


def elect_hands_over_and_listeners_follow_across_a_restart(folder):
    m = Member(folder).start()
    listener = Ctl(m.endpoint, "elect", "--listen", "l")
    first = Ctl(m.endpoint, "elect", "l", "one")
    leader = [first.line(), first.line()]
    expect(leader, [keys(m, "l")[0], "one"])
    expect([listener.line(), listener.line()], leader)
    second = Ctl(m.endpoint, "elect", "l", "two")
    queue = await_keys(m, 2)
    m.kill()
    m.start()
    expect(first.end(signal.SIGINT), (0, ""))
    for follower in (second, listener):
        expect([follower.line(), follower.line()], [queue[1], "two"])
    expect([c.end(signal.SIGTERM) for c in (listener, second)], [(0, "")] * 2)
    expect(leases(m), [])


def add(tap):
    add_cases(
        tap.case,
        lock_excludes_the_lock_service_and_revokes_its_lease,
        a_waiting_lock_gives_up_and_leaves_nothing,
        lock_passes_signals_on_to_its_command,
        lock_reports_how_its_command_failed,
        lock_fails_without_a_server,
        a_lost_lease_ends_the_command_unless_that_is_turned_off,
        the_processes_of_a_script_do_not_outlive_the_lock,
        a_process_from_before_the_command_is_left_alone,
        a_holder_without_a_command_notices_a_revocation_before_its_next_renewal,
        a_deleted_key_ends_every_kind_of_holder,
        a_deleted_key_is_noticed_although_it_is_back_and_the_history_is_compacted,
        a_deleted_key_fails_a_command_that_ends_before_the_watch_reports_it,
        a_deleted_key_is_noticed_after_checks_that_were_refused,
        a_holder_keeps_its_key_through_a_write_a_compaction_and_a_restart,
        elect_hands_over_and_listeners_follow_across_a_restart,
    )
    add_cases(
        tap.long_case,
        a_command_that_ignores_sigterm_is_killed,
        a_lock_is_renewed_and_lost_when_the_member_stays_silent,
    )
