"""How a member ends: in time whatever its clients do, by a second signal at once, and never with a lie."""
import os
import signal
import time

from h2 import DATA, GOAWAY, HEADERS, PREFACE, SETTINGS, ask, call, connect, frame, frames
from harness import Member, Skip, expect, expect_in, until
from raw import MAINTENANCE, Raw, message
from threads import of_each_thread

BUILD = os.environ.get("BUILD", os.path.join(os.path.dirname(os.environ.get("BIN", "build/gcc/bin"))))


def read_until(s, part):
    seen = b""
    while part not in seen:
        got = s.recv(65536)
        if not got:
            raise AssertionError(f"closed before {part!r}: {seen!r}")
        seen += got
    return seen


# Running calls may finish for T at a stop; with this it is 65 s, longer than a test waits for the end of a member.
PATIENT = ("--election-timeout", "30000")


def stop(m):
    """Ends it by a signal; tells how long that took."""
    start = time.monotonic()
    expect(m.stop(), -signal.SIGTERM)
    return time.monotonic() - start


def idle_clients_do_not_hold_up_a_stop(folder):
    m = Member(folder, *PATIENT).start()
    silent = connect(m)
    http = connect(m, b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
    read_until(http, b"etcdserver")
    deaf = connect(m, PREFACE + frame(SETTINGS))  # will never answer the ping behind a GOAWAY
    read_until(deaf, b"\0\0\0\4\1\0\0\0\0")
    stop(m)
    for s in (silent, http):
        expect(s.recv(100), b"", "closed in good order")


def hanging_call(m):
    """A stream whose client takes nothing: the rows of one big range wait for its window."""
    window_0 = b"\0\4" + (0).to_bytes(4, "big")
    s = connect(m, PREFACE + frame(SETTINGS, 0, 0, window_0) + call("/etcdserverpb.KV/Range", b"\x0a\1a\x12\1z"))
    read_until(s, bytes([HEADERS, 4, 0, 0, 0, 1]))
    return s


def filled(folder, *flags, **more):
    m = Member(folder, *flags, **more).start()
    m.ctl("put", "big", "v" * 100000)
    return m


def a_second_signal_does_not_wait_for_calls(folder):
    m = filled(folder, *PATIENT)
    hanging, idle = hanging_call(m), connect(m, PREFACE + frame(SETTINGS))
    read_until(idle, b"\0\0\0\4\1\0\0\0\0")
    m.child.send_signal(signal.SIGTERM)
    while idle.recv(65536):  # until idle clients are no longer waited for
        pass
    expect(m.child.poll(), None, "a running call is waited for")
    expect(m.stop(signal.SIGINT), -signal.SIGTERM, "the first signal is the one that ends it")
    hanging.close()
    m.start()
    expect_in("v" * 1000, m.ctl("get", "big"))


def renewals_go_on_while_a_stop_waits_for_calls(folder):
    m = filled(folder, *PATIENT)
    lease = int(m.ctl("lease", "grant", "600").split()[1], 16)
    renewal = message((1, lease))
    with hanging_call(m) as hanging, ask(m, "Lease/LeaseKeepAlive", renewal, ends=False) as keeper:
        received = frames(keeper.makefile("rb"))

        def next_of(*kinds):
            return next(kind for kind, *_ in received if kind in kinds)
        next_of(DATA)
        m.child.send_signal(signal.SIGTERM)
        next_of(GOAWAY)
        for _ in range(3):
            keeper.sendall(frame(DATA, 0, 1, len(renewal).to_bytes(5, "big") + renewal))
            expect(next_of(DATA, HEADERS), DATA, "the response to a renewal")
        hanging.close()
        expect(next_of(DATA, HEADERS), HEADERS, "the end of the stream")
    expect(m.stop(), -signal.SIGTERM)


def a_call_that_hangs_is_waited_for_T(folder):
    m = filled(folder, "--election-timeout", "500", "--heartbeat-interval", "100")
    hanging = hanging_call(m)
    took = stop(m)
    if took < 5.5:
        raise AssertionError(f"the call had only {took:.2f} s to finish")
    hanging.close()


def a_signal_during_the_start_ends_it(folder):
    """Behind each line that a start logs."""
    m = Member(folder)
    for lines in range(12):
        m.spawn()
        until(lambda: m.log().count("\n") >= lines or "ready to serve" in m.log(), f"{lines} lines", pause_s=0)
        stop(m)
    m.start()
    expect(m.ctl("put", "a", "b"), "OK\n")


def shim(m, folder, **settings):
    library = os.path.join(BUILD, "test/lib/programs/iotrace.so")
    if not os.path.exists(library):
        raise Skip("needs test/lib/programs/iotrace.so, which test-programs builds")
    m.env = {"LD_PRELOAD": library, "IOTRACE_FILE": folder + "/trace", "IOTRACE_DIR": folder,
             **{f"IOTRACE_{name}": str(value) for name, value in settings.items()}}
    return m


def a_full_disk_does_not_hold_up_a_stop(folder):
    full = folder + "/full"
    m = shim(Member(folder), folder, FAIL=1, FAIL_STICKY=1, FAIL_KIND="write", FAIL_PATH="snap/db",
             FAIL_ERRNO="ENOSPC", FAIL_WHILE=full)
    m.start()
    m.ctl("put", "a", "1")
    with Raw(m.endpoint) as raw:
        expect(raw.call(MAINTENANCE + "Hash").code, 0, "a hash commits what is applied first")
    open(full, "w").close()
    m.ctl("put", "a", "2")
    until(lambda: "no space to commit" in m.log(), "the store finds no space")
    stop(m)
    expect_in("the WAL contains every change", m.log())
    os.unlink(full)
    m.start()
    expect(m.ctl("get", "a"), "a\n2\n")


def a_failing_sync_ends_it_at_once(folder, path):
    broken = folder + "/broken"
    m = shim(Member(folder), folder, FAIL=1, FAIL_STICKY=1, FAIL_PATH=path, FAIL_KIND="sync", FAIL_WHILE=broken)
    m.start()
    m.ctl("put", "a", "1")
    idle = connect(m, PREFACE + frame(SETTINGS))
    open(broken, "w").close()
    # The store's sync may fail for the put before already: then this one gets no answer.
    done = m.ctl("put", "a", "2", check=False)
    if path != "snap/db" and done.returncode == 0:
        raise AssertionError("a put was acknowledged that is on no disk")
    until(lambda: m.child.poll() is not None, "the process ends")
    expect(m.child.returncode, 1)
    expect_in("fatal error", m.log())
    idle.close()


def is_asleep(m):
    """Whether all threads sleep, at each of some looks in a row."""
    for _ in range(20):
        if any(stat.rsplit(") ", 1)[1][0] != "S" for stat in of_each_thread(m, "stat")):
            return False
    return True


def no_descriptors_left_is_survived(folder):
    m = Member(folder, "--io-threads=2", wrap=("prlimit", "--nofile=56:56")).start()
    sockets = [connect(m) for _ in range(80)]
    until(lambda: is_asleep(m), "it sleeps while connections wait for descriptors")
    for s in sockets:
        s.close()
    expect(m.ctl("put", "a", "b"), "OK\n")


def clients_leave_descriptors_for_the_log(folder):
    """Connections to the last one that is taken, and then so much that the log needs its next file."""
    m = Member(folder, wrap=("prlimit", "--nofile=200:200")).start()
    with Raw(m.endpoint) as raw:
        raw.put("a", "b")
        sockets = [connect(m, port=port) for port in (m.port, m.peer_port) for _ in range(300)]
        for i in range(48):
            expect(raw.put("a", bytes([i]) * 1400000).status, (0, ""))
        for s in sockets:
            s.close()
    expect(len(os.listdir(os.path.join(m.data, "member/wal"))) > 1, True, "another segment")
    expect(m.ctl("put", "a", "b"), "OK\n")


def add(tap):
    tap.case("renewals go on while a stop waits for calls",
             renewals_go_on_while_a_stop_waits_for_calls)
    tap.case("idle clients do not hold up a stop", idle_clients_do_not_hold_up_a_stop)
    tap.case("a second signal does not wait for running calls", a_second_signal_does_not_wait_for_calls)
    tap.long_case("a call that hangs is waited for T at most", a_call_that_hangs_is_waited_for_T)
    tap.case("a signal during the start ends it", a_signal_during_the_start_ends_it)
    tap.case("a full disk does not hold up a stop, and nothing is lost", a_full_disk_does_not_hold_up_a_stop)
    tap.case("a failing sync of the log ends it at once", a_failing_sync_ends_it_at_once, ".wal")
    tap.case("a failing sync of the store ends it at once", a_failing_sync_ends_it_at_once, "snap/db")
    tap.case("no descriptors left is survived", no_descriptors_left_is_survived)
    tap.case("clients leave descriptors for the log", clients_leave_descriptors_for_the_log)
