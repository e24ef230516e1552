"""Commands in front of a person: an edit that outlasts its token, and a lock that waits."""
import fcntl
import os
import pty
import struct
import subprocess
import termios

from harness import DEADLINE_S, PATIENCE, Member, expect, until


def edit_outlasts_its_connection_and_token(folder):
    m = Member(folder).start()
    m.ctl("put", "k", "old")
    m.ctl("user", "add", "root:secret")
    m.ctl("auth", "enable")
    editor = "echo editing; read -r line; echo $line >"
    with subprocess.Popen(["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, "--user=root:secret",
                           "edit", "k"], env={**os.environ, "VISUAL": editor, "TMPDIR": folder},
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as edit:
        expect(edit.stdout.readline(), "editing\n")
        m.ctl("--user=root:secret", "user", "passwd", "root", "--interactive=false",
              input="secret\n")  # ends root's tokens
        m.stop()
        m.start()
        expect(edit.communicate("new\n", DEADLINE_S)[0], "OK\n")
    expect(m.ctl("--user=root:secret", "get", "k", "--raw"), "new")


def first_line_of_a_waiting_lock(member, columns):
    member.ctl("put", "/app/port", "80")
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", 0, columns, 0, 0))
    with subprocess.Popen(["etcd-ctl", f"--endpoints={member.endpoint}", *PATIENCE, "lock", "/app",
                           "echo", "held"], stdout=theirs, stderr=theirs), open(ours) as screen:
        os.close(theirs)
        until(lambda: member.ctl("get", "/app/", "--prefix", "--count-only") == "2\n", "the waiter")
        member.ctl("del", "/app/port")
        lines = [screen.readline()]
        while lines[-1] != "held\n":
            lines.append(screen.readline())
    return lines[0]


def a_waiting_lock_names_the_key(folder):
    m = Member(folder).start()
    expect(first_line_of_a_waiting_lock(m, 80), 'waiting until the key "/app/port" is deleted\n')
    expect(first_line_of_a_waiting_lock(m, 0), "held\n", "the terminal of a program")


def add(tap):
    tap.case("edit: outlasts its connection and its token", edit_outlasts_its_connection_and_token)
    tap.case("lock: names the key that it waits for on a terminal", a_waiting_lock_names_the_key)
