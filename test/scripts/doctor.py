"""Provokes each finding of `etcd-ctl doctor`; in the long form also on upstream's members."""
import itertools
import json
import os
import subprocess

from cluster import QUICK_ELECTIONS, Cluster, upstream
from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from pki import Authority
from ports import free_port
from relay import Relay

CHECKS = ["reachability", "leader", "versions", "raft-lag", "hashes", "alarms", "condition",
          "quota", "reclaimable", "sync-latency", "certificates"]
EXIT_CODES = {"healthy": 0, "warnings": 1, "broken": 2}
ANY_DISK = "--max-sync-latency=1h"
LAX = "--strict-reconfig-check=false"


def doctor(endpoints, *flags, timeout=f"{DEADLINE_S}s"):
    """Returns the findings, after checking what holds for every report."""
    done = subprocess.run(["etcd-ctl", "doctor", "-w", "json", f"--endpoints={endpoints}", ANY_DISK,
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
        return sorted(names) == sorted(expected) and saying in str([f["message"] for f in seen])
    try:
        until(as_expected, f"doctor finds {expected}")
    except AssertionError as error:
        raise AssertionError(f"{error}\nlast seen: {seen}") from None
    return "\n".join(f["message"] for f in seen)


def server(variable):
    return upstream(variable) if variable else None


def members_and_their_data(folder, variable):
    cluster = Cluster(folder, LAX, programs=[server(variable)] * 3).start()
    first, second, third = cluster.members
    first.insist("put", "a", "right-value")
    expect_problems(first.endpoint, [])
    until(lambda: "3 members agree" in str(doctor(cluster.endpoints)), "equal hashes")
    expect({f["check"] for f in doctor(first.endpoint)}, set(CHECKS))

    learner = cluster.add(learner=True)
    said = expect_problems(first.endpoint, [f"warning reachability {learner.hex_id}"])
    expect_in("never started", said)
    first.insist("member", "remove", learner.hex_id)

    third.stop()
    expect_problems(first.endpoint, ["warning reachability m3"], waits=True,
                    saying="connection refused")
    if not variable:  # without checksums, only the hashes show the damage
        third.flags += ("--store-format=1",)
        subprocess.run([os.path.join(BIN, "etcd-utl"), "defrag", "--store-format=1",
                        f"--data-dir={third.data}"], check=True, capture_output=True)
    with open(os.path.join(third.data, "member/snap/db"), "r+b") as store:
        data = store.read()
        store.seek(0)
        store.write(data.replace(b"right-value", b"wrong-value"))
    third.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in (first, second, third))
    third.spawn().wait_ready()
    expect_problems(first.endpoint, ["broken hashes m3"])

    second.kill()
    third.kill()
    expect_problems(first.endpoint, ["warning reachability m2", "warning reachability m3",
                                     "broken leader"], waits=True)


def a_partitioned_member_lags(folder, variable):
    cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[server(variable)] * 3, proxied=True)
    first, _, third = cluster.start().members
    cluster.isolate(third)
    first.insist("import", "--escape", "--batch=1", input="".join(f"{i}\tv\n" for i in range(50)))
    expect_problems(first.endpoint, ["warning leader m3", "warning raft-lag m3"], "--max-lag=40",
                    waits=True)


def versions_differ(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    newer = Relay(cluster[1], on_response=lambda data: data.replace(b"3.7.1", b"3.7.9"))
    said = expect_problems(newer.endpoint, ["warning versions m2"])
    expect(said, "runs 3.7.9, but m1 runs 3.7.1")


def versions_differ_from_upstream(folder):
    cluster = Cluster(folder, programs=[None, upstream("ETCD_36")]).start()
    expect_in("runs 3.6", expect_problems(cluster.endpoints, ["warning versions m2"]))


def wrong_endpoints(folder):
    ours, other = (Member(folder, name=name) for name in ("ours", "other"))
    other.data, other.log_path = other.data + "2", other.log_path + "2"
    ours.start()
    other.start()
    said = expect_problems(f"{ours.endpoint},{other.endpoint}", ["broken reachability"])
    expect_in("belongs to cluster", said)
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
    expect_in("NOSPACE on default", said)
    revision = json.loads(m.ctl("del", "big", "-w", "json"))["header"]["revision"]
    m.ctl("compaction", "--physical", str(revision))
    until(lambda: m.ctl("alarm", "disarm") == "", "no alarm is left")
    expect_problems(m.endpoint, ["warning quota default", "warning reclaimable default"],
                    "--max-reclaimable-bytes=1000000")
    m.ctl("defrag")
    expect_problems(m.endpoint, [], "--max-reclaimable-bytes=1000000")

    alarm = {"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": "1"}
    subprocess.run(["curl", "-sSf", "--noproxy", "*", "-d", json.dumps(alarm),
                    f"http://{m.endpoint}/v3/maintenance/alarm"], capture_output=True, check=True)
    expect_in("CORRUPT", expect_problems(m.endpoint, ["broken alarms"]))


def a_slow_disk(folder):
    slow = os.path.join(folder, "slow")
    shim = os.path.join(os.path.dirname(os.path.realpath(f"{BIN}/etcd-server")),
                        "../test/bench/slowsync.so")
    m = Member(folder, env={"LD_PRELOAD": shim, "SLOWSYNC_FILE": slow, "SLOWSYNC_MS": "40"}).start()
    expect_in({"check": "sync-latency", "severity": "skipped"},
              [{k: f[k] for k in ("check", "severity")} for f in doctor(m.endpoint)])
    write_one_by_one(m, 100)
    with open(slow, "w"):
        write_one_by_one(m, 5)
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
    expect_problems(url, [], trust, "--min-cert-validity=24h", "--user=root:secret")


def the_report_as_text(folder):
    m = Member(folder).start()
    text = m.ctl("doctor", ANY_DISK)
    expect_in("ok       leader        default leads\n", text)
    expect_in("\n         next step: ", text)
    expect("see: " in text, False, "a link without a problem")
    expect(text.splitlines()[-1], "status: healthy")
    lines = m.ctl("doctor", ANY_DISK, "-w", "jsonl").splitlines()
    expect([json.loads(line)["check"] for line in lines], CHECKS)
    expect(m.ctl("doctor", "--max-lag=-1", check=False).returncode, 128)
    m.stop()
    text = m.ctl("doctor", "--command-timeout=100ms", check=False).stdout
    expect_in("\n         see: troubleshooting.md#a-member-is-down\n", text)
    expect(text.splitlines()[-1], "status: broken")


def add(tap):
    for name, run in (("members and their data", members_and_their_data),
                      ("a partitioned member lags", a_partitioned_member_lags),
                      ("space runs out and is freed", space_runs_out_and_is_freed),
                      ("certificates and credentials", certificates_and_credentials)):
        tap.case(f"doctor: {name}", run, None)
        tap.long_case(f"doctor, upstream: {name}", run, "ETCD_PEER")
    tap.case("doctor: versions differ", versions_differ)
    tap.long_case("doctor, upstream: versions differ", versions_differ_from_upstream)
    tap.case("doctor: wrong endpoints", wrong_endpoints)
    tap.case("doctor: a slow disk", a_slow_disk)
    tap.case("doctor: the report as text", the_report_as_text)
