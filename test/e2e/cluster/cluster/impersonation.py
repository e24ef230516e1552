"""No other process can remove a member, or take its place."""
import contextlib
import http.server
import threading

from cluster import QUICK_ELECTIONS, READY, Cluster, ClusterMember, upstream
from corrections import corrects, judge
from harness import expect, tree, until
from rejoin import expect_back, expect_idle, listed, started, waits_for, wipe

REQUESTS = 24


@contextlib.contextmanager
def web_server(port, status):
    """Refuses every request with the words of a removal. Yields the paths of the raft requests."""
    paths = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_error(status, "removed member")
            if self.path == "/raft" or self.path.startswith("/raft/stream"):
                paths.append(self.path)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        server.handle_error = lambda *_: None  # a member may close its connection at any time
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield paths
        finally:
            server.shutdown()


@corrects("A web server that responds with 403")
def a_web_server_removes_nobody(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    *healthy, down = cluster.members
    down.kill()
    for status, route in ((403, "/raft"), (410, "/raft/stream")):
        with web_server(down.peer_port, status) as paths:
            until(lambda r=route: not all(m.running for m in healthy) or
                  sum((path != "/raft") == (r != "/raft") for path in paths) >= REQUESTS,
                  f"requests that get {status}")
        for member in healthy:
            judge("permanently removed" in member.log(), False, f"{member} after {status}")
        for member in healthy:
            member.insist("put", "a", str(status))
    expect(down.start().insist("get", "a"), "a\n410\n")


def upstream_reports_a_removal(folder):
    cluster = Cluster(folder, "--strict-reconfig-check=false", *QUICK_ELECTIONS,
                      programs=[upstream(), upstream(), None]).start()
    removed = cluster[2]
    hex_id = removed.hex_id
    removed.kill()
    cluster[0].insist("member", "remove", hex_id)
    removed.spawn()
    until(lambda: not removed.running, f"{removed} exits")
    expect("permanently removed" in removed.log(), True, removed.log())


def a_copy_takes_no_place(folder):
    """It has the member's name and peer URL, but listens elsewhere."""
    cluster = started(folder)
    real = cluster.followers()[0]
    witness = cluster.others(real)[0]
    before = listed(witness)
    real.kill()
    copy = ClusterMember(cluster, real.name, None, ())
    copy.data, copy.log_path = f"{folder}/copy", f"{folder}/copy.log"
    copy.advertised_port = real.advertised_port
    waits_for(copy.spawn(), "elsewhere")
    witness.await_ticks(70)
    expect_idle(copy)
    expect(listed(witness), before)
    old = wipe(real.start())  # the real member is still replaced, and the copy stays out
    expect_back(cluster, real.spawn(), old)
    # It exits if it has asked between the removal and the addition.
    expect((tree(copy.data), READY in copy.log()), ({}, False))


def register(tap):
    tap.case("impersonation: a web server removes nobody", a_web_server_removes_nobody)
    tap.case("impersonation: a copy takes no member's place", a_copy_takes_no_place)
    tap.long_case("impersonation: upstream reports a removal", upstream_reports_a_removal)
