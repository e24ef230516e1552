# etcd-ctl: many keys from a pipe, and answers that pipes can take apart.
load ../../../lib/helper

setup_file() { start_member "$BATS_FILE_TMPDIR"; }
teardown_file() { stop_member; }
setup() { ctl del "" --prefix >/dev/null; }

put0() { printf "$@" | ctl put --null; }

@test "put --null: any bytes, and the number of pairs on stdout" {
    run put0 'a\0b\0c\nd\0e\n\xff\0empty\0\0'
    assert_success
    assert_output 3
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get '' --prefix -0 | od -An -c | tr -d ' \n'"
    assert_output 'a\0b\0c\nd\0e\n377\0empty\0\0'
}

@test "get -0 into put --null, get -w jsonl into put --jsonl: the same store" {
    put0 'a\0b\0\xff\x01\0\xfe\n\0"<\0\\\t\0e\0\0'
    local before form
    before=$(ctl get "" --prefix -w jsonl | sed 's/,"create_.*//' | sha256sum)
    for form in "-0 --null" "-wjsonl --jsonl"; do
        ctl get "" --prefix ${form% *} >"$BATS_TEST_TMPDIR/all"
        ctl del "" --prefix
        ctl put ${form#* } <"$BATS_TEST_TMPDIR/all"
        run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get '' --prefix -w jsonl | sed 's/,\"create_.*//' | sha256sum"
        assert_output "$before"
    done
}

@test "put --jsonl keeps leases, --no-leases and --lease do not" {
    local id other
    id=$(ctl lease grant 1000 | cut -d' ' -f2)
    other=$(ctl lease grant 1000 | cut -d' ' -f2)
    ctl put --lease="$id" leased v
    ctl get leased -w jsonl >"$BATS_TEST_TMPDIR/one"
    ctl put --jsonl <"$BATS_TEST_TMPDIR/one"
    run ctl get leased -w jsonl
    assert_output --partial "\"lease\":\"$(printf %x "0x$id")\""
    ctl put --jsonl --lease="$other" <"$BATS_TEST_TMPDIR/one"
    run ctl get leased -w jsonl
    assert_output --partial "\"lease\":\"$(printf %x "0x$other")\""
    ctl put --jsonl --no-leases <"$BATS_TEST_TMPDIR/one"
    run ctl get leased -w jsonl
    refute_output --partial lease\"
    ctl lease revoke "$id"
    run ctl put --jsonl <"$BATS_TEST_TMPDIR/one"
    assert_failure 1
    assert_output --partial "Error: line 1: etcdserver: requested lease not found"
}

@test "put: of a key given twice the later one counts, in every batch" {
    for batch in 1 7 100; do
        seq 250 | awk '{ print "k" $1 % 5; print }' | tr '\n' '\0' |
            ctl put --null --batch="$batch"
        run ctl get k --prefix --print-value-only
        assert_output $'250\n246\n247\n248\n249'
    done
}

@test "a bad line is named, what comes before it is written, --skip goes on behind" {
    printf '{"key":"a","value":"1"}\n\n{"key":"b"}\n{"key":"c","value":"3"}\n' >"$BATS_TEST_TMPDIR/in"
    run --separate-stderr ctl put --jsonl <"$BATS_TEST_TMPDIR/in"
    assert_failure 3
    assert_output ""
    assert_equal "${stderr_lines[0]}" "1 key was written, including all before line 3; continue with --skip 2"
    assert_equal "${stderr_lines[1]}" 'Error: line 3: no "value"'
    assert_equal "$(ctl get '' --prefix --escape)" $'a\t1'
    run ctl put --jsonl --skip=3 <"$BATS_TEST_TMPDIR/in"
    assert_output 1
    assert_equal "$(ctl get '' --prefix --escape)" $'a\t1\nc\t3'
}

@test "a line that the server refuses is named, out of a whole batch" {
    for i in 1 2 3 4 5; do echo "{\"key\":\"k$i\",\"value\":\"v\"}"; done >"$BATS_TEST_TMPDIR/in"
    sed -i 's/"k4"/""/' "$BATS_TEST_TMPDIR/in"
    run --separate-stderr ctl put --jsonl <"$BATS_TEST_TMPDIR/in"
    assert_failure 1
    assert_equal "${stderr_lines[0]}" "3 keys were written, including all before line 4; continue with --skip 3"
    assert_equal "${stderr_lines[1]}" "Error: line 4: etcdserver: key is not provided"
    run ctl get k --prefix --count-only -w fields
    assert_line '"Count" : 3'
}

@test "a batch above the server's limit is sent in smaller ones" {
    seq 1000 | awk '{ print "b/" $1; print }' | tr '\n' '\0' | ctl put --null --batch=1000
    run ctl get b/ --prefix --count-only -w fields
    assert_line '"Count" : 1000'
}

@test "values of a MiB go alone" {
    for i in 1 2 3; do printf 'big%d\0' $i; head -c 1000000 /dev/zero | tr '\0' x; printf '\0'; done | ctl put --null
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get big3 --raw | wc -c"
    assert_output 1000000
}

@test "cut input is no data" {
    run put0 'a\0b\0c\0d'
    assert_failure 3
    assert_output --partial "Error: pair 2: is not terminated by NUL"
    run ctl get "" --prefix --keys-only
    assert_output $'a'
    run ctl put --jsonl < <(printf '{"key":"a","value":"1')
    assert_failure 3
    assert_output --partial "Error: line 1: invalid JSON"
}

@test "del --null and --jsonl: what get printed goes; the number on stdout" {
    put0 'a\0001\0b\0002\0c\0003\0'
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get a c --keys-only -0 | '$BIN/etcd-ctl' --endpoints=$ENDPOINT del --null"
    assert_output 2
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get '' --prefix -w jsonl | '$BIN/etcd-ctl' --endpoints=$ENDPOINT del --jsonl -w json"
    assert_output --regexp '^\{"deleted":1,"revision":[0-9]+\}$'
    run ctl get "" --prefix
    assert_output ""
}

@test "del --prev-kv -w jsonl can be put again" {
    put0 'a\0001\0b\0002\0'
    ctl del "" --prefix --prev-kv -w jsonl >"$BATS_TEST_TMPDIR/undo"
    run ctl put --jsonl <"$BATS_TEST_TMPDIR/undo"
    assert_output 2
    assert_equal "$(ctl get '' --prefix --escape)" $'a\t1\nb\t2'
}

@test "bulk: flags and arguments that do not go with it" {
    run ctl put --null --jsonl </dev/null
    assert_failure 128
    run ctl put --null key </dev/null
    assert_failure 128
    run ctl put --jsonl --prev-kv </dev/null
    assert_failure 128
    run ctl del --null --prefix </dev/null
    assert_failure 128
    run ctl put --null --batch=0 </dev/null
    assert_failure 128
    run ctl put --null --skip=-1 </dev/null
    assert_failure 128
    run ctl put --null --lease=xyz </dev/null
    assert_failure 128
    run ctl put --null -w protobuf </dev/null
    assert_failure 4
    run ctl put --null </dev/null
    assert_success
    assert_output 0
}

@test "bulk: without a server it fails at the first record, and names no position" {
    run --separate-stderr "$BIN/etcd-ctl" --endpoints=127.0.0.1:1 --command-timeout=100ms put --null < <(printf 'a\0b\0')
    assert_failure 1
    [[ $stderr != *"keys were written"* ]]
    assert_equal "${stderr_lines[-1]}" "Error: pair 1: context deadline exceeded"
}

@test "get --raw: the value and nothing else; 6 when there is no such key" {
    put0 'bin\0\x01\n\n\0'
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get bin --raw | od -An -c | tr -d ' \n'"
    assert_output '001\n\n'
    run ctl get nothing --raw
    assert_failure 6
    assert_output "Error: key not found"
    run ctl get bin --raw --prefix
    assert_failure 128
    run ctl get bin --raw -w json
    assert_failure 128
    run ctl get bin --raw -0
    assert_failure 128
}

@test "get --must-exist: 6 when nothing is found, in every format" {
    ctl put there v
    ctl get there --must-exist --count-only -w fields
    run ctl get there --must-exist
    assert_success
    for format in simple json fields jsonl; do
        run ctl get th3re --prefix --must-exist -w $format
        assert_failure 6
        assert_line "Error: key not found"
    done
}

@test "watch with a command: the event's variables replace inherited ones, and one too long is unset" {
    local rev
    rev=$(ctl put told small -w jsonl | tr -dc 0-9)
    head -c 200000 /dev/zero | tr '\0' v | ctl put told
    ETCD_WATCH_VALUE=inherited run ctl watch told --rev="$rev" -- printenv ETCD_WATCH_VALUE
    assert_failure 1
    assert_line '"small"'
    refute_line inherited
    assert_line --partial "ETCD_WATCH_VALUE is too large for the environment"
}

@test "watch -w jsonl: a line an event" {
    ctl put w old
    "$BIN/etcd-ctl" --endpoints="$ENDPOINT" watch w -w jsonl --prev-kv --rev="$(ctl put w new -w jsonl | tr -dc 0-9)" \
        >"$BATS_TEST_TMPDIR/out" 3>&- &
    local pid=$!
    eventually test -s "$BATS_TEST_TMPDIR/out"
    kill "$pid"
    run cat "$BATS_TEST_TMPDIR/out"
    assert_output --regexp '^\{"type":"PUT","key":"w","value":"new",.*"prev":\{"key":"w","value":"old",.*\}\}$'
}

@test "export into import: a prefix at a revision, JSON lines or zero bytes" {
    local revision
    put0 'p/a\0001\0p/\xff\0\xfe\0q\0x\0'
    revision=$(ctl put p/a 2 -w jsonl | tr -dc 0-9)
    run ctl export p/ --rev=$((revision - 1))
    assert_line --index 0 --partial '{"key":"p/a","value":"1",'
    assert_equal "${#lines[@]}" 2
    ctl export p/ --rev=$((revision - 1)) >"$BATS_TEST_TMPDIR/lines"
    ctl export -0 >"$BATS_TEST_TMPDIR/zeros"
    ctl del "" --prefix
    run ctl import <"$BATS_TEST_TMPDIR/lines"
    assert_output 2
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get '' --prefix --escape"
    assert_output $'p/a\t1\np/\\xff\t\\xfe'
    run ctl import --null <"$BATS_TEST_TMPDIR/zeros"
    assert_output 3
    run ctl get p/a --raw
    assert_output 2
    run ctl export a b
    assert_failure 128
    run ctl import one two </dev/null
    assert_failure 128
}

@test "import takes a file, and a format has the same spellings in import, put and del" {
    cd "$BATS_TEST_TMPDIR"
    echo '{"key":"a","value":"1"}' >lines
    printf 'b\0002\0' >zeros
    echo C=3 >vars
    for words in "import lines" "import --jsonl lines" "import -0 zeros" "import --env vars"; do
        assert_equal "$(ctl $words </dev/null)" 1
    done
    assert_equal "$(ctl import - <lines) $(ctl import <(cat lines) </dev/null)" "1 1"
    assert_equal "$(ctl get '' --prefix --escape)" $'C\t3\na\t1\nb\t2'
    for flag in -0 --null; do
        assert_equal "$(ctl import $flag <zeros) $(ctl put $flag <zeros)" "1 1"
        assert_equal "$(printf 'b\0' | ctl del $flag)" 1
    done
    run -1 ctl import missing
    assert_output "Error: missing: no such file or directory"
    run -128 ctl import .
    assert_output --partial "use \`--dir\`"
    run -128 ctl import lines --dir .
    run -128 ctl import lines --jsonl -0
}

@test "--escape keeps a byte order mark that begins the first key" {
    mark=$'\xef\xbb\xbf'
    ctl put k plain
    ctl put "${mark}k" marked
    ctl get "$mark" --prefix --escape | ctl put --escape
    ctl get "$mark" --prefix --keys-only --escape | ctl del --escape
    assert_equal "$(ctl get '' --prefix --escape)" $'k\tplain'
}

@test "-w jsonl: leases, members, alarms and endpoints are lines that filters can take apart" {
    local lease
    lease=$(ctl lease grant 60 -w jsonl | sed 's/.*"lease":"\([0-9a-f]*\)".*/\1/')
    ctl put leased v --lease="$lease"
    run ctl lease list -w jsonl
    assert_line "{\"lease\":\"$lease\"}"
    run ctl lease timetolive "$lease" --keys -w jsonl
    assert_output --regexp "^\\{\"lease\":\"$lease\",\"ttl\":[0-9]+,\"granted_ttl\":60,\"keys\":\\[\"leased\"\\]\\}$"
    run ctl lease keep-alive --once "$lease" -w jsonl
    assert_output "{\"lease\":\"$lease\",\"ttl\":60}"
    run ctl lease revoke "$lease" -w jsonl
    assert_output "{\"lease\":\"$lease\",\"revoked\":true}"
    run ctl member list -w jsonl
    assert_output --partial '"started":true,"name":"'
    run ctl alarm list -w jsonl
    assert_success
    assert_output ""
    for what in health status hashkv; do
        run ctl endpoint $what -w jsonl
        assert_success
        assert_output --regexp "^\\{\"endpoint\":\"[^\"]*$ENDPOINT\",.*\\}$"
    done
}

@test "-0 refuses what holds a zero byte itself, and leaves the last pair open" {
    printf '{"key":"a","value":"1"}\n{"key":"b","value_b64":"eAB5"}\n{"key":"c","value":"3"}\n' | ctl import
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT export -0 2>'$BATS_TEST_TMPDIR/words' | od -An -c | tr -d ' \n'; echo; cat '$BATS_TEST_TMPDIR/words'"
    assert_line --index 0 incomplete
    assert_line --index 1 'Error: the value of "b" contains NUL, which --null uses as the terminator: use -w jsonl'
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT export -0 >'$BATS_TEST_TMPDIR/pairs'"
    assert_failure 1
    printf 'a\0%s' 1 | cmp - "$BATS_TEST_TMPDIR/pairs"
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get '' --prefix --keys-only -0 | od -An -c | tr -d ' \n'"
    assert_output 'a\0b\0c\0'
    run bash -c "'$BIN/etcd-ctl' --endpoints=$ENDPOINT get b --raw | od -An -c | tr -d ' \n'"
    assert_output 'x\0y'
}

@test "get --count-only -w jsonl is a line" {
    put0 'a\0x\0b\0y\0'
    run ctl get "" --prefix --count-only -w jsonl
    assert_success
    assert_output --regexp '^\{"count":2,"revision":[0-9]+\}$'
}

@test "a producer that pauses: what it gave is written meanwhile" {
    produce() {
        echo '{"key":"first","value":"1"}'
        # Ends by itself when the key does not come.
        timeout 60 bash -c "$(declare -f ctl); until ctl get first --must-exist >/dev/null 2>&1; do sleep 0.05; done" || exit 1
        echo '{"key":"second","value":"2"}'
    }
    run bash -c "$(declare -f produce ctl); export BIN='$BIN' ENDPOINT='$ENDPOINT'; produce | timeout 120 '$BIN/etcd-ctl' --endpoints=$ENDPOINT import"
    assert_success
    assert_output 2
}

@test "a server that is not there is waited for once, not by each batch" {
    run bash -c "printf 'k%d\\0v\\0' {1..100} | timeout 60 '$BIN/etcd-ctl' --endpoints=127.0.0.1:1 --command-timeout=1s put --null --batch=1"
    assert_failure 1
    assert_output --partial "pair 1: context deadline exceeded"
}
