# etcd-ctl: check perf and check datascale.
load ../../../lib/helper

setup_file() { start_member "$BATS_FILE_TMPDIR"; }
teardown_file() { stop_member; }

count() { ctl get /etcdctl-check- --prefix --count-only -w fields | grep Count; }

@test "check perf: a verdict, and no keys left" {
    run --separate-stderr ctl check perf --duration=1s
    assert_line --index 0 --regexp '^(PASS: Throughput is|FAIL: Throughput too low:) [0-9]+ writes/s$'
    assert_line --index 1 --regexp '^(PASS: Slowest request took|Slowest request took too long:) [0-9]+\.[0-9]{6}s$'
    assert_line --index 2 --regexp '^(PASS: Stddev is|Stddev too high:) [0-9]+\.[0-9]{6}s$'
    assert_line --index 3 --regexp '^(PASS|FAIL)$'
    assert_equal "$stderr" ""
    assert_equal "$(count)" '"Count" : 0'
}

# bats test_tags=long
@test "check perf: it puts at the rate of its load, by many connections" {
    local before after
    before=$(ctl get x -w fields | sed -n 's/"Revision" : //p')
    run ctl check perf --duration=2s --load=m
    after=$(ctl get x -w fields | sed -n 's/"Revision" : //p')
    [ $((after - before)) -gt 320 ] # more than load s allows; how many more is up to the machine
    [ $((after - before)) -lt 2100 ]
}

@test "check perf: --auto-compact and --auto-defrag say what they do" {
    run ctl check perf --duration=1s --auto-compact --auto-defrag
    assert_line --index 0 --regexp '^Compacting with revision [0-9]+$'
    assert_line --index 1 --regexp '^Compacted with revision [0-9]+$'
    assert_line --index 2 "Defragmenting \"$ENDPOINT\""
    assert_line --index 3 "Defragmented \"$ENDPOINT\""
}

@test "check perf: an interrupt ends it early, and the keys are deleted" {
    env --default-signal=INT "$BIN/etcd-ctl" --endpoints="$ENDPOINT" check perf >"$BATS_TEST_TMPDIR/out" 3>&- &
    local pid=$!
    has_keys() { [ "$(count)" != '"Count" : 0' ]; }
    eventually has_keys
    kill -INT "$pid"
    wait "$pid" || true
    assert_equal "$(count)" '"Count" : 0'
    run cat "$BATS_TEST_TMPDIR/out"
    assert_line --regexp '^(PASS|FAIL)$'
}

@test "check perf: a server that refuses is a failure" {
    run "$BIN/etcd-ctl" --endpoints=127.0.0.1:1 --command-timeout=100ms check perf --duration=1s
    assert_failure 1
    assert_equal "${lines[-1]}" "Error: context deadline exceeded"
}

# bats test_tags=long
@test "check datascale: the memory of the first endpoint" {
    run --separate-stderr ctl check datascale
    assert_success
    assert_line --index 0 "Start data scale check for work load [10000 key-value pairs, 1024 bytes per key-value, 50 concurrent clients]."
    assert_line --index 1 --regexp '^PASS: Approximate system memory used : -?[0-9]+\.[0-9]{2} MB\.$'
    assert_equal "$(count)" '"Count" : 0'
}

@test "check perf, snapshot save: a bar on a terminal, which is gone before the result" {
    command -v script >/dev/null || skip "needs script(1)"
    run script -qec "'$BIN/etcd-ctl' --endpoints=$ENDPOINT check perf --duration=2s" /dev/null
    assert_output --regexp $'\r\\[#+\\.*\\] +[0-9]+ %.*\r\e\\[K(PASS|FAIL): Throughput'
}
