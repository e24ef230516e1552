#!/usr/bin/env bats
# Commands that are easy to get wrong give the right result, or a warning.
# shellcheck disable=SC2016,SC2154  # quoted commands are for another shell; `run` sets stderr
load helper

@test "--prefix-map: refuses an unmapped key and a second =, which can be escaped" {
    echo '{"key":"/env=prod/k","value":"v"}' >input
    run -3 etcd-ctl import --dry-run --prefix-map prod/=test/ <input
    assert_line --partial 'key "/env=prod/k": no --prefix-map matches'
    run -128 etcd-ctl import --prefix-map /env=prod/=/env=test/ <input
    assert_line --partial 'has more than one ='
    run -3 etcd-ctl import --prefix-map prod/=test/ <input
    run -128 etcd-ctl import --keep-unmapped <input
    run -0 etcd-ctl import --prefix-map '/env\=prod/=/env\=test/' <input
    assert_output 1
    assert_equal "$(pairs /env)" /env=test/k=v
    run -0 etcd-ctl import --dry-run --prefix-map 'a\=b' <<<'{"key":"a\\k","value":""}'
    assert_line bk
}

@test "lock: --stdin passes the input on, and --try does not wait" {
    assert_equal "$(etcd-ctl lock L --ttl 600 -- cat <<<input)" ""
    assert_equal "$(etcd-ctl lock L --ttl 600 --try --stdin -- cat <<<input)" input
    run -9 etcd-ctl lock L --ttl 600 -- etcd-ctl lock L --ttl 600 --try -- touch ran
    [ ! -e ran ]
    assert_equal "$(pairs L/)" ""
}

@test "rollback: keeps its own lock, and does not bring back an earlier holder" {
    lease=$(grant)
    etcd-ctl put "undo/lock/$(printf %x "0x$lease")" '' --lease "$lease"
    before=$(revision)
    etcd-ctl del undo/lock/ --prefix
    fill undo/new=1
    run -0 etcd-ctl lock undo/lock --ttl 600 -- etcd-ctl rollback --prefix undo/ --rev "$before"
    assert_output "- undo/new"
}

@test "get: --sort-by comes before --limit, and --count-only prints a number" {
    fill q/z=oldest
    fill q/a=1 q/b=1
    for stream in false true; do
        run -0 etcd-ctl get q/ --prefix --sort-by CREATE --limit 1 --stream=$stream
        assert_output $'q/z\noldest'
        run -0 etcd-ctl get q/ --prefix --sort-by CREATE --stream=$stream
        assert_line --index 0 q/z
    done
    assert_equal "$(etcd-ctl get q/ --prefix --count-only)" 3
}

@test "make-mirror: --rev keeps the prefix" {
    fill name=unrelated
    fill from/name=v
    etcd-ctl make-mirror "$ENDPOINT" --prefix from/ --rev "$(revision)" --once
    assert_equal "$(pairs name) $(field from/name V)" "name=unrelated 2"
}

@test "make-mirror: a checkpoint of a mirror that removed the prefix continues only without it" {
    fill source/first=1
    mirror=(etcd-ctl make-mirror "$ENDPOINT" --prefix source/ --rev "$(revision)" --once
        --checkpoint-file saved)
    "${mirror[@]}" --no-dest-prefix
    fill source/second=2
    run -1 "${mirror[@]}"
    assert_output --partial "other clusters or prefixes"
    "${mirror[@]}" --no-dest-prefix
    assert_equal "$(field first V) $(pairs second) $(field source/second V)" "1 second=2 1"
}

@test "del: warns when it deletes all keys" {
    run -0 --separate-stderr etcd-ctl del --prefix ""
    assert_equal "$stderr" "Warning: the key is empty, so this deletes all keys"
    run -0 etcd-ctl txn <<<$'\ndel --prefix ""\n\n'
    assert_line --partial "deletes all keys"
}

@test "watch and elect --listen end when their reader has gone" {
    fill seen/1=v
    for command in "watch seen/1 --rev 1" "elect --listen seen"; do
        run -141 bash -o pipefail -c \
            "timeout 60 env --default-signal=PIPE etcd-ctl $command | head -1"
    done
    bash -o pipefail -c "etcd-ctl watch seen/1 --rev 1 --count 1 | head -1"
}

@test "import: a --batch above the server's limit still makes large transactions" {
    before=$(revision)
    run -0 etcd-ctl import --escape --batch 1000 < <(seq -f $'batch/%g\tv' 20000)
    assert_output 20000
    (($(revision) - before < 500))
}

@test "--endpoints wins over its variable, with a warning" {
    run -0 env ETCDCTL_ENDPOINTS=unix:none etcd-ctl --endpoints "$ENDPOINT" get none
    assert_output "Warning: --endpoints overrides ETCDCTL_ENDPOINTS"
}

@test "diff: takes unsorted lines from a file or a pipe" {
    fill d/a=1 d/b=1 d/c=1
    { echo '{"key":"d/a","value":"replaced"}'; etcd-ctl export d/ | tac; } >unsorted
    etcd-ctl diff unsorted "$ENDPOINT" --prefix d/
    fill d/b=1
    run -1 etcd-ctl diff - "$ENDPOINT" --prefix d/ < <(cat unsorted)
    assert_output "! d/b"
}

@test "txn: a missing last empty line is named" {
    run -3 etcd-ctl txn <<<$'\nput k v\n'
    assert_output --partial "lacks its last empty line"
}
