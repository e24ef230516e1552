# etcd-ctl: get of ranges that are printed while they are read.
load ../../../lib/helper

setup_file() {
    start_member "$BATS_FILE_TMPDIR"
    seq 3000 | awk '{ printf "k/%05d%c%0100d%c", $1, 0, $1, 0 }' | ctl put --null
    ctl get k/ --prefix >"$BATS_FILE_TMPDIR/all"
}
teardown_file() { stop_member; }
teardown() { no_way; }

rows() { ctl get k/ --prefix "$@" --keys-only | grep -c k/; }

@test "all rows, once, in order, and limits on both sides of what comes first" {
    run bash -c "grep k/ '$BATS_FILE_TMPDIR/all' | sort -uc && grep -c k/ '$BATS_FILE_TMPDIR/all'"
    assert_output 3000
    local limit
    for limit in 1 15 16 17 18 100 2999 3000 3001 -1; do
        run rows --limit=$limit
        [ "$limit" -gt 0 ] || limit=3000
        assert_output $((limit > 3000 ? 3000 : limit))
    done
}

@test "more and count are those of one answer" {
    local limit
    for limit in 15 16 17 2999 3000 3001; do
        run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix -w fields --limit=$limit | tail -n 2"
        assert_line --index 0 "\"More\" : $([ $limit -lt 3000 ] && echo true || echo false)"
        assert_line --index 1 '"Count" : 3000'
    done
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix -w json --limit=20 | python3 -c '
import json, sys
answer = json.load(sys.stdin)
print(list(answer), len(answer[\"kvs\"]), answer[\"count\"])'"
    assert_output "['header', 'kvs', 'more', 'count'] 20 3000"
}

@test "protobuf in parts is one message" {
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix -w protobuf | python3 -c '
import collections, raw, sys
fields = raw.fields(sys.stdin.buffer.read())
print(dict(collections.Counter(number for number, _ in fields)), fields[-1][1])'"
    assert_output "{1: 1, 2: 3000, 4: 1} 3000"
}

@test "an old revision, and one that was compacted" {
    local revision
    revision=$(ctl put k/00001 new -w jsonl | tr -dc 0-9)
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix --rev=$((revision - 1)) | cmp - '$BATS_FILE_TMPDIR/all'"
    assert_success
    ctl put k/00001 "$(sed -n 2p "$BATS_FILE_TMPDIR/all")"
    ctl compaction "$revision"
    run ctl get k/ --prefix --rev=$((revision - 1))
    assert_failure 1
    assert_output "Error: etcdserver: mvcc: required revision has been compacted"
}

@test "a connection that breaks midway is replaced, and nothing is lost or repeated" {
    through cut 3
    run bash -c "'$BIN/etcd-ctl' --endpoints=$WAY get k/ --prefix | cmp - '$BATS_FILE_TMPDIR/all'"
    assert_success
    assert_output ""
}

@test "a server without RangeStream is asked page by page" {
    through old
    run "$BIN/etcd-ctl" --endpoints="$WAY" get k/ --prefix --stream --order=DESCEND
    assert_failure 1
    assert_output --partial "unknown method RangeStrean"
    run bash -c "'$BIN/etcd-ctl' --endpoints=$WAY get k/ --prefix | cmp - '$BATS_FILE_TMPDIR/all'"
    assert_success
    assert_output ""
    run bash -c "'$BIN/etcd-ctl' --endpoints=$WAY get k/ --prefix --limit=2500 --keys-only | grep -c k/"
    assert_output 2500
    run bash -c "'$BIN/etcd-ctl' --endpoints=$WAY get k/ --prefix --limit=2500 -w fields | tail -n 2"
    assert_output $'"More" : true\n"Count" : 3000'
}

@test "a stream that stalls runs into --command-timeout" {
    through stall
    run bash -c "'$BIN/etcd-ctl' --endpoints=$WAY --command-timeout=300ms get k/ --prefix 2>&1 >/dev/null"
    assert_failure 1
    assert_equal "${lines[-1]}" "Error: context deadline exceeded"
}

@test "a reader that goes away, and a full device, end a long answer at once" {
    run bash -c "set -o pipefail; '$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix | head -c 1 >/dev/null"
    assert_equal "$status" 141
    run bash -c "trap '' PIPE; set -o pipefail; '$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix | head -c 1 >/dev/null"
    assert_success
    assert_output ""
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get k/ --prefix >/dev/full"
    assert_failure 1
    assert_output "Error: cannot write the output: no space left on device"
}
