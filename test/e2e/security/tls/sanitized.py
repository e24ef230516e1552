"""Some of the cases again, with servers under ThreadSanitizer."""
import ssl
from unittest import mock

import files
import harness
import limits
import listeners
import matrix
import peers
from cluster import flavour
from harness import expect

CASES = {
    "the matrix": lambda folder: matrix.check_matrix(folder, matrix.python(ssl.TLSVersion.TLSv1_3)),
    "a JSON watch over HTTP/2": listeners.a_json_watch_streams_over_http2,
    "gRPC and HTTP share a port": listeners.grpc_and_both_http_versions_share_a_port,
    "too large a body": listeners.too_large_a_body_is_refused_over_http2,
    "reloading": files.a_half_replaced_pair_leaves_the_old_one,
    "expiry": files.expiry_is_a_metric_and_a_warning,
    "a flood": limits.established_clients_work_during_a_flood,
    "bulk reads": limits.a_watch_overtakes_bulk_reads,
    "a CA is rotated": peers.a_ca_is_rotated_under_load,
}


def under_tsan(folder, case):
    with mock.patch.object(harness, "SERVER", flavour("thread")):
        case(folder)
    for member in [m for m in harness.RUNNING if isinstance(m, harness.Member)]:
        expect(member.stop(), -15, member.log()[-2000:])


def register(tap):
    for name, case in CASES.items():
        tap.long_case(f"tsan: {name}", under_tsan, case)
