"""Checks that the help of every command fits the columns of a terminal and has examples."""
import contextlib
import os
import pty
import re
import subprocess
from pathlib import Path

from harness import BIN, ROOT, expect, expect_in

COLUMNS_MAX = 100
WITHOUT_EXAMPLE = ("help", "options", "version")  # their usage line says it all


def output(*words):
    return subprocess.run([f"{BIN}/{words[0]}", *words[1:]], capture_output=True, text=True,
                          check=True).stdout


def flags(text):
    return set(re.findall(r"(?<![\w-])--[a-z][a-z0-9-]*", text))


def subcommands(text):
    if "[command]\n" not in text:
        return []
    listing = text.split("Usage:\n")[1].split("\nFlags:")[0].split("\n\n", 1)[1]
    return re.findall(r"^(?:[A-Z][a-z]+)? {2,}([a-z][a-z0-9-]*) +[A-Z]", listing, re.M)


def problems(words, text, global_flags):
    """What is wrong with `text`, the help of the command `words`."""
    lines = text.splitlines()
    if any(len(line) > COLUMNS_MAX for line in lines):
        yield f"is wider than {COLUMNS_MAX} columns"
    if subcommands(text) or words[-1] in WITHOUT_EXAMPLE:
        return
    reference, _, rest = text.partition("\nExamples:\n")
    name = re.escape(" ".join(words[1:]))
    examples = re.findall(rf"\betcd-?[a-z]+ (?:--\S+ )*{name}\b([^|\n]*)", rest)
    if not examples:
        yield 'needs an example: end its .details with "\\n\\nExamples:\\n  ..."'
    for example in examples:
        for flag in sorted(flags(example.split(" -- ")[0]) - flags(reference) - global_flags):
            yield f"has an example with the unknown flag {flag}"


def help_has_examples(_folder, program):
    global_flags, pending, found, count = flags(output(program, "options")), [[program]], [], 0
    while pending:
        words = pending.pop()
        text = output(*words, "--help")
        if words[-1] != "help":
            pending += [[*words, name] for name in subcommands(text)]
        found += [f"{' '.join(words)} {problem}" for problem in problems(words, text, global_flags)]
        count += 1
    expect(count > 5, True, "commands were found")
    if program == "etcd-ctl":
        expect("make-mirror" in subcommands(output(program, "--help")), True, "with a description")
    expect(found, [])


def output_on_terminal(*words):
    master, slave = pty.openpty()
    text = b""
    with subprocess.Popen([f"{BIN}/{words[0]}", *words[1:]], stdout=slave):
        os.close(slave)
        with contextlib.suppress(OSError):  # EIO: the program has closed the terminal
            while chunk := os.read(master, 65536):
                text += chunk
    os.close(master)
    return text.decode().replace("\r\n", "\n")


def server_help_fits_a_terminal(_folder):
    screen, full = output_on_terminal("etcd-server", "--help"), output("etcd-server", "--help")
    lines = screen.splitlines()
    expect(max(map(len, lines)) <= COLUMNS_MAX, True, screen)
    expect("\nExamples:\n" in screen and "\n  --data-dir " in screen, True, screen)
    listed = set(re.findall(r"^  (--\S+)", full, re.M))
    expect(len(listed) > 100, True, "a pipe gets every flag")
    expect(flags(screen) - listed - {"--help"}, set(), "unknown flags on the screen")


def bad_help_is_noticed(_folder):
    good = "Get.\n\nFlags:\n  --rev int\n\nExamples:\n  etcd-ctl get a --rev 1\n"
    expect(list(problems(["etcd-ctl", "get"], good, set())), [])
    for bad in ("x" * COLUMNS_MAX + good, good.split("Examples")[0],
                good.replace("--rev 1", "--revision 1")):
        expect(len(list(problems(["etcd-ctl", "get"], bad, set()))), 1, bad)


def man_pages_list_the_exit_codes(_folder):
    section = Path(ROOT, "doc/reference/commands.md").read_text().split("\n## Exit codes")[1]
    ctl, others = (re.findall(r"^\| (\d+) \|(.*)\|$", table, re.M)
                   for table in section.split("\n## ")[0].split("| code |")[1:])
    for program, rows, column in (("ctl", ctl, 0), ("utl", others, 0), ("snap", others, 0),
                                  ("wal", others, 1)):
        page = Path(ROOT, f"doc/man/etcd-{program}.1.scd.in").read_text()
        codes = {code for code, cells in rows if cells.split("|")[column].strip()}
        expect(codes - set(re.findall(r"^\*(\d+)\*$", page, re.M)), set(), program)
        expect_in("128", codes)


def add(tap):
    tap.case("the man pages list the exit codes", man_pages_list_the_exit_codes)
    for program in ("etcd-ctl", "etcd-utl", "etcd-wal", "etcd-snap"):
        tap.case(f"{program}: help fits the columns and has examples", help_has_examples, program)
    tap.case("etcd-server: help fits a terminal, and is complete in a pipe",
             server_help_fits_a_terminal)
    tap.case("wide help, a missing example or an unknown flag is noticed", bad_help_is_noticed)
