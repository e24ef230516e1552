"""del --expect and rollback against a concurrent writer, and --strict-exit with authentication."""
import subprocess

from harness import DEADLINE_S, Member, expect, expect_in
from relay import Relay

CREATED_BEFORE = b"\x08\x02\x10\x01\x1a"  # the start of the comparison of del --expect


def with_a_write_before(needle, member, pair, *arguments):
    """Runs etcd-ctl, and puts `pair` just before the member gets the request with `needle`."""
    def on_request(data):
        if needle in data:
            member.ctl("put", *pair)
        return data
    relay = Relay(member, on_request)
    return subprocess.run(["etcd-ctl", f"--endpoints={relay.endpoint}",
                           f"--command-timeout={DEADLINE_S}s", *arguments],
                          capture_output=True, text=True, check=False)


def del_spares_a_key_that_was_not_counted(folder):
    m = Member(folder).start()
    m.ctl("put", "p/1", "v")
    done = with_a_write_before(CREATED_BEFORE, m, ("p/2", "v"), "del", "p/", "--prefix",
                               "--expect=1")
    expect(done.returncode, 9, done.stderr)
    expect(m.ctl("get", "p/", "--prefix", "--format=%k"), "p/1\np/2\n")


def rollback_spares_a_concurrent_write(folder):
    m = Member(folder).start()
    m.ctl("put", "p/1", "first-value")
    m.ctl("put", "p/2", "second-value")
    m.ctl("del", "p/", "--prefix")
    done = with_a_write_before(b"second-value", m, ("p/2", "theirs"), "rollback", "--prefix=p/",
                               "--rev=3", "--batch=1")
    expect((done.returncode, done.stdout), (9, "+ p/1\n"), done.stderr)
    expect_in("1 key(s) were rolled back; --rev 4 undoes that", done.stderr)
    expect(m.ctl("get", "p/", "--prefix", "--format=%v"), "first-value\ntheirs\n")


def strict_exit_is_7_when_denied(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    for user in ("root", "guest"):
        m.ctl("user", "add", f"{user}:secret")
    m.ctl("auth", "enable")
    patience = (f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s")
    for words in (["get", "a"], ["get", "a", "--user=root:wrong"],
                  ["put", "a", "1", "--user=guest:secret"], ["watch", "a", "--user=guest:secret"]):
        done = m.ctl("--strict-exit", *patience, *words, check=False)
        expect(done.returncode, 7, f"{words}: {done.stderr}")


def add(tap):
    tap.case("del --expect spares a key that was not counted",
             del_spares_a_key_that_was_not_counted)
    tap.case("rollback spares a concurrent write", rollback_spares_a_concurrent_write)
    tap.case("--strict-exit is 7 when denied", strict_exit_is_7_when_denied)
