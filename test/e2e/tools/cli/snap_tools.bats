# etcd-snap: what a member keeps and what a backup holds, of both kinds of store.
load ../../../lib/helper

setup_file() {
    export LIVE=$BATS_FILE_TMPDIR/live STOPPED=$BATS_FILE_TMPDIR/stopped SAVED=$BATS_FILE_TMPDIR/saved.db
    mkdir -p "$LIVE" "$STOPPED"
    start_member "$STOPPED"
    for n in 1 2 3; do ctl put key$n "value $n" >/dev/null; done
    ctl put key2 "again" >/dev/null
    ctl del key3 >/dev/null
    ctl snapshot save "$SAVED" >/dev/null
    ctl put later 1 >/dev/null
    stop_member
    start_member "$LIVE"
}

teardown_file() {
    stop_member
}

snap() {
    "$BIN/etcd-snap" "$@"
}

@test "standard input is copied into TMPDIR" {
    run env TMPDIR="$BATS_TEST_TMPDIR/missing" "$BIN/etcd-snap" verify - < <(cat "$SAVED")
    assert_failure
    assert_output --partial "cannot create a temporary file in $BATS_TEST_TMPDIR/missing"
}

@test "help: every command has one" {
    for words in "" list dump verify extract status hashkv get export diff version completion options; do
        run --separate-stderr snap $words --help
        assert_success
        assert_equal "$stderr" ""
        assert_output --partial "Usage:"
    done
}

@test "arguments: wrong ones are 128, unknown formats 4, files that cannot be read 2" {
    for words in list dump verify extract; do
        run snap $words
        assert_failure 128
    done
    run snap dump -w xml "$SAVED"
    assert_failure 4
    run --separate-stderr snap dump "$BATS_TEST_TMPDIR/none"
    assert_failure 2
    run --separate-stderr snap verify "$BATS_TEST_TMPDIR/none"
    assert_failure 2
    assert_output "$BATS_TEST_TMPDIR/none: unreadable: open $BATS_TEST_TMPDIR/none: no such file or directory"
}

@test "list: the store of a member, stopped and running" {
    run snap list "$STOPPED/data"
    assert_success
    assert_output --regexp '^db, lmdb, 2, [0-9]+, [0-9]+, ok, -$'
    run snap list "$LIVE/data"
    assert_success
    assert_output --regexp '^db, db, 0, 0, [0-9]+, in use, -$'
    run bash -c "'$BIN/etcd-snap' list -w json '$STOPPED/data' | jq -r .kind"
    assert_output lmdb
    run snap list -w table "$STOPPED/data"
    assert_line --partial "RECORD"
    mkdir "$BATS_TEST_TMPDIR/empty"
    run --separate-stderr snap list "$BATS_TEST_TMPDIR/empty"
    assert_success
    assert_output ""
    assert_equal "$stderr" "no snapshots found in $BATS_TEST_TMPDIR/empty"
}

@test "dump: both kinds of store tell members and figures" {
    run bash -c "'$BIN/etcd-snap' dump -w json '$STOPPED/data' '$SAVED' | jq -c '[.kind, .keys, .trailer, (.members | length), .members[0].name]'"
    assert_line --index 0 '["lmdb",3,"none",1,"default"]'
    assert_line --index 1 '["bbolt",2,"sha256",1,"default"]'
    run snap dump "$SAVED"
    assert_line "Kind: bbolt"
    assert_line --regexp '^Member: [0-9a-f]+, default, http://127'
    run snap dump -w fields "$SAVED"
    assert_line '"Trailer" : "sha256"'
    run snap dump -w table "$SAVED"
    assert_line --partial "CLIENT URLS"
}

@test "a snapshot from a pipe: verify, status, get, export, dump" {
    run bash -c "'$BIN/etcd-snap' verify - <'$SAVED'"
    assert_success
    assert_output -- "-: ok"
    run bash -c "cat '$SAVED' | '$BIN/etcd-snap' status -w json -"
    assert_output "$(snap status -w json "$SAVED")"
    run bash -c "cat '$SAVED' | '$BIN/etcd-snap' get - key2"
    assert_output $'key2\nagain'
    run bash -c "cat '$SAVED' | '$BIN/etcd-snap' export - | tail -n +2 | jq -r .key"
    assert_output $'key1\nkey2'
    run bash -c "cat '$SAVED' | '$BIN/etcd-snap' dump -w json - | jq -r .file"
    assert_output -- "-"
    run bash -c "'$BIN/etcd-snap' hashkv - <'$SAVED'"
    assert_output "$(snap hashkv "$SAVED")"
}

@test "get: keys as they were, of both kinds" {
    for file in "$STOPPED/data" "$SAVED"; do
        run snap get "$file" key2
        assert_output $'key2\nagain'
        run snap get --rev=3 --print-value-only "$file" key2
        assert_output "value 2"
    done
}

@test "diff: exit status as that of diff" {
    run snap diff "$SAVED" "$SAVED"
    assert_success
    assert_output ""
    run snap diff "$SAVED" "$STOPPED/data"
    assert_failure 1
    assert_output "+ later"
    run snap diff "$SAVED" "$BATS_TEST_TMPDIR/none"
    assert_failure 2
}

@test "verify: damage is told, each file has a line" {
    cp "$SAVED" "$BATS_TEST_TMPDIR/bad.db"
    flip "$BATS_TEST_TMPDIR/bad.db" -5
    run snap verify "$SAVED" "$BATS_TEST_TMPDIR/bad.db" "$STOPPED/data"
    assert_failure 3
    assert_line --index 0 "$SAVED: ok"
    assert_line --index 1 "$BATS_TEST_TMPDIR/bad.db: corrupt: snapshot checksum mismatch (SHA-256)"
    assert_line --index 2 "$STOPPED/data/member/snap/db: ok"
    head -c 5000 "$SAVED" >"$BATS_TEST_TMPDIR/cut.db"
    run bash -c "'$BIN/etcd-snap' verify -w json '$BATS_TEST_TMPDIR/cut.db' | jq -r .verdict"
    assert_output corrupt
    printf 'junk' >"$BATS_TEST_TMPDIR/junk"
    run snap verify "$BATS_TEST_TMPDIR/junk"
    assert_failure 3
    run snap verify -0 "$SAVED"
    run bash -c "'$BIN/etcd-snap' verify -0 '$SAVED' | tr '\\0' '!'"
    assert_output "$SAVED: ok!"
}

@test "extract: the store without its digest, in place or not at all" {
    local out=$BATS_TEST_TMPDIR/out
    run snap extract "$SAVED" -o "$out"
    assert_success
    assert_output ""
    cmp "$out" <(head -c -32 "$SAVED")
    run --separate-stderr snap extract "$SAVED" -o "$out"
    assert_failure 2
    assert_equal "$stderr" "Error: \"$out\" already exists; use --force to replace it"
    run snap extract --force "$SAVED" -o "$out"
    assert_success
    cmp <(snap extract - <"$SAVED") "$out"
    cp "$SAVED" "$BATS_TEST_TMPDIR/bad.db"
    flip "$BATS_TEST_TMPDIR/bad.db" -1
    run --separate-stderr snap extract "$BATS_TEST_TMPDIR/bad.db"
    assert_failure 3
    assert_output ""
    [ ! -e "$out.part" ]
    run bash -c "set -o pipefail; '$BIN/etcd-snap' extract '$STOPPED/data' | head -c 10 | wc -c"
    assert_success
    assert_output 10
}

# bats test_tags=golden
@test ".snap files: listed, shown, checked, taken apart" {
    # Upstream's own files; those of this server are made every 10000 entries only.
    local golden=$SHARED/golden/datadir/v37-cluster3/n1
    [ -d "$golden" ] || skip "no golden data in \$SHARED"
    mkdir "$BATS_TEST_TMPDIR/snaps"
    cp "$golden"/*.snap "$BATS_TEST_TMPDIR/snaps"
    local file=$BATS_TEST_TMPDIR/snaps/0000000000000002-000000000000002c.snap
    run snap list "$BATS_TEST_TMPDIR/snaps"
    assert_line --index 3 --regexp '^0000000000000002-000000000000002c.snap, snap, 2, 44, [0-9]+, ok, unknown$'
    run bash -c "'$BIN/etcd-snap' dump -w json '$file' | jq -c '[.index, (.conf_state.voters | length), .conf_state.learners, .cluster_version, .removed]'"
    local learners removed
    learners=$(jq -c ".snap_files[\"${file##*/}\"].learners" "$golden/expected.json")
    removed=$(printf %x "$(jq -r .live.member_add_voter.member.ID "$golden/expected.json")")
    assert_output "[44,3,$learners,\"3.7.0\",[\"$removed\"]]"
    run snap verify "$BATS_TEST_TMPDIR/snaps"
    assert_success
    run bash -c "'$BIN/etcd-snap' extract '$file' | jq -r .CurrentVersion"
    assert_output 2
    cp "$file" "$BATS_TEST_TMPDIR/snaps/0000000000000002-000000000000002d.snap"
    printf 'x' | dd of="$file" bs=1 seek=100 conv=notrunc status=none
    run snap verify "$BATS_TEST_TMPDIR/snaps"
    assert_failure 3
    assert_line "$file: corrupt: snap: crc mismatch"
    assert_line --partial "2d.snap: corrupt: the term or index in the file name does not match the content"
    run --separate-stderr snap dump "$file"
    assert_failure 3
    assert_equal "$stderr" "Error: $file: snap: crc mismatch"
}

# bats test_tags=golden
@test "snapshots of upstream: status and hashes as upstream tells them" {
    local golden=$SHARED/golden/snapshot
    [ -d "$golden" ] || skip "no golden data in \$SHARED"
    local dir count=0
    for dir in "$golden"/*/; do
        [ -e "$dir/snapshot.db" ] && jq -e '.db.snapshot_status.hash' "$dir/expected.json" >/dev/null || continue
        case $dir in *-bad-sha/ | *-cut/) continue ;; esac
        run bash -c "'$BIN/etcd-snap' status -w json '$dir/snapshot.db' | jq -cS ."
        assert_output "$(jq -cS .db.snapshot_status "$dir/expected.json")"
        run bash -c "'$BIN/etcd-snap' hashkv -w json '$dir/snapshot.db' | jq .hash"
        assert_output "$(jq '.db.hashkv[] | select(.rev == 0).hash' "$dir/expected.json")"
        run snap verify "$dir/snapshot.db"
        assert_success
        count=$((count + 1))
    done
    [ $count -ge 9 ]
    run snap verify "$golden/v37-basic-bad-sha/snapshot.db"
    assert_failure 3
    run snap verify "$golden/v37-basic-cut/snapshot.db"
    assert_failure 3
}

@test "verify of a folder without any snapshot is no success" {
    mkdir -p "$BATS_TEST_TMPDIR/none"
    run snap verify "$BATS_TEST_TMPDIR/none"
    assert_failure 2
    assert_output "Error: no snapshot or store found in \"$BATS_TEST_TMPDIR/none\" or in its member/snap"
}

@test "completion and manual come from the table" {
    bash -n <(snap completion bash)
    run snap __complete ver
    assert_output --partial $'verify\tVerify snapshots'
    command -v scdoc >/dev/null || skip "scdoc is not installed"
    run bash -c "'$BIN/etcd-snap' __manual | scdoc"
    assert_success
}

@test "what is no store is named, once, and standard input, too" {
    local junk="$BATS_TEST_TMPDIR/junk"
    echo junk >"$junk"
    run "$BIN/etcd-snap" dump "$junk"
    assert_output "Error: $junk: invalid database"
    run "$BIN/etcd-snap" verify "$junk"
    assert_output "$junk: corrupt: invalid database"
    run bash -c "'$BIN/etcd-snap' dump - <'$junk'"
    assert_output "Error: -: invalid database"
    run bash -c "'$BIN/etcd-snap' get - key <'$junk'"
    assert_output "Error: standard input: invalid database"
}
