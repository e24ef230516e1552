"""Builds from source: the version, missing libraries, bare systems and arm64."""
import functools
import glob
import os
import re
import shutil
import tempfile

from builds import MAKE, Background, call, make, make_once, product, read, variable, write
from harness import BIN, ROOT, Member, expect, expect_in, shared
from machine import Machine
from ports import free_ports

HERE = os.path.dirname(os.path.abspath(__file__))
BUILD_DEADLINE_S = 3600
TOOLS = ("etcd-ctl", "etcd-utl", "etcd-wal", "etcd-snap")


def head():
    return call("git", "rev-parse", "HEAD")[:7]


def versions(_folder):
    ours = f"etcd in C: {variable('VERSION')}\nGit SHA: "
    for program, first in (("etcd-server", "etcd Version"), *((t, f"{t} version") for t in TOOLS)):
        seen = call(f"{BIN}/{program}", "--version")
        pattern = re.escape(f"{first}: 3.7.5\n{ours}") + r"([0-9a-f]{7}|unknown)\n"
        expect(bool(re.fullmatch(pattern, seen)), True, seen)
    expect(call(f"{BIN}/etcd-ctl", "version"), "etcd-ctl version: 3.7.5\nAPI version: 3.7\n")


def new_commit(_folder):
    make_once("all")
    for change in ("COMMIT=0123abc", "VERSION=9.9.9"):
        commands = make("-n", change, "all")
        expect(re.findall(r"-c -o \S+ (\S+\.c)\b", commands), ["cmd/version.c"], change)
        expect(" rcs " in commands, False, "a library is rebuilt, which relinks every test")


def only_linked_libraries(_folder):
    needed = call("readelf", "--dynamic", *(f"{BIN}/{p}" for p in ("etcd-server", *TOOLS)))
    linked = set(re.findall(r"\[lib([\w-]+?)(?:-\d+)?\.so", needed))
    named = {word[2:] for word in variable("PKG_LIBS").split() if word.startswith("-l")}
    named -= {"pthread", "dl", "rt"}  # part of libc
    if "lz4" in linked:  # Debian 13's brings xxhash
        linked.update(re.findall(r"-l(\w+)", call("pkg-config", "--libs-only-l", "liblz4")))
    expect(sorted(named - linked), [], "libraries that no program needs")
    named.add("unistring")  # the static programs need it for libidn2
    files = [call("gcc", f"-print-file-name=lib{name}.so").strip() for name in named]
    files = [f"*/{'/'.join(os.path.normpath(path).split('/')[-2:])}" for path in files]
    owners = {line.split(":")[0] for line in call("dpkg-query", "--search", *files).splitlines()}
    installed = {name for name in variable("BUILD_PACKAGES").split() if name.endswith("-dev")}
    expect(sorted(installed), sorted(owners), "the -dev packages of the build")


def hardened(_folder):
    """Debian's compilers have all of these, so a probe that finds none is broken."""
    flags = variable("HARDEN")
    for flag in ("-D_FORTIFY_SOURCE=3", "-ftrivial-auto-var-init=zero", "-fstack-protector-strong"):
        expect(flag in flags.split(), True, flags)
    expect(bool(re.search(r"-fcf-protection=full|-mbranch-protection=", flags)), True, flags)
    expect("-fstack-clash-protection" in flags.split(), True, flags)


def without_apt(folder):
    os.mkdir(f"{folder}/bin")
    for tool in "env make bash sh awk find sed sort grep mkdir touch pkg-config".split():
        os.symlink(shutil.which(tool), f"{folder}/bin/{tool}")
    env = {"PATH": f"{folder}/bin", "PKG_CONFIG_LIBDIR": folder, "PKG_CONFIG_PATH": ""}
    for target in ("all", "run"):
        seen = call("sh", "-c", '"$@" 2>&1', "-", *MAKE, f"B={folder}/b", f"GEN={folder}/gen",
                    target, env=env, code=2)
        for name in ("library lmdb\n", "library libuv\n", "protoc-c", "C compiler gcc"):
            expect_in(name, seen)
        expect(re.findall(r"dpkg|apt|not found", seen.replace(folder, "")), [], seen)


def old_libraries(folder):
    modules = variable("PKGS").split()
    for module in modules:
        write(f"{folder}/{module}.pc", "Name: old\nDescription: old\nVersion: 0.1\n")
    seen = call("sh", "-c", '.ci/libraries "$@" 2>&1', "-", *modules, code=1, env={
        "CC": "gcc", "PKG_CONFIG": "pkg-config", "PKG_CONFIG_PATH": folder})
    lowest = dict(re.findall(r"library (\S+) (\S+) or later; this system has 0.1", seen))
    expect(list(lowest), modules)
    for version in lowest.values():
        expect_in(f"| {version} |", read(f"{ROOT}/doc/reference/packages.md"))


def without_protoc_c(folder):
    os.mkdir(f"{folder}/bin")
    for tool in ("env make bash awk find sed sort grep mkdir touch pkg-config gcc protoc "
                 "protoc-gen-c").split():
        os.symlink(shutil.which(tool, path=os.defpath), f"{folder}/bin/{tool}")
    call(*MAKE, f"B={folder}/b", f"GEN={folder}/gen", f"{folder}/gen/mvccpb.pb-c.c",
         env={"PATH": f"{folder}/bin"})
    expect(read(f"{folder}/gen/mvccpb.pb-c.c"), read(f"{ROOT}/build/gen/mvccpb.pb-c.c"))


def probes_after_installing(folder):
    """pkg-config reports a flag only once the stand-in for the installation has run."""
    installed = f"{folder}/installed"
    tool = write(f"{folder}/pkg-config", f"#!/bin/sh\ntest -e {installed} && echo -DFOUND_LATE\n")
    os.chmod(tool, 0o755)
    for target in (["check"], ["check-release", "PARTS=tidy-added"]):
        said = make("-n", f"PKG_CONFIG={tool}", "TIMED_BUILD=:", "UPSTREAM=",
                    f"--eval=deps:;+@touch {installed}", *target)
        expect(bool(re.search(r"TIDY_FLAGS='[^']*-DFOUND_LATE", said)), True, target)
        os.remove(installed)


def nearest_tests(_):
    def nearest(*paths):
        return call("test/nearest.py", *paths).split()

    expect({"sim", "unit/health", "unit/node"} - set(nearest("libcore/health/health.c")), set())
    expect(nearest("cmd/etcd-ctl/top/top.c"), ["scripts/top:"])
    expect(nearest("cmd/etcd-ctl/top/top.c", "test/e2e/tools/scripts/top.py"), ["scripts"])
    expect(nearest("README.md"), [])
    suites = ["unit", *variable("SHORT_SUITES").split()]
    for path, *tests in map(str.split, re.findall(r"^\w.*", read(f"{ROOT}/test/nearest"), re.M)):
        expect(bool(glob.glob(f"{ROOT}/{path}*")), True, path)
        expect([test for test in tests if test.split("/")[0] not in suites], [], path)


def nearest_cases(_):
    rows = re.findall(r"^\w\S*(.*)", read(f"{ROOT}/test/nearest"), re.M)
    for suite, part in sorted(set(re.findall(r"(\w+)/(\S+)", "".join(rows)))):
        if suite != "unit":
            names = call("env", "-uLONG", "-uSANITIZED", "KINDS=plain", "LIST_CASES=1",
                         f"{variable(f'{suite}_DIR')}/run")
            expect(part in names, True, f"{suite} has a case with {part!r}")


def debug_build(folder):
    make(f"B={folder}", "CFLAGS=-O0", "WERROR=-Werror", "-j2", "all")
    member = Member(folder, program=f"{folder}/bin/etcd-server").start()
    expect(member.ctl("put", "a", "b"), "OK\n")


def session(machine):
    """Runs session.sh; returns the commits that the programs report."""
    machine.install("man-db")
    machine.put(f"{HERE}/session.sh")
    seen = machine.run("./session.sh {} {}".format(*free_ports(2)))
    return set(re.findall(r"^Git SHA: (.*)", seen, re.M))


def quick_start(machine):
    """Runs the README's `make run` in ~/etcd-c, with free ports, uses it, and then installs."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    server = Background(f"{machine.folder}/run.log", *machine.command(
        f"cd etcd-c; ETCD_LISTEN_CLIENT_URLS={client} ETCD_ADVERTISE_CLIENT_URLS={client} "
        f"ETCD_LISTEN_PEER_URLS={peer} make run"))
    server.wait_for("ready to serve client requests", BUILD_DEADLINE_S)
    seen = machine.run(f"cd etcd-c; export ETCDCTL_ENDPOINTS={client}\n"
                       "build/gcc/bin/etcd-ctl put greeting hello\n"
                       "build/gcc/bin/etcd-ctl get greeting")
    expect(seen, "OK\ngreeting\nhello\n")
    server.kill()
    machine.run("cd etcd-c; make install")
    machine.run("cd etcd-c; apt-get install --simulate "
                "$(make --eval='names:;@echo $(TEST_PACKAGES) $(LONG_PACKAGES)' names)")


def expect_no_warnings(machine):
    expect(re.findall(r".*: warning: .*", read(f"{machine.folder}/run.log")), [])


def clone_on_debian_12(folder):
    commit, machine = head(), Machine(folder, "bookworm")
    call("git", "clone", "--bare", f"file://{ROOT}", f"{machine.root}/srv/etcd-c.git")
    machine.install("make git")
    machine.run("git clone file:///srv/etcd-c.git")
    quick_start(machine)
    expect(session(machine), {commit})
    expect_no_warnings(machine)


@functools.cache
def shelf(_suite):
    """Returns the temporary directory for the packages that were built on that release."""
    return tempfile.TemporaryDirectory(prefix="etcd-test-")


def keep_packages(machine, suite):
    call("cp", *glob.glob(f"{machine.root}/root/etcd-c*/build/*.deb"), shelf(suite).name)


def built_on(suite):
    """Returns the last commit's packages. Unless another case has kept some, it builds quickly."""
    if not os.listdir(shelf(suite).name):
        with tempfile.TemporaryDirectory(prefix="etcd-test-") as folder:
            machine = Machine(folder, suite)
            machine.put(product("dist", f"etcd-c-{variable('VERSION')}.tar.gz"))
            machine.install("make")
            machine.run("tar -xf etcd-c-*.tar.gz; make -C etcd-c-*/ CFLAGS='-O0 -g0' WERROR= deb")
            keep_packages(machine, suite)
    return glob.glob(f"{shelf(suite).name}/*.deb")


def archive_on_debian_13(folder):
    commit, archive = head(), product("dist", f"etcd-c-{variable('VERSION')}.tar.gz")
    machine = Machine(folder, "trixie")
    machine.put(archive)
    machine.install("make")
    machine.run("tar -xf etcd-c-*.tar.gz; mv etcd-c-*/ etcd-c")
    quick_start(machine)
    expect(session(machine), {commit})
    machine.run("cd etcd-c; make uninstall; make deb image")
    keep_packages(machine, "trixie")
    machine.install("./etcd-c/build/*.deb")
    expect(session(machine), {commit})
    machine.run("command -v git", code=1)
    expect_no_warnings(machine)


def arm64(folder):
    machine = Machine(folder, "bookworm")
    machine.put(product("dist", f"etcd-c-{variable('VERSION')}.tar.gz"))
    libraries = [name for name in variable("BUILD_PACKAGES").split() if name.endswith("-dev")]
    machine.run("dpkg --add-architecture arm64; apt-get update")
    machine.install("make gcc-aarch64-linux-gnu protobuf-c-compiler qemu-user " + " ".join(
        f"{name}:arm64" for name in (*libraries, "pkgconf", "libcmocka-dev", "libjson-c-dev")))
    machine.run("tar -xf etcd-c-*.tar.gz; mv etcd-c-*/ etcd-c; cd etcd-c\n"
                "make -j2 CC=aarch64-linux-gnu-gcc all units M='base wal backend mvcc'")
    build = "etcd-c/build/aarch64-linux-gnu-gcc"
    for program in ("etcd-server", *TOOLS):
        expect_in("etcd in C:", machine.run(f"qemu-aarch64 {build}/bin/{program} --version"))
    tests = machine.run(f"find {build}/test/unit -type f -executable").split()
    expect({test.split("/")[-2] for test in tests}, {"base", "wal", "backend", "mvcc"})
    if shared("golden"):
        machine.install("python3 xz-utils")
        machine.run("mkdir shared")
        call("cp", "-r", shared("golden"), f"{machine.root}/root/shared/")
    failures = []
    for test in sorted(tests):
        seen = machine.run(f"cd etcd-c; qemu-aarch64 ../{test} 2>&1 && echo done", code=None)
        print("#", test, *re.findall(r"\[ +(\w+) +\] (\d+) test", seen), flush=True)
        if not seen.endswith("done\n"):
            failures.append(f"{test}\n{seen[-1500:]}")
    expect(len(failures), 0, "\n".join(failures))


def release(folder):
    """The files of $PACKAGING_FILES stand for those of the first clone. Only the first may use a
    compiler cache, which would give the second the same objects."""
    given = os.environ.get("PACKAGING_FILES")
    sums, clone = [read(product("release", "SHA256SUMS"))] if given else [], ROOT
    clones = (("a", "022", {"TZ": "UTC"}),
              ("another/path", "077", {"TZ": "Asia/Tokyo", "CCACHE_DISABLE": "1"}))
    for name, umask, env in clones[len(sums):]:
        origin, clone = clone, f"{folder}/{name}"
        shell = ("sh", "-c", f'umask {umask}; "$@" 2>&1', "-")
        call(*shell, "git", "clone", origin, clone)
        call(*shell, *MAKE, "release", cwd=clone, env=env)
        call("sha256sum", "--check", "SHA256SUMS", cwd=f"{clone}/build/release")
        sums.append(read(f"{clone}/build/release/SHA256SUMS"))
    expect(sums[1], sums[0])
    names = [re.sub(r"\+git.*", "", name) for name in sums[0].split()[1::2]]
    version = variable("VERSION")
    expect(names, [f"etcd-{version}.tgz", f"etcd-3.7.5-c.{version}.oci.tar",
                   f"etcd-c-{version}.oci.tar", f"etcd-c-{version}.tar.gz",
                   f"etcd-c-server_{version}", f"etcd-c-symbols-{version}.tar.gz",
                   f"etcd-c-tools_{version}", "etcd-v3.7.5-linux-amd64.tar.gz",
                   "etcd-v3.7.5-linux-arm64.tar.gz"])
    os.remove(f"{clone}/README.md")
    expect_in("commit or stash", call(*shell, *MAKE, "release", cwd=clone, code=2))


def add(tap):
    tap.case("--version prints upstream's version, ours and the commit", versions)
    tap.case("a new commit or version compiles one file", new_commit)
    tap.case("the build is hardened", hardened)
    tap.case("the build needs only the libraries that it links", only_linked_libraries)
    tap.case("without apt, make names what is missing", without_apt)
    tap.case("make names libraries that are too old, as the manual does", old_libraries)
    tap.case("make uses protoc where protobuf-c has no protoc-c", without_protoc_c)
    tap.case("the tests use the libraries that make has just installed", probes_after_installing)
    tap.case("make quick finds the tests of a source and of its users", nearest_tests)
    tap.long_case("make quick selects only cases that exist", nearest_cases)
    tap.long_case("a debug build has no warnings, and serves", debug_build)
    tap.long_case("a clone builds, runs and installs on bare Debian 12", clone_on_debian_12)
    tap.long_case("the source archive builds, runs and installs on bare Debian 13 without git",
                  archive_on_debian_13)
    tap.long_case("the programs cross-compile for arm64, and unit tests pass under qemu", arm64)
    tap.long_case("release: two clones give the same bytes, and changes are refused", release)
