"""The recovery walkthrough and the systemd units of doc/backup.md, as they are written."""
import glob
import importlib
import os
import re
import shlex
import subprocess
import sys

from harness import BIN, DEADLINE_S, ROOT, expect, until
from tools import Background, member, put, run, segments

sys.path.append(f"{ROOT}/test/docs")
examples = importlib.import_module("examples")


def section(heading="Point-in-time recovery"):
    page = examples.read(f"{ROOT}/doc/backup.md")
    return page.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def the_walkthrough_undoes_a_deletion(folder):
    examples.run_blocks(folder, f'```sh\nPATH="$BIN:$PATH"\n```\n\n{section()}')


def the_walkthrough_finds_a_deletion_in_a_txn(folder):
    deletion = "etcd-ctl del --prefix /app/ &&\n"
    expect(section().count(deletion), 1)
    text = section().replace(deletion, "etcd-ctl del --prefix /app/ --expect 2 &&\n")
    examples.run_blocks(folder, f'```sh\nPATH="$BIN:$PATH"\n```\n\n{text}')


def the_units_make_a_backup_that_restores(folder):
    server, backups, commands = member(folder), f"{folder}/backups", {}
    units = section("Backups under systemd")
    for name, text in re.findall(r"```ini\n# /etc/systemd/system/(\S+)\n(.*?)```", units, re.S):
        text = text.replace("=etcd-wal", f"={BIN}/etcd-wal").replace("/var/backups/etcd", backups)
        text = text.replace("/var/lib/etcd/default", server.data)
        with open(f"{folder}/{name}", "w") as unit:
            unit.write(text)
        commands[name] = [shlex.split(line.replace("$$", "$").replace("%%", "%"))
                          for line in re.findall(r"^ExecStart=(.*)", text, re.M)]
    expect(sorted(commands), ["etcd-archive.service", "etcd-backup.service", "etcd-backup.timer"])
    verified = subprocess.run(["systemd-analyze", "verify", *(f"{folder}/{n}" for n in commands)],
                              capture_output=True, text=True, check=False)
    expect(re.findall(r".*etcd-(?:archive|backup)\..*", verified.stderr), [])
    archiver = Background("etcd-wal", *commands["etcd-archive.service"][0][1:])
    for command in commands["etcd-backup.service"]:
        subprocess.run(command, check=True, capture_output=True,
                       env={"PATH": f"{BIN}:{os.environ['PATH']}",
                            "ETCDCTL_ENDPOINTS": server.endpoint,
                            "ETCDCTL_DIAL_TIMEOUT": f"{DEADLINE_S}s"})
    put(server, "later")
    until(lambda: segments(f"{backups}/wal"), "the archiver has started")
    expect(archiver.stop(), (0, ""))
    (snapshot,) = glob.glob(f"{backups}/*.db")
    run("etcd-utl", "snapshot", "restore", snapshot, "--replay", f"{backups}/wal", "--data-dir",
        f"{folder}/restored")
    expect(run("etcd-utl", "get", f"{folder}/restored", "later").stdout, "later\nv\n")


def add(tap):
    for case in (the_walkthrough_undoes_a_deletion, the_walkthrough_finds_a_deletion_in_a_txn,
                 the_units_make_a_backup_that_restores):
        tap.case("documents: " + case.__name__.replace("_", " "), case)
