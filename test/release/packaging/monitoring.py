"""The dashboard and the alert rules, against Debian's Prometheus."""
import glob
import json
import os
import re
import sys
import urllib.parse
import urllib.request

from builds import Background, call, read, write
from cluster import Cluster
from harness import DEADLINE_S, ROOT, expect, until
from pki import Authority
from ports import free_port

RULES = f"{ROOT}/doc/packaging/alerts.yml"
DASHBOARD = json.loads(read(f"{ROOT}/doc/packaging/dashboard.json"))
QUERIES = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
LOAD = 'while :; do "$@" put key value; "$@" get key; done'


def download(folder):
    """Returns the directory of Prometheus's programs. Installing them would start a service."""
    call("apt-get", "download", "prometheus", cwd=folder)
    call("dpkg-deb", "--extract", *glob.glob(f"{folder}/prometheus_*.deb"), f"{folder}/package")
    return f"{folder}/package/usr/bin"


class Prometheus:
    def __init__(self, folder, **targets):
        jobs = [{"job_name": name, "static_configs": [{"targets": each}]}
                for name, each in targets.items()]
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                  "rule_files": [RULES], "scrape_configs": jobs}
        self.address = f"127.0.0.1:{free_port()}"
        Background(f"{folder}/prometheus.log", f"{download(folder)}/prometheus",
                   "--config.file", write(f"{folder}/prometheus.yml", json.dumps(config)),
                   "--storage.tsdb.path", f"{folder}/tsdb", "--web.listen-address", self.address
                   ).wait_for("Server is ready to receive web requests")

    def query(self, expression):
        """Returns the labels of the series that have a number as their value."""
        expression = expression.replace("$job", "main").replace("$__rate_interval", "1m")
        url = f"http://{self.address}/api/v1/query?query={urllib.parse.quote(expression)}"
        with urllib.request.urlopen(url, timeout=DEADLINE_S) as response:
            series = json.load(response)["data"]["result"]
        return [each["metric"] for each in series if each["value"][1] != "NaN"]


def rules(folder):
    promtool = f"{download(folder)}/promtool"
    call(promtool, "check", "rules", RULES)
    tests = os.path.join(os.path.dirname(os.path.abspath(__file__)), "alerts_test.yml")
    call(promtool, "test", "rules", tests)
    expect(set(re.findall(r'alertname="(\w+)"', read(tests))),
           set(re.findall(r"alert: (\w+)", read(RULES))))


def export_a_backup(folder, cluster):
    """Serves the metrics file of a backup, as node_exporter would; returns the address."""
    os.mkdir(f"{folder}/textfile")
    call(*cluster.ctl_command("backup", f"{folder}/backups",
                              f"--metrics-file={folder}/textfile/metrics"))
    port = free_port()
    Background(f"{folder}/exporter.log", sys.executable, "-u", "-m", "http.server", str(port),
               "--bind=127.0.0.1", f"--directory={folder}/textfile").wait_for("Serving HTTP")
    return f"127.0.0.1:{port}"


def live(folder):
    # The members also listen with TLS, so that they have a certificate to report.
    identity = Authority(folder, "ca").issue("member", names=["127.0.0.1"])
    cluster = Cluster(folder, f"--cert-file={identity.cert}", f"--key-file={identity.key}")
    for member in cluster.members:
        member.flags += (f"--listen-metrics-urls=https://127.0.0.1:{free_port()}",)
    cluster.start()
    prometheus = Prometheus(folder, main=[member.endpoint for member in cluster.members],
                            node=[export_a_backup(folder, cluster)])
    load = Background(f"{folder}/load.log", "sh", "-c", LOAD, "-", *cluster.ctl_command())
    for query in QUERIES:
        until(lambda query=query: prometheus.query(query), f"data for {query}", pause_s=0.2)
    load.kill()
    expect(prometheus.query('ALERTS{alertstate="firing"}'), [], "alerts of a healthy cluster")

    missing, alarms = QUERIES[:2]
    expect(prometheus.query(f"({missing}) + ({alarms}) == 0"), [{}])

    survivor = cluster.leader()
    for member in cluster.others(survivor):
        member.kill()
    firing = until(lambda: prometheus.query('ALERTS{alertname="EtcdNoLeader",alertstate="firing"}'),
                   "EtcdNoLeader fires", 2 * DEADLINE_S, pause_s=0.5)
    expect([alert["instance"] for alert in firing], [survivor.endpoint])
    expect(len(prometheus.query('ALERTS{alertname="EtcdMemberDown"}')), 2, "members that are down")
    expect(prometheus.query(f"({missing}) == 2"), [{}])
    down = 'ALERTS{alertname="EtcdAllMembersDown"}'
    expect(prometheus.query(down), [])
    survivor.kill()
    expect([alert["job"] for alert in until(lambda: prometheus.query(down), down)], ["main"])


def metrics_exist(_folder):
    tables = call("cat", "libcore/server/metrics.def", "libcore/peer/peer_metrics.c",
                  "libcore/proxy/proxy_metrics.c", "cmd/etcd-ctl/backup/metrics.c")
    names = set(re.findall(r"\b(?:etcd|grpc_server|process)_\w+", read(RULES) + " ".join(QUERIES)))
    expect(len(names) > 20, True, f"names found: {names}")
    known = set(re.findall(r"\w+", tables))
    known |= {f"etcd_network_{name}" for name in known} | {f"{name}_bucket" for name in known}
    expect(sorted(names - known), [], "metrics that the server does not have")


def empty_tiles_claim_nothing(_folder):
    """Without data, Grafana shows noValue or else "No data", in the colour of the first step."""
    tiles = [panel for panel in DASHBOARD["panels"] if panel["type"] == "stat"]
    expect(len(tiles) >= 8, True, "tiles")
    for tile in tiles:
        field = tile["fieldConfig"]["defaults"]
        expect(field.get("noValue"), None, tile["title"])
        if tile.get("options", {}).get("colorMode") != "none":
            expect(field["thresholds"]["steps"][0]["color"], "text", tile["title"])


def add(tap):
    tap.case("a tile of the dashboard without data claims nothing", empty_tiles_claim_nothing)
    tap.case("the dashboard and the alerts use metrics that exist", metrics_exist)
    tap.long_case("monitoring: promtool accepts the rules, and each fires when it should", rules)
    tap.long_case("monitoring: every panel has data, and losing two members fires the alert", live)
