# etcd-ctl: snapshot save, into files and pipes, over connections good and bad.
load ../../../lib/helper

setup_file() {
    start_member "$BATS_FILE_TMPDIR"
    seq 300 | awk '{ printf "k%d\tthe-needle-%d-%0200d\n", $1, $1, $1 }' | ctl put --escape
}
teardown_file() { stop_member; }
teardown() { no_way; }

setup() {
    run ctl snapshot save "$BATS_TEST_TMPDIR/s"
    assert_success
}

# The digest that stands at the end of $1 is that of what comes before.
is_whole() {
    local size
    size=$(stat -c %s "$1")
    [ $((size % 512)) -eq 32 ]
    [ "$(head -c $((size - 32)) "$1" | sha256sum | cut -d' ' -f1)" = "$(tail -c 32 "$1" | od -An -tx1 | tr -d ' \n')" ]
}

@test "save: a file of its own, whole, with its name only at the end" {
    is_whole "$BATS_TEST_TMPDIR/s"
    run stat -c %a "$BATS_TEST_TMPDIR/s"
    assert_output 600
    [ ! -e "$BATS_TEST_TMPDIR/s.part" ]
}

@test "save -: the snapshot in the pipe, the words on stderr" {
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT snapshot save - 2>'$BATS_TEST_TMPDIR/err' | cat >'$BATS_TEST_TMPDIR/piped'"
    assert_success
    is_whole "$BATS_TEST_TMPDIR/piped"
    run cat "$BATS_TEST_TMPDIR/err"
    assert_line --index 0 "Snapshot saved at standard output"
}

@test "save -: to a full device is an error" {
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT snapshot save - >/dev/full"
    assert_failure 5
    assert_output "Error: could not write snapshot: write /dev/stdout: no space left on device"
}

@test "save: what was damaged on its way is not saved" {
    through damage
    echo old >"$BATS_TEST_TMPDIR/kept"
    run "$BIN/etcd-ctl" --endpoints="$WAY" snapshot save "$BATS_TEST_TMPDIR/kept"
    assert_failure 5
    assert_output --partial "Error: sha256 checksum mismatch"
    assert_equal "$(cat "$BATS_TEST_TMPDIR/kept")" old
    [ ! -e "$BATS_TEST_TMPDIR/kept.part" ]
}

@test "save: a connection that breaks leaves nothing behind" {
    through cut
    run "$BIN/etcd-ctl" --endpoints="$WAY" snapshot save "$BATS_TEST_TMPDIR/cut"
    assert_failure 5
    assert_output --partial "Error: "
    run ls "$BATS_TEST_TMPDIR"
    refute_output --partial cut
}

@test "save: a folder that is not there, a name that is taken by a folder" {
    mkdir -p "$BATS_TEST_TMPDIR/d/x"
    run ctl snapshot save "$BATS_TEST_TMPDIR/d"
    assert_failure 5
    assert_output --partial "$BATS_TEST_TMPDIR/d is a directory"
    [ ! -e "$BATS_TEST_TMPDIR/d.part" ]
}

@test "save: --command-timeout counts when it is given, --stall-timeout while nothing comes" {
    run "$BIN/etcd-ctl" --endpoints=127.0.0.1:1 --command-timeout=100ms snapshot save "$BATS_TEST_TMPDIR/t"
    assert_failure 5
    assert_equal "${lines[-1]}" "Error: context deadline exceeded"
    run ctl --command-timeout=0 snapshot save "$BATS_TEST_TMPDIR/t"
    assert_failure 5
    run ctl snapshot save --stall-timeout=10s "$BATS_TEST_TMPDIR/t"
    assert_success
    through stall
    run "$BIN/etcd-ctl" --endpoints="$WAY" snapshot save --stall-timeout=300ms "$BATS_TEST_TMPDIR/stalled"
    assert_failure 5
    assert_output "Error: no data received within --stall-timeout"
    [ ! -e "$BATS_TEST_TMPDIR/stalled.part" ]
}
