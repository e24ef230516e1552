# shellcheck shell=bash
# One member for each file. Tests find it through the environment, as scripts do.
load ../../../lib/helper

setup_file() {
    start_member "$BATS_FILE_TMPDIR"
    export ETCDCTL_ENDPOINTS=$ENDPOINT ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s
}

teardown_file() { stop_member; }

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    STARTED=()
}

teardown() {
    local pid
    for pid in "${STARTED[@]}"; do stop "$pid"; done
}

# Starts a command in a process group of its own, which ends with the test; sets PID.
background() {
    setsid "$@" 3>&- &
    PID=$!
    STARTED+=("$PID")
}

# Ends such a group.
stop() {
    kill -- "-$1" 2>/dev/null || kill "$1" 2>/dev/null || true
    wait "$1" 2>/dev/null || true
}

revision() { etcd-ctl get none -w json | jq .header.revision; }
grant() { etcd-ctl lease grant 600 -w jsonl | jq -r .lease; }
holds() { [ "$(cat "$1" 2>/dev/null)" = "$2" ]; }
pairs() { etcd-ctl get "$1" --prefix --format '%k=%v' | paste -sd ' '; }

# Puts the pairs KEY=VALUE in one revision.
fill() { printf '%s\n' "$@" | tr '=' '\t' | etcd-ctl put --escape >/dev/null; }

# Runs etcd-ctl against a port on which nothing listens.
unreachable() {
    ETCDCTL_ENDPOINTS=127.0.0.1:$(free_port) ETCDCTL_COMMAND_TIMEOUT=50ms etcd-ctl "$@"
}
