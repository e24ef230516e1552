"""Stored control codes and direction overrides do not reach a terminal."""

import contextlib
import json
import os
import pty
import subprocess
import tty

from harness import BIN, DEADLINE_S, PATIENCE, Member, expect, expect_in

CODES = "\x1b\x7f\x9b\u202e\u2066"
TEXT = f"a{CODES}z"


def on_terminal(program, *words):
    ours, theirs = pty.openpty()
    tty.setraw(theirs)
    shown = b""
    with subprocess.Popen([f"{BIN}/{program}", *words], stdout=theirs) as child:
        os.close(theirs)
        with contextlib.suppress(OSError):  # EIO, once the program has ended
            while piece := os.read(ours, 65536):
                shown += piece
        os.close(ours)
        expect(child.wait(DEADLINE_S), 0, words)
    return shown.decode()


def codes_are_escaped_on_a_terminal(folder):
    m = Member(folder).start()
    lease = m.ctl("lease", "grant", "3600").split()[1]
    for words in (("put", f"/k/{TEXT}", TEXT, f"--lease={lease}"), ("put", "/env/A", TEXT),
                  ("role", "add", TEXT),
                  ("role", "grant-permission", TEXT, "read", TEXT, "--prefix"),
                  ("user", "add", TEXT, "--no-password"), ("user", "grant-role", TEXT, TEXT)):
        m.ctl(*words)
    ctl = ("etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE)
    commands = [(*ctl, *line.split()) for line in (
        *(f"export /env/ --env-format={name}" for name in ("shell", "systemd", "docker")),
        "export /k/", "get /k/ --prefix -w jsonl", "get /k/ --prefix --escape", "ls /k/",
        "ls /k/ --null", "ls /k/ -w jsonl", "get /k/ --prefix -w fields", "role list",
        "user list -w json", "auth export", f"lease timetolive {lease} --keys")]
    commands += [(*ctl, "user", "get", TEXT), (*ctl, "user", "get", TEXT, "--detail"),
                 (*ctl, "role", "get", TEXT), ("etcd-wal", "dump", "-w", "json", m.data)]
    for command in commands:
        shown = on_terminal(*command)
        expect((set(shown) & set(CODES), "z" in shown), (set(), True), command)
    expect(json.loads(on_terminal(*ctl, "get", "/env/A", "-w", "jsonl"))["value"], TEXT)
    expect(on_terminal(*ctl, "get", "/env/A"), f"/env/A\n{TEXT}\n")
    expect_in(TEXT, m.ctl("export", "/env/", "--env"))


def a_table_escapes_a_members_name(folder):
    m = Member(folder, name="a\u202ez").start()
    for form in ("table", "simple"):
        expect_in(r"a\xe2\x80\xaez", on_terminal("etcd-ctl", f"--endpoints={m.endpoint}",
                                                 *PATIENCE, "member", "list", "-w", form))


def register(tap):
    for case in (codes_are_escaped_on_a_terminal, a_table_escapes_a_members_name):
        tap.case("terminals: " + case.__name__.replace("_", " "), case)
