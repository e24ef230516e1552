#!/usr/bin/env bats
# Reading a prefix whose small values are followed by large ones, in less memory than they take.
load ../../../lib/helper

setup_file() {
    cd "$BATS_FILE_TMPDIR" || return
    start_member "$BATS_FILE_TMPDIR"
    awk 'BEGIN {
        for (large = "x"; length(large) < 131072;) large = large large
        for (i = 0; i < 1000; i++) print "k" (1000 + i) "\t" (i < 650 ? "x" : large)
    }' >input
    ctl import --escape <input
}

teardown_file() { stop_member; }
teardown() { no_way; }

# As ctl, but fails above 32 MiB. With a sanitizer, which keeps freed memory, there is no limit.
frugal_ctl() {
    local limit=32
    ! grep -q '__[atm]san_init' "$BIN/etcd-ctl" || limit=inf
    MALLOC_PERTURB_=0 python3 -Sc 'import os, sys
_, status, usage = os.wait4(os.spawnv(os.P_NOWAIT, sys.argv[2], sys.argv[2:]), 0)
mib = usage.ru_maxrss >> 10
sys.exit(f"{mib} MiB" if mib > float(sys.argv[1]) else status != 0)' \
        "$limit" "$BIN/etcd-ctl" --endpoints="$ENDPOINT" --command-timeout=60s "$@"
}

@test "pages: get refuses a huge chunk or page, and misses no key" {
    through old
    for address in "$ENDPOINT" "$WAY"; do
        ENDPOINT=$address frugal_ctl get k --prefix --escape >"$BATS_TEST_TMPDIR/output"
        cmp "$BATS_TEST_TMPDIR/output" "$BATS_FILE_TMPDIR/input"
    done
}

@test "pages: so do the commands that compare keys" {
    run -0 frugal_ctl import --escape --prefix k --sync <"$BATS_FILE_TMPDIR/input"
    assert_output 0
}
