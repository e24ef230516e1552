"""Some of the cases again, with servers that are built with sanitizers."""
import glob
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
from pki import read

SHORT = {
    "the matrix": lambda folder: matrix.check_matrix(folder, matrix.python(ssl.TLSVersion.TLSv1_3)),
    "a JSON watch over HTTP/2": listeners.a_json_watch_streams_over_http2,
}
LONG = {
    "gRPC and HTTP share a port": listeners.grpc_and_both_http_versions_share_a_port,
    "too large a body": listeners.too_large_a_body_is_refused_over_http2,
    "reloading": files.a_half_replaced_pair_leaves_the_old_one,
    "expiry": files.expiry_is_a_metric_and_a_warning,
    "a flood": limits.established_clients_work_during_a_flood,
    "bulk reads": limits.a_watch_overtakes_bulk_reads,
    "a CA is rotated": peers.a_ca_is_rotated_under_load,
}


def sanitized(folder, kind, case):
    """Runs the case, stops its members in order so that leaks show, and expects no report."""
    make = harness.Member.__init__
    options = f"log_path={folder}/report"

    def make_sanitized(member, *arguments, **named):
        make(member, *arguments, **named)
        member.program = flavour(kind)
        member.env = {**member.env, "ASAN_OPTIONS": options, "UBSAN_OPTIONS": options,
                      "TSAN_OPTIONS": options}
    try:
        with mock.patch.object(harness.Member, "__init__", make_sanitized):
            case(folder)
        for member in [m for m in harness.RUNNING if isinstance(m, harness.Member)]:
            expect(member.stop(), -15, member.log()[-2000:])
    finally:
        reports = b"".join(map(read, glob.glob(f"{folder}/report.*"))).decode(errors="replace")
        if reports:
            raise AssertionError(reports)


def register(tap):
    for name, case in {**SHORT, **LONG}.items():
        add = tap.case if name in SHORT else tap.long_case
        add(f"asan: {name}", sanitized, "address-undefined", case)
        tap.long_case(f"tsan: {name}", sanitized, "thread", case)
