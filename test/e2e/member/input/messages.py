"""Errors name what the user did, and the user's text cannot forge output."""

import gzip
import io
import json
import os
import select
import subprocess
import tarfile
import zipfile

from harness import BIN, DEADLINE_S, Member, Skip, expect, expect_in, free_ports
from invocations import ctl, fails, run, succeeds, write

HOSTILE = "x\x1b[2J\u009b\n+ forged"
SHOWN = rb"x\x1b[2J\xc2\x9b\n+ forged"


def saved(folder, member, name="backup.db"):
    path = os.path.join(folder, name)
    succeeds(ctl(member, "snapshot", "save", path))
    return path


def wrong_files(path):
    """Yields (content, what the error must say) for files in place of the snapshot `path`."""
    zipped, tarred = io.BytesIO(), io.BytesIO()
    with zipfile.ZipFile(zipped, "w") as archive:
        archive.write(path, "db")
    with tarfile.open(fileobj=tarred, mode="w") as archive:
        archive.add(path, "db")
    with open(path, "rb") as file:
        packed = gzip.compress(file.read())
    yield packed, "gzip-compressed; decompress it first"
    yield packed + bytes((32 - len(packed)) % 512), "gzip-compressed"  # the size of a snapshot
    yield zipped.getvalue(), "a zip archive; extract it first"
    # A zstd frame is unpacked, and what it holds is named.
    yield b"\x28\xb5\x2f\xfd\x20\x02\x11\x00\x00\x1f\x8b", "gzip-compressed"
    yield tarred.getvalue(), "a tar archive; extract it first"
    yield b"\n<!DOCTYPE html><title>404</title>", "an HTML or XML page"
    yield b"", "empty; "


def a_wrong_file_is_named(folder):
    m = Member(folder).start()
    target = os.path.join(folder, "restored")
    for content, text in wrong_files(saved(folder, m)):
        path = write(folder, "wrong.db", content)
        for command in (
            ("etcd-utl", "snapshot", "restore", path, "--data-dir", target),
            ("etcd-utl", "snapshot", "restore", path, "--data-dir", target, "--skip-hash-check"),
            ("etcd-utl", "snapshot", "status", path),
            ("etcd-utl", "export", path),
            ("etcd-utl", "check", path),
            ("etcd-snap", "verify", path),
            ("etcd-snap", "dump", "-"),
        ):
            done = run(*command, data=content)
            expect_in(f"the file is {text}", (done.stdout + done.stderr).decode(), command)
            expect(done.returncode != 0 and not os.path.exists(target), True, command)
    fails(ctl(m, "import", data=gzip.compress(b"{}", mtime=0)), 3, "the input is gzip-compressed")


def a_directory_is_named(folder):
    expect_in(f"open {folder}: is a directory", Member(folder, "--log-outputs", folder).fails()[1])
    expect_in(f"{folder}: is a directory", Member(folder, "--config-file", folder).fails()[1])
    m = Member(folder).start()
    fails(ctl(m, "snapshot", "save", folder), 5, f"{folder} is a directory")
    fails(ctl(m, "snapshot", "save", f"{m.log_path}/db"), 5, "not a directory")
    fails(ctl(m, "snapshot", "save", f"{folder}/{'n' * 300}"), 5, "file name too long")
    directory = os.open(folder, os.O_RDONLY)
    for command, status in (("put k", 1), ("import", 3), ("txn", 3)):
        fails(ctl(m, *command.split(), stdin=directory), status, "is a directory")
    os.close(directory)


def advice_does_not_follow_the_file_name(folder):
    junk = write(folder, "this is damaged", b"\1" * 20000)
    restore = ("etcd-utl", "snapshot", "restore", "--skip-hash-check", "--data-dir", folder + "/r")
    expect(run(*restore, junk).stderr.decode(), f"Error: {junk}: invalid database\n")
    with open(saved(folder, Member(folder).start()), "rb") as file:
        damaged = write(folder, "a; b", file.read(2 * 4096) + b"\1" * len(file.read()))
    fails(run(*restore, damaged), 1, "is damaged", "; restore from a backup")


def an_absent_server_is_explained(folder):
    endpoint = f"127.0.0.1:{free_ports(1)[0]}"
    done = run("etcd-ctl", "--endpoints", endpoint, "--command-timeout=2s", "get", "k")
    line, error = done.stderr.decode().splitlines()
    expect((done.returncode, error), (1, "Error: context deadline exceeded"))
    expect(json.loads(line)["endpoint"], endpoint)
    expect_in("connection refused", json.loads(line)["error"])
    # Commands without a deadline go on waiting, but not in silence.
    for command in (("watch", "k"), ("snapshot", "save", f"{folder}/db")):
        words = [f"{BIN}/etcd-ctl", "--endpoints", endpoint, *command]
        with subprocess.Popen(words, stderr=subprocess.PIPE) as child:
            select.select([child.stderr], [], [], DEADLINE_S)
            child.kill()
            expect_in(b"connection refused", child.stderr.read(), command)
    m = Member(folder).start()
    expect(ctl(m, "--endpoints", endpoint, "get", "k").stderr, b"")


def a_failed_lookup_is_explained(_folder):
    """In a network namespace without interfaces, no query leaves the machine."""
    alone = ["unshare", "--net"]
    if subprocess.run([*alone, "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("needs root that may mount, for a network namespace")
    words = [*alone, f"{BIN}/etcd-ctl", "--endpoints=nowhere.invalid:1", "watch", "k"]
    with subprocess.Popen(words, stderr=subprocess.PIPE) as child:
        select.select([child.stderr], [], [], DEADLINE_S)
        child.kill()
        line = json.loads(child.stderr.readline())
    expect(line["endpoint"], "nowhere.invalid:1")
    expect_in("lookup nowhere.invalid: ", line["error"])


def a_file_name_cannot_forge_an_error(folder):
    path = os.path.join(folder, HOSTILE)
    for command in (
        ("etcd-utl", "snapshot", "status"),
        ("etcd-wal", "dump"),
        ("etcd-snap", "dump"),
        ("etcd-ctl", "auth", "apply"),
    ):
        error = run(*command, path).stderr
        expect((error.count(b"\n"), SHOWN in error), (1, True), error)


def the_limit_of_a_password_is_stated(folder):
    done = ctl(Member(folder), "user", "add", "u", "--interactive=false", data=b"x" * (1 << 20))
    fails(done, 128, "the password is longer than", "bytes, the limit")


def the_limit_of_auth_apply_is_stated(_folder):
    done = run("etcd-ctl", "auth", "apply", "/dev/zero")
    fails(done, 1, "/dev/zero is larger than 256 MiB, the limit")


def a_quota_is_named_and_handled_as_a_full_disk(folder):
    trace = ["strace", "-f", "-o", "/dev/null"]
    if subprocess.run([*trace, "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("strace may not trace")
    path = saved(folder, Member(folder).start())
    words = [*trace, "-e", "inject=mkdir,mkdirat:error=EDQUOT", f"{BIN}/etcd-utl"]
    words += ["snapshot", "restore", path, "--data-dir", f"{folder}/restored"]
    done = subprocess.run(words, capture_output=True, timeout=120, check=False)
    fails(done, 1, "disk quota exceeded", "; free some space")


def control_characters_are_escaped(folder):
    m = Member(folder, "--log-format=console", name=HOSTILE)
    m.log_path = os.path.join(folder, "log")
    before = saved(folder, m.start(), "before.db")
    succeeds(ctl(m, "put", HOSTILE, HOSTILE))
    after = saved(folder, m, HOSTILE)
    expect(run("etcd-utl", "diff", before, after).stdout, b"+ " + SHOWN + b"\n")
    table = succeeds(ctl(m, "member", "list", "-w", "table"))
    expect_in(SHOWN, table)
    expect(len({len(row) for row in table.decode().splitlines()}), 1, table)
    # Upstream's simple format and the raw formats stay as they are.
    expect_in(HOSTILE.encode(), succeeds(ctl(m, "member", "list")))
    expect(succeeds(ctl(m, "get", HOSTILE, "--raw")), HOSTILE.encode())
    expect(run("etcd-utl", "diff", before, after, "-0").stdout, f"+ {HOSTILE}\0".encode())
    outputs = [ctl(m, "get", HOSTILE, "--escape").stdout, ctl(m, "get", "--order=\x1b", "k").stderr]
    m.stop()
    outputs.append(m.log().encode())
    for program, *arguments in (
        ("etcd-snap", "dump", after),
        ("etcd-snap", "dump", after, "-w", "table"),
        ("etcd-snap", "verify", after),
        ("etcd-snap", "verify", after, "-w", "table"),
        ("etcd-wal", "dump", m.data),
        ("etcd-utl", "check", m.data),
        ("etcd-utl", "snapshot", "save", "--data-dir", m.data, after + "2"),
    ):
        outputs.append(succeeds(run(program, *arguments)))
    for output in outputs:
        found = [text for text in (b"\x1b", b"\xc2\x9b", b"\n+ forged") if text in output]
        expect(found, [], output)


def register(tap):
    for case in (
        a_wrong_file_is_named,
        a_directory_is_named,
        advice_does_not_follow_the_file_name,
        an_absent_server_is_explained,
        a_file_name_cannot_forge_an_error,
        the_limit_of_a_password_is_stated,
        the_limit_of_auth_apply_is_stated,
        control_characters_are_escaped,
    ):
        tap.case("messages: " + case.__name__.replace("_", " "), case)
    tap.long_case("messages: a quota is named", a_quota_is_named_and_handled_as_a_full_disk)
    tap.long_case("messages: a failed lookup is explained", a_failed_lookup_is_explained)
