# etcd-utl: what is ours beyond upstream's transcripts.
# bats file_tags=golden
load ../../../lib/helper

setup() {
    dir=$(mktemp -d)
    snapshot=$(find "$SHARED/golden/snapshot/v37-basic" -name snapshot.db 2>/dev/null) || true
    [ -n "$snapshot" ] || skip "needs the golden data"
    utl="$BIN/etcd-utl"
}

teardown() {
    rm -rf "$dir"
}

@test "utl: get prints a key as etcdctl does" {
    run "$utl" get "$snapshot" k010
    assert_success
    assert_output $'k010\nv10'
    run "$utl" get "$snapshot" k01 --prefix --limit 2 --keys-only
    assert_output $'k010\nk011'
    run "$utl" get "$snapshot" k010 k012 --print-value-only
    assert_output $'v10\nv11'
}

@test "utl: get ends fields with zero bytes, or prints the bare value" {
    run bash -c "'$utl' get '$snapshot' k010 -0 | od -An -c | tr -d ' \n'"
    assert_output 'k010\0v10\0'
    run bash -c "'$utl' get '$snapshot' k010 --raw | od -An -c | tr -d ' \n'"
    assert_output 'v10'
}

@test "utl: get tells a missing key by its exit code when asked to" {
    run "$utl" get "$snapshot" nothere
    assert_success
    assert_output ""
    run "$utl" get "$snapshot" nothere --must-exist
    assert_failure 6
    assert_output "Error: key not found"
}

@test "utl: get has json and fields, and no table" {
    run "$utl" get "$snapshot" k010 -w json
    assert_output '{"key":"k010","value":"v10","create_revision":20,"mod_revision":20,"version":1}'
    run "$utl" get "$snapshot" k010 -w fields
    assert_line '"Value" : "v10"'
    run "$utl" get "$snapshot" k010 -w table
    assert_failure 4
    run "$utl" get "$snapshot" k010 -w nonsense
    assert_failure 4
}

@test "utl: wrong arguments of get have exit code 128" {
    run "$utl" get "$snapshot"
    assert_failure 128
    run "$utl" get "$snapshot" a b --prefix
    assert_failure 128
    run "$utl" get "$snapshot" ''
    assert_failure 128
}

@test "utl: export begins with revision and count" {
    run bash -c "'$utl' export '$snapshot' | head -1"
    assert_output '{"revision":35,"count":21}'
    run bash -c "'$utl' export '$snapshot' --prefix t -0 | tr '\0' ' '"
    assert_output 't1 x t2 y '
}

@test "utl: a reader that goes away is no error" {
    run bash -c "set -o pipefail; '$utl' export '$snapshot' | head -0; echo \${PIPESTATUS[0]}"
    assert_output 0
}

@test "utl: an output that cannot be written is an error" {
    [ -w /dev/full ] || skip "needs /dev/full"
    run bash -c "'$utl' export '$snapshot' >/dev/full"
    assert_failure 1
    assert_output --partial "no space left on device"
}

@test "utl: diff is like diff" {
    run "$utl" diff "$snapshot" "$snapshot"
    assert_success
    assert_output ""
    run "$utl" diff "$snapshot" "$snapshot" --rev 34
    assert_failure 1
    assert_line --regexp '^[+!] '
    run "$utl" diff "$snapshot" /nonexistent
    assert_failure 2
    assert_output --partial "no such file or directory"
}

@test "utl: diff ends lines with zero bytes when asked to, for keys that hold newlines" {
    run bash -c "'$utl' diff -0 '$snapshot' '$snapshot' --rev 34 | tr '\\0' '%'"
    assert_output --partial %
    refute_output --partial $'%\n'
}

@test "utl: export refuses a format that it does not have" {
    run "$utl" export "$snapshot" -w table
    assert_failure 4
    run "$utl" export "$snapshot" -w bogus
    assert_failure 4
    "$utl" export "$snapshot" -w jsonl >"$dir/lines"
    "$utl" export "$snapshot" | cmp - "$dir/lines"
}

@test "utl: check says what it looked at, and exits with 3 on a fault" {
    "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --bump-revision 0
    run "$utl" check "$dir/d"
    assert_success
    assert_line --partial "info: together: consistent index 1"
    flip "$dir/d/member/wal/0000000000000000-0000000000000000.wal" 100
    run "$utl" check "$dir/d" -w json
    assert_failure 3
    assert_line --partial '{"kind":"fault","part":"wal"'
}

@test "utl: check and compact tell in tables and fields, too" {
    "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --bump-revision 0
    run "$utl" check "$dir/d" -w table
    assert_line --regexp ' info .+ together .+ consistent index 1'
    run "$utl" check "$dir/d" -w fields
    assert_line '"Part" : "together"'
    rev=$("$utl" snapshot status "$snapshot" | cut -d , -f 2 | tr -d ' ')
    run "$utl" compact "$dir/d" --rev "$rev" --dry-run -w table
    assert_line --partial 'DROPPED ROWS'
    run "$utl" compact "$dir/d" --rev "$rev" --dry-run -w fields
    assert_line "\"Revision\" : $rev"
}

@test "utl: data goes to standard output, words to standard error" {
    run bash -c "'$utl' snapshot status /nonexistent 2>/dev/null"
    assert_failure 1
    assert_output ""
    run bash -c "'$utl' snapshot status '$snapshot' 2>&1 >/dev/null"
    assert_output ""
}

@test "utl: with --all, flags of a single member are refused" {
    run "$utl" snapshot restore "$snapshot" --all --output-dir "$dir/all" --name x
    assert_failure 128
    run "$utl" snapshot restore "$snapshot" --all
    assert_failure 128
    [ ! -e "$dir/all" ]
}

@test "utl: a snapshot saved from a restored directory holds the same keys" {
    "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --bump-revision 0
    run "$utl" snapshot save "$dir/s.db" --data-dir "$dir/d"
    assert_output "Snapshot saved at $dir/s.db"
    run "$utl" diff "$snapshot" "$dir/s.db"
    assert_success
    [ "$(stat -c %a "$dir/s.db")" = 600 ]
    [ ! -e "$dir/s.db.part" ]
}

@test "utl: snapshot save - sends into a pipe what it saves in a file, and words elsewhere" {
    "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --bump-revision 0
    cd "$dir"
    "$utl" snapshot save s.db --data-dir d
    "$utl" snapshot save - --data-dir d 2>words | cmp - s.db
    [ ! -s words ]
    "$utl" snapshot save - --data-dir d | "$BIN/etcd-snap" verify -
    run bash -c "set -o pipefail; '$utl' snapshot save - --data-dir d | head -c 1 | wc -c"
    assert_output 1
    run "$utl" snapshot save "" --data-dir d
    assert_failure 128
    assert_output --partial "Error: snapshot save needs a file name"
    run bash -c "'$utl' snapshot save - --data-dir d >/dev/full"
    assert_failure 1
    assert_output --partial "no space left on device"
    run ls "$dir"
    assert_output "$(printf 'd\ns.db\nwords')"
}

@test "utl: a snapshot is not for a terminal" {
    "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --bump-revision 0
    run script -qec "'$utl' snapshot save - --data-dir '$dir/d'" /dev/null
    assert_failure 128
    assert_output --partial "refusing to write a snapshot to a terminal"
}

@test "utl: migrate needs a target, and knows two kinds of store" {
    "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --bump-revision 0
    run "$utl" migrate --data-dir "$dir/d" --to-storage sqlite
    assert_failure 128
    run "$utl" migrate --data-dir "$dir/d" --to-storage bbolt
    assert_success
    run "$utl" migrate --data-dir "$dir/d" --to-storage lmdb --target-version 3.6
    assert_success
    run "$utl" snapshot status "$dir/d"
    assert_output --regexp ', 3\.6\.0$'
}

@test "utl: a plain file where a store should be" {
    echo hello >"$dir/x"
    run "$utl" snapshot status "$dir/x"
    assert_failure 1
    assert_output "Error: invalid database"
    for job in "hashkv" "get" "export" "diff $snapshot" "compact --rev 1" "snapshot restore --skip-hash-check --data-dir $dir/r"; do
        run "$utl" $job "$dir/x" $([ "$job" = get ] && echo key)
        assert_failure
        assert_output "Error: $dir/x: invalid database"
    done
    mkdir -p "$dir/d/member/snap"
    cp "$dir/x" "$dir/d/member/snap/db"
    for job in "defrag" "migrate --to-storage lmdb" "snapshot save $dir/y"; do
        run "$utl" $job --data-dir "$dir/d"
        assert_failure 1
        assert_output --partial "$dir/d/member/snap/db"
    done
    for job in "defrag" "migrate --to-storage lmdb" "migrate --target-version 3.6"; do
        run "$utl" $job --data-dir "$dir/x"
        assert_failure 1
        assert_output "Error: $dir/x is a file: --data-dir must be a data directory"
        run "$utl" $job --data-dir ""
        assert_failure 1
        assert_output "Error: --data-dir is empty: give the data directory of a stopped member"
        run "$utl" $job --data-dir "$(printf 'x/%.0s' {1..3000})"
        assert_failure 1
        assert_output --partial "the path is too long: x/x"
    done
    run "$utl" hashkv "$dir"
    assert_failure 1
    assert_output "Error: stat $dir/member/snap/db: no such file or directory"
}

@test "utl: options shows the flags that --help speaks of" {
    run "$utl" --help
    assert_output --partial 'Use "etcd-utl options"'
    run "$utl" options
    assert_success
    assert_output --partial --write-out
}

@test "utl: restore and defrag tell on standard error what they have done, as upstream's do" {
    run bash -c "'$utl' snapshot restore '$snapshot' --data-dir '$dir/d' 2>&1 >/dev/null"
    assert_success
    assert_line --regexp $'^[0-9T:.-]+Z\tinfo\t.*\tadded member\t.*"added-peer-peer-urls": \["http://localhost:2380"\]'
    assert_line --partial $'\trestored snapshot\t'
    run bash -c "'$utl' defrag --data-dir '$dir/d' 2>&1 >/dev/null"
    assert_success
    assert_line --partial $'\tfinished defragmenting directory\t{"path": "'"$dir/d/member/snap/db"'"'
}

@test "utl: with --quiet, in a dry run and after a failure there are no lines about what was done" {
    run "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --dry-run
    assert_output ""
    run "$utl" snapshot restore "$snapshot" --data-dir "$dir/d" --quiet
    assert_success
    assert_output ""
    run "$utl" snapshot restore "$snapshot" --data-dir "$dir/d"
    assert_failure
    assert_output "Error: data-dir \"$dir/d\" not empty or could not be read"
    run "$utl" defrag --data-dir "$dir/d" --dry-run
    assert_output ""
    run "$utl" defrag --data-dir "$dir/d" -q
    assert_output ""
}
