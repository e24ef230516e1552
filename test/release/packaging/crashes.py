"""Crash reports, and the manual's command that turns them into source lines."""
import os
import platform
import re
import signal
import subprocess
from pathlib import Path

import tarball
from builds import BUILD, call, product, read, variable, write
from harness import BIN, DEADLINE_S, ROOT, Member, expect, expect_in
from packaged import packages
from process import Process
from process_one import stalled, wait_for_handler
from sources import TOOLS

CRASHER = "test/release/packaging/crasher"
PLANTED_FILE, PLANTED_FUNCTION = "libcore/mvcc/mvcc_write.c", "mvcc_write_put"
ILLEGAL_INSTRUCTION = {"x86_64": b"\x0f\x0b", "aarch64": bytes(4)}
FAILED = 'assertion failed: strcmp(way, "assertion") != 0\n'
NO_CORE = ("prlimit", "--core=0")


def build_id(program):
    return re.search(r"Build ID: (\w+)", call("readelf", "--notes", program))[1]


def use_symbols_of(folder, program):
    os.makedirs(f"{folder}/symbols", exist_ok=True)
    os.symlink(program, f"{folder}/symbols/{build_id(program)}.debug")


def source_lines(folder, log):
    manual = read(f"{ROOT}/doc/troubleshooting.md")
    block = re.search(r"## A program has crashed\n.*?```sh\n(.*?)```", manual, re.S)[1]
    write(f"{folder}/crash.txt", re.sub(r"(?m)^", "Jan 01 00:00:00 a etcd-server[7]: ", log))
    return call("bash", "-eo", "pipefail", "-c", block, cwd=folder)


def line_of(path, pattern):
    text = read(f"{ROOT}/{path}")
    return text.count("\n", 0, re.search(pattern, text, re.M).end()) + 1


def crash(*ways):
    return subprocess.run([*NO_CORE, f"{BUILD}/{CRASHER}", *ways], capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)


def each_kind_names_its_line(folder):
    use_symbols_of(folder, f"{BUILD}/{CRASHER}")
    for way, signum, text in (("write", signal.SIGSEGV, "SIGSEGV, code 1, fault address 0x10\n"),
                              ("call", signal.SIGSEGV, "backtrace:\n    unknown\n"),
                              ("overflow", signal.SIGSEGV, "program: etcd-crasher 1.2.3\n"),
                              ("smash", signal.SIGSEGV, "\nTo report this"),
                              ("assertion", signal.SIGABRT, FAILED + "fatal signal: SIGABRT\n")):
        done = crash(way)
        expect(done.returncode, -signum, way)
        expect_in(text, done.stderr, way)
        expect_in("\nthread: victim, ID ", done.stderr, way)
        line = line_of(f"{CRASHER}.c", rf"/\* {way} \*/")
        expect_in(f"crasher.c:{line}", source_lines(folder, done.stderr), way)


def a_blocked_report_is_given_up(_folder):
    """If another thread went on meanwhile, it would exit with 1."""
    expect(crash("write", "blocked").returncode, -signal.SIGSEGV)
    expect(crash("assertion", "blocked").returncode, -signal.SIGABRT)


def each_tool_reports(folder):
    for tool in TOOLS:
        process = Process(folder, tool, [*NO_CORE, *stalled(folder, tool)]).spawn()
        wait_for_handler(process.child.pid, tool, signal.SIGABRT)
        expect(process.stop(signal.SIGABRT), -signal.SIGABRT)
        expect_in(f"SIGABRT, sent by process {os.getpid()}\nprogram: {tool} ", process.log())
        expect_in(f"\n    {tool}+0x", process.log())


def plant(folder, program, machine):
    """Returns a copy of the server whose PLANTED_FUNCTION begins with an illegal instruction."""
    table = call("nm", f"{folder}/symbols/{build_id(program)}.debug")
    address = int(re.search(rf"^(\w+) [Tt] {PLANTED_FUNCTION}$", table, re.M)[1], 16)
    code = re.search(r"LOAD +(\w+) (\w+) .* R E ", call("readelf", "--wide", "--segments", program))
    call("cp", program, f"{folder}/planted")
    with Path(folder, "planted").open("r+b") as file:
        file.seek(address - int(code[2], 16) + int(code[1], 16))
        file.write(ILLEGAL_INSTRUCTION[machine])
    return f"{folder}/planted"


def expect_the_planted_line(folder, program, machine=None, wrap=()):
    planted = plant(folder, program, machine or platform.machine())
    member = Member(folder, program=planted, wrap=wrap).start()
    Process(folder, "put", [f"{BIN}/etcd-ctl", f"--endpoints={member.endpoint}", "put", "secret",
                            "secret", "--command-timeout=1m", "--dial-timeout=1m"]).spawn()
    expect(member.child.wait(DEADLINE_S), -signal.SIGILL)
    expect_in(f"program: etcd-server {variable('VERSION')}, commit ", member.log())
    expect("secret" in member.log(), False, member.log())
    first, *callers = source_lines(folder, member.log()).splitlines()
    line = line_of(PLANTED_FILE, rf"^\w+ {PLANTED_FUNCTION}\([^{{]*")
    expect_in(f"{PLANTED_FILE}:{line}", first)
    expect_in("libcore/apply/", "".join(callers))


def planted_in_the_build(folder):
    use_symbols_of(folder, f"{BIN}/etcd-server")
    call("strip", "-o", f"{folder}/stripped", f"{BIN}/etcd-server")
    expect_the_planted_line(folder, f"{folder}/stripped")


def unpack_symbols(folder):
    call("tar", "-xf", product("symbols", f"etcd-c-symbols-{variable('VERSION')}.tar.gz"),
         cwd=folder)


def planted_in_the_package(folder):
    unpack_symbols(folder)
    call("dpkg-deb", "--extract", packages()[0], folder)
    expect_the_planted_line(folder, f"{folder}/usr/bin/etcd-server")


def planted_in_the_archive(folder, architecture):
    unpack_symbols(folder)
    expect_the_planted_line(folder, f"{tarball.unpack(folder, architecture)}/etcd",
                            tarball.MACHINES[architecture], tarball.emulator(architecture))


def add(tap):
    tap.case("crash: faults, overflows and assertions name their line", each_kind_names_its_line)
    tap.case("crash: each tool reports", each_tool_reports)
    tap.case("crash: the line is found for a stripped, sandboxed server", planted_in_the_build)
    tap.long_case("crash: a report that nobody reads is given up", a_blocked_report_is_given_up)
    tap.long_case("crash: the released symbols fit the package", planted_in_the_package)
    for architecture in tarball.MACHINES:
        tap.long_case(f"crash: the released symbols fit the archive for {architecture}",
                      planted_in_the_archive, architecture)
