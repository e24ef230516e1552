"""A command that did nothing does not exit with 0."""

import json
import os
import shutil
import signal
import subprocess

from harness import BIN, DEADLINE_S, Member, expect
from invocations import ctl, fails, run, succeeds, write
from sanitizers import inherited


def groups(program):
    """The commands of `program` that have subcommands."""

    def offered(*words):
        env = dict(inherited(), ETCDCTL_ENDPOINTS="unix:/dev/null",  # no keys
                   ETCDCTL_COMMAND_TIMEOUT="1ns")
        rows = succeeds(run(program, "__complete", *words, "", env=env)).decode().splitlines()
        return [row.split("\t")[0] for row in rows if "\t" in row]

    return [name for name in offered() if name != "help" and offered(name)]


def an_unknown_subcommand_fails(_folder):
    seen = []
    for program in ("etcd-ctl", "etcd-utl", "etcd-wal", "etcd-snap"):
        fails(run(program, "frob"), 1, 'unknown command "frob"')
        fails(run(program, "--", "frob"), 1, 'unknown command "frob"')
        for group in groups(program):
            done = run(program, group, "frob")
            fails(done, 1, f'unknown command "frob" for "{program} {group}"', "Did you mean")
            expect(done.stdout, b"")
            seen.append(f"{program} {group}")
    expect({"etcd-ctl member", "etcd-utl snapshot"} - set(seen), set())
    fails(run("etcd-ctl", "member", "lsit"), 1, "Did you mean this?\n\tlist\n\n")


def etcdctl_checks_and_restores_snapshots(folder):
    m = Member(folder).start()
    succeeds(ctl(m, "put", "k", "v"))
    succeeds(ctl(m, "snapshot", "s", f"{folder}/db"))  # the prefix still means save
    status = succeeds(ctl(m, "--debug", "-w", "json", "snapshot", "status", f"{folder}/db"))
    expect(status, succeeds(run("etcd-utl", "snapshot", "status", f"{folder}/db", "-w", "json")))
    env = dict(inherited(), ETCDCTL_API="3", ETCDCTL_WRITE_OUT="json")
    status = succeeds(run("etcd-ctl", "snapshot", "status", f"{folder}/db", env=env))
    expect(json.loads(status)["revision"], 2)
    garbage = write(folder, "garbage", b"\1" * 50000)
    fails(ctl(m, "snapshot", "status", garbage), 1)
    fails(ctl(m, "snapshot", "restore", garbage, "--data-dir", f"{folder}/none"), 1)
    m.stop()
    m.data = f"{folder}/restored"
    succeeds(ctl(m, "snapshot", "restore", f"{folder}/db", "--cacert", "x", "--data-dir", m.data))
    expect(succeeds(ctl(m.start(), "get", "k")), b"k\nv\n")


def a_missing_etcd_utl_is_named(folder):
    alone = shutil.copy(os.path.join(BIN, "etcd-ctl"), folder)
    env = dict(inherited(), PATH=folder)
    fails(run(alone, "snapshot", "status", "x", env=env), 1, "needs etcd-utl")


def export_into_a_closed_pipe_ends_by_sigpipe(folder):
    m = Member(folder).start()
    succeeds(ctl(m, "put", "k", "v"))
    reader, writer = os.pipe()
    os.close(reader)
    command = [f"{BIN}/etcd-ctl", "--endpoints", m.endpoint, "--command-timeout=60s", "export"]
    done = subprocess.run(command, stdout=writer, timeout=4 * DEADLINE_S, check=False)
    os.close(writer)
    expect(done.returncode, -signal.SIGPIPE)


def a_tool_takes_upstreams_name_from_its_link(folder):
    for ours, name in (("etcd-ctl", "etcdctl"), ("etcd-utl", "etcdutl")):
        os.symlink(f"{BIN}/{ours}", f"{folder}/{name}")
        expect(subprocess.check_output([f"{folder}/{name}", "version"], text=True).split()[0], name)


def register(tap):
    for case in (
        an_unknown_subcommand_fails,
        etcdctl_checks_and_restores_snapshots,
        a_missing_etcd_utl_is_named,
        a_tool_takes_upstreams_name_from_its_link,
        export_into_a_closed_pipe_ends_by_sigpipe,
    ):
        tap.case("commands: " + case.__name__.replace("_", " "), case)
