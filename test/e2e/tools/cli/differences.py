"""Where a golden transcript is not followed on purpose; doc/differences.md has the reasons.

Each row replaces what one command of a case must print. It is (case, command, exit status, lines
of standard error); standard output must be empty. EDITS change the expected lines of a case.
"""

UNKNOWN = "etcdctl/global/group-with-unknown-subcommand"
TXN = "ctl --endpoints={EP} txn"

ROWS = [
    (
        "etcdctl/global/env-conflict",
        "ctl --endpoints={EP} get a",
        0,
        ["Warning: --endpoints overrides ETCDCTL_ENDPOINTS"],
    ),
    (UNKNOWN, "ctl lease foo", 1, ['Error: unknown command "foo" for "{CTL} lease"', "{LINES}"]),
    (UNKNOWN, "ctl downgrade 3.6", 1, ["Error: unknown command {ANY}", "{LINES}"]),
    (UNKNOWN, "ctl snapshot restore x", 1, ["Error: open x: no such file or directory"]),
    (UNKNOWN, "ctl snapshot status x", 1, ["Error: stat x: no such file or directory"]),
    (
        "etcdutl/global/help",
        "utl snapshot foo",
        1,
        ['Error: unknown command "foo" for "{UTL} snapshot"', "{LINES}"],
    ),
    (
        "etcdctl/member/remove-bad-id",
        "ctl --endpoints={EP} member remove m1",
        1,
        ["Error: etcdserver: re-configuration failed due to not enough started members"],
    ),
    ("etcdctl/txn/eof-compares", TXN, 3, ["Error: EOF after line 1, {ANY} add 3 more"]),
    ("etcdctl/txn/eof-failure-section", TXN, 3, ["Error: EOF after line 3, {ANY} add 1 more"]),
    (
        "etcd/grpc-proxy/member-promote",
        "ctl --endpoints={PROXY} member promote 1234",
        1,
        ["{LOG}", "Error: etcdserver: member not found"],
    ),
]


def raft_term_once(blocks):
    (block,) = blocks
    del block.out[[i for i, (line, _) in enumerate(block.out) if '"RaftTerm"' in line][1]]


def get_has_tables(blocks):
    block = blocks[-1]
    block.exit, block.err = "0", []
    block.out = [(line, False) for line in ("{LINES}", "│ foo │ {ANY}", "{LINES}")]


def export_is_suggested(blocks):
    (block,) = [b for b in blocks if b.command == "ctl e x"]
    block.err.insert(-2, ("\\texport", False))


def range_stream_passes(blocks):
    block = blocks[-1]
    block.exit, block.err, block.out = "0", [], [("k", False), ("v", False)]


def a_learner_is_healthy(blocks):
    block = blocks[-1]
    block.exit, block.err, block.out = "0", [], [("{EP2} is healthy: {ANY}", False)]


def an_empty_password_is_warned_of(blocks):
    (block,) = blocks
    block.err = [("Warning: the password is empty; {ANY}", False)]


def deleting_all_is_warned_of(blocks):
    (block,) = [b for b in blocks if " del '' " in b.command]
    block.err = [("Warning: the key is empty, so this deletes all keys", False)]


def the_count_is_printed(blocks):
    block = blocks[-1]
    block.exit, block.err, block.out = "0", [], [("3", False)]


EDITS = {
    "etcd/grpc-proxy/namespace-hides-others": deleting_all_is_warned_of,
    "etcdctl/del/from-key": deleting_all_is_warned_of,
    "etcdctl/get/count-only-simple": the_count_is_printed,
    "etcd/grpc-proxy/stream": range_stream_passes,
    "etcdctl/endpoint/status-fields": raft_term_once,
    "etcdctl/endpoint/status-fields-hex": raft_term_once,
    "etcdctl/get/one-table": get_has_tables,
    "etcdctl/global/ambiguous-prefix": export_is_suggested,
    "etcdctl/member/learner-refuses": a_learner_is_healthy,
    "etcdctl/user/add-stdin-empty": an_empty_password_is_warned_of,
}


def apply(case):
    """Rewrites the expectations of `case`, a golden.Case."""
    for name, edit in EDITS.items():
        if case.path.endswith(f"/{name}.case"):
            edit(case.blocks)
    for name, command, status, lines in ROWS:
        if case.path.endswith(f"/{name}.case"):
            (block,) = [b for b in case.blocks if b.command == command]
            block.exit, block.out, block.err = str(status), [], [(line, False) for line in lines]
