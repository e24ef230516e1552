"""The revisions that a restore chooses, also for clients that hold numbers as doubles."""
import json
import re
import shlex
import shutil
import subprocess
import urllib.request
from pathlib import Path

from harness import DEADLINE_S, expect, expect_in
from installing import INSTALL, confirm, prepare, receipt, saved_and_stopped
from kit import add_cases, backup, manifests
from tool_runs import put, run
from world import encoded, real_ms

# Each prints the JSON of its standard input again.
READERS = {
    "Lua": ["lua5.1", "-e", 'j = require "cjson"; print(j.encode(j.decode(io.read "*a")))'],
    "JavaScript": ["node", "-e", "console.log(JSON.stringify(JSON.parse(fs.readFileSync(0))))"],
    "jq": ["jq", "walk(if type == \"number\" then . + 0 else . end)"],
}


def through(reader, value):
    return json.loads(subprocess.check_output(READERS[reader], input=json.dumps(value), text=True))


def post(server, path, data):
    with urllib.request.urlopen(f"http://{server.endpoint}{path}", data.encode(),
                                DEADLINE_S) as response:
        return json.load(response)


def restored(folder, *flags):
    server, source = saved_and_stopped(folder, *flags)
    run(*INSTALL, source, "--data-dir", server.data)
    return server.start()


def comparisons_from_lua_hold(folder):
    """APISIX takes a revision as a number, and encodes its requests with cjson."""
    server = restored(folder)
    compares = [{"key": encoded(key), "target": "MOD", "mod_revision": put(server, key)}
                for key in "abc"]
    for compare in through("Lua", compares):
        expect(post(server, "/v3/kv/txn", json.dumps({"compare": [compare]})).get("succeeded"),
               True, compare)


def changed(before, after, name=""):
    """Returns the names of the members whose values differ."""
    if isinstance(before, dict):
        return {found for key in before for found in changed(before[key], after[key], key)}
    if isinstance(before, list):
        return {found for n, item in enumerate(before) for found in changed(item, after[n], name)}
    return {name} if before != after else set()


def only_upstreams_ids_are_rounded(folder):
    server = restored(folder, "--enable-v2")
    lease = server.ctl("lease", "grant", "600").split()[1]
    server.ctl("put", "leased", "v", f"--lease={lease}")
    backup(server, f"{folder}/backups")
    node = post(server, "/v2/keys/queue", "value=v")
    metric = re.search(r"^etcd_debugging_mvcc_current_revision (.*)", server.http("/metrics")[2],
                       re.M)[1]
    exact = [receipt(f"{folder}/out"), manifests(f"{folder}/backups"), node,
             {"name": int(node["node"]["key"].split("/")[-1]), "metric": float(metric)},
             post(server, "/v3/maintenance/status", "{}"),
             post(server, "/v3/kv/range", json.dumps({"key": encoded("leased")})),
             [json.loads(line) for line in server.ctl("export").splitlines()],
             json.loads(server.ctl("doctor", "-w=json", check=False).stdout)]
    commands = [("get", "leased"), ("endpoint", "status"), ("endpoint", "hashkv"),
                ("member", "list"), ("lease", "timetolive", lease)]
    plain = [json.loads(server.ctl(*command, "-w=json")) for command in commands]
    exact += [json.loads(server.ctl(*command, *flags)) for command in commands
              for flags in (["-w=jsonl"], ["-w=json", "--json-ids=hex"])]
    ids = {"cluster_id", "member_id", "leader", "ID", "id", "lease"}
    for reader in READERS:
        expect(changed(exact, through(reader, exact)), set(), reader)
        expect(changed(plain, through(reader, plain)) - ids, set(), reader)


def a_revision_of_16_digits_does_not_fall(folder):
    """Release 0.4.0 took the time in microseconds."""
    server, _ = saved_and_stopped(folder)
    flags, members = ("--data-dir", server.data), f"default=http://127.0.0.1:{server.peer_port}"
    run("etcd-utl", "snapshot", "restore", f"{folder}/backups", "--all", "--output-dir",
        f"{folder}/old", f"--bump-revision={real_ms() * 1000}", "--mark-compacted",
        f"--initial-cluster={members}", "--initial-cluster-token=old")
    run(*INSTALL, f"{folder}/old/default", *flags)
    raised = put(server.start(), "key")
    findings = json.loads(server.ctl("doctor", "-w=json", check=False).stdout)["findings"]
    expect([f["severity"] for f in findings if f"revision {raised} has more" in f["message"]],
           ["ok"])
    backup(server, f"{folder}/raised")
    raised = put(server, "key")
    server.stop()

    expect_in("more than 14 digits", prepare(f"{folder}/raised", f"{folder}/seen").stderr)
    expect(raised < receipt(f"{folder}/seen")["revision"] <= real_ms() * 1000, True)

    warning = run(*INSTALL, f"{folder}/out/default", *flags).stderr
    expect_in(f"the revision falls from {raised} to", warning)
    run("etcd-utl", "snapshot", "restore", f"{folder}/backups", "--all", "--output-dir",
        f"{folder}/advised", *shlex.split(warning.splitlines()[-1]))
    expect("falls" in run(*INSTALL, f"{folder}/advised/default", *flags).stderr, False)
    confirm(f"{folder}/advised", server.start())
    expect(put(server, "key") > raised, True)

    run("etcd-utl", "snapshot", "restore", f"{folder}/backups", "--all", "--output-dir",
        f"{folder}/small", "--bump-revision=1000000000", "--mark-compacted")
    expect([path.name for path in Path(folder, "small").iterdir()], ["default"])


def a_resumed_watch_fails_after_a_default_restore(folder):
    server, _ = saved_and_stopped(folder)
    seen = [put(server.start(), "lost"), put(server, "lost")][-1]
    member_id = post(server, "/v3/maintenance/status", "{}")["header"]["member_id"]
    server.stop()
    shutil.rmtree(server.data)
    peer = f"http://127.0.0.1:{server.peer_port}"
    done = run("etcd-utl", "snapshot", "restore", f"{folder}/backups", f"--data-dir={server.data}",
               f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}")
    expect(done.stdout, "")
    expect_in("--bump-revision 0 keeps the history", done.stderr)
    watch = server.start().ctl("watch", "lost", f"--rev={seen + 1}", check=False)
    expect_in("required revision has been compacted", watch.stderr)
    expect(post(server, "/v3/maintenance/status", "{}")["header"]["member_id"] != member_id, True)


def only_a_run_for_the_whole_cluster_raises_the_revision(folder):
    def revision(source, place, *flags):
        run("etcd-utl", "snapshot", "restore", source, *flags)
        return json.loads(run("etcd-utl", "hashkv", place, "-w=json").stdout)["hashRevision"]

    saved_and_stopped(folder)
    source, one = f"{folder}/backups", "--data-dir"
    two = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381"
    kept = revision(source, f"{folder}/0", one, f"{folder}/0", "--bump-revision=0")
    expect(kept < 100, True, kept)
    expect(revision(source, f"{folder}/1", one, f"{folder}/1", two), kept)
    expect(revision(source, f"{folder}/2/b", "--all", f"--output-dir={folder}/2", two) > 10**13,
           True)
    expect(sorted(path.name for path in Path(folder, "2").iterdir()),
           ["b", "default", "restore.json"])
    huge = revision(source, f"{folder}/3", one, f"{folder}/3", f"--bump-revision={2**60}",
                    "--mark-compacted")
    expect(revision(f"{folder}/3", f"{folder}/4", one, f"{folder}/4"), huge + 10**9)


def only_a_new_history_takes_a_new_token(folder):
    def cluster_id(*flags):
        shutil.rmtree(f"{folder}/new", ignore_errors=True)
        log = run("etcd-utl", "snapshot", "restore", f"{folder}/backups", *flags).stderr
        return re.search(r'"cluster-id": "(\w+)"', log)[1]

    saved_and_stopped(folder)
    one, every = [f"--data-dir={folder}/new"], ["--all", f"--output-dir={folder}/new"]
    two = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381"
    old_token = "--initial-cluster-token=etcd-cluster"
    for flags in (one, every, [*every, two]):
        ids = {cluster_id(*flags), cluster_id(*flags), cluster_id(*flags, old_token)}
        expect(len(ids), 3, flags)
    for flags in ([*one, two], [*one, "--bump-revision=0"], [*one, "--mark-compacted=false"],
                  [*every, "--bump-revision=9", "--mark-compacted"]):
        expect(cluster_id(*flags), cluster_id(*flags, old_token), flags)
    expect(cluster_id(*one, old_token), "cdf818194e3a8c32", "upstream's default cluster")


def add(tap):
    add_cases(tap, "revisions", [comparisons_from_lua_hold, a_revision_of_16_digits_does_not_fall,
                                 a_resumed_watch_fails_after_a_default_restore,
                                 only_a_run_for_the_whole_cluster_raises_the_revision,
                                 only_a_new_history_takes_a_new_token],
              [only_upstreams_ids_are_rounded])
