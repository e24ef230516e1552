"""Two nodes of Patroni with PostgreSQL, and the rules that they are judged by."""
import contextlib
import http.client
import itertools
import json
import re
import shutil
import threading
import time
import urllib.request

import patroni_node
import pinned
from harness import DEADLINE_S, RUNNING, until
from patroni_node import await_true
from rules import (DEMOTION, LOST_LEASE, NEEDS_A_RESTART, NO_FAILOVER, NO_RECOVERY, NO_RENEWALS,
                   NO_WRITES, SECOND_PRIMARY, STALE_VIEW, broken, within_patience)

RENEWED = "the leader with the lock"  # is logged after each renewal
NOTABLE = re.compile(r"[\d:]+,\d+ [A-Z]+: (?!.*no action|Lock owner|.*bootstrap|No Postgre).*")
DEMOTED = re.compile("demot", re.I)
# After all members have failed, it lists them before it logs in again, and with its old token.
LOCKED_OUT = re.compile(r"(ERROR: Failed to get list of .*InvalidAuthToken.*\n.*){3}Could not get")


class Node(patroni_node.Patroni):
    restarted_at = 0  # a place in the log

    def settings(self, cluster):
        settings = super().settings(cluster)
        settings["etcd3"] = {
            "hosts": cluster.endpoints, "protocol": "https",
            "cacert": f"{cluster.files}/ca.crt", "cert": f"{cluster.files}/nameless.crt",
            "key": f"{cluster.files}/nameless.key", "username": self.name, "password": self.name}
        settings["postgresql"]["basebackup"] = [{"checkpoint": "fast"}, "no-sync"]
        settings["bootstrap"]["dcs"]["postgresql"] = {"use_slots": False}
        settings["bootstrap"]["initdb"].append({"wal-segsize": "1"})
        return settings

    def restart(self):
        self.kill_patroni()
        self.restarted_at = len(self.log())
        self.spawn()

    def sees_the_cluster(self, since):
        return self.status().get("dcs_last_seen", 0) >= int(since)

    def is_primary(self):
        return self.sql("select pg_is_in_recovery()") == "f"

    def config(self, change=None):
        """Returns the cluster's configuration as this node sees it, after an optional change."""
        request = urllib.request.Request(f"http://127.0.0.1:{self.api_port}/config",
                                         change and json.dumps(change).encode(),
                                         method="PATCH" if change else "GET")
        with (contextlib.suppress(OSError, http.client.HTTPException),
              urllib.request.urlopen(request, timeout=DEADLINE_S) as response):
            return json.load(response)
        return {}


class Database:
    """It has the methods of a followers.Follower."""

    name = "Patroni"

    def __init__(self, folder):
        self.folder, self.root = folder, patroni_node.debians(folder)
        self.programs, self.numbers = pinned.patroni(folder), itertools.count(1)
        self.nodes, self.dead, self.began = [], None, {}
        self.had_two_primaries, self.ended = False, threading.Event()

    def start(self, cluster):
        self.cluster = cluster
        self.nodes = [self.new_node()]
        await_true(lambda: self.nodes[0].sql("create table t (n int)") == "", "a primary")
        self.nodes.append(self.new_node())
        await_true(self.replicates, "a replica")
        self.lookout = threading.Thread(target=self.look_for_two_primaries, daemon=True)
        self.lookout.start()
        RUNNING.append(self)

    def kill(self):
        self.ended.set()
        self.lookout.join()
        RUNNING.remove(self)

    def new_node(self):
        name = f"pg{next(self.numbers)}"
        self.cluster.paste(f"etcd-ctl user add {name}:{name}; etcd-ctl user grant-role {name} app")
        return Node(self.folder, self.root, self.programs, name, self.cluster)

    def look_for_two_primaries(self):
        """The first node is asked twice, so that a failover between two questions is no finding."""
        while not self.ended.wait(0.5):
            nodes = self.nodes[::-1]
            if len(nodes) == 2 and all(node.is_primary() for node in (*nodes, nodes[0])):
                self.had_two_primaries = True

    def leader_key(self):
        found = json.loads(self.cluster.paste("etcd-ctl get /service/test/leader -w json"))
        return [(kv["lease"], kv["create_revision"]) for kv in found.get("kvs", [])]

    def prepare(self):
        """Makes the primary log in again, so that no member has forgotten its token in an earlier
        event. The replica is new."""
        node = until(self.primary, "a primary")
        self.cluster.paste(f"etcd-ctl user passwd {node.name} --interactive=false <<<{node.name}")
        until(lambda: node.config({"week": next(self.numbers)}), "a new login", pause_s=0.5)

    def begin(self):
        self.first_key, self.had_two_primaries = self.leader_key(), False
        self.began = {node: len(node.log()) for node in self.nodes}

    def forget(self):
        """Nothing that it is judged by outlasts an event."""

    def log(self, node):
        return node.log()[self.began.get(node, 0):]

    def story(self):
        """Returns Patroni's latest lines of this event, without the routine ones."""
        return "\n".join(f"{node.name}: {line[:200]}" for node in {*self.began, *self.nodes}
                         for line in NOTABLE.findall(self.log(node))[-25:])

    def primary(self):
        primaries = [node for node in self.nodes if node.is_primary()]
        return primaries[0] if len(primaries) == 1 else None

    def replicates(self):
        number, primary = next(self.numbers), self.primary()
        return primary and primary.sql(f"insert into t values ({number})") == "" and all(
            node.sql(f"select count(*) from t where n = {number}") == "1" for node in self.nodes)

    def sees_the_store(self, number):
        views = [node.config() for node in self.nodes]
        return all(view.get("week") == number for view in views) and views == len(views) * [
            json.loads(self.cluster.paste("etcd-ctl get /service/test/config --print-value-only"))]

    def works(self):
        """Returns whether it writes, sees that write on every node, and renews its leader key."""
        def renewals():
            return sum(node.log().count(RENEWED) for node in self.nodes)

        number, before = next(self.numbers), renewals()
        return within_patience(
            lambda: any(node.config({"week": number}) for node in self.nodes),
            lambda: self.sees_the_store(number), lambda: renewals() >= before + 3)

    def losses(self):
        return broken({DEMOTION: any(DEMOTED.search(self.log(node)) for node in self.nodes),
                       SECOND_PRIMARY: self.had_two_primaries})

    def judge(self):
        """Ends with the death of the primary."""
        writes, sees, renews = self.works()
        findings = {NO_WRITES: not writes, STALE_VIEW: writes and not sees, NO_RENEWALS: not renews,
                    LOST_LEASE: self.leader_key() != self.first_key}
        return self.losses() | broken({**findings, NO_FAILOVER: not self.fails_over()})

    def fails_over(self):
        (self.dead,) = within_patience(self.primary)
        if not self.dead:
            return False
        self.nodes = [node for node in self.nodes if node is not self.dead]
        self.dead.kill()
        return all(within_patience(self.replicates))

    def converge(self):
        """A new replica takes the place of a node that was killed."""
        def replicates_unless_locked_out():
            for node in self.nodes:
                if LOCKED_OUT.search(node.log(), node.restarted_at):
                    node.restart()
                    restarted.append(node)
            return all(node.sees_the_cluster(now) for node in self.nodes) and self.replicates()

        now, restarted = time.time(), []
        if self.dead and all(within_patience(self.primary)):
            shutil.rmtree(f"{self.dead.folder}/data")
            self.nodes, self.dead = [*self.nodes, self.new_node()], None
        works = all(within_patience(replicates_unless_locked_out)) and all(self.works())
        return broken({NEEDS_A_RESTART: restarted, NO_RECOVERY: not works})
