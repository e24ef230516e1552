"""Runs `etcd-ctl doctor` on real members; in the long form also on upstream's.

test/unit/diagnosis has a row for each finding. These cases show that the facts are read rightly."""
import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import threading
import time
import types
import urllib.request

from auth_api import Api
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, upstream
from harness import BIN, DEADLINE_S, PATIENCE, Member, expect, expect_in, until
from pki import Authority
from ports import free_port
from raw import message
from reformat import change_unnoticed
from relay import Relay
from rows import rows_of
from tested import tested

CHECKS = ["reachability", "leader", "versions", "raft-lag", "history", "hashes", "auth-revision",
          "alarms", "condition", "quota", "memory", "reclaimable", "sync-latency", "peer-urls",
          "peer-latency", "certificates", "member-list", "root-password"]
EXIT_CODES = {"healthy": 0, "warnings": 1, "broken": 2}
ANY_DISK = "--max-sync-latency=1h"
ANY_LINK = "--max-peer-latency=1h"
LAX = "--strict-reconfig-check=false"


def shim_of(name):
    """Only the ordinary build has the shims."""
    return f"{os.environ.get('BUILD', os.path.dirname(BIN))}/test/lib/programs/{name}.so"


def doctor(endpoints, *flags, timeout=f"{DEADLINE_S}s"):
    """Returns the findings, after checking what holds for every report."""
    done = subprocess.run(["etcd-ctl", "doctor", "-w", "json", f"--endpoints={endpoints}", ANY_DISK,
                           ANY_LINK,
                           f"--command-timeout={timeout}", f"--dial-timeout={timeout}", *flags],
                          capture_output=True, text=True, check=False)
    expect(done.stderr, "")
    report = json.loads(done.stdout)
    severities = {f["severity"] for f in report["findings"]}
    worst = ("broken" if "broken" in severities else
             "warnings" if "warning" in severities else "healthy")
    expect((report["status"], done.returncode), (worst, EXIT_CODES[worst]))
    for finding in report["findings"]:
        expect("next_step" in finding, finding["severity"] != "ok", finding)
        expect(re.search(r"\bdoctor\b", finding.get("next_step", "")), None, finding)
    expect({f["check"] for f in report["findings"] if f["severity"] == "skipped"} -
           set(report["skipped"]), set(), "skipped checks that the summary lacks")
    return report["findings"]


def expect_problems(endpoints, expected, *flags, waits=False, saying=""):
    """Waits until the problems are `expected`, each as "SEVERITY CHECK [MEMBER]"; returns their
    messages, which must contain `saying`. With `waits`, doctor has to run into its timeout, so that
    begins short and doubles."""
    seen, timeouts = [], (f"{250 << min(n, 5)}ms" for n in itertools.count(1))

    def as_expected():
        findings = doctor(endpoints, *flags, **({"timeout": next(timeouts)} if waits else {}))
        seen[:] = [f for f in findings if f["severity"] in ("warning", "broken")]
        names = [f"{f['severity']} {f['check']} {f.get('member', '')}".strip() for f in seen]
        return sorted(names) == sorted(expected) and saying in str(seen)
    try:
        until(as_expected, f"doctor finds {expected}", pause_s=0.3)
    except AssertionError as error:
        raise AssertionError(f"{error}\nlast seen: {seen}") from None
    return "\n".join(f["message"] for f in seen)


def server(variable):
    return upstream(variable) if variable else None


def two_members_differ_without_a_majority(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    cluster[1].insist("put", "a", "right-value")
    cluster[1].stop()
    change_unnoticed(cluster[1].data, b"right-value", b"wrong-value")
    cluster.start()
    expect_problems(cluster.endpoints, [f"broken {check} {member}" for member in cluster.members
                                        for check in ("history", "hashes")])


def members_and_their_data(folder, variable):
    cluster = Cluster(folder, LAX, programs=[server(variable)] * 3).start()
    first, second, third = cluster.members
    first.insist("put", "a", "right-value")
    expect_problems(first.endpoint, [])
    until(lambda: "3 members agree" in str(doctor(cluster.endpoints)), "equal hashes", pause_s=0.3)
    expect({f["check"] for f in doctor(first.endpoint)}, set(CHECKS))

    learner = cluster.add(learner=True)
    said = expect_problems(first.endpoint, [f"warning reachability {learner.hex_id}"])
    expect_in("never started", said)
    first.insist("member", "remove", learner.hex_id)

    third.stop()
    expect_problems(first.endpoint, ["warning reachability m3"], waits=True,
                    saying="connection refused")
    third.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in (first, second, third))
    change_unnoticed(third.data, b"right-value", b"wrong-value")
    third.spawn()
    checks = ["hashes"] if variable else ["condition", "history"]
    expect_problems(first.endpoint, [f"broken {check} m3" for check in checks])

    second.kill()
    third.kill()
    expect_problems(first.endpoint, ["warning reachability m2", "warning reachability m3",
                                     "broken leader"], waits=True,
                    saying="once with --force-new-cluster; restore a backup only if")


def a_partitioned_member_lags(folder, variable):
    cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[server(variable)] * 3, proxied=True)
    first, _, third = cluster.start().members
    cluster.isolate(third)
    first.insist("import", "--escape", "--batch=1", input="".join(f"{i}\tv\n" for i in range(50)))
    expect_problems(first.endpoint, ["warning leader m3", "warning raft-lag m3"], "--max-lag=40",
                    waits=True)


def versions_differ_from_upstream(folder):
    cluster = Cluster(folder, programs=[None, upstream("ETCD_36")]).start()
    expect_in("runs 3.6", expect_problems(cluster.endpoints, ["warning versions m2"]))


def expect_data_is_kept(findings):
    steps = [f["next_step"] for f in findings if f["check"] == "reachability"]
    expect_in("only copy", steps[0])
    expect(re.findall("member remove|replace", str(steps)), [])


def two_members_found_another_cluster(folder):
    """A restore gives the cluster other IDs than the flags do, as the first token does here."""
    cluster = Cluster(folder, "--heartbeat-interval=10", "--election-timeout=100")
    keeper, *wiped = cluster.members
    flags = keeper.flags
    for member in cluster.members:
        member.flags = (*flags, "--initial-cluster-token=restored")
    cluster.start()
    keeper.insist("put", "a", "1")
    for member in cluster.members:
        member.kill()
    for member in wiped:
        shutil.rmtree(member.data)
        member.flags = (*flags, "--bootstrap-with-majority")
        member.spawn()
    asked = wiped[0].wait_ready().endpoint
    wiped[1].wait_ready()
    expect_problems(asked, ["warning reachability m1"])
    expect_data_is_kept(doctor(asked))

    expect(keeper.spawn().child.wait(DEADLINE_S), 1)
    expect_in(f"keep {keeper.data}, which may be the only copy", keeper.log().splitlines()[-1])
    expect_problems(asked, ["broken reachability m1"], saying="another cluster")
    expect_data_is_kept(doctor(asked))

    shutil.rmtree(keeper.data)
    keeper.flags = flags
    keeper.start()
    expect_problems(asked, [])
    keeper.kill()
    expect_problems(asked, ["warning reachability m1"], waits=True)


def wrong_endpoints(folder):
    ours, other = (Member(folder, name=name) for name in ("ours", "other"))
    other.data, other.log_path = other.data + "2", other.log_path + "2"
    ours.start()
    other.start()
    said = expect_problems(f"{ours.endpoint},{other.endpoint}", ["broken reachability"])
    expect_in("belongs to cluster", said)
    expect_data_is_kept(doctor(f"{ours.endpoint},{other.endpoint}"))
    expect_problems(f"{ours.endpoint},localhost:{ours.port}", [])
    dead = f"127.0.0.1:{free_port()}"
    expect([(f["severity"], f["endpoint"]) for f in doctor(dead, timeout="50ms")],
           [("broken", dead)])


def space_runs_out_and_is_freed(folder, variable):
    m = Member(folder, "--quota-backend-bytes=4000000", program=server(variable),
               env={"ETCD_STORE_COMPRESSION": "none"}).start()

    def fill_until(condition):
        def step():
            m.ctl("put", "big", check=False, input="x" * 200000)
            return condition()
        until(step, "the store fills")
    fill_until(lambda: "NOSPACE" in m.ctl("alarm", "list"))
    said = expect_problems(m.endpoint, ["broken alarms", "warning quota default"])
    assert re.search(r"NOSPACE on default: puts are refused; its store is at \d+% of the q", said)
    revision = json.loads(m.ctl("del", "big", "-w", "json"))["header"]["revision"]
    m.ctl("compaction", "--physical", str(revision))
    until(lambda: m.ctl("alarm", "disarm") == "", "no alarm is left")
    counts_file = [] if m.program.endswith("etcd-server") else ["warning quota default"]
    expect_problems(m.endpoint, [*counts_file, "warning reclaimable default"],
                    "--max-reclaimable-bytes=1000000")
    m.ctl("defrag")
    expect_problems(m.endpoint, [], "--max-reclaimable-bytes=1000000")

    alarm = {"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": "1"}
    subprocess.run(["curl", "-sSf", "--noproxy", "*", "-d", json.dumps(alarm),
                    f"http://{m.endpoint}/v3/maintenance/alarm"], capture_output=True, check=True)
    expect_in("CORRUPT", expect_problems(m.endpoint, ["broken alarms"]))


def a_slow_disk(folder):
    slow = os.path.join(folder, "slow")
    shim = shim_of("slowsync")
    m = Member(folder, env={"LD_PRELOAD": shim, "SLOWSYNC_FILE": slow, "SLOWSYNC_MS": "40"}).start()
    expect_in({"check": "sync-latency", "severity": "skipped"},
              [{k: f[k] for k in ("check", "severity")} for f in doctor(m.endpoint)])
    write_one_by_one(m, 1600)
    with open(slow, "w"):
        write_one_by_one(m, 12)  # over 1 % of the recent syncs, but not of all
    expect_problems(m.endpoint, ["warning sync-latency default"], "--max-sync-latency=30ms")
    expect_problems(m.endpoint, [])


def write_one_by_one(member, count):
    """A rollback with batches of one key waits for each sync."""
    before = json.loads(member.ctl("get", "k", "-w", "json"))["header"]["revision"]
    member.ctl("import", "--escape", input="".join(f"s/{i}\tv\n" for i in range(count)))
    member.ctl("rollback", "--prefix=s/", f"--rev={before}", "--batch=1")


def certificates_and_credentials(folder, variable):
    ca = Authority(folder, "ca")
    served, own = ca.issue("served", ["127.0.0.1"], days=(-1, 10)), ca.issue("own", days=(-1, 20))
    m = Member(folder, program=server(variable))
    url = f"https://{m.endpoint}"
    m.flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--bcrypt-cost=4",
               f"--cert-file={served.cert}", f"--key-file={served.key}"]
    m.start()
    trust = f"--cacert={ca.cert}"
    expect_problems(url, [], trust, "--min-cert-validity=24h")
    said = expect_problems(url, ["warning certificates default", "warning certificates"], trust,
                           f"--cert={own.cert}", f"--key={own.key}")
    expect_in("CN=served", said)
    expect_in(f"CN=own in {own.cert}", said)
    expect("/metrics" in str(doctor(url, trust)), False, "the metrics are read over TLS")
    expired = ca.issue("expired", days=(-9, -2))
    expect_problems(url, ["broken certificates"], trust, "--min-cert-validity=0s",
                    f"--cert={expired.cert}", f"--key={expired.key}")
    expect_problems(url, ["broken reachability"], "--user=root:secret", waits=True,
                    saying="unknown authority")

    m.ctl(trust, "user", "add", "root:secret")
    m.ctl(trust, "auth", "enable")
    expect_in("--user", doctor(url, trust, "--user=root:wrong")[0]["next_step"])
    anonymous = [f for f in doctor(url, trust, "--min-cert-validity=24h")
                 if f["severity"] in ("warning", "broken")]
    expect(["--user" in f["next_step"] for f in anonymous], [True], anonymous)
    expect_problems(url, [], trust, "--min-cert-validity=24h", "--user=root:secret")


def root_has_an_empty_password(folder):
    """Only upstream gives root one; our member then serves that root too."""
    cluster = Cluster(folder, "--bcrypt-cost=4", programs=[upstream(), None]).start()
    with Api(cluster[0]) as theirs:
        theirs.must("UserAdd", (1, "root"))
        theirs.must("UserGrantRole", (1, "root"), (2, "root"))
        cluster[0].insist("user", "add", "admin:secret")
        cluster[0].insist("user", "grant-role", "admin", "root")
        theirs.must("AuthEnable")

        def severities(member, *flags):
            return [f["severity"] for f in doctor(member.endpoint, *flags)
                    if f["check"] == "root-password"]
        cluster[1].insist("--user=admin:secret", "get", "key")
        for member in cluster.members:
            expect(severities(member) + severities(member, "--user=admin:secret"), ["broken"] * 2)
        cluster[0].insist("--user=admin:secret", "user", "passwd", "root", "--interactive=false",
                          input="new\n")
        for member in cluster.members:
            expect(severities(member) + severities(member, "--user=root:new"), ["ok"] * 2)


def restore(member, backup, *flags):
    """Restores with the tool of the member's own kind."""
    tool = "etcd-utl" if member.program.endswith("etcd-server") else f"{member.program}utl"
    shutil.rmtree(member.data, ignore_errors=True)
    subprocess.run([tool, "snapshot", "restore", "--bump-revision=0", backup,
                    f"--data-dir={member.data}",
                    f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer_url}",
                    f"--initial-cluster={member.cluster.initial_cluster()}", *flags],
                   check=True, capture_output=True)


def backups(folder, count):
    """Returns backups of one member, each with one more revision."""
    source = Member(folder, "--store-compression=none").start()
    for n in range(count):
        source.ctl("put", "a", str(n))
        source.ctl("snapshot", "save", f"{folder}/{n}.db")
    source.kill()
    return [f"{folder}/{n}.db" for n in range(count)]


def members_restored_from_different_backups(folder, variable):
    cluster = Cluster(folder, programs=[server(variable)] * 3)
    for member, backup in zip(cluster.members, backups(folder, 3)):
        restore(member, backup)
    if not variable:
        for member in cluster.members:
            member.spawn()
        expect_problems(cluster.endpoints,
                        ["broken leader", *(f"broken {check} {m}" for m in cluster.members
                                            for check in ("history", "condition"))], waits=True,
                        saying="were restored from different backups")
        return
    cluster.start()
    everybody = [f"broken hashes {m}" for m in cluster.members]
    expect_problems(cluster.endpoints, everybody, saying="at applied index")
    with writing(cluster[0]):
        for _ in range(10):
            expect_in("broken", [f["severity"] for f in doctor(cluster.endpoints)])


def a_member_has_missed_a_restore(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    cluster[2].insist("snapshot", "save", f"{folder}/backup.db")
    cluster[2].insist("put", "a", "lost")
    for member in cluster.members:
        member.stop()
    for member in cluster[:2]:
        restore(member, f"{folder}/backup.db", "--bump-revision=1000", "--mark-compacted")
        member.spawn()
    cluster[0].wait_ready().insist("put", "a", "new")
    cluster[2].spawn()
    expect_problems(cluster.endpoints, ["broken history m3", "broken condition m3"], waits=True,
                    saying="and 1 key, and a peer of another lineage has revision")


def a_member_that_does_not_list_its_leader_only_lags(folder):
    """A relay takes the leader out of the follower's list, as before its addition is applied.
    It leaves the applied index, so the lists count as different, but both are of one cluster."""
    cluster = Cluster(folder, size=2).start()
    leader = cluster.leader()
    listed, former = (message((1, member_id)) for member_id in (leader.id, leader.id ^ 1))
    lagging = Relay(*cluster.others(leader), on_response=lambda data: data.replace(listed, former))
    command = ["etcd-ctl", f"--endpoints={lagging.endpoint}", *PATIENCE, "member", "list",
               "--consistency=s"]
    expect_in(f"{leader.id ^ 1:x}", subprocess.check_output(command, text=True))
    expect_problems(f"{leader.endpoint},{lagging.endpoint}",
                    ["broken member-list m1", "broken member-list m2"])


def one_member_is_restored_differently(folder, variable):
    """It lacks the others' bump, so its revision is one that they have compacted."""
    backup, bump = backups(folder, 1)[0], ("--bump-revision=1000", "--mark-compacted")
    cluster = Cluster(folder, programs=[server(variable)] * 3)
    for member in cluster.members:
        restore(member, backup, *(bump if member is not cluster[2] else ()))
    cluster.start()
    expect_problems(cluster.endpoints, ["broken hashes m3"], saying="at applied index")
    with writing(cluster[0]):
        expect_problems(cluster.endpoints, ["broken hashes m3"], saying="it is current, but at")


@contextlib.contextmanager
def writing(member, compacts=False):
    """Puts without a pause, and with `compacts` also compacts after each tenth."""
    def post(path, **request):
        url = f"http://{member.endpoint}/v3/kv/{path}"
        with urllib.request.urlopen(url, json.dumps(request).encode(), DEADLINE_S) as response:
            return int(json.load(response)["header"]["revision"])

    def write():
        while not done.is_set():
            with contextlib.suppress(OSError):
                revision = post("put", key="aw==", value="dg==")
                if compacts and revision % 10 == 0:
                    post("compaction", revision=revision - revision % 20 // 10)

    done, writer = threading.Event(), threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()


def no_false_verdict_under_load(folder, programs, runs):
    cluster = Cluster(folder, programs=[server(variable) for variable in programs]).start()
    with writing(cluster[0], compacts=True):
        for _ in range(runs):
            expect([f for f in doctor(cluster.endpoints)
                    if f["check"] == "hashes" and f["severity"] == "broken"], [])


def a_member_has_moved(folder):
    """Its old peer URL stays in the member list."""
    m = Member(folder).start()
    m.stop()
    old, m.peer_port = m.peer_port, free_port()
    m.flags = ("--force-new-cluster",)
    m.start()
    expect_problems(m.endpoint, ["warning peer-urls default"],
                    saying=f"nothing listens at its peer URL http://127.0.0.1:{old}")
    line = until(lambda: re.search(r"old peer URLs.*etcd-ctl (member update [^\"]*)", m.log()),
                 "the warning")
    m.ctl(*line.group(1).split())
    expect_problems(m.endpoint, [])


def a_full_disk_is_not_a_full_quota(folder):
    shim = shim_of("baddisk")
    m = Member(folder, env={"LD_PRELOAD": shim, "BADDISK": folder}).start()
    with open(os.path.join(folder, "full"), "w"):
        until(lambda: m.ctl("put", "a", "1", check=False).returncode != 0, "a refused put")
    expect_problems(m.endpoint, ["broken alarms"], saying="because its disk is full")
    os.unlink(os.path.join(folder, "full"))
    expect_problems(m.endpoint, ["broken alarms"], saying="its store is at 0% of the quota")


def a_login_without_a_quorum(folder, variable):
    cluster = Cluster(folder, "--bcrypt-cost=4", *QUICK_ELECTIONS, programs=[server(variable)] * 2)
    first, second = cluster.start().members
    first.insist("user", "add", "root:secret")
    first.insist("auth", "enable")
    second.kill()
    expect_problems(first.endpoint, ["broken reachability"], "--user=root:secret", waits=True,
                    saying="is running, but cannot complete a login")
    saving = first.ctl("snapshot", "save", f"{folder}/s.db", "--user=root:secret",
                       "--dial-timeout=200ms", check=False)
    expect_in("a login needs a quorum", saving.stderr)


def a_slow_link(folder, variable):
    cluster = Cluster(folder, programs=[server(variable)] * 2)
    behind = types.SimpleNamespace(port=cluster[1].peer_port)
    relay = Relay(behind, on_request=lambda data: time.sleep(0.15) or data)
    cluster[1].advertised_port = int(relay.endpoint.split(":")[1])
    cluster.start()
    until(lambda: cluster[0].metric("etcd_network_peer_round_trip_time_seconds_count") >= 3,
          "three probes", 3 * DEADLINE_S, 0.5)
    expect_problems(cluster.endpoints, ["warning peer-latency m1"], "--max-peer-latency=100ms",
                    saying="a round trip to m2")


def the_report_as_text(folder):
    m = Member(folder).start()
    text = tested(m, "doctor", ANY_DISK)
    expect_in("ok       leader        default leads\n", text)
    expect_in("\nok       lineage  ", text)
    expect_in("\n         next step: ", text)
    expect("see: " in text, False, "a link without a problem")
    expect(text.splitlines()[-2:],
           ["not checked, or only in part: sync-latency", "status: healthy"])
    strict = tested(m, "doctor", ANY_DISK, "--strict", check=False)
    expect((strict.returncode, strict.stdout.splitlines()[-1]), (1, "status: warnings"))
    expect_in("\nwarning  sync-latency  ", strict.stdout)
    lines = tested(m, "doctor", ANY_DISK, "-w", "jsonl").splitlines()
    expect([json.loads(line)["check"] for line in lines], CHECKS)
    expect(tested(m, "doctor", "--max-lag=-1", check=False).returncode, 128)
    m.stop()
    text = tested(m, "doctor", "--command-timeout=100ms", check=False).stdout
    expect_in("\n         see: troubleshooting.md#a-member-is-down\n", text)
    expect(text.splitlines()[-1], "status: broken")
    expect_in("not checked, or only in part: leader, versions, raft-lag, lineage, ", text)


def errors_on_a_terminal(*arguments):
    ours, theirs = os.openpty()
    text = b""
    with subprocess.Popen(["etcd-ctl", *arguments], stdout=subprocess.DEVNULL, stderr=theirs):
        os.close(theirs)
        with contextlib.suppress(OSError):  # EIO: the program has closed the terminal
            while chunk := os.read(ours, 65536):
                text += chunk
    os.close(ours)
    return text.decode().replace("\r\n", "\n")


def only_a_terminal_gets_a_hint_after_a_timeout(folder):
    """The member's peer never starts, so there is no quorum."""
    m = Cluster(folder, programs=[None] * 2)[0].spawn()
    flags = (f"--endpoints={m.endpoint}", "--command-timeout=100ms")
    error = "Error: context deadline exceeded\n"
    expect_in(f"{error}Hint: the request timed out.", errors_on_a_terminal("get", "a", *flags))
    expect(m.ctl("get", "a", flags[1], check=False).stderr[-len(error):], error)
    for others in (("get", "a", "--error-format=json"), ("doctor",), ("get",)):
        expect("Hint: " in errors_on_a_terminal(*others, *flags), False, others)


def a_failed_read_is_no_difference(folder):
    """The store was never compacted, and the read before one member's hash fails."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    for member in cluster.members:
        member.insist("put", "a", "1")
    reads = itertools.count(1)

    def spoil(data):
        key = b"\n\x06health"
        return data.replace(key, b"\n\x7fhealth") if key in data and next(reads) > 1 else data
    relay = Relay(cluster[0], on_request=spoil)
    findings = doctor(f"{relay.endpoint},{cluster[1].endpoint},{cluster[2].endpoint}")
    assert next(reads) > 2, "no read has failed"
    expect([f for f in findings if f["check"] == "hashes" and f["severity"] == "broken"], [])


def with_a_miscounting_member(folder):
    """The store of the first member has the two other voters as learners."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS).start()
    wrong = cluster[0]
    wrong.insist("put", "key", "of all")
    wrong.stop()
    for other in cluster.others(wrong):
        urls = f'"clientURLs":["http://{other.endpoint}"]'.encode()
        change_unnoticed(wrong.data, urls, b'"isLearner":true'.ljust(len(urls)))
    return cluster, wrong


def expect_three_voters(cluster):
    for member in cluster.members:
        members = json.loads(member.insist("member", "list", "-w", "json"))["members"]
        expect([m.get("isLearner", False) for m in members], [False] * 3)
    expect_problems(cluster[0].endpoint, [])


def a_replacement_cures_a_member_list(folder):
    cluster, wrong = with_a_miscounting_member(folder)
    wrong.start()
    until(lambda: ("member-list", "broken", "m1") in
          [(f["check"], f["severity"], f.get("member")) for f in doctor(cluster[1].endpoint)],
          "doctor blames m1")
    wrong_id = wrong.hex_id
    wrong.stop()
    cluster.members.remove(wrong)
    cluster[0].insist("put", "key", "of the others")
    cluster[0].ctl("member", "remove", wrong_id)
    expect(cluster.add().start().insist("get", "key"), "key\nof the others\n")
    expect_three_voters(cluster)


def a_restore_cures_a_member_list(folder):
    cluster, wrong = with_a_miscounting_member(folder)
    for member in cluster.others(wrong):
        member.stop()
    wrong.start().insist("put", "key", "alone")
    wrong.stop()
    subprocess.run(["etcd-utl", "snapshot", "restore", wrong.data, "--all", "--bump-revision=auto",
                    f"--output-dir={folder}/out", f"--initial-cluster={cluster.initial_cluster()}"],
                   check=True, capture_output=True)
    for member in cluster.members:
        member.data = f"{folder}/out/{member.name}"
    expect(cluster.start()[2].insist("get", "key"), "key\nalone\n")
    expect_three_voters(cluster)


def clear_the_auth_revision(member):
    """Changes the store of a running member of upstream's, since a start would correct it. Its
    snapshots then lack the revision, as those of version 0.3.0 did."""
    def cleared():
        with open(f"{member.data}/member/snap/db", "r+b") as store:
            for row in re.finditer(rb"authRevision\0{7}\x01", store.read()):
                os.pwrite(store.fileno(), b"\0", row.end() - 1)
        return rows_of(member)["auth"][b"authRevision"] == bytes(8)
    until(cleared, "a snapshot with auth revision 0")


def the_cures_for_an_auth_revision(folder, restarts):
    cluster = Cluster(folder, LAX, *EARLY_SNAPSHOTS, "--bcrypt-cost=4",
                      programs=[upstream()] * 2).start()
    first = cluster[0]
    first.insist("import", "--escape", "--batch=1",
                 input="".join(f"{i}\tv\n" for i in range(SNAPSHOT_LAG)))
    for member in cluster.members:
        clear_the_auth_revision(member)
    third = cluster.add(program=upstream()).start()
    expect_problems(first.endpoint, ["warning auth-revision m3"], saying="restart it")
    for member in cluster.members[:2]:
        member.stop()
        member.program = f"{BIN}/etcd-server"
        member.start()
    if restarts:
        third.stop()
        third.start()
    first.insist("user", "add", "root:secret")
    first.insist("user", "grant-role", "root", "root")
    first.insist("auth", "enable")
    root = "--user=root:secret"
    if not restarts:
        expect_problems(first.endpoint, ["broken auth-revision m3"], root, saying="replace")
        third.insist(root, "put", "only", "here")
        expect(first.insist(root, "get", "only"), "", "the write is missing on the others")
        third.insist(root, "snapshot", "save", os.path.join(folder, "third.db"))
        first.insist(root, "member", "remove", third.hex_id)
        third.kill()
        cluster.members.remove(third)
        third = cluster.new_member(program=upstream())
        third.state = "existing"
        first.insist(root, "member", "add", third.name, f"--peer-urls={third.peer_url}")
        third.start()
    third.insist(root, "put", "after", "the cure")
    expect(first.insist(root, "get", "after"), "after\nthe cure\n")
    expect_problems(first.endpoint, [], root)


def add(tap):
    for name, run in (("members and their data", members_and_their_data),
                      ("a partitioned member lags", a_partitioned_member_lags),
                      ("space runs out and is freed", space_runs_out_and_is_freed),
                      ("certificates and credentials", certificates_and_credentials)):
        tap.case(f"doctor: {name}", run, None)
        tap.long_case(f"doctor, upstream: {name}", run, "ETCD_PEER")
    for name, run in (("members restored from different backups",
                       members_restored_from_different_backups),
                      ("one member is restored differently", one_member_is_restored_differently)):
        tap.long_case(f"doctor, upstream: {name}", run, "ETCD_PEER")
    tap.long_case("doctor: members restored from different backups",
                  members_restored_from_different_backups, None)
    tap.long_case("doctor: a member has missed a restore", a_member_has_missed_a_restore)
    tap.case("doctor: two members differ without a majority", two_members_differ_without_a_majority)
    tap.case("doctor: a member that does not list its leader only lags",
             a_member_that_does_not_list_its_leader_only_lags)
    for variable, name in ((None, "doctor"), ("ETCD_PEER", "doctor, upstream")):
        tap.long_case(f"{name}: a slow link", a_slow_link, variable)
        tap.long_case(f"{name}: a login without a quorum", a_login_without_a_quorum, variable)
    tap.long_case("doctor: no false verdict under load", no_false_verdict_under_load,
                  [None] * 3, 100)
    tap.long_case("doctor, upstream: no false verdict under load", no_false_verdict_under_load,
                  [None, "ETCD_PEER", "ETCD_36"], 100)
    tap.case("doctor: a failed read is no difference", a_failed_read_is_no_difference)
    tap.long_case("doctor: a replacement cures a member list", a_replacement_cures_a_member_list)
    tap.long_case("doctor: a restore cures a member list", a_restore_cures_a_member_list)
    for restarts, cure in ((True, "a restart"), (False, "a replacement")):
        tap.long_case(f"doctor, upstream: {cure} cures an auth revision",
                      the_cures_for_an_auth_revision, restarts)
    tap.long_case("doctor, upstream: root has an empty password", root_has_an_empty_password)
    tap.case("doctor: a member has moved", a_member_has_moved)
    tap.case("doctor: a full disk is not a full quota", a_full_disk_is_not_a_full_quota)
    tap.long_case("doctor, upstream: versions differ", versions_differ_from_upstream)
    tap.case("doctor: wrong endpoints", wrong_endpoints)
    tap.case("doctor: two members found another cluster", two_members_found_another_cluster)
    tap.case("doctor: a slow disk", a_slow_disk)
    tap.case("doctor: the report as text", the_report_as_text)
    tap.case("doctor: only a terminal gets a hint after a timeout",
             only_a_terminal_gets_a_hint_after_a_timeout)
