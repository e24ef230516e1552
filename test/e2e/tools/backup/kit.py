"""What the cases of this suite share."""
import glob
import json
import os
import shutil
import subprocess
from pathlib import Path

from harness import BIN, DEADLINE_S, expect
from tool_runs import pairs, run


def arguments(source, directory, *flags):
    """`source` is a member or a cluster."""
    endpoints = getattr(source, "endpoints", None) or source.endpoint
    patience = [f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s"]
    return ["backup", str(directory), f"--endpoints={endpoints}", *patience, *map(str, flags)]


def backup(source, directory, *flags, status=0, ctl=f"{BIN}/etcd-ctl", **options):
    done = subprocess.run([ctl, *arguments(source, directory, *flags)], capture_output=True,
                          text=True, timeout=3 * DEADLINE_S, check=False, **options)
    expect(done.returncode, status, f"backup {flags}: {done.stderr}")
    return done


def manifests(directory):
    """Returns the manifests, the oldest first."""
    paths = glob.glob(f"{glob.escape(directory)}/etcd-*Z-*.json")
    return sorted((json.loads(Path(path).read_text()) for path in paths),
                  key=lambda manifest: manifest["sequence"])


def sequences(directory):
    return [manifest["sequence"] for manifest in manifests(directory)]


def newest_file(directory):
    return f"{directory}/{manifests(directory)[-1]['file']}"


def leftovers(directory):
    """Returns the names that belong to no manifest."""
    files = [manifest["file"] for manifest in manifests(directory)]
    known = {".lock", *files, *(name.split(".")[0] + ".json" for name in files)}
    return sorted(set(os.listdir(directory)) - known)


def gauges(path):
    lines = [line for line in Path(path).read_text().splitlines() if not line.startswith("#")]
    return {line.split("{")[0].removeprefix("etcd_backup_"): float(line.split()[-1])
            for line in lines}


def restored(folder, source, *flags, **options):
    """Restores; returns the keys with their values, and standard error."""
    target = f"{folder}/restored"
    shutil.rmtree(target, ignore_errors=True)
    done = run("etcd-utl", "snapshot", "restore", "--bump-revision=0", source, "--data-dir", target,
               *flags, **options)
    exported = pairs(run("etcd-utl", "export", target).stdout)
    return {pair["key"]: pair["value"] for pair in exported}, done.stderr


def ctl_with_utl(folder, script):
    """Returns a copy of etcd-ctl whose etcd-utl is `script`, in which $UTL is the real one."""
    os.makedirs(f"{folder}/bin", exist_ok=True)
    Path(f"{folder}/bin/etcd-utl").write_text(f"#!/bin/sh\nUTL={BIN}/etcd-utl\n{script}\n")
    os.chmod(f"{folder}/bin/etcd-utl", 0o755)
    return shutil.copy(f"{BIN}/etcd-ctl", f"{folder}/bin")


def flip(path, offset=100):
    content = bytearray(Path(path).read_bytes())
    content[offset] ^= 1
    Path(path).write_bytes(content)


def add_cases(tap, topic, short=(), long=()):
    for add, cases in ((tap.case, short), (tap.long_case, long)):
        for case in cases:
            add(f"{topic}: " + case.__name__.replace("_", " "), case)
