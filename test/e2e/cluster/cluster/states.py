"""Each state of a member, crossed with what an operator does next, as Go's clients notice it.

In each cell, the applications of test/lib/go/sessions.go run twice: with all endpoints, and behind
the gateway. The first member then enters the state, and the operator acts. No session may be lost,
no watcher may miss an event, and a writer may lose only the puts that were in flight at a change.

STATES_SERVER names another server for the members, such as upstream's. The gate runs a few cells,
with sessions that are long enough for a busy machine.
"""
import contextlib
import json
import os
import socket
import subprocess
from unittest import mock
from urllib.error import URLError

import h2
import harness
import steady_client
from bad_disk import fault, with_shim
from cluster import READY, Cluster
from condition import MEGABYTE
from disks import fill, volume
from harness import DEADLINE_S, LONG, Skip, expect, until
from leaving import outrun_its_wal, restart_with_a_flipped_bit
from ports import free_port
from process import gateway
from raw import message
from removal import LAX

SERVER = os.environ.get("STATES_SERVER")
IS_UPSTREAM = os.path.basename(SERVER or "") == "etcd"
SESSIONS, TTL_S = (30, 10) if LONG else (3, 45)
FAILED_PUTS_MAX = 2  # of one writer: at the member's change of state, and at the operator's step


class Applications:
    def __init__(self, name, endpoints):
        settings = {"SESSIONS": str(SESSIONS), "TTL_S": str(TTL_S), "GOMAXPROCS": "1",
                    "ETCD_CLIENT_DEBUG": "fatal"}
        self.name = name
        self.child = subprocess.Popen([steady_client.program(), endpoints, "sessions"], text=True,
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      env=os.environ | settings)
        harness.RUNNING.append(self)

    def faults(self):
        """Reads the report that a line of input has asked for."""
        report = json.loads(self.child.stdout.readline())
        failed = [errors for errors in report["FailedPuts"] if errors]
        print(f"# {self.name}: at most {report['LongestSilenceS']:.1f} s between renewals; "
              f"failed puts: {failed}")
        found = report["Faults"] or []
        if LONG:  # a busy machine adds elections
            found += [errors for errors in failed if len(errors) > FAILED_PUTS_MAX]
        return [f"{self.name}: {each}" for each in found]

    def kill(self):
        self.child.kill()
        self.child.wait()
        harness.RUNNING.remove(self)


class Cell:
    """A state may keep resources in `stack`. Closing `cause` ends the fault of the disk."""

    def __init__(self, folder, stack):
        self.cluster = Cluster(folder, LAX, programs=[SERVER] * 3)
        self.member, self.other, self.third = self.cluster.members
        self.stack, self.cause = stack, contextlib.ExitStack()
        self.applications, self.member_id, self.hangs = [], None, False

    def start(self, *flags, leads=False):
        for member in self.cluster.members:
            member.flags += flags
            member.initial_cluster = self.cluster.initial_cluster()
        self.cluster.start().make_leader(self.member if leads else self.other)
        until(self.other.has_cluster_version, "the cluster's version")
        self.member_id = self.member.hex_id
        self.applications = self.connect()
        for each in self.applications:
            expect(each.child.stdout.readline(), "ready\n")

    def connect(self):
        return self.connect_to(self.cluster.endpoints, "")

    def connect_to(self, endpoints, scheme):
        balancer = gateway(self.cluster.folder, f"--endpoints={endpoints}")
        return [Applications("all endpoints", endpoints),
                Applications("the gateway", scheme + balancer.endpoint)]

    def has_logged(self, *texts):
        """A member that has exited will log nothing more."""
        return not self.member.running or any(text in self.member.log() for text in texts)

    def await_reason(self, reason):
        until(lambda: IS_UPSTREAM or self.has_logged(reason), f"it steps aside for {reason}")

    def leader_id(self):
        return until(lambda: (self.other.status() or {}).get("leader"), "a leader")

    def make_leader(self, successor):
        """Unlike Cluster.make_leader(), it needs no agreement of the first member."""
        def leads():
            leader_id = self.leader_id()
            for member in self.cluster.others(successor):
                if member.id == leader_id:
                    member.ctl("move-leader", successor.hex_id, check=False)
            return leader_id == successor.id
        until(leads, f"{successor} leads", pause_s=0.1)

    def judge(self):
        for each in self.applications:
            print(file=each.child.stdin, flush=True)
        faults = [found for each in self.applications for found in each.faults()]
        expect(faults, [], self.cluster.log_tails(8) if faults else "")
        expect([m for m in self.cluster.others(self.member) if not m.running], [], "have ended")


class SecureCell(Cell):
    """Its applications use TLS, and log in with a password."""

    def __init__(self, folder, stack):
        super().__init__(folder, stack)
        self.urls = {m: f"https://127.0.0.1:{free_port()}" for m in self.cluster.members}
        for member, url in self.urls.items():
            member.flags += ("--auto-tls", "--bcrypt-cost=4",
                             f"--listen-client-urls=http://{member.endpoint},{url}")

    def connect(self):
        expect(all(member.id for member in self.urls), True)  # later, a login may fail
        self.other.insist("user", "add", "root:root")
        self.other.insist("auth", "enable")
        logins = {"LOGIN": "root", "ETCDCTL_USER": "root:root"}
        self.stack.enter_context(mock.patch.dict(os.environ, logins))
        return self.connect_to(",".join(self.urls.values()), "https://")


# --- the states ---


def following(cell):
    cell.start()


def leading(cell):
    cell.start(leads=True)


def leading_with_dead_urls(cell):
    """Every member gets a second peer URL. A listener whose queue is full drops packets."""
    cell.start(leads=True)
    for member in cell.cluster.members:
        address = ("127.0.0.1", free_port())
        cell.stack.enter_context(socket.create_server(address, backlog=0))
        cell.stack.enter_context(socket.create_connection(address))
        url = f"http://127.0.0.1:{address[1]}"
        cell.other.insist("member", "update", member.hex_id, f"--peer-urls={member.peer_url},{url}")


def stopping(cell):
    """An unread response holds the stop for the request timeout."""
    cell.start(leads=True)
    cell.member.insist("put", "big", "v" * 100000)
    unread = cell.stack.enter_context(h2.ask(cell.member, "KV/Range", message((1, "big"))))
    next(kind for kind, *_ in h2.frames(unread.makefile("rb")) if kind == h2.DATA)
    cell.member.child.terminate()
    until(lambda: cell.has_logged("shutting down"), "the beginning of the stop")


def removed(cell):
    cell.start(leads=True)
    order_removal(cell)


def disk_low(cell):
    """The member has stepped aside, but keeps up."""
    shim_fault(cell, "full", "disk_full")


def disk_full(cell):
    """Upstream needs space for two WAL segments. A smaller disk is quicker to use up."""
    path = cell.stack.enter_context(volume(cell.cluster.folder, "tmpfs", 200 if SERVER else 80))
    cell.member.data = path + "/data"
    cell.start()
    cell.cause.callback(os.unlink, fill(path))

    def has_run_out():
        cell.other.insist("put", "k", input=MEGABYTE)
        fill(path)
        return cell.has_logged("the reserve is spent")
    until(has_run_out, "the member has no space left", 3 * DEADLINE_S)


def started_on_a_full_disk(cell):
    disk_full(cell)
    cell.member.kill()
    start_again(cell)


def shim_fault(cell, name, reason):
    if IS_UPSTREAM:
        raise Skip("the shim of a bad disk does not reach a Go program")
    cell.hangs = name.startswith("hung")
    with_shim(cell.member)
    cell.start(leads=True)
    cell.cause.enter_context(fault(name, cell.member))
    cell.await_reason(reason)


def wal_hung(cell):
    shim_fault(cell, "hung-wal", "wal_hung")


def store_hung(cell):
    shim_fault(cell, "hung-store", "store_hung")


def files_gone(cell):
    cell.start(leads=True)
    own, away = f"{cell.member.data}/member", f"{cell.cluster.folder}/away"
    os.rename(own, away)
    cell.cause.callback(os.rename, away, own)
    cell.await_reason("files_gone")


def store_damaged(cell):
    """Its disk has no space for the repair."""
    outrun_its_wal(cell.cluster)
    cell.start()
    restart_with_a_flipped_bit(cell.cluster)
    cell.cause.enter_context(fault("full", with_shim(cell.member)))
    start_again(cell)
    cell.await_reason("store_damaged")


def diverged(cell):
    cell.start()
    restart_with_a_flipped_bit(cell.cluster, unnoticed=True)
    cell.member.spawn()
    cell.await_reason("diverged")


# --- what the operator does ---


def start_again(cell):
    """The member must answer probes, or exit."""
    cell.member.spawn()
    until(lambda: cell.has_logged(READY, "serving client traffic"), "it opens its port or exits")
    with contextlib.suppress(ConnectionError, URLError):  # but not a response that times out
        expect(cell.member.http("/livez")[0], 200)


def restart_it(cell):
    if not cell.has_logged("shutting down"):
        cell.member.child.terminate()
    if cell.hangs:  # no process starts on a disk that does not respond
        until(lambda: cell.has_logged("shutting down"), "the beginning of the stop")
        cell.judge()
        cell.cause.close()
    cell.member.child.wait(DEADLINE_S)
    start_again(cell)


def order_removal(cell):
    def is_gone():
        done = cell.other.ctl("member", "remove", cell.member_id, check=False)
        return done.returncode == 0 or "member not found" in done.stderr
    until(is_gone, "the removal")


def remove_it(cell):
    order_removal(cell)
    cell.member.child.wait(DEADLINE_S)


def add_another(cell):
    """The new member comes to lead. As a learner first, it never costs the majority."""
    new = cell.cluster.new_member(program=SERVER)
    added = json.loads(cell.other.insist("member", "add", new.name, "--learner", "-w", "json",
                                         f"--peer-urls={new.peer_url}"))
    new.state, new.known_id = "existing", added["member"]["ID"]
    new.initial_cluster = ",".join(f"{m.get('name', new.name)}={url}"
                                   for m in added["members"] for url in m["peerURLs"])
    new.start()
    cell.other.insist("member", "promote", new.hex_id)
    cell.make_leader(new)


def move_the_leadership(cell):
    cell.make_leader(cell.other if cell.leader_id() == cell.third.id else cell.third)


def free_the_disk(cell):
    cell.cause.close()
    if IS_UPSTREAM and not cell.member.running:
        start_again(cell)
    until(lambda: cell.member.http("/readyz")[0] == 200, "it serves again", pause_s=0.1)


OF_THE_DISK = (disk_low, disk_full, started_on_a_full_disk, wal_hung, store_hung, files_gone,
               store_damaged)
STATES = (following, leading, leading_with_dead_urls, stopping, removed, diverged, *OF_THE_DISK)
ACTIONS = (restart_it, remove_it, add_another, move_the_leadership, free_the_disk)
IN_THE_GATE = ((leading, remove_it), (disk_full, add_another), (disk_full, restart_it))
ALSO_SECURE = (*IN_THE_GATE, (leading, restart_it), (wal_hung, move_the_leadership))


def applies(state, action):
    if action is free_the_disk:
        return state in OF_THE_DISK
    return (state, action) != (removed, remove_it)


def play(folder, state, action, kind=Cell):
    with contextlib.ExitStack() as stack:
        cell = kind(folder, stack)
        state(cell)
        action(cell)
        cell.judge()
        with contextlib.suppress(OSError):
            cell.cause.close()  # or a hung member could not stop


def register(tap):
    for state in STATES:
        for action in (each for each in ACTIONS if applies(state, each)):
            add = tap.case if (state, action) in IN_THE_GATE else tap.long_case
            name = f"{state.__name__}; {action.__name__}".replace("_", " ")
            add(f"states: {name}", play, state, action)
            if (state, action) in ALSO_SECURE:
                tap.long_case(f"states: with TLS and a password, {name}", play, state, action,
                              SecureCell)
