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

# Waits for the command that was started last, or for $2, and expects the exit code $1.
ends_with() {
    local code=0
    wait "${2:-$PID}" || code=$?
    assert_equal "$code" "$1"
}

# Prints the sum of the member's metrics that match a pattern.
metric() {
    curl -s --noproxy '*' "http://$ENDPOINT/metrics" |
        awk -v name="^$1" '$1 ~ name {n += $2} END {printf "%d\n", n}'
}

watchers() { [ "$(metric etcd_debugging_mvcc_watcher_total)" = "$1" ]; }
increment() { etcd-ctl update "$1" --trim -- sh -c "read -r n; echo \$((n + 1))"; }
holds() { [ "$(cat "$1" 2>/dev/null)" = "$2" ]; }

# These prepare or inspect the member, so they need not run the etcd-ctl under test.
field() { "$BIN/etcd-ctl" get "$1" --format "%$2"; }
revision() { "$BIN/etcd-ctl" get none -w fields | sed -n 's/^"Revision" : //p'; }
grant() { "$BIN/etcd-ctl" lease grant 600 -w jsonl | sed 's/.*"lease":"\([0-9a-f]*\)".*/\1/'; }
pairs() { "$BIN/etcd-ctl" get "$1" --prefix --format '%k=%v' | paste -sd ' '; }

# Puts the pairs KEY=VALUE in one revision.
fill() { printf '%s\n' "$@" | tr '=' '\t' | "$BIN/etcd-ctl" put --escape >/dev/null; }

# Runs etcd-ctl against a port on which nothing listens.
unreachable() {
    ETCDCTL_ENDPOINTS=127.0.0.1:$(free_port) ETCDCTL_COMMAND_TIMEOUT=50ms etcd-ctl "$@"
}
