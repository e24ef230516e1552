"""The small applications of programs/, and the rules that they are judged by.

Each writes a key a second, follows a prefix, holds a lease, and prints what it sees:

    list REVISION KEY=REVISION...   its view begins again
    put REVISION KEY                an event, as is `delete`
    wrote KEY                       the write was acknowledged; it deletes keys with even numbers
    refused TEXT                    a comparison has failed although nobody else writes the key
    renewed LEASE                   also `lost`
    error TEXT
"""
import base64
import difflib
import json
import os
import re
import subprocess
import threading
import time

import pinned
from example import MEMBERS, host, url
from harness import DEADLINE_S, RUNNING, expect, until
from kube_apiserver import KubeApiServer
from resolver import DOMAIN
from rules import (LOST_LEASE, LOST_WRITE, NO_RECOVERY, NO_RENEWALS, NO_WRITES, REFUSED_WRITE,
                   STALE_VIEW, WRONG_EVENTS, WRONG_VIEW, broken, within_patience)

PROGRAMS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "programs")
HOSTS = [host(member) for member in MEMBERS]
TTL_S = 15  # of the programs' leases


def key_of(kv):
    return base64.b64decode(kv["key"]).decode()


class Silence(threading.Thread):
    """Follows a program's output, and measures the longest time without an answer to a renewal.
    After a TTL, a client must give its lease up, even if an election has extended it."""

    def __init__(self, path):
        super().__init__(daemon=True)
        self.path, self.longest_s, self.ended = path, 0, threading.Event()

    def run(self):
        answered_at = time.monotonic()
        with open(self.path, "rb") as output:
            while not self.ended.wait(0.2):
                now = time.monotonic()
                if re.search(rb"^renewed ", output.read(), re.M):
                    answered_at = now
                self.longest_s = max(self.longest_s, now - answered_at)


class Follower:
    """A subclass installs its library when it is made, while the registries can be reached."""

    prefix, has_lease = "/app/", True

    def __init__(self, folder):
        self.path, self.children = f"{folder}/{type(self).__name__}.out", []
        self.lines, self.offset, self.began, self.kept_since = [], 0, 0, 0
        self.view, self.revision, self.differences = {}, 0, set()
        # The events since the revision of the latest list or comparison with the store's history.
        self.events, self.compared, self.wrong_events = [], 0, []
        self.silence = Silence(self.path)

    def start(self, cluster):
        self.cluster = cluster
        commands = self.commands()
        with open(self.path, "a") as output:
            self.children = [subprocess.Popen(command, cwd=cluster.files, stdout=output,
                                              stdin=subprocess.DEVNULL, stderr=output)
                             for command in commands]
        if self.has_lease:
            self.silence.start()
        RUNNING.append(self)

    def kill(self):
        self.silence.ended.set()
        for child in self.children:
            child.kill()
            child.wait()
        RUNNING.remove(self)

    def read(self):
        with open(self.path, "rb") as output:
            output.seek(self.offset)
            whole = b"".join(output.read().rpartition(b"\n")[:2])
        self.offset += len(whole)
        for words in filter(None, map(str.split, whole.decode(errors="replace").splitlines())):
            self.lines.append(words)
            if words[0] == "list":
                self.view = {key: int(at) for key, at in (word.split("=") for word in words[2:])}
                self.events, self.compared = [], int(words[1])
            elif words[0] == "put":
                self.view[words[2]] = int(words[1])
            elif words[0] == "delete":
                self.view.pop(words[2], None)
            if words[0] in ("put", "delete"):
                self.events.append(" ".join(words))
            if words[0] in ("list", "put", "delete"):
                self.revision = int(words[1])
        expect([child.poll() for child in self.children], [None] * len(self.children),
               f"{self.name} has ended:\n{self.story()}")
        return len(self.lines)

    def said(self, word, since):
        self.read()
        return [words[1] for words in self.lines[since:] if words[0] == word]

    def story(self):
        """Returns the latest lines of this event, without the routine ones."""
        told = [" ".join(words[:2] if words[0] == "list" else words)[:200]
                for words in self.lines[self.began:]
                if words[0] not in ("put", "delete", "wrote", "renewed")]
        told += self.wrong_events[:10]
        if self.has_lease:
            told.append(f"at most {self.silence.longest_s:.1f} s passed without a renewal")
        return "\n".join([*told[-25:], *(f"the view and the store differ in {key} at {revision}"
                                         for key, revision in sorted(self.differences)[:10])])

    def get(self, revision=0):
        """Returns the store's response, or None if the revision is compacted or future."""
        def answer():
            text = self.cluster.paste(f"etcd-ctl get {self.prefix} --prefix --rev {revision} "
                                      "-w json 2>&1 && echo succeeded || true")
            return text if text.endswith("succeeded\n") or "required revision" in text else None

        text = until(answer, f"a read of {self.prefix}", pause_s=0.5)
        return json.loads(text.splitlines()[-2]) if text.endswith("succeeded\n") else None

    def stored(self, revision=0):
        response = self.get(revision)
        return response and {key_of(kv): kv for kv in response.get("kvs", [])}

    def history(self):
        """Returns the events that it should have seen, or None if they are compacted."""
        if self.revision <= self.compared:  # it has seen old events again
            return []
        last = f'"mod_revision":{self.revision}[,}}]'

        def answer():
            text = self.cluster.paste(
                f"exec 3< <(exec timeout {DEADLINE_S / 4} etcd-ctl watch {self.prefix} --prefix "
                f"--rev {self.compared + 1} -w json 2>&1)\nsed '/{last}/q' <&3; kill $! || true")
            return text if re.search(f"{last}|has been compacted", text) else None

        text = until(answer, f"the history of {self.prefix} up to {self.revision}", pause_s=0.5)
        if "has been compacted" in text:
            return None
        return [f"{'delete' if event.get('type') else 'put'} {kv['mod_revision']} {key_of(kv)}"
                for line in text.splitlines() if line.startswith('{"Header"')
                for event in json.loads(line)["Events"]
                if (kv := event["kv"])["mod_revision"] <= self.revision]

    def compare_events(self):
        history = self.events and self.history()
        if history is not None and history != self.events:
            self.wrong_events += difflib.unified_diff(history, self.events, "the store's events",
                                                      "those seen", n=0, lineterm="")
        self.events, self.compared = [], self.revision

    def prepare(self):
        """No earlier event affects the next one."""

    def begin(self):
        self.began, self.wrong_events, self.silence.longest_s = self.read(), [], 0

    def forget(self):
        """Accepts the loss of earlier writes."""
        self.kept_since = self.read()

    def writes(self, since):
        """Returns whether the last two writes have succeeded."""
        self.read()
        outcomes = [words[0] for words in self.lines[since:] if words[0] in ("wrote", "refused")]
        return outcomes[-2:] == ["wrote"] * 2

    def holds_its_lease(self, since):
        renewed = self.said("renewed", since)
        return not self.has_lease or renewed and int(renewed[-1]) in {
            kv.get("lease") for kv in self.stored().values()}

    def has_passed(self, revision):
        """Once the view is beyond that revision, compares it and its events with the store."""
        self.read()
        stored = self.revision > revision and self.stored(self.revision)
        if stored:
            self.differences = self.view.items() ^ {
                (key, kv["mod_revision"]) for key, kv in stored.items()}
            self.compare_events()
        return stored

    def kept_keys(self):
        return {key for key in self.said("wrote", self.kept_since) if int(key[-1]) % 2}

    def losses(self):
        """Returns the rules that are broken for good since begin()."""
        return broken({LOST_WRITE: self.kept_keys() - set(self.stored()),
                       LOST_LEASE: self.said("lost", self.began) or self.silence.longest_s > TTL_S,
                       WRONG_VIEW: self.differences, WRONG_EVENTS: self.wrong_events,
                       REFUSED_WRITE: self.said("refused", self.began)})

    def works(self):
        """Returns whether it writes, renews its lease, and follows the store from now on."""
        now, revision = self.read(), self.get()["header"]["revision"]
        return within_patience(lambda: self.writes(now), lambda: self.holds_its_lease(now),
                               lambda: self.has_passed(revision))

    def judge(self):
        """Returns the rules that it breaks."""
        writes, holds, follows = self.works()
        return self.losses() | broken({NO_WRITES: not writes, NO_RENEWALS: not holds,
                                       STALE_VIEW: not follows})

    def converge(self):
        """Waits until it works, whatever it has lost. Returns the rules that it breaks."""
        return broken({NO_RECOVERY: not all(self.works()) or self.differences})


class Kubernetes(Follower):
    name, prefix, has_lease = "kube-apiserver", "/registry/configmaps/default/", False

    def commands(self):
        files = self.cluster.files
        api = KubeApiServer([], self.cluster.folder, f"--etcd-cafile={files}/ca.crt",
                            f"--etcd-certfile={files}/kube.crt", f"--etcd-keyfile={files}/kube.key",
                            f"--etcd-servers={','.join(map(url, MEMBERS))}")
        return [["python3", f"{PROGRAMS}/on_kubernetes.py", str(api.port), api.token]]


class Jetcd(Follower):
    name = "jetcd"

    def __init__(self, folder):
        super().__init__(folder)
        self.java = pinned.jetcds_java()

    def commands(self):
        return [[*self.java, f"{PROGRAMS}/OnJetcd.java", *HOSTS]]

    def prepare(self):
        """Makes it log in again, so that no member has forgotten its token in an earlier event.
        A login at a cut-off member would hold its renewals back, also on upstream."""
        self.cluster.paste("etcd-ctl user passwd jetcd --interactive=false <<<jetcd")


class Grpcio(Follower):
    name = "grpcio"

    def __init__(self, folder):
        super().__init__(folder)
        self.python = pinned.grpcios_python()

    def commands(self):
        return [[self.python, f"{PROGRAMS}/on_grpcio.py", DOMAIN]]


class Etcd3(Follower):
    name = "etcd3"

    def __init__(self, folder):
        super().__init__(folder)
        self.node = pinned.etcd3s_node(folder)

    def commands(self):
        return [[*self.node, f"{PROGRAMS}/on_etcd3.js", *HOSTS]]


class Cjson(Follower):
    name = "cjson"

    def commands(self):
        return [["lua5.1", f"{PROGRAMS}/on_cjson.lua", step, *HOSTS]
                for step in ("write", "follow", "hold")]
