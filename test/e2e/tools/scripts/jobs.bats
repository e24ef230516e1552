#!/usr/bin/env bats
# Conditions, put --ttl, update, register, wait, ls and the completion of keys.
# shellcheck disable=SC2016,SC2154  # quoted commands are for another shell; `run` sets stderr
load helper

@test "put and del: a condition that does not hold changes nothing, and exits with 9" {
    run -9 etcd-ctl put c/k 0 --if-value ''
    run -0 etcd-ctl put c/k 1 --if-absent
    assert_output OK
    rev=$(field c/k m)
    for condition in --if-absent --if-value= --if-mod-rev=0; do
        run -9 etcd-ctl put c/k 2 "$condition"
        assert_output --partial 'key "c/k"'
    done
    run -0 etcd-ctl put c/k 2 --if-mod-rev "$rev" --prev-kv
    assert_output $'OK\nc/k\n1'
    run -9 etcd-ctl del c/k --if-mod-rev "$rev" --if-value 2
    run -9 etcd-ctl del c/k --if-value 1
    run -0 etcd-ctl del c/k --if-value 2
    assert_output 1
}

@test "a flag that cannot be obeyed is refused, not ignored" {
    while read -ra words; do
        run -128 etcd-ctl "${words[@]}" </dev/null
    done <<'END'
put k v --if-unchanged
put k v --if-absent --if-value=1
put --jsonl --if-value=1
put k v --ttl=0
put k v --ttl=5 --lease=1
del k --prefix --if-value=1
del k --expect=1 --if-mod-rev=1
del --lines --if-unchanged
update k cat
register k -- sleep 1
wait k --absent --value=1
END
}

@test "--if-unchanged: conflicts are listed, and the other keys are changed" {
    fill u/a=1 u/b=1 u/c=1
    etcd-ctl get u/ --prefix -w jsonl | sed 's/"1"/"2"/' >edited
    fill u/b=theirs
    echo '{"key":"u/d","value":"2","mod_revision":0}' >>edited
    echo '{"key":"u/d","value":"again","mod_revision":0}' >>edited
    run -9 --separate-stderr etcd-ctl put --jsonl --if-unchanged <edited
    assert_output 3
    assert_equal "${stderr_lines[*]:0:2}" "conflict: u/b conflict: u/d"
    assert_equal "$(pairs u/)" "u/a=2 u/b=theirs u/c=2 u/d=2"
    run -9 etcd-ctl put --jsonl --if-absent <edited
    run -3 etcd-ctl del --jsonl --if-unchanged <<<'{"key":"u/a","mod_revision":null}'

    etcd-ctl get u/ --prefix -w json >listed
    fill u/c=theirs
    run -9 --separate-stderr etcd-ctl del --jsonl --if-unchanged <listed
    assert_equal "$output ${stderr_lines[0]}" "3 conflict: u/c"
    assert_equal "$(pairs u/)" u/c=theirs
}

@test "--if-unchanged: of concurrent pipes, exactly one changes each key" {
    fill race/{1..300}=0
    etcd-ctl export race/ >listed
    for batch in 7 100 1000; do
        background sh -c "etcd-ctl put --jsonl --if-unchanged --batch $batch <listed >>n 2>>lost"
    done
    wait "${STARTED[@]}" || true
    assert_equal "$(($(paste -sd+ n))) $(grep -c ^conflict: lost)" "300 600"
    assert_equal "$(etcd-ctl get race/ --prefix --format %V | sort -u)" 2
}

@test "put --ttl: attaches a lease, and leaves none after a false condition" {
    etcd-ctl put t/a v --ttl 600
    run -0 etcd-ctl lease timetolive "$(field t/a l)"
    assert_output --partial "TTL(600s)"
    leases=$(etcd-ctl lease list | sort)
    run -9 etcd-ctl put t/a v --ttl 600 --if-absent
    assert_equal "$(etcd-ctl lease list | sort)" "$leases"
    printf 't/b\tv\nt/c\tv\n' | etcd-ctl put --escape --ttl 600
    etcd-ctl lease revoke "$(field t/b l)"
    assert_equal "$(pairs t/)" t/a=v
}

# bats test_tags=long
@test "put --ttl: the key expires" {
    etcd-ctl put brief v --ttl 2
    etcd-ctl wait brief --absent --wait-timeout 60s
}

@test "update: concurrent increments all count" {
    export -f increment
    for _ in 1 2 3 4; do background bash -ec 'for _ in 1 2 3 4; do increment n; done'; done
    for pid in "${STARTED[@]}"; do ends_with 0 "$pid"; done
    assert_equal "$(etcd-ctl get n --escape)" $'n\t16'
}

@test "update: runs again after a conflict, and keeps the lease and every byte" {
    { seq 100000; printf '\0\377\n\n'; } >value
    fill big=first
    lease=$(grant)
    etcd-ctl update big -- sh -c "cat; ! mkdir ran || etcd-ctl put big --lease $lease <value"
    etcd-ctl get big --raw | cmp - value
    assert_equal "$(field big 'V %l')" "3 $(printf %x "0x$lease")"
    run -9 etcd-ctl update big --max-tries 2 -- etcd-ctl put big theirs
    assert_equal "$(field big 'V %v')" "5 theirs"
}

@test "update: a command that fails or prints nothing writes nothing" {
    fill kept=1
    run -9 etcd-ctl update kept -- sh -c 'echo 2 | tee -a runs; exit 9'
    holds runs 2
    run -143 etcd-ctl update kept -- sh -c 'echo 2; kill $$'
    run -1 etcd-ctl update kept -- ./missing
    run -1 etcd-ctl update kept -- true
    run -6 etcd-ctl update kept/not --must-exist -- echo 1
    assert_equal "$(pairs kept)" kept=1
    etcd-ctl update kept --allow-empty -- true
    assert_equal "$(pairs kept)" kept=
}

@test "register: the key lasts as long as the command, whose input and exit code pass" {
    run -7 etcd-ctl register r/a up --ttl 600 -- sh -c 'cat; etcd-ctl get r/a; exit 7' <<<input
    assert_output $'input\nr/a\nup'
    run -1 etcd-ctl register r/a up --ttl 600 -- ./missing
    assert_equal "$(pairs r/)" ""
    etcd-ctl register r/a up --ttl 600 -- etcd-ctl put r/a successor
    assert_equal "$(pairs r/)" r/a=successor
    run -1 unreachable register r/a up -- touch ran
    [ ! -e ran ]
}

@test "register: puts the key again after each loss, and passes signals on" {
    background etcd-ctl register svc up --ttl 600 -- \
        sh -c 'trap "echo usr1 >state" USR1; sleep 600 & echo up >state; wait; wait'
    eventually holds state up
    for _ in 1 2; do
        etcd-ctl lease revoke "$(field svc l)"
        etcd-ctl wait svc --value up --wait-timeout 60s
    done
    etcd-ctl del svc
    etcd-ctl wait svc --wait-timeout 60s
    kill -USR1 "$PID"
    eventually holds state usr1
    kill "$PID"
    ends_with 143
    assert_equal "$(pairs svc)" ""
}

@test "register: a put without a lease is reported and stays, and nobody need read that" {
    background sh -c 'exec etcd-ctl register taken up --ttl 600 -- sleep 600 2>log'
    etcd-ctl wait taken --wait-timeout 60s
    fill taken=theirs
    eventually grep -q "without a lease" log
    stop "$PID"
    assert_equal "$(pairs taken)" taken=theirs

    mkfifo pipe
    background sh -c 'exec etcd-ctl register deaf up --ttl 600 -- sleep 600 2>pipe'
    : <pipe
    etcd-ctl wait deaf --wait-timeout 60s
    etcd-ctl lease revoke "$(field deaf l)"
    etcd-ctl wait deaf --wait-timeout 60s
}

@test "update: the counter of the help counts beyond 32 bits" {
    fill /counter=4294967296
    eval "$(etcd-ctl update --help | grep 'update /counter')"
    assert_equal "$(field /counter v)" 4294967297
}

@test "register: passes on the less common signals too" {
    for name in WINCH ALRM PWR; do
        run -5 etcd-ctl register svc up --ttl 600 -- \
            sh -c 'sleep 60 & trap "kill -KILL $!; exit 5" "$0"; kill -s "$0" $PPID; wait' "$name"
    done
    assert_equal "$(pairs svc)" ""
}

@test "wait: returns at once if the state holds, and exits with 9 at the timeout" {
    etcd-ctl wait w --absent
    run -9 etcd-ctl wait w --wait-timeout 100ms
    fill w=1
    run -0 etcd-ctl wait w --value 1
    assert_output ""
    run -9 etcd-ctl wait w --value '' --wait-timeout 100ms
    run -9 unreachable wait w --absent --wait-timeout 100ms
    assert_output --partial "the cluster did not respond"
    run -9 unreachable wait w --user name:secret --wait-timeout 100ms
}

@test "wait: sees a state that lasted for one revision, and a signal is not a success" {
    fill state=0
    eventually watchers 0
    for goal in --value=1 --absent --value=never; do
        background etcd-ctl wait state "$goal" --wait-timeout 120s
    done
    eventually watchers 3
    kill -STOP "${STARTED[@]}"
    fill state=1
    etcd-ctl del state
    fill state=0
    kill -CONT "${STARTED[@]}"
    ends_with 0 "${STARTED[0]}"
    ends_with 0 "${STARTED[1]}"
    kill "$PID"
    ends_with 143
}

@test "ls: prints full names one level down" {
    fill /l/= /l/a= /l/a.b= /l/a/{1..40}/x= /l/a0= '/l/n\nl=' '/l/\xff/\xff=' /l//x= /list=
    run -0 etcd-ctl ls /l/
    assert_equal "${lines[*]}" '/l// /l/a /l/a.b /l/a/ /l/a0 /l/n\nl /l/\xff/'
    etcd-ctl ls /l/n -0 | cmp - <(printf '/l/n\nl\0')
    run -0 etcd-ctl ls /l -w jsonl
    assert_output $'{"key":"/l/","dir":true}\n{"key":"/list","dir":false}'
    run -0 etcd-ctl ls
    assert_line /
    run -6 etcd-ctl --strict-exit ls /l/ --rev 1
}

@test "ls: does not fetch what is inside directories" {
    fill wide/{a,a.,ab,'b\xff','b\xff\xff','\xff'}/{1..1100}= wide/{a0,b}=
    before=$(metric etcd_network_client_grpc_sent_bytes_total)
    run -0 etcd-ctl ls wide/
    assert_equal "${lines[*]}" "$(echo wide/{a./,a/,a0,ab/,b,'b\xff/','b\xff\xff/','\xff/'})"
    sent=$(($(metric etcd_network_client_grpc_sent_bytes_total) - before))
    ((sent > 0 && sent < 10000))
}

# Prints the options that bash's completion of the line $1 sets, and its candidates.
offers() {
    bash -c 'compopt() { echo "$2"; }; source <(etcd-ctl completion bash)
        COMP_LINE=$1 COMP_POINT=${#1}; _etcd_ctl_complete; echo "${COMPREPLY[@]}"' - "$1"
}

@test "completion: offers keys, but none that a shell would interpret" {
    fill /tab/dir/x= /tab/host:80= '/tab/$(id)=' '/tab/a;b=' '/tab/a\nb='
    assert_equal "$(offers 'etcd-ctl get /tab/')" $'nospace\n/tab/dir/ /tab/host:80'
    assert_equal "$(offers 'etcd-ctl del --prefix /tab/host:')" 80
    assert_equal "$(offers 'etcd-ctl put key /tab/')" ""
    assert_equal "$(etcd-ctl __complete get --user no-password /tab/ <<<secret)" :4
    assert_equal "$(unreachable __complete get /tab/)" :4
    run -0 zsh -fc 'compdef() { }; compadd() { print $4 }; _describe() { print -r ${(P)3} }
        source <(etcd-ctl completion zsh); words=(etcd-ctl ls /tab/) CURRENT=3; _etcd_ctl'
    assert_output $'/tab/dir/\n/tab/host\\:80'
}

@test "completion: the value of --prefix is a key, not a file" {
    fill /pre/dir/x= /pre/key=
    for command in import rollback make-mirror diff; do
        assert_equal "$(etcd-ctl __complete "$command" --prefix /pre/ 2>/dev/null | xargs)" \
            "/pre/dir/ /pre/key :4"
    done
    assert_equal "$(offers 'etcd-ctl import --sync --prefix=/pre/k')" /pre/key
    assert_equal "$(unreachable __complete import --prefix /)" :4
    assert_equal "$(etcd-utl __complete export --prefix / 2>/dev/null)" :4
}

@test "a duration has the same spellings everywhere" {
    granted() { etcd-ctl lease timetolive "$1" -w json | jq '."granted-ttl"'; }
    for pair in 90:90 1h:3600 1d12h:129600 60500ms:61; do
        etcd-ctl put timed v --ttl "${pair%:*}"
        assert_equal "$(granted "$(field timed l)")" "${pair#*:}"
        assert_equal "$(etcd-ctl lease grant "${pair%:*}" -w jsonl | jq .ttl)" "${pair#*:}"
    done
    run -0 etcd-ctl lock timed --ttl 1h --wait-timeout 1d -- \
        etcd-ctl register timed/r v --ttl 2m -- etcd-ctl get timed/ --prefix --count-only
    assert_output 2
    run -9 etcd-ctl wait timed/never --wait-timeout 1
    assert_output --partial "within 1s"
    run -1 etcd-ctl backup backups --keep-for 7 # as seconds, that would delete them all
    for bad in 1x d 1d1 1d-1h 999999d; do run -1 etcd-ctl put timed v --ttl "$bad"; done
}

@test "update: the counter of the help counts, and does not evaluate its value" {
    example=$(etcd-ctl update --help | grep '^ *etcd-ctl update /counter')
    etcd-ctl del /counter
    eval "$example; $example"
    assert_equal "$(field /counter v)" 2
    etcd-ctl put /counter 'x[$(touch ran)]'
    mkdir bin
    ln -s "$(command -v bash)" bin/sh
    run ! env PATH="$PWD/bin:$PATH" bash -c "$example"
    [ ! -e ran ]
}

@test "abbreviations mean what they do upstream" {
    for pair in w:watch wa:watch u:user r:role; do
        run -0 etcd-ctl "${pair%:*}" --help
        assert_line --partial "  etcd-ctl ${pair#*:} ["
    done
}
