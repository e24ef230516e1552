# etcd-wal: the log of a member, live and stopped, whole and damaged.
load ../../../lib/helper

setup_file() {
    export LIVE=$BATS_FILE_TMPDIR/live
    mkdir -p "$LIVE"
    start_member "$LIVE"
    for key in a b c d e; do ctl put $key "value of $key" >/dev/null; done
    ctl snapshot save - >/dev/null 2>&1 # the store has all of it, and nothing more is written while it is copied
    # Its preallocated zeros become holes, which the tests' own copies skip.
    cp -r --sparse=always "$LIVE/data" "$BATS_FILE_TMPDIR/copy"
    END=$(wal stat -w json "$BATS_FILE_TMPDIR/copy" | jq -s '.[-1].used_bytes')
    export END
}

teardown_file() {
    stop_member
}

setup() {
    # A copy is that of a member that was cut off without warning.
    COPY=$BATS_TEST_TMPDIR/data
    cp -r --sparse=always "$BATS_FILE_TMPDIR/copy" "$COPY"
    SEGMENT=$COPY/member/wal/0000000000000000-0000000000000000.wal
}

wal() {
    "$BIN/etcd-wal" "$@"
}

# Puts a record of 48 bytes behind the last one of which only the length reached the disk, as a power cut may.
tear() {
    printf '\60\0\0\0\0\0\0\0' | dd of="$SEGMENT" bs=1 seek="$END" conv=notrunc status=none
}

@test "help: every command has one" {
    for words in "" dump verify stat repair tail version completion options; do
        run --separate-stderr wal $words --help
        assert_success
        assert_equal "$stderr" ""
        assert_output --partial "Usage:"
    done
}

@test "arguments: wrong ones are 128, unknown formats 4, no log 2" {
    run wal verify
    assert_failure 128
    run wal verify "$COPY" "$COPY"
    assert_failure 128
    run wal verify -w xml "$COPY"
    assert_failure 4
    run wal dump -w table "$COPY"
    assert_failure 4
    run wal dump --raw --start-snap x "$COPY"
    assert_failure 128
    run --separate-stderr wal verify "$BATS_TEST_TMPDIR/none"
    assert_failure 2
    assert_equal "$stderr" "Error: no such directory: \"$BATS_TEST_TMPDIR/none\""
    mkdir "$BATS_TEST_TMPDIR/empty"
    run wal stat "$BATS_TEST_TMPDIR/empty"
    assert_failure 2
}

@test "dump: JSON lines name the keys that were put" {
    run bash -c "'$BIN/etcd-wal' dump -w json '$COPY' | jq -r 'select(.kind==\"put\").request.put | .key + \"=\" + .value'"
    assert_success
    assert_output $'a=value of a\nb=value of b\nc=value of c\nd=value of d\ne=value of e'
}

@test "dump: -0 ends lines with zero bytes" {
    run bash -c "'$BIN/etcd-wal' dump -0 -w json '$COPY' | tr -dc '\\n' | wc -c"
    assert_output 0
    run bash -c "'$BIN/etcd-wal' dump -0 -w json '$COPY' | xargs -0 -n1 printf '%s\n' | jq -c .type | sort -u"
    assert_output $'"entry"\n"log"'
}

@test "dump: jsonl is the format json, by the name that the other tools have" {
    wal dump -w jsonl "$COPY" >"$BATS_TEST_TMPDIR/lines"
    wal dump -w json "$COPY" | cmp - "$BATS_TEST_TMPDIR/lines"
}

@test "dump, tail: an output that cannot be written is an error, and said to be one" {
    local words
    for words in "dump --raw" tail stat; do
        run bash -c "'$BIN/etcd-wal' $words '$COPY' >/dev/full"
        assert_failure
        assert_output --partial "Error: cannot write the output: no space left on device"
    done
}

@test "dump: from an index on, and up to another" {
    run bash -c "'$BIN/etcd-wal' dump -w json --start-index=3 --end-index=5 '$COPY' | jq -c 'select(.index).index'"
    assert_output $'3\n4'
}

@test "dump: a decoder is asked for each entry" {
    cat >"$BATS_TEST_TMPDIR/decode" <<'END'
#!/bin/bash
while read -r hex; do echo "OK|${#hex}"; done
echo "that was all" >&2
END
    chmod +x "$BATS_TEST_TMPDIR/decode"
    run --separate-stderr wal dump --entry-type=IRRPut --stream-decoder="$BATS_TEST_TMPDIR/decode" "$COPY"
    assert_success
    assert_line --partial $'\tdecoder_status\tdecoded_data'
    assert_line --regexp $'put:<key:"a" value:"value of a" > \tOK\t[0-9]+$'
    assert_equal "$stderr" "decoder stderr: that was all"
    run wal dump --stream-decoder="$BATS_TEST_TMPDIR/nothing" "$COPY"
    assert_failure 1
    run --separate-stderr timeout 20 "$BIN/etcd-wal" dump --stream-decoder=true "$COPY"
    assert_failure 1
    assert_equal "$stderr" "Error: the decoder did not respond: unexpected EOF"
}

@test "dump: a reader that goes away is no error" {
    run bash -c "set -o pipefail; '$BIN/etcd-wal' dump --raw '$COPY' | head -1"
    assert_success
    run --separate-stderr wal dump "$COPY"
    assert_equal "$stderr" ""
    run --separate-stderr bash -c "'$BIN/etcd-wal' dump '$COPY' >/dev/full"
    assert_failure 1
    assert_equal "$stderr" "Error: cannot write the output: no space left on device"
}

@test "verify and stat: a live log is read, without a lock" {
    run wal verify "$LIVE/data"
    assert_success
    assert_output --partial "clean: 1 segments"
    run wal verify "$LIVE/data/member/wal"
    assert_success
    ctl put still writable
}

@test "stat: counts in every format" {
    run wal stat "$COPY"
    assert_line --index 0 --regexp '^0{16}-0{16}\.wal: [0-9]+ records: [0-9]+ entries'
    run wal stat -w table "$COPY"
    assert_line --partial "SEGMENT"
    run wal stat -w fields "$COPY"
    assert_line --regexp '^"Verdict" : "clean"$'
    run bash -c "'$BIN/etcd-wal' stat -w json '$COPY' | jq -s '.[0].entries == .[1].entries and .[1].verdict == \"clean\"'"
    assert_output true
}

@test "verify: torn is 1, corrupt is 3, with the place" {
    tear
    run wal verify "$COPY"
    assert_failure 1
    assert_output --regexp '^torn: 0{16}-0{16}\.wal: offset [0-9]+: torn: '
    cp -r --sparse=always "$BATS_FILE_TMPDIR/copy/member/wal/." "$COPY/member/wal"
    # Behind the first record's crc, whose length varies.
    printf '\377\377\377\377' | dd of="$SEGMENT" bs=1 seek=36 conv=notrunc status=none
    run bash -c "'$BIN/etcd-wal' verify -w json '$COPY'; echo \$?"
    assert_line --index 1 3
    assert_line --index 0 --partial '"verdict":"corrupt","fault":"crc","file":"0000000000000000-0000000000000000.wal","offset":16,'
}

@test "verify: a log that holds nothing at all is not clean" {
    : >"$BATS_TEST_TMPDIR/0000000000000000-0000000000000000.wal"
    run wal verify "$BATS_TEST_TMPDIR"
    assert_failure 3
    assert_output --partial "has no metadata record"
    run wal repair --force "$BATS_TEST_TMPDIR"
    assert_failure
}

@test "repair: says, cuts, keeps; a server starts on what is left" {
    tear
    run wal repair --dry-run "$COPY"
    assert_failure 1
    assert_output --partial "would truncate"
    [ ! -e "$SEGMENT.broken" ]
    run --separate-stderr wal repair "$COPY"
    assert_success
    assert_output --regexp '^truncated 0{16}-0{16}\.wal at [0-9]+, last index [0-9]+; original kept as 0{16}-0{16}\.wal\.broken$'
    assert_equal "$(stat -c %s "$SEGMENT.broken")" 12000000
    assert_equal "$(stat -c %s "$SEGMENT")" "$END"
    run wal verify "$COPY"
    assert_success
    run wal repair "$COPY"
    assert_success
    assert_output "nothing to repair"
    start_member "$BATS_TEST_TMPDIR"
    run ctl get --print-value-only d
    stop_member
    assert_output "value of d"
}

@test "repair: a log in use is refused at once" {
    run --separate-stderr wal repair "$LIVE/data"
    assert_failure 2
    assert_output ""
    assert_equal "$stderr" "Error: \"$LIVE/data/member/wal/0000000000000000-0000000000000000.wal\" is in use by a running server: stop it first"
}

@test "repair: committed entries are named, and go by force only" {
    # The entry of the first put: what is behind it shows that it was committed.
    local offset
    offset=$(wal dump --raw -w json "$COPY" 2>/dev/null | jq 'select(.kind == "put").offset' | head -1)
    dd if=/dev/zero of="$SEGMENT" bs=1 seek=$((offset + 8)) count=16 conv=notrunc status=none
    run wal verify "$COPY"
    assert_failure 3
    run --separate-stderr wal repair "$COPY"
    assert_failure 3
    assert_regex "$stderr" "offset $offset: .*use --force to truncate there, which drops the committed entries [0-9]+ to [0-9]+"
    [ ! -e "$SEGMENT.broken" ]
    run --separate-stderr wal repair --force "$COPY"
    assert_success
    assert_regex "$stderr" $'^truncation drops the committed entries [0-9]+ to [0-9]+\nthe store has applied dropped entries, .* saves$'
    rm "$COPY/member/snap/db" # it has what the log has lost
    run wal verify "$COPY/member/wal"
    assert_success
}

@test "repair: what the store has applied was committed" {
    # The last record is the commit index, which need not be on the disk; the entry before it is in the store.
    local offset
    offset=$(wal dump --raw -w json "$COPY" 2>/dev/null | jq 'select(.kind == "put").offset' | tail -1)
    truncate -s $((offset + 12)) "$SEGMENT"
    run wal verify "$COPY"
    assert_failure 3
    assert_output --partial "are damaged or missing, according to the store"
    run wal repair "$COPY/member/wal"
    assert_failure 3
    cp -r "$COPY/member/wal" "$COPY/apart"
    run wal verify "$COPY/apart"
    assert_failure 1
    assert_line --partial "give its path with --store"
    run wal repair "$COPY/apart" --store "$COPY"
    assert_failure 3
    run --separate-stderr wal repair "$COPY"
    assert_failure 3
    assert_regex "$stderr" "which drops the committed entries"
    echo junk >"$COPY/member/snap/db"
    run --separate-stderr wal repair "$COPY"
    assert_success
    assert_equal "$stderr" "the store cannot be read, so only the WAL is checked: $COPY/member/snap/db: invalid database"
}

@test "tail: the last records, and with -f what a server writes" {
    run bash -c "'$BIN/etcd-wal' tail -n 2 '$COPY' | jq -c .type"
    assert_output --regexp $'^"[a-z]+"\n"[a-z]+"$'
    mkfifo "$BATS_TEST_TMPDIR/pipe"
    "$BIN/etcd-wal" tail -f -n 0 "$LIVE/data" --timeout=20s >"$BATS_TEST_TMPDIR/pipe" 3>&- &
    local pid=$!
    exec 4<"$BATS_TEST_TMPDIR/pipe"
    # The tail may not stand at the end yet, so keys are put until one is seen.
    local line= n=0
    while [ $n -lt 100 ] && ! [[ $line == *'"key":"followed"'* ]]; do
        ctl put followed $((++n)) >/dev/null
        while read -r -t 0.2 line <&4; do [[ $line == *'"key":"followed"'* ]] && break; done
    done
    assert_regex "$line" '"kind":"put".*"key":"followed"'
    exec 4<&-
    # Nobody reads any more: the next record ends it, in peace.
    ctl put ending it >/dev/null
    wait $pid
}

@test "called etcd-dump-logs it takes Go's flags" {
    ln -s "$BIN/etcd-wal" "$BATS_TEST_TMPDIR/etcd-dump-logs"
    run "$BATS_TEST_TMPDIR/etcd-dump-logs" -raw=true --start-index 3 "$COPY"
    assert_success
    run "$BATS_TEST_TMPDIR/etcd-dump-logs" -nope "$COPY"
    assert_failure 2
    assert_line --index 0 "flag provided but not defined: -nope"
    run "$BATS_TEST_TMPDIR/etcd-dump-logs" -start-i=3 "$COPY"
    assert_failure 2
    assert_line --index 0 "flag provided but not defined: -start-i"
    run "$BATS_TEST_TMPDIR/etcd-dump-logs" --wal-dir
    assert_failure 2
    assert_line --index 0 "flag needs an argument: -wal-dir"
    run "$BATS_TEST_TMPDIR/etcd-dump-logs" -h
    assert_success
}

@test "completion and manual come from the table" {
    bash -n <(wal completion bash)
    run wal __complete rep
    assert_output --partial $'repair\tTruncate a torn write'
    command -v scdoc >/dev/null || skip "scdoc is not installed"
    run bash -c "'$BIN/etcd-wal' __manual | scdoc"
    assert_success
}
