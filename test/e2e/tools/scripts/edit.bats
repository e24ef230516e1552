#!/usr/bin/env bats
# etcd-ctl edit, with scripts in place of an editor.
load helper

# Edits the key $1 with an editor that runs the script $2, in which $1 is the file.
edit() {
    mkdir -p 'tmp dir'
    TMPDIR="$PWD/tmp dir" SCRIPT=$2 EDITOR=false VISUAL='sh -c "$SCRIPT" editor' \
        etcd-ctl edit "$1" "${@:3}"
}

stored() { "$BIN/etcd-ctl" get "$1" --raw && echo .; }
leftovers() { find 'tmp dir' -mindepth 1; }

# Expects that the last command has named its file, and that the file holds $1.
stays_with() {
    assert_output --partial "the file stays at $PWD/tmp dir/etcd-edit-"
    assert_equal "$(cat "${output##*the file stays at }")" "$1"
}

@test "edit: stores the file with the key's lease, and removes the private directory" {
    local key='/e/a $(b).yaml' lease
    etcd-ctl put "$key" old --lease "$(grant)"
    lease=$(field "$key" l)
    run -0 edit "$key" 'basename "$1"; stat -c %a "${1%/*}"; cat "$1"; echo
                        mkdir "$1.d"; touch "$1.d/swap"; echo new >"$1"'
    assert_output $'a $(b).yaml\n700\nold\nOK'
    assert_equal "$(stored "$key") $(field "$key" l)" "new. $lease"
    assert_equal "$(leftovers)" ""
}

@test "edit: says when the key is new, or nothing has changed" {
    run -0 edit /e/new true
    assert_output $'key "/e/new" is new\nnothing has changed'
    TMPDIR=$PWD VISUAL='' EDITOR='echo v >' etcd-ctl edit /e/new
    run -0 edit /e/new 'echo >>"$1"'
    assert_output "nothing has changed"
    assert_equal "$(stored /e/new) $(field /e/new V) $(leftovers)" "v. 1 "
}

@test "edit: a conflict exits with 9, and keeps the file" {
    run -9 edit /e/both 'echo mine >"$1"; echo run >>runs; etcd-ctl put /e/both theirs'
    stays_with mine
    assert_equal "$(stored /e/both) $(cat runs)" "theirs. run"
    run -9 edit /e/both 'echo mine >"$1"; etcd-ctl del /e/both'
    assert_output --partial "it was deleted during the edit"
    assert_equal "$(field /e/both v)" ""
}

@test "edit: an emptied file, a failed editor and a signal write nothing" {
    fill /e/kept=old
    run -1 edit /e/kept ': >"$1"'
    stays_with ""
    run -1 edit /e/kept 'echo new >"$1"; exit 3'
    assert_output --partial "exit status 3"
    stays_with new
    export TMPDIR=$PWD
    VISUAL='kill $PPID; echo new >' run -143 etcd-ctl edit /e/kept
    assert_output --partial "the file stays at \"$PWD/etcd-edit-"
    assert_equal "$(stored /e/kept)" old.
}

@test "edit: a signal for the command alone ends the editor first" {
    mkfifo started
    cat >editor <<'END'
#!/bin/sh
trap 'echo editor has ended; exit' TERM
echo >started
while [ -e started ]; do :; done
END
    chmod +x editor
    TMPDIR=$PWD VISUAL='./editor --flag' "$BIN/etcd-ctl" --endpoints="$ENDPOINT" edit /e/x &>said &
    read -r <started
    kill $!
    wait $! || rm started
    assert_equal "$(tail -n 2 said | cut -d ';' -f 1)" $'editor has ended\ninterrupted'
}

@test "edit: Ctrl-C belongs to the editor" {
    TMPDIR=$PWD VISUAL='kill -INT $PPID $$; echo new >' \
        run -0 env --default-signal=INT etcd-ctl edit /e/typed
    assert_equal "$(stored /e/typed)" new.
}

@test "edit: refuses a binary value" {
    printf 'a\0b' | etcd-ctl put /e/binary
    run -1 edit /e/binary 'touch started'
    assert_output --partial "its value is binary"
    assert_equal "$(ls) $(leftovers)" "tmp dir "
}
