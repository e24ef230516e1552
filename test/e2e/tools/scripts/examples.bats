#!/usr/bin/env bats
# Whole scripts of the kind that operators write, from the directory examples.
# shellcheck disable=SC2016  # quoted commands are for another shell
load helper

EXAMPLES=$BATS_TEST_DIRNAME/examples

@test "backup rotation: keeps the newest, and removes nothing when the cluster is down" {
    mkdir backups
    for day in 1 2 3 4; do
        fill "day=$day"
        "$EXAMPLES/backup" backups 2
    done
    run -2 env ETCDCTL_ENDPOINTS="127.0.0.1:$(free_port)" ETCDCTL_COMMAND_TIMEOUT=50ms \
        "$EXAMPLES/backup" backups 0
    kept=$(for file in backups/*; do etcd-utl get "$file" day --print-value-only; done)
    assert_equal "$kept" $'3\n4'
}

@test "leader-elected cron job: runs once on three machines, and again after a failure" {
    for _ in 1 2 3; do
        background "$EXAMPLES/cron-once" report monday sh -c 'echo monday >>runs'
    done
    for pid in "${STARTED[@]}"; do wait "$pid"; done
    STARTED=()
    run -3 "$EXAMPLES/cron-once" report tuesday sh -c 'exit 3'
    "$EXAMPLES/cron-once" report tuesday sh -c 'echo tuesday >>runs'
    assert_equal "$(cat runs)" $'monday\ntuesday'
    assert_equal "$(pairs /cron/)" /cron/done/report=tuesday
}

@test "service discovery: follows registrations and leases, across a restart and a compaction" {
    lease=$(grant)
    etcd-ctl put /web/1 a:80 --lease "$lease"
    background "$EXAMPLES/discover" /web/ upstreams
    eventually holds upstreams "server a:80;"
    fill /web/2=b:80
    eventually holds upstreams.rev "$(revision)"
    holds upstreams $'server a:80;\nserver b:80;'

    stop "$PID"
    etcd-ctl lease revoke "$lease"
    background "$EXAMPLES/discover" /web/ upstreams
    eventually holds upstreams.rev "$(revision)"
    holds upstreams "server b:80;"

    stop "$PID"
    fill /web/2=c:80
    fill other=1
    etcd-ctl compaction "$(revision)"
    background "$EXAMPLES/discover" /web/ upstreams
    eventually holds upstreams "server c:80;"
}
