"""What a member does about a peer that is slow or refuses it."""
import contextlib
import http.server
import re
import threading
import time

from harness import expect, until
from hosts import members
from ports import free_port


@contextlib.contextmanager
def beside_a_fake_peer(folder, first_probe_s=0):
    """Gives a member, and the times of the requests for one stream, which its peer refuses."""
    dials, delays = [], [first_probe_s]

    class Peer(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_probe = self.path == "/raft/probing"
            if self.path.startswith("/raft/stream/message"):
                dials.append(time.monotonic())
            time.sleep(delays.pop() if is_probe and delays else 0)
            with contextlib.suppress(ConnectionError):
                self.send_response_only(200 if is_probe else 404)
                self.end_headers()

        def log_message(self, *arguments):
            pass

    m, other = members(folder, ["127.0.0.1"] * 2)
    with http.server.ThreadingHTTPServer(("127.0.0.1", other.peer_port), Peer) as peer:
        threading.Thread(target=peer.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield m, dials
        finally:
            peer.shutdown()


def dials_back_off(folder):
    with beside_a_fake_peer(folder) as (m, dials):
        m.spawn()
        until(lambda: len(dials) >= 6, "six dials")
    expect(dials[5] - dials[3] > 0.45, True, f"two pauses of at least 250 ms in {dials}")


def round_trips_are_smoothed(folder):
    """After a probe of one second, a quick one lowers the estimate by at most an eighth."""
    def samples(bound):
        found = re.search(rf'round_trip_time_seconds_bucket{{.*le="{bound}"}} (\d+)',
                          m.http("/metrics", port=port)[2])
        return int(found.group(1)) if found else 0

    port = free_port()
    with beside_a_fake_peer(folder, first_probe_s=1) as (m, _):
        m.flags += (f"--listen-metrics-urls=http://127.0.0.1:{port}",)
        m.spawn()
        until(lambda: '"verdict":"incomplete"' in m.log(), "a member that runs")
        until(lambda: samples(r"\+Inf") >= 2, "two probes", pause_s=0.2)
        expect(samples("0.8192"), 0)


def add(tap):
    tap.case("the dials of a stream back off", dials_back_off)
    tap.long_case("round-trip times are smoothed", round_trips_are_smoothed)
