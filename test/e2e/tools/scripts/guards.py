"""Guarded writes against a concurrent writer or a lost response, and missing permissions."""
import json
import signal
import socket
import subprocess
import threading

from harness import DEADLINE_S, PATIENCE, Member, expect, expect_in
from relay import Relay
from tested import tested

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


def update_does_not_repeat_an_unknown_outcome(folder):
    m = Member(folder).start()
    m.ctl("put", "k", "value")

    def on_response(data):
        if len(relay.clients) == 1 and m.ctl("get", "k", "--raw") != "value":
            relay.clients[0].shutdown(socket.SHUT_RDWR)
        return data
    relay = Relay(m, on_response=on_response)
    done = subprocess.run(["etcd-ctl", f"--endpoints={relay.endpoint}", "update", "k",
                           f"--command-timeout={DEADLINE_S}s", "--", "sed", "s/$/+/"],
                          capture_output=True, text=True, check=False)
    expect((done.returncode, m.ctl("get", "k", "--raw")), (1, "value+"), done.stderr)
    expect_in("may or may not have been made", done.stderr)


def with_a_lost_response(needle, member, *arguments, text=None):
    """Runs etcd-ctl, and drops the response to its first request with `needle`."""
    sent = []

    def on_request(data):
        sent.extend([data] if needle in data else [])
        return data

    def on_response(data):
        if sent:
            relay.clients[0].shutdown(socket.SHUT_RDWR)
        return data
    relay = Relay(member, on_request, on_response)
    return subprocess.run(["etcd-ctl", f"--endpoints={relay.endpoint}",
                           f"--command-timeout={DEADLINE_S}s", *arguments],
                          input=text, capture_output=True, text=True, check=False)


def an_unknown_outcome_is_reported(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    m.ctl("put", "p/1", "first-value")
    m.ctl("del", "p/1")
    done = with_a_lost_response(b"first-value", m, "rollback", "--prefix=p/", "--rev=2")
    expect(done.returncode, 1)
    expect_in("may or may not have been made", done.stderr)
    user = {"user": "carol", "roles": [], "password_hash": "$2a$04$" + "a" * 53}
    done = with_a_lost_response(b"carol\x12", m, "auth", "apply", "-", text=json.dumps(user))
    expect(done.returncode, 1)
    expect_in('user "carol" may exist without its password', done.stderr)


def sync_refuses_an_export_that_ended_early(folder):
    m = Member(folder).start()

    def expect_refusal(output, *flags):
        done = tested(m, "import", "--sync", "--prefix=p/", f"--command-timeout={DEADLINE_S}s",
                      *flags, input=output.decode(), check=False)
        expect((done.returncode, m.ctl("get", "p/", "--prefix", "--count-only")), (3, "900\n"))
    # With -0 a pair has 256 bytes, so that a full pipe would end with one.
    m.ctl("import", "--null", input="".join(f"p/{i:03}\0{'v' * 249}\0" for i in range(900)))
    export = ["etcd-ctl", f"--endpoints={m.endpoint}", f"--command-timeout={DEADLINE_S}s", "export"]
    for writes, reads in (([], []), (["-0"], ["--null"])):
        with subprocess.Popen(export + writes, stdout=subprocess.PIPE, bufsize=0) as child:
            first = child.stdout.read(1)
            child.kill()
            child.wait()
            expect_refusal(first + child.stdout.read(), *reads)
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)  # keeps the writes apart
        with ours, theirs, subprocess.Popen(export + writes, stdout=theirs) as child:
            first = ours.recv(1 << 20)
            child.kill()
        expect_refusal(first, *reads)
    m.ctl("put", "p/500", input="a\0b")
    m.ctl("snapshot", "save", f"{folder}/saved.db")
    for command in (export, ["etcd-utl", "export", f"{folder}/saved.db"]):
        failed = subprocess.run([*command, "-0"], capture_output=True, check=False)
        expect_refusal(failed.stdout, "--null")


def a_get_that_ends_early_cuts_no_key_or_value(folder):
    m = Member(folder).start()
    keys = [f"p/{i:098}" for i in range(900)]
    m.ctl("put", "--escape", input="".join(f"{key}\t{'v' * 249}\n" for key in keys))
    get = ["etcd-ctl", f"--endpoints={m.endpoint}", f"--command-timeout={DEADLINE_S}s", "get", "p/",
           "--prefix"]

    def killed(*flags):
        with subprocess.Popen([*get, *flags], stdout=subprocess.PIPE, bufsize=0,
                              pipesize=4096) as child:
            first = child.stdout.read(1)
            child.kill()
            child.wait()
            return (first + child.stdout.read()).decode()
    for limit in ("--limit=0", "--limit=100"):  # the second output is flushed only at its end
        expect(set(killed("--keys-only", limit).split()) - set(keys), set())
    m.ctl("put", keys[500], "v" * 20000)
    failed = subprocess.run([*get, "--escape", "--max-recv-bytes=10000"], capture_output=True,
                            text=True, check=False)
    for output in (killed("--escape"), failed.stdout):
        expect(tested(m, "put", "--escape", input=output, check=False).returncode, 3)


def an_interrupted_datascale_has_no_result(folder):
    """The first puts are held until the signal is sent, so that the load cannot end before it."""
    m = Member(folder).start()
    began, interrupted = threading.Event(), threading.Event()

    def on_request(data):
        if bytes(512) in data:  # the value of a put
            began.set()
            interrupted.wait(DEADLINE_S)
        return data
    relay = Relay(m, on_request)
    with subprocess.Popen(["env", "--default-signal=INT", "etcd-ctl", *PATIENCE,
                           f"--endpoints={relay.endpoint}", "check", "datascale"],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as child:
        expect(began.wait(DEADLINE_S), True, "the first put")
        child.send_signal(signal.SIGINT)
        interrupted.set()
        out, err = child.communicate(timeout=DEADLINE_S)
    left = json.loads(m.ctl("get", "/", "--prefix", "-w", "json"))
    expect((child.returncode, "PASS" in out, left.get("kvs")), (1, False, None), err)
    expect(left["header"]["revision"] > 1, True, "keys were written")


def wait_sees_what_happens_before_its_watch(folder):
    m = Member(folder).start()
    sent = []

    def on_request(data):
        if b"the-key" in data:
            sent.append(data)
            if len(sent) == 2:  # the first watch, which finds its revision compacted
                m.ctl("put", "other", "1")
                m.ctl("put", "other", "2")
                m.ctl("compaction", "3")
            if len(sent) == 4:  # the watch after the second read
                m.ctl("put", "the-key", "v")
                m.ctl("del", "the-key")
        return data
    done = subprocess.run(["etcd-ctl", f"--endpoints={Relay(m, on_request).endpoint}", "wait",
                           "the-key", f"--command-timeout={DEADLINE_S}s",
                           f"--keepalive-timeout={DEADLINE_S}s", f"--wait-timeout={DEADLINE_S}s"],
                          capture_output=True, text=True, check=False)
    expect((done.returncode, len(sent)), (0, 4), done.stderr)
    expect_in("revisions were compacted", done.stderr)


def strict_exit_is_7_when_denied(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    for user in ("root", "guest"):
        m.ctl("user", "add", f"{user}:secret")
    m.ctl("auth", "enable")
    patience = (f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s")
    for words in (["get", "a"], ["get", "a", "--user=root:wrong"],
                  ["put", "a", "1", "--user=guest:secret"], ["watch", "a", "--user=guest:secret"],
                  ["wait", "a"], ["ls"], ["update", "a", "--", "echo"], ["export", "--env"],
                  ["register", "a", "1", "--user=guest:secret", "--", "true"]):
        done = tested(m, "--strict-exit", *patience, *words, check=False)
        expect(done.returncode, 7, f"{words}: {done.stderr}")


def add(tap):
    tap.case("del --expect spares a key that was not counted",
             del_spares_a_key_that_was_not_counted)
    tap.case("rollback spares a concurrent write", rollback_spares_a_concurrent_write)
    tap.case("an unknown outcome is reported", an_unknown_outcome_is_reported)
    tap.case("import --sync refuses an export that ended early",
             sync_refuses_an_export_that_ended_early)
    tap.case("a get that ends early cuts no key or value",
             a_get_that_ends_early_cuts_no_key_or_value)
    tap.case("an interrupted datascale has no result", an_interrupted_datascale_has_no_result)
    tap.case("--strict-exit is 7 when denied", strict_exit_is_7_when_denied)
    tap.case("update does not repeat an unknown outcome", update_does_not_repeat_an_unknown_outcome)
    tap.case("wait sees what happens before its watch", wait_sees_what_happens_before_its_watch)
