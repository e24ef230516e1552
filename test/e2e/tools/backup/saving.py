"""Taking a backup: the choice of a member, the checks, the user's commands, and interruptions."""
import hashlib
import json
import os
import random
import resource
import select
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster
from harness import BIN, DEADLINE_S, expect, expect_in, fresh_seed, until
from kit import (
    add_cases,
    arguments,
    backup,
    ctl_with_utl,
    gauges,
    leftovers,
    manifests,
    newest_file,
    restored,
    sequences,
)
from ports import free_ports
from sanitizers import inherited
from sizes import size
from tool_runs import Background, member, put, refused, run


def a_follower_is_saved_and_another_member_confirms_it(folder):
    cluster, backups = Cluster(folder).start(), f"{folder}/new/backups"
    revision = put(cluster.leader(), "key")
    term = cluster.leader().status()["raftTerm"]
    printed = json.loads(backup(cluster, backups, "-w", "json", umask=0).stdout)
    (m,), leader = manifests(backups), cluster.leader()
    expect(printed, m)
    if leader.status()["raftTerm"] == term:
        expect(m["member_id"] != leader.hex_id, True, "a follower was chosen")
    expect((m["confirmed"], m["confirmed_by"] != m["member_id"]), (True, True))
    expect((m["revision"], m["keys"], m["hash"]), (revision, 1, leader.hash_kv(revision)[0]))
    expect(int(m["cluster_id"], 16), leader.status()["header"]["cluster_id"])
    content = Path(newest_file(backups)).read_bytes()
    expect((m["sha256"], m["file_bytes"]), (hashlib.sha256(content).hexdigest(), len(content)))
    modes = {path.stat().st_mode & 0o777 for path in Path(backups).iterdir()}
    expect((modes, os.stat(backups).st_mode & 0o777), ({0o600}, 0o700))

    leader.insist("compaction", "--physical", str(revision))
    cluster.expect_equal_hashes()
    once = f'mkdir {folder}/failed 2>/dev/null && {{ echo broken >&2; exit 1; }}; exec $UTL "$@"'
    done = backup(cluster, backups, ctl=ctl_with_utl(folder, once))
    expect_in("cannot verify the snapshot: broken", done.stderr)
    expect_in("cross-checked with member", done.stdout)

    other_hash = ctl_with_utl(folder, """$UTL "$@" | sed 's/"hash":[0-9]*/"hash":7/'""")
    done = backup(cluster, backups, "--keep=1", ctl=other_hash, status=1)
    expect_in("the members have different data", done.stderr)
    expect((sequences(backups), leftovers(backups)), ([1, 2], []))


def dead_members_are_skipped(folder):
    cluster, backups = Cluster(folder, *QUICK_ELECTIONS).start(), f"{folder}/backups"
    put(cluster.leader(), "key")
    frozen, second = cluster.followers()
    frozen.pause()
    done = backup(cluster, backups, "--command-timeout=5s")
    expect_in(f"skipping {frozen.endpoint}", done.stderr)
    expect(manifests(backups)[0]["confirmed"], True)
    second.kill()
    done = backup(cluster, backups, "--command-timeout=5s", status=2)
    expect_in("no endpoint is healthy and current", done.stderr)
    expect(sequences(backups), [1])


class BreakingRelay:
    """Forwards one connection to a member, and closes it or stalls after 200 kB of responses."""

    def __init__(self, server, stalls):
        self.listener = socket.create_server(("127.0.0.1", free_ports(1)[0]))
        self.endpoint = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.ended = threading.Event()
        threading.Thread(target=self.forward, args=(server.port, stalls), daemon=True).start()

    def forward(self, port, stalls):
        with self.listener, self.listener.accept()[0] as near, \
                socket.create_connection(("127.0.0.1", port)) as far:
            left = 200_000
            while left > 0:
                source = select.select([near, far], [], [])[0][0]
                data = source.recv(4096)
                (far if source is near else near).sendall(data)
                left = left - len(data) if data else 0
            self.ended.wait(DEADLINE_S if stalls else 0)


def a_broken_transfer_is_repeated_at_another_member(folder):
    cluster, backups = Cluster(folder).start(), f"{folder}/backups"
    put(cluster.leader(), "key", "x" * 1_000_000)
    for stalls in (False, True):
        leader, relay = cluster.leader(), BreakingRelay(cluster.followers()[0], stalls)
        done = backup(relay, backups, f"--endpoints={leader.endpoint}", "--stall-timeout=5s",
                      "--command-timeout=5s")
        relay.ended.set()
        expect_in(f"skipping {relay.endpoint}", done.stderr)
        expect([manifests(backups)[-1][name] for name in ("member_id", "confirmed")],
               [leader.hex_id, True])
    run("etcd-snap", "verify", backups)


def the_next_member_gets_a_new_token(folder):
    """The first snapshot fails its check, during which a change of password ends all tokens."""
    cluster = Cluster(folder, "--bcrypt-cost=4", size=2).start()
    for command in ("user add root:pw", "user grant-role root root", "auth enable"):
        cluster[0].ctl(*command.split())
    root = f"{BIN}/etcd-ctl --user=root:pw --command-timeout=1m --dial-timeout=1m"
    ctl = ctl_with_utl(folder, f"""mkdir {folder}/failed 2>/dev/null || exec $UTL "$@"
        for endpoint in {cluster[0].endpoint} {cluster[1].endpoint}; do
            echo pw | {root} --endpoints=$endpoint user passwd root --interactive=false
        done; exit 1""")
    done = backup(cluster, f"{folder}/backups", "--user=root:pw", ctl=ctl)
    expect_in("cannot verify the snapshot", done.stderr)


def commands_get_names_as_arguments(folder):
    server, backups = member(folder), f"{folder}/-a 'b' $(touch injected);\""
    put(server, "key", "x" * 300_000)
    then = 'test "$1" = "$ETCD_BACKUP_FILE" && cp "$1" copy && cp "$ETCD_BACKUP_MANIFEST" manifest'
    backup(server, backups, "--compression=none", "--filter", 'test "$2" && base64 | cat',
           "--then", then, cwd=folder, env=dict(inherited(), PATH=os.environ["PATH"]))
    expect(os.path.exists(f"{folder}/injected"), False)
    expect(json.loads(Path(f"{folder}/manifest").read_text())["confirmed"], False)
    expect_in("only its checksum", run("etcd-snap", "verify", backups).stdout)
    expect_in("only its checksum", run("etcd-snap", "verify", newest_file(backups)).stdout)
    expect_in("unconfirmed filtered", run("etcd-snap", "list", backups).stdout)
    refused(1, "it is filtered", "etcd-utl", "snapshot", "restore", backups, "--data-dir",
            f"{folder}/none")
    with subprocess.Popen(["base64", "-d", f"{folder}/copy"], stdout=subprocess.PIPE) as decoder:
        expect(list(restored(folder, "-", stdin=decoder.stdout)[0]), ["key"])


def small_files():
    resource.setrlimit(resource.RLIMIT_FSIZE, (8192, 8192))


def a_failure_deletes_nothing_and_reaches_the_metrics(folder):
    server, backups, metrics = member(folder), f"{folder}/backups", f"{folder}/backup.prom"
    flags = ["--keep=1", "--metrics-file", metrics]
    put(server, "key")
    backup(server, backups, *flags, umask=0o077)
    good = gauges(metrics)
    expect([good[name] for name in ("last_run_success", "revision", "keys", "files")], [1, 2, 1, 1])
    expect(os.stat(metrics).st_mode & 0o777, 0o644)
    for command, text in (("cat; exit 3", "exit status 3"), ("cat; kill -9 $$", "signal: killed"),
                          ("head -c 9", "did not read all"), ("cat >/dev/null", "wrote nothing"),
                          ("no-such-program | cat", "exit status 127"),
                          ("{ cat; exit 4; } | cat", "exit status 4")):
        expect_in(text, backup(server, backups, *flags, "--filter", command, status=1).stderr)
    done = backup(server, backups, *flags, "--filter=sleep 600", "--exec-timeout=10ms", status=1)
    expect_in("did not end within --exec-timeout", done.stderr)
    done = backup(server, backups, *flags, status=1, preexec_fn=small_files)
    expect_in("could not write snapshot", done.stderr)
    expect((sequences(backups), leftovers(backups)), ([1], []))
    done = backup(server, backups, *flags, "--then=false | cat", status=1)
    expect_in("the backup is saved, but --then failed", done.stderr)
    done = backup(server, backups, *flags, '--then=printf X | dd conv=notrunc of="$1"', status=1)
    expect_in("nothing was deleted", done.stderr)
    bad, name = gauges(metrics), "last_success_timestamp_seconds"
    expect((bad["last_run_success"], bad[name], bad["files"]), (0, good[name], 3))
    backup(server, backups, *flags, '--then=rm "$1"')
    expect(sequences(backups), [1, 2, 3, 4])
    backup(server, backups, "--metrics-file", folder, status=1)


def closed_streams_do_not_reach_the_file(folder):
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key")
    endpoints = f"--endpoints=unix:{folder}/no-socket"  # causes a warning
    backup(server, backups, endpoints, "--command-timeout=5s", "--then=echo noise",
           preexec_fn=lambda: os.closerange(0, 3))
    expect((restored(folder, backups)[0], os.path.getsize(f"{backups}/.lock")), ({"key": "v"}, 0))


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().split()[2] != "Z"
    except OSError:
        return False


def one_run_at_a_time_and_a_signal_ends_its_commands(folder):
    server, backups, pid_file = member(folder), f"{folder}/backups", Path(f"{folder}/pid")
    hang = f"sleep 600 & echo $! >{pid_file}.new; mv {pid_file}.new {pid_file}; wait"
    first = Background("etcd-ctl", *arguments(server, backups, "--filter", hang))
    until(pid_file.exists, "the filter runs")
    done = backup(server, backups, "--metrics-file", f"{folder}/backup.prom", status=1)
    expect_in("another backup into", done.stderr)
    expect(os.path.exists(f"{folder}/backup.prom"), False)
    expect(first.stop()[0], -signal.SIGTERM)
    until(lambda: not is_running(pid_file.read_text().strip()), "the filter has ended")
    expect(os.listdir(backups), [".lock"])


def bad_arguments_are_refused(folder):
    nowhere = f"--endpoints=unix:{folder}/no-socket"
    for flag in ("--filter=", "--then=", "--keep=0", "--keep-for=0s", "--archive=",
                 "--compression=gzip"):
        refused(128, f"{flag.split('=')[0]} must be", "etcd-ctl", "backup", folder, flag, nowhere)
    os.makedirs(f"{folder}/member")
    refused(1, "is a data directory", "etcd-ctl", "backup", folder, nowhere)
    expect(os.listdir(folder), ["member"])


def kills_at_random_moments_leave_only_whole_backups(folder):
    server, backups, dice = member(folder), f"{folder}/backups", random.Random(fresh_seed())
    put(server, "key", dice.randbytes(300_000).hex())
    start = time.monotonic()
    backup(server, backups)
    duration = time.monotonic() - start
    for _ in range(size(release=25, search=100)):
        with subprocess.Popen([f"{BIN}/etcd-ctl", *arguments(server, backups, "--keep=1")],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as child:
            time.sleep(dice.uniform(0, 1.2 * duration))
            child.send_signal(dice.choice([signal.SIGKILL, signal.SIGTERM]))
        expect(child.returncode <= 0, True, f"exit status {child.returncode}")
        run("etcd-snap", "verify", backups)
    backup(server, backups, "--keep=1")
    expect((len(manifests(backups)), leftovers(backups)), (1, []))


def add(tap):
    add_cases(tap, "saving",
              [a_follower_is_saved_and_another_member_confirms_it, commands_get_names_as_arguments,
               a_failure_deletes_nothing_and_reaches_the_metrics,
               one_run_at_a_time_and_a_signal_ends_its_commands, bad_arguments_are_refused],
              [dead_members_are_skipped, a_broken_transfer_is_repeated_at_another_member,
               closed_streams_do_not_reach_the_file, the_next_member_gets_a_new_token,
               kills_at_random_moments_leave_only_whole_backups])
