"""Backups with other programs: the shipped units, upstream's servers and tools, TLS and logins."""
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from cluster import Cluster, upstream
from handover import alone, go_on
from harness import BIN, DEADLINE_S, ROOT, Member, Skip, expect, expect_in, until
from kit import add_cases, arguments, backup, leftovers, manifests, newest_file, restored
from pki import Authority
from tool_runs import Background, member, put, run, segments

UNITS = ("etcd-archive.service", "etcd-backup.service", "etcd-backup.timer")


def unit_command(text, settings):
    """Returns the words of ExecStart, with the unit's variables and those in `settings`."""
    variables = dict(shlex.split(line)[0].split("=", 1)
                     for line in re.findall(r"^Environment=(.*)", text, re.M)) | settings
    command = re.search(r"^ExecStart=(.*)", text, re.M)[1]
    return re.sub(r"\$\{?(\w+)\}?", lambda name: variables[name[1]], command).split()


def the_units_make_a_backup_that_restores(folder, **variables):
    flags = [f"--wal-dir={wal}" for wal in variables.values()]
    server, backups = member(folder, "default", *flags), f"{folder}/backups"
    texts = [Path(f"{ROOT}/doc/packaging/{name}.in").read_text().replace("@BINDIR@", BIN)
             for name in UNITS]
    for name, text in zip(UNITS, texts):
        Path(f"{folder}/{name}").write_text(text)
    verified = subprocess.run(["systemd-analyze", "verify", "--man=no", *UNITS], cwd=folder,
                              capture_output=True, text=True, check=False)
    expect(re.findall(r".*etcd-(?:archive|backup)\..*", verified.stderr), [])
    settings = {"BACKUP_DIR": backups, "ETCD_DATA_DIR": server.data, **variables}
    archiver = Background("etcd-wal", *unit_command(texts[0], settings)[1:])
    until(lambda: segments(f"{backups}/wal"), "the archiver has started")
    run("etcd-ctl", *unit_command(texts[1], settings)[1:],
        env={"ETCDCTL_ENDPOINTS": server.endpoint, "ETCDCTL_COMMAND_TIMEOUT": f"{DEADLINE_S}s"})
    put(server, "later")
    expect(archiver.stop(), (0, ""))
    expect(restored(folder, backups, "--replay", f"{backups}/wal")[0], {"later": "v"})


def the_units_follow_a_wal_dir(folder):
    the_units_make_a_backup_that_restores(folder, ETCD_WAL_DIR=f"{folder}/wal")


class TlsMember(Member):
    def command(self):
        plain = f"http://{self.endpoint}"
        return [word.replace("http:", "https:") if word == plain else word
                for word in super().command()]


def the_cron_job_works_with_tls_and_a_login(folder, program=None):
    ca = Authority(folder, "ca")
    own = ca.issue("etcd", names=["127.0.0.1"])
    server = TlsMember(folder, f"--cert-file={own.cert}", f"--key-file={own.key}",
                       f"--trusted-ca-file={ca.own.cert}", "--client-cert-auth",
                       program=program and upstream(program)).spawn()
    example = Path(f"{ROOT}/doc/packaging/cronjob.yaml").read_text()
    example = example.replace("/backups/etcd", f"{folder}/backups")
    for name, path in (("ca.crt", ca.own.cert), ("etcd.crt", own.cert), ("etcd.key", own.key)):
        example = example.replace(f"/etc/etcd/{name}", path)
    example = re.sub(r"--endpoints=\S+", f"--endpoints=https://{server.endpoint}", example)
    job = re.search(r"command:\n((?: +- \S+\n)+)", example)[1].split()[1::2]
    access = [*job[-4:], f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s"]
    run("etcd-ctl", *access, "put", "key", "v")
    run(*job, *access[-2:])
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        run("etcd-ctl", *access, *command.split())
    expect_in("user name not found", run(*job, *access[-2:], status=1).stderr)
    wrong = run(*job, "--user=root:wrong", "--strict-exit", *access[-2:], status=7)
    expect_in("authentication failed", wrong.stderr.splitlines()[-1])
    run(*job, "--user=root:secret", *access[-2:])
    expect((len(manifests(f"{folder}/backups")), restored(folder, f"{folder}/backups")[0]),
           (2, {"key": "v"}))


def in_container(folder, mounts, program, *words, status=0):
    """Runs a program in `folder` after `mounts`, without TMPDIR. Returns all that it prints."""
    shutil.copy(f"{BIN}/{program}", folder)  # the mounts may hide the original
    done = subprocess.run(["env", "-u", "TMPDIR", "unshare", "--mount", "sh", "-ec",
                           f'{mounts}; exec "$@"', "sh", f"./{program}", *words], cwd=folder,
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    expect(done.returncode, status, done.stdout)
    return done.stdout


def a_container_without_a_shell_or_a_writable_tmp(folder):
    if subprocess.run(["unshare", "--mount", "mount", "-t", "tmpfs", "none", "/tmp"],
                      capture_output=True, check=False).returncode:
        raise Skip("needs root that may mount")
    server = member(folder)
    with tempfile.TemporaryDirectory(dir=os.path.dirname(BIN)) as volume:  # on a disk
        backup(server, f"{volume}/backups")
        for options in ("ro", "size=4k"):
            expect_in(": ok", in_container(volume, f"mount -t tmpfs -o {options} none /tmp",
                                           "etcd-snap", "verify", "backups"))
        shutil.copy(f"{BIN}/etcd-utl", volume)
        expect_in("no backup was saved: there is no /bin/sh",
                  in_container(volume, "mount --bind /dev/null /bin/sh", "etcd-ctl",
                               *arguments(server, "backups", "--filter=cat"), status=1))
        expect(leftovers(f"{volume}/backups"), [])


def upstream_restore(program, snapshot, target, *flags):
    subprocess.run([f"{os.path.dirname(program)}/etcdutl", "snapshot", "restore", snapshot,
                    "--data-dir", target, *flags], check=True, capture_output=True)


def upstream_is_saved_and_restores_it(folder, variable, mixed):
    program, backups = upstream(variable), f"{folder}/backups"
    cluster = Cluster(folder, programs=[program, None if mixed else program, program]).start()
    for source in [*cluster.members, cluster]:
        for key in "abc":
            revision = put(cluster.leader(), key, str(source))
        backup(source, backups, "--keep=2")
        expect(manifests(backups)[-1]["confirmed"], True)
        cluster.leader().ctl("del", "c")
        cluster.leader().ctl("compaction", "--physical", str(revision + 1))
        expect_in("cross-checked with", backup(source, backups, "--keep=2").stdout)
    subprocess.run(["zstd", "-q", "-d", newest_file(backups), "-o", f"{folder}/db"], check=True)
    os.makedirs(f"{folder}/single")
    single = Member(f"{folder}/single", program=program)
    upstream_restore(program, f"{folder}/db", single.data)
    expect(single.start().ctl("get", "", "--prefix", "--keys-only").split(), ["a", "b"])
    go_on(alone(single))


def backups_from_before_a_migration_are_pruned(folder):
    server, backups = member(folder, program=upstream()), f"{folder}/backups"
    put(server, "key")
    backup(server, backups)
    server.stop()
    backup(Member(server.folder, name=server.name).start(), backups, "--keep=1")
    expect([(m["sequence"], m["history_id"] != "0") for m in manifests(backups)], [(2, True)])


def members_of_upstream_that_differ_fail_the_backup(folder):
    program = upstream()
    cluster = Cluster(folder, programs=[program] * 3)
    for server in cluster.members:
        source = member(folder, f"source-{server.name}")
        put(source, "key", server.name)
        source.ctl("snapshot", "save", f"{folder}/db")
        shutil.rmtree(server.data, ignore_errors=True)
        upstream_restore(program, f"{folder}/db", server.data, "--name", server.name,
                         "--initial-cluster", cluster.initial_cluster(),
                         "--initial-advertise-peer-urls", server.peer_url)
    expect_in("different data", backup(cluster.start(), f"{folder}/backups", status=1).stderr)
    expect(os.listdir(f"{folder}/backups"), [".lock"])


def add(tap):
    add_cases(tap, "other programs",
              [the_units_make_a_backup_that_restores, the_units_follow_a_wal_dir],
              [the_cron_job_works_with_tls_and_a_login, backups_from_before_a_migration_are_pruned,
               a_container_without_a_shell_or_a_writable_tmp,
               members_of_upstream_that_differ_fail_the_backup])
    for variable, mixed in (("ETCD_PEER", False), ("ETCD_36", False), ("ETCD_PEER", True)):
        tap.long_case(f"other programs: {variable} is saved and restores it{', mixed' * mixed}",
                      upstream_is_saved_and_restores_it, variable, mixed)
    tap.long_case("other programs: the cron job works with upstream",
                  the_cron_job_works_with_tls_and_a_login, "ETCD_PEER")
