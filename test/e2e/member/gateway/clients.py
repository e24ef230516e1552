"""Programs that reach etcd only through the gateway: Patroni and etcd3gw, installed from PyPI."""

import json
import os
import subprocess

from cluster import Cluster
from harness import DEADLINE_S, Member, expect
from patroni_node import Patroni, TTL_S, await_true, debians

HERE = os.path.dirname(os.path.abspath(__file__))


def install(folder):
    """Installs the clients where any user can run them; returns the directory of programs."""
    venv = os.path.join(folder, "venv")
    os.chmod(folder, 0o755)
    subprocess.run(["/usr/bin/python3", "-m", "venv", venv], check=True, umask=0o022)
    pip = [f"{venv}/bin/pip", "install", "-q", "-r", os.path.join(HERE, "requirements.txt")]
    subprocess.run(pip, check=True, umask=0o022)
    return f"{venv}/bin"


def etcd3gw_puts_watches_and_locks(folder):
    python = os.path.join(install(folder), "python")
    command = [python, os.path.join(HERE, "use_etcd3gw.py"), str(Member(folder).start().port)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * DEADLINE_S)
    expect((done.returncode, done.stdout), (0, "done\n"), done.stderr)


def leader_key(member):
    kvs = json.loads(member.insist("get", "/service/test/leader", "-w", "json"))["kvs"]
    return kvs[0]["value"], kvs[0]["create_revision"]


def exercise(cluster, nodes):
    await_true(lambda: any(n.sql("create table t as select 1") == "" for n in nodes), "a primary")
    primary, replica = sorted(nodes, key=lambda n: n.sql("select pg_is_in_recovery()") != "f")
    await_true(lambda: replica.sql("select count(*) from t") == "1", "a replica")

    key = leader_key(cluster[0])
    for member in cluster.members:  # one of them is in use by Patroni, and one is the leader
        member.kill()
        seen = primary.status()["dcs_last_seen"] + TTL_S
        await_true(lambda seen=seen: primary.status()["dcs_last_seen"] > seen, "a TTL of renewals")
        expect(leader_key(member.start()), key)
    expect("demot" in primary.log().lower(), False, "the primary was demoted")
    expect(primary.sql("insert into t values (2)"), "")
    await_true(lambda: replica.sql("select count(*) from t") == "2", "replication")

    primary.kill()
    await_true(lambda: replica.sql("insert into t values (3)") == "", "the failover")
    expect(replica.sql("select count(*) from t"), "3")
    expect(leader_key(cluster[0]) == key, False, "the leader key has changed hands")


def patroni_elects_a_primary_keeps_it_while_members_fail_and_fails_over(folder):
    programs, cluster = install(folder), Cluster(folder).start()
    root = debians(folder)
    nodes = [Patroni(folder, root, programs, name, cluster) for name in ("pg1", "pg2")]
    try:
        exercise(cluster, nodes)
    except (AssertionError, KeyError) as error:
        raise AssertionError("\n".join(node.log()[-3000:] for node in nodes)) from error


def add(tap):
    tap.long_case("etcd3gw puts, watches and locks", etcd3gw_puts_watches_and_locks)
    tap.long_case(
        "Patroni elects a primary, keeps it while members fail, and fails over",
        patroni_elects_a_primary_keeps_it_while_members_fail_and_fails_over,
    )
