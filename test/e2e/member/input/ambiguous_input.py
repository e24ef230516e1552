"""Input that does not mean what it seems to: passwords, JSON names, large values and log paths."""

import json
import os
import socket
import threading
import urllib.error
import urllib.request

from harness import DEADLINE_S, Member, expect, expect_in, until
from invocations import PATIENT, ctl, fails, run, succeeds, write
from ports import free_port

BOM = b"\xef\xbb\xbf"


def enable_auth(m):
    for command in ("user add root:root", "user grant-role root root", "auth enable"):
        m.ctl(*command.split())


def logs_in(m, user, password):
    return post(m, "auth/authenticate", json.dumps({"name": user, "password": password}))[0] == 200


def post(m, route, body):
    data = body.encode() if isinstance(body, str) else body
    try:
        with urllib.request.urlopen(f"http://{m.endpoint}/v3/{route}", data, DEADLINE_S) as reply:
            return reply.status, json.load(reply)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def an_odd_password_is_kept_with_a_warning(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    rows = (
        (b"secret\n", "secret", None),
        (b"secret\r\n", "secret", None),
        (BOM + b"secret\n", "\ufeffsecret", "byte order mark"),
    )
    for n, (line, _, warning) in enumerate(rows):
        done = ctl(m, "user", "add", f"u{n}", "--interactive=false", data=line)
        expect(succeeds(done), f"User u{n} created\n".encode())
        expect(done.stderr.count(b"Warning: "), int(bool(warning)), line)
        expect_in(warning or "", done.stderr.decode())
    enable_auth(m)
    expect([logs_in(m, f"u{n}", row[1]) for n, row in enumerate(rows)], [True] * len(rows))


def a_file_that_sets_a_password_logs_in(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    enable_auth(m)
    root = "--user=root:root"
    for n, content in enumerate((b" a long pass phrase \r\nmore\n", BOM + b"x", b"a:b")):
        path = write(folder, "password", content)
        command = ("add", "alice") if n == 0 else ("passwd", "alice")
        succeeds(ctl(m, root, "user", *command, "--new-password-file", path))
        succeeds(ctl(m, "--user=alice", "--password-file", path, "user", "get", "alice"))
    add = (root, "user", "add", "bob", "--new-password-file")
    fails(ctl(m, *add, write(folder, "empty", "\n")), 128, "the first line is empty")
    fails(ctl(m, *add, ""), 128, "no such file")
    fails(ctl(m, *add, path, "--no-password"), 128, "give only one of")


def the_gateway_names_a_bom_and_logs_unknown_names(folder):
    for body, route, logged in (
        ('{"secs":600}', "lease/grant", 'LeaseGrantRequest has no field \\"secs\\"'),
        ('{"key":"YQ==","order":"up"}', "kv/range", 'RangeRequest has no field \\"order\\"'),
    ):
        m = Member(folder, "--io-threads=1").start()
        for mark in (BOM + b"{}", "{}".encode("utf-16")):
            status, error = post(m, route, mark)
            expect((status, "byte order mark" in error["message"]), (400, True), error)
        expect([post(m, route, body)[0] for _ in range(30)], [200] * 30)
        until(lambda m=m, logged=logged: logged in m.log(), logged)
        m.stop()
        expect(m.log().count(logged) < 30, True, "the lines are limited")


def a_command_gets_a_large_value_in_a_file(folder):
    m = Member(folder).start()
    for value in (b"v" * 140_000, b"\0" * 40_000, b"small"):
        succeeds(ctl(m, "put", "k", data=value))
    script = 'echo "${ETCD_WATCH_VALUE+set}:$(wc -c <"$ETCD_WATCH_VALUE_FILE")" >>"$0"'
    done = ctl(m, "watch", "k", "--rev=1", "--count=3", "--resume-file", f"{folder}/rev", "--",
               "sh", "-c", script, f"{folder}/runs")
    fails(done, 0, "ETCD_WATCH_VALUE is too large for the environment at revision 2")
    with open(f"{folder}/runs") as runs, open(f"{folder}/rev") as revision:
        expect((runs.read(), revision.read()), (":140000\n:40000\nset:5\n", "4\n"))


def an_exit_code_does_not_depend_on_a_name(folder):
    m = Member(folder).start()
    for name in ("etcdserver: permission denied", "rpc error: code = NotFound desc = x"):
        plain = ctl(m, "--strict-exit", "snapshot", "save", f"{folder}/missing/plain.db")
        done = ctl(m, "--strict-exit", "--error-format=json", "snapshot", "save",
                   f"{folder}/missing/{name}.db")
        fails(done, plain.returncode, '"code":"Unknown"')


def respond_with_status(listener, code, text):
    """Serves one gRPC call, which fails."""
    def frame(kind, flags, stream, payload):
        return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream + payload

    fields = (("content-type", "application/grpc"), ("grpc-status", code), ("grpc-message", text))
    block = b"\x88" + b"".join(f"\0{len(k):c}{k}{len(v):c}{v}".encode() for k, v in fields)
    with listener.accept()[0] as connection, connection.makefile("rb") as incoming:
        connection.sendall(frame(4, 0, bytes(4), b""))
        incoming.read(24)
        while head := incoming.read(9):
            incoming.read(int.from_bytes(head[:3], "big"))
            if head[3] == 1:
                connection.sendall(frame(1, 5, head[5:], block))


def an_exit_code_follows_the_servers_status(_):
    put = ("put", "k", "v")
    for code, text, status, command in (
        ("4", "too slow", 2, put), ("9", "etcdserver: permission denied", 1, put),
        ("7", "a proxy's rule", 7, ("endpoint", "status")),
        ("7", "a proxy's rule", 7, ("endpoint", "health")), ("7", "a proxy's rule", 7, ("defrag",)),
    ):
        with socket.create_server(("127.0.0.1", free_port())) as listener:
            server = threading.Thread(target=respond_with_status, args=(listener, code, text))
            server.start()
            done = run("etcd-ctl", f"--endpoints=127.0.0.1:{listener.getsockname()[1]}", *PATIENT,
                       "--strict-exit", *command)
            server.join()
        fails(done, status, text)


def del_names_only_its_own_flags(folder):
    done = run("etcd-ctl", "del", "--null", "--prefix")
    fails(done, 128, "del accepts only `--dry-run`, `--if-unchanged`, `--batch` and `--skip`")


def log_outputs_take_urls_and_rotation_makes_directories(folder):
    for flags, name in (
        ((f"--log-outputs=stderr,file://{folder}/a%20b.log",), "a b.log"),
        ((f"--log-outputs=stderr,file://localhost{folder}/c.log",), "c.log"),
        ((f"--log-outputs=stderr,{folder}/d/e/f.log", "--enable-log-rotation"), "d/e/f.log"),
    ):
        Member(folder, *flags).start().stop()
        with open(os.path.join(folder, name)) as log:
            expect_in("ready to serve client requests", log.read())
    for url in ("file://elsewhere/x.log", f"file://{folder}/x%2", f"file://{folder}/x?y"):
        status, log = Member(folder, f"--log-outputs={url}").fails()
        expect((status != 0, "write file:///PATH" in log), (True, True), log)


def register(tap):
    for case in (
        an_odd_password_is_kept_with_a_warning,
        a_file_that_sets_a_password_logs_in,
        the_gateway_names_a_bom_and_logs_unknown_names,
        a_command_gets_a_large_value_in_a_file,
        an_exit_code_does_not_depend_on_a_name,
        an_exit_code_follows_the_servers_status,
        del_names_only_its_own_flags,
        log_outputs_take_urls_and_rotation_makes_directories,
    ):
        tap.case("ambiguous input: " + case.__name__.replace("_", " "), case)
