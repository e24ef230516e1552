#!/usr/bin/env bats
# The flags of etcd-ctl that exist for scripts.
# shellcheck disable=SC2154,SC2016  # bats sets stderr; quoted commands are for another shell
load helper

@test "--strict-exit: 2 when unreachable, also if the command prints the reason itself" {
    run -1 unreachable get a
    for words in "get a" "endpoint status" "endpoint health" defrag "snapshot save s"; do
        read -ra words <<<"$words"
        run -2 unreachable --strict-exit "${words[@]}"
    done
}

@test "--strict-exit: 6 when not found, 8 for a bad revision, 9 for a false txn" {
    run -0 etcd-ctl get absent
    export ETCDCTL_STRICT_EXIT=true
    run -6 etcd-ctl get absent
    run -0 etcd-ctl get absent --count-only -w fields
    run -0 etcd-ctl export absent
    run -6 etcd-ctl lease revoke 123
    run -6 etcd-ctl lease timetolive 123
    run -6 etcd-ctl lease keep-alive 123
    run -6 etcd-ctl user get nobody
    run -8 etcd-ctl get a --rev 999999
    fill a=1
    fill a=2
    etcd-ctl compaction "$(etcd-ctl get a --format %m)"
    run -8 etcd-ctl get a --rev 1
    run -8 etcd-ctl watch a --rev 1
    run -9 etcd-ctl txn <<<$'val("a") = "1"\n\n\n'
    assert_line FAILURE
    run -0 etcd-ctl txn <<<$'val("a") = "2"\n\n\n'
    run -128 etcd-ctl get
}

@test "--error-format=json: every line is JSON, and the last one is the error" {
    run -1 --separate-stderr etcd-ctl --error-format=json lease revoke 123
    assert_equal "$(jq -c '[.code, .exit]' <<<"$stderr")" '["NotFound",1]'
    assert_regex "$(jq -r .error <<<"$stderr")" "requested lease not found"
    run -2 --separate-stderr unreachable endpoint status --error-format json --strict-exit
    assert_equal "$(jq -sc 'last | [.code, .exit]' <<<"$stderr")" '["DeadlineExceeded",2]'
    run -5 --separate-stderr etcd-ctl watch b a --error-format=json
    assert_equal "$(jq -sr 'last | .code' <<<"$stderr")" FailedPrecondition
    run -1 --separate-stderr etcd-ctl get --nope --error-format=json
    assert_equal "$(jq -r .error <<<"$stderr")" "unknown flag: --nope"
    run -1 --separate-stderr etcd-ctl gett --error-format=json
    assert_equal "$(jq -r .error <<<"$stderr")" 'unknown command "gett"'
    run -128 --separate-stderr env ETCDCTL_ERROR_FORMAT=json etcd-ctl get
    assert_equal "$(jq -r .code <<<"$stderr")" InvalidArgument
    run -0 --separate-stderr etcd-ctl get a --error-format=json
    assert_equal "$stderr" ""
    run -4 etcd-ctl get a --error-format=xml
}

@test "--json-ids=hex: every ID is a string that other commands accept" {
    json() { etcd-ctl --json-ids=hex -w json "$@"; }
    lease=$(json lease grant 600 | jq -r .ID)
    member=$(etcd-ctl member list | cut -d, -f1)
    etcd-ctl put ids 1 --lease "$lease"
    assert_equal "$(json get ids | jq -r '.kvs[0].lease, .header.member_id')" "$lease"$'\n'"$member"
    {
        json member list && json endpoint status && json endpoint hashkv && json lease list
        json lease timetolive "$lease" && json lease keep-alive --once "$lease" && json user list
        json watch ids --count 1 --rev "$(revision)" && json del ids --prev-kv
    } >all
    run jq -sc '[.. | objects | to_entries[] | select(.key | test("^(id|lease|leader)$|_id$"; "i"))
                 | .value | type] | unique' all
    assert_output '["string"]'
    assert_equal "$(json endpoint status | jq -r '.[0].Status.raftTerm | type')" number
    run -4 etcd-ctl get a --json-ids=octal
}

@test "get -w table: cells are escaped and cut, and a long range becomes several tables" {
    etcd-ctl put $'table/a\nb' "$(printf 'é%.0s' {1..60})"
    run etcd-ctl get table/ --prefix -w table
    assert_line --index 1 --regexp 'KEY .* VALUE .* VERSION .* CREATED .* MODIFIED .* LEASE'
    assert_line --index 3 --partial "│ table/a\\nb │ $(printf 'é%.0s' {1..48})... │"
    seq -f $'rows/%g\tv' 1001 | etcd-ctl put --escape
    etcd-ctl get rows/ --prefix -w table >tables
    assert_equal "$(grep -c rows/ tables) $(grep -c KEY tables)" "1001 2"
}

@test "get --format: every field, and its errors" {
    lease=$(grant)
    fill f=old
    etcd-ctl put f new --lease "$lease"
    now=$(revision)
    run etcd-ctl get f --format '%k\t%v %V %c %m %r %l 100%% \\.'
    assert_output "f"$'\t'"new 2 $((now - 1)) $now $now $lease 100% \\."
    assert_equal "$(etcd-ctl get f --format '%k\0' | od -An -tx1)" " 66 00"
    for bad in %z % '\q'; do run -128 etcd-ctl get f --format "$bad"; done
    run -128 etcd-ctl get f --format %k -w json
    run -128 etcd-ctl get f --format %k --raw
}

@test "del: --dry-run lists the keys, and --expect needs their number" {
    fill d/1=a d/2=b d0=c
    run -0 --separate-stderr etcd-ctl del d/ --prefix --dry-run
    assert_output $'d/1\nd/2'
    assert_equal "$stderr" "2 key(s) would be deleted"
    run -9 etcd-ctl del d/ --prefix --dry-run --expect 1
    run -9 etcd-ctl del d/ --prefix --expect 0
    run -9 etcd-ctl del d/ --prefix --expect 3
    assert_output --partial "found 2 key(s)"
    run -128 etcd-ctl del d/ --prefix --expect=-1
    run -128 etcd-ctl del --lines --expect 1 <<<d/1
    run -0 etcd-ctl del --lines --dry-run <<<$'d/1\nd/absent'
    assert_output $'d/1\n1 key(s) would be deleted'
    run -9 etcd-ctl del --jsonl --if-unchanged --dry-run <<<'{"key":"d/1","mod_revision":1}'
    assert_line "conflict: d/1"
    assert_equal "$(pairs d)" "d/1=a d/2=b d0=c"
    run -0 etcd-ctl del d/ --prefix --expect 2 --prev-kv
    assert_output $'2\nd/1\na\nd/2\nb'
    run -0 etcd-ctl del d/ --prefix --expect 0
    assert_equal "$(pairs d)" "d0=c"
}

@test "rollback: creates, deletes and updates only what differs" {
    fill r/gone=1 r/same=2 r/changed=3 r0=4
    before=$(revision)
    etcd-ctl del r/gone
    fill r/same=2 r/changed=x r/new=y r0=z
    after=$(revision)
    run -0 etcd-ctl rollback --prefix r/ --rev "$before" --dry-run
    assert_output $'! r/changed\n+ r/gone\n- r/new'
    assert_equal "$(revision)" "$after"
    run -0 etcd-ctl rollback --prefix r/ --rev "$before" -w jsonl
    assert_line --index 2 '{"change":"delete","kv":{"key":"r/new"}}'
    assert_equal "$(pairs r/) $(pairs r0)" "r/changed=3 r/gone=1 r/same=2 r0=z"
    run -0 etcd-ctl rollback --prefix r/ --rev "$before"
    assert_output ""
    run -1 etcd-ctl rollback --prefix r/ --rev 999999
    run -128 etcd-ctl rollback --prefix "" --rev "$before"
    run -128 etcd-ctl rollback --prefix r/
}

@test "rollback: more keys and bytes than one txn takes" {
    seq -f $'big/%g\tv' 500 | etcd-ctl put --escape
    for i in a b c; do head -c 700000 /dev/zero | etcd-ctl put "big/$i"; done
    etcd-ctl get big/ --prefix --escape >expected
    before=$(revision)
    etcd-ctl del big/ --prefix
    seq -f $'big/%g\tw' 400 700 | etcd-ctl put --escape
    etcd-ctl rollback --prefix big/ --rev "$before" >changes
    etcd-ctl get big/ --prefix --escape | cmp - expected
}

@test "rollback: a key keeps its lease, and is skipped if the lease has ended" {
    alive=$(grant) ended=$(grant)
    etcd-ctl put l/alive 1 --lease "$alive"
    etcd-ctl put l/ended 2 --lease "$ended"
    before=$(revision)
    etcd-ctl del l/alive
    etcd-ctl lease revoke "$ended"
    run -0 etcd-ctl rollback --prefix l/ --rev "$before"
    assert_output --partial "skipped 1 key(s)"
    assert_equal "$(etcd-ctl get l/ --prefix --format '%k %l')" "l/alive $alive"
    run -6 etcd-ctl rollback --prefix l/ --rev "$before" --strict-exit
    assert_output --partial "the rollback is incomplete"
    etcd-ctl rollback --prefix l/ --rev "$before" --no-leases --strict-exit
    assert_equal "$(etcd-ctl get l/ --prefix --format '%k %l')" $'l/alive 0\nl/ended 0'
}

@test "import: --if-absent keeps existing keys and first values, in batches of any size" {
    for batch in 1 100 128; do
        fill "i$batch/7=mine"
        { seq -f "i$batch/%g"$'\tfirst' 300; seq -f "i$batch/%g"$'\tsecond' 300; } >input
        run -0 etcd-ctl import --escape --if-absent --batch "$batch" <input
        assert_output 299
        run -0 etcd-ctl get "i$batch/" --prefix --format %v
        assert_equal "$(grep -c first <<<"$output") $(grep -c mine <<<"$output")" "299 1"
    done
}

@test "import: --prefix-map renames, and --dry-run writes nothing" {
    printf '{"key":"%s","value":"v"}\n' old/1 old/2 other/1 m/kept >input
    fill m/new/1=mine
    before=$(revision)
    map=(--prefix-map old/=m/new/ --prefix-map o=m/o --keep-unmapped)
    run -0 --separate-stderr etcd-ctl import "${map[@]}" --dry-run --if-absent <input
    assert_output $'m/new/2\nm/other/1\nm/kept'
    assert_equal "${stderr_lines[-1]}" "3 key(s) would be written"
    run -3 etcd-ctl import --dry-run < <(cat input; echo '{"key":')
    assert_output --partial "line 5"
    run -128 etcd-ctl import --prefix-map old <input
    assert_equal "$(revision)" "$before"
    etcd-ctl import "${map[@]}" <input
    assert_equal "$(pairs m/)" "m/kept=v m/new/1=v m/new/2=v m/other/1=v"
}

@test "txn --json: values may have newlines, and mistakes are refused" {
    jq -n '("j" | @base64) as $key | {compare: [{key: $key, target: "CREATE", create_revision: 0}],
        success: [{request_put: {key: $key, value: ("a\nb" | @base64)}}],
        failure: [{request_range: {key: $key}}]}' >txn
    run -3 etcd-ctl txn --json < <(sed s/compare/compares/ txn)
    assert_output --partial '(line 2:3): TxnRequest has no field "compares"'
    run -3 etcd-ctl txn --json < <(cat txn txn)
    run -3 etcd-ctl txn --json < <(head -n 5 txn)
    run -3 etcd-ctl txn --json </dev/null
    run -0 etcd-ctl txn --json <txn
    assert_output $'SUCCESS\n\nOK'
    run -0 etcd-ctl txn --json <txn
    assert_output $'FAILURE\n\nj\na\nb'
}

@test "watch: --count ends it, and the command gets the raw key and value" {
    etcd-ctl put 'w/"1"' $'a\nb'
    first=$(revision)
    printf 'a\0b' | etcd-ctl put w/2
    fill w/3=c w/4=d
    show='echo "<$ETCD_WATCH_MOD_REVISION $ETCD_WATCH_KEY_RAW ${ETCD_WATCH_VALUE_RAW-unset}>" >>seen'
    ETCD_WATCH_VALUE_RAW=inherited \
        etcd-ctl watch w/ --prefix --rev "$first" --count 3 -w jsonl -- sh -c "$show" >events
    assert_equal "$(wc -l <events)" 3
    assert_equal "$(paste -sd '|' seen)" \
        "<$first w/\"1\" a|b>|<$((first + 1)) w/2 unset>|<$((first + 2)) w/3 c>"
    run -128 etcd-ctl watch -i --count 1
}

@test "watch --resume-file: no event is lost while it is stopped or when its command fails" {
    background etcd-ctl watch s/ --prefix --resume-file last >/dev/null
    eventually holds last "$(revision)"
    stop "$PID"
    fill s/1=a s/2=b
    fill s/3=c
    next() { etcd-ctl watch s/ --prefix --resume-file last --count 1 -w jsonl -- true | jq -r .key; }
    run -1 etcd-ctl watch s/ --prefix --resume-file last -- sh -c '[ "$ETCD_WATCH_KEY_RAW" != s/2 ]'
    assert_equal "$(next)" $'s/1\ns/2'
    assert_equal "$(next)" s/3
    holds last "$(revision)"
}

@test "a command's failure is noticed although the parent ignores SIGCHLD" {
    fill child=1
    revision >last
    cp last before
    fill child=2
    careless() { env --ignore-signal=CHLD etcd-ctl "$@"; }
    run -1 careless watch child --resume-file last --count 1 -- false
    cmp last before
    run -7 careless update child -- sh -c 'echo 3; exit 7'
    run -7 careless register child/r v -- sh -c 'exit 7'
}

@test "watch --resume-file: a compacted, future or malformed revision is refused" {
    fill c=1
    fill c=2
    etcd-ctl compaction "$(revision)"
    for case in 1:8 999999:8 words:3; do
        echo "${case%:*}" >last
        run "-${case#*:}" etcd-ctl watch c --resume-file last -- true
        holds last "${case%:*}"
    done
    run -1 etcd-ctl watch c --resume-file no/such/directory -- true
}

@test "defrag --min-free-percent: skips a member that has little to gain" {
    run -0 etcd-ctl defrag --min-free-percent 100
    assert_output --regexp '^Skipped etcd member.* [0-9]+% of its store is free$'
    for i in 1 2 3 4; do head -c 1000000 /dev/zero | etcd-ctl put "junk/$i"; done
    etcd-ctl del "" --prefix
    etcd-ctl compaction --physical "$(revision)"
    defragments() { etcd-ctl defrag --min-free-percent 30 | grep -q Finished; }
    eventually defragments
    run -128 etcd-ctl defrag --min-free-percent 101
}
