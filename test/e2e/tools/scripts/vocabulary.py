"""A format or a duration has the same spellings in every command of the tools that takes one.

The commands and their flags come from the programs' own manuals. Flags are parsed before --help
takes effect, so nothing is run.
"""
import re
import subprocess

from harness import BIN, expect

TOOLS = ("etcd-ctl", "etcd-utl", "etcd-snap", "etcd-wal")
DURATIONS = ("30", "500ms", "1h30m", "7d", "1d12h")
TIMED = re.compile(r"(timeout|ttl|interval|duration|latency|delay|validity|-for)$")
FLAG = re.compile(r"^\*(?:(-\w)\*, \*)?(--[\w-]+)\*(?: _(\w+)_)?$", re.M)


def commands(tool):
    """Yields the words of each command, and its flags as (letter, name, kind)."""
    program = f"{BIN}/{tool}"
    manual = subprocess.check_output([program, "__manual"], text=True)
    own, _, shared = manual.partition("# GLOBAL FLAGS")
    for section in own.split("\n## ")[1:]:
        words = re.match(r"[a-z][a-z0-9-]*(?: [a-z][a-z0-9-]*)?", section)[0].split()
        yield [program, *words], FLAG.findall(section), FLAG.findall(shared)


def accepts(words, flags):
    done = subprocess.run([*words, *flags, "--help"], capture_output=True, text=True, check=False)
    expect(done.returncode, 0, f"{words}: {done.stderr[:200]}")


def every_command_takes_every_spelling(_folder):
    timed = set()
    for words, own, shared in (command for tool in TOOLS for command in commands(tool)):
        names = {name for _, name, kind in own + shared if kind == "duration" or TIMED.search(name)}
        timed |= names
        # As text, a flag escapes the one parser. A bare number for --keep-for would delete backups.
        expect({name for _, name, kind in own if name in names and kind == "string"}
               - {"--keep-for"}, set(), f"durations of {words} that are text")
        formats = ["--jsonl"]
        if any(name == "--null" or letter == "-0" for letter, name, _ in own):
            formats += ["--null", "-0"]
        if any(name == "--jsonl" for _, name, _ in own):  # it reads records
            formats += ["--null", "--escape", "--base64"]
        accepts(words, [*formats, *(f"{name}={text}" for name in names for text in DURATIONS)])
    expect({"--ttl", "--wait-timeout", "--command-timeout", "--keep-for"} - timed, set())


def add(tap):
    tap.case("vocabulary: every command takes every spelling", every_command_takes_every_spelling)
