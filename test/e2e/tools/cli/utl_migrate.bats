# etcd-utl migrate on a store in upstream's format, made without golden data.
load ../../../lib/helper

@test "migrate: a bbolt store goes down to 3.5 and up again, and no further" {
    local data=$BATS_TEST_TMPDIR/data version
    start_member "$BATS_TEST_TMPDIR"
    ctl put k v
    stop_member
    "$BIN/etcd-utl" migrate --data-dir "$data" --to-storage bbolt
    for version in 3.6:3.6.0 3.5: 3.7:3.7.0; do
        "$BIN/etcd-utl" migrate --data-dir "$data" --target-version "${version%:*}"
        run "$BIN/etcd-utl" snapshot status "$data/member/snap/db" -w json
        assert_equal "$(jq -r '.version // ""' <<<"$output")" "${version#*:}"
    done
    run -1 "$BIN/etcd-utl" migrate --data-dir "$data" --target-version 3.8
    assert_output --partial 'cannot create migration plan: version "3.8.0" is not supported'
    run -1 "$BIN/etcd-utl" migrate --data-dir "$data" --target-version 4.0
    assert_output --partial 'changing major storage version is not supported'
    run "$BIN/etcd-utl" get "$data" k --print-value-only
    assert_output v
}
