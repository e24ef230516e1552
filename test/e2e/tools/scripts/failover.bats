#!/usr/bin/env bats
# The commands that loop or wait, on three members whose leader is killed.
# shellcheck disable=SC2016  # quoted commands are for another shell
load helper

setup_file() { export ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s; }
teardown_file() { :; }

start_one() {
    background "${SERVER_PROGRAM:-etcd-server}" --name "m$1" --log-level error \
        --heartbeat-interval 50 --election-timeout 500 \
        --listen-client-urls "${CLIENTS[$1]}" --advertise-client-urls "${CLIENTS[$1]}" \
        --listen-peer-urls "${PEERS[$1]}" --initial-advertise-peer-urls "${PEERS[$1]}" \
        --initial-cluster "m0=${PEERS[0]},m1=${PEERS[1]},m2=${PEERS[2]}"
    MEMBERS[$1]=$PID
}

start_cluster() {
    for i in 0 1 2; do
        CLIENTS[i]=http://127.0.0.1:$(free_port) PEERS[i]=http://127.0.0.1:$(free_port)
    done
    for i in 0 1 2; do start_one "$i"; done
    export ETCDCTL_ENDPOINTS=${CLIENTS[0]},${CLIENTS[1]},${CLIENTS[2]}
    eventually fill ready=1
}

kill_leader() {
    for i in 0 1 2; do
        [ "$(ENDPOINT=${CLIENTS[i]#http://} metric etcd_server_is_leader)" = 1 ] || continue
        kill -KILL "${MEMBERS[i]}"
        return
    done
    return 1
}

has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }

@test "failover: update loses and repeats nothing, and wait and register carry on" {
    start_cluster
    background etcd-ctl register svc up --ttl 600 -- etcd-ctl wait finished
    service=$PID
    etcd-ctl wait svc --wait-timeout 60s
    touch acknowledged
    for name in a b c; do
        background bash -c 'until [ -e enough ]; do
            etcd-ctl update list -- sh -c "cat; echo $0$((++n))" && echo "$0$n" >>acknowledged
        done; true' "$name"
    done
    eventually has_lines acknowledged 5
    eventually kill_leader
    eventually has_lines acknowledged $(($(wc -l <acknowledged) + 8))
    touch enough
    wait "${STARTED[@]: -3}"
    eventually etcd-ctl get list --raw >list
    assert_equal "$(sort list | uniq -d)" ""
    assert_equal "$(sort acknowledged | comm -23 - <(sort list))" ""

    eventually etcd-ctl del svc
    etcd-ctl wait svc --wait-timeout 60s
    eventually fill finished=1
    ends_with 0 "$service"
    etcd-ctl wait svc --absent --wait-timeout 60s
}

# bats test_tags=long
@test "failover: a sync that is cut short deletes nothing, and a second run finishes it" {
    start_cluster
    eventually fill p/old=1
    seq -f K%g=1 20000 >input
    background sh -c 'etcd-ctl import --env --prefix p/ --sync --batch 2 <input'
    etcd-ctl wait p/K1 --wait-timeout 60s
    eventually kill_leader
    wait "$PID" || etcd-ctl wait p/old --wait-timeout 60s
    eventually sh -c 'etcd-ctl import --env --prefix p/ --sync <input'
    assert_equal "$(etcd-ctl get p/ --prefix --count-only) $(pairs p/old)" "20000 "
}

has_other_lease() { [[ $(field svc l) =~ .+ && ${BASH_REMATCH[0]} != "$1" ]]; }

# bats test_tags=long
@test "failover: register outlives an outage that is longer than its TTL" {
    start_cluster
    background sh -c 'exec etcd-ctl register svc up --ttl 3 -- etcd-ctl wait finished 2>log'
    service=$PID
    etcd-ctl wait svc --wait-timeout 60s
    lease=$(field svc l)
    kill -KILL "${MEMBERS[@]}"
    eventually grep -q "the lease was lost" log
    for i in 0 1 2; do start_one "$i"; done
    eventually has_other_lease "$lease"
    eventually fill finished=1
    ends_with 0 "$service"
}
