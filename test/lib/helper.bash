# What the bats files share: a fresh member for each file, and etcd-ctl bound to it.
bats_require_minimum_version 1.7.0
# Each system has its own place for the libraries of bats.
BATS_LIB_PATH=${BATS_LIB_PATH:+$BATS_LIB_PATH:}/usr/lib/bats:/usr/lib:/usr/share:/usr/local/lib:/usr/local/lib/node_modules

# Bats reads this file for each test, and the load.bash of a library starts a process for each of
# its files.
load_sources() {
    local folders folder file
    IFS=: read -ra folders <<<"$BATS_LIB_PATH"
    for folder in "${folders[@]}"; do
        [ -d "$folder/$1/src" ] || continue
        # shellcheck source=/dev/null
        for file in "$folder/$1/src"/*.bash; do source "$file"; done
        return
    done
    bats_load_library "$1"
}
load_sources bats-support
load_sources bats-assert

# Bats records the stack before each command of a function, which costs an assertion more than the
# program under test. These functions keep their callers' lines in a failure, but hide their own.
hide_from_trace() {
    local name definitions
    definitions=$'\n'$(declare -f "$@")
    for name; do
        definitions=${definitions/$'\n'"$name ("/$'\n'"untraced_$name ("}
        definitions+=$'\n'"$name() { local -; set +T; untraced_$name \"\$@\"; }"
    done
    eval "$definitions"
}
hide_from_trace assert_output assert_line assert_failure refute_output refute_line

free_port() {
    python3 -S "${BASH_SOURCE[0]%/*}/ports.py"
}

# Repeats a command until it succeeds, for a minute at most.
eventually() {
    local end=$((SECONDS + 60))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || { echo "not within 60 s: $*" >&2; return 1; }
        sleep 0.05
    done
}

# Starts a member in $1 and waits until it serves; sets ENDPOINT and MEMBER_PID.
start_member() {
    local folder=$1 peer
    ENDPOINT=127.0.0.1:$(free_port)
    peer=127.0.0.1:$(free_port)
    "${SERVER_PROGRAM:-$BIN/etcd-server}" --data-dir "$folder/data" --log-level warn \
        --heartbeat-interval 20 --election-timeout 200 \
        --listen-client-urls "http://$ENDPOINT,unix://$folder/member.sock" --advertise-client-urls "http://$ENDPOINT" \
        --listen-peer-urls "http://$peer" --initial-advertise-peer-urls "http://$peer" \
        --initial-cluster "default=http://$peer" >"$folder/log" 2>&1 3>&- &
    MEMBER_PID=$!
    export ENDPOINT MEMBER_PID
    ETCDCTL_ENDPOINTS=$ENDPOINT "$BIN/etcd-ctl" --command-timeout=60s get ready >/dev/null || { cat "$folder/log"; return 1; }
}

stop_member() {
    kill "$MEMBER_PID" && wait "$MEMBER_PID" || true
}

# Runs etcd-ctl against the file's member.
ctl() {
    "$BIN/etcd-ctl" --endpoints="$ENDPOINT" --dial-timeout=60s --command-timeout=60s "$@"
}

# Opens a way to the member that does harm (way.py); sets WAY, its address. no_way ends it.
through() {
    python3 -S "${BASH_SOURCE[0]%/*}/way.py" "$ENDPOINT" "$@" >"$BATS_TEST_TMPDIR/port" 3>&- &
    WAY_PID=$!
    eventually test -s "$BATS_TEST_TMPDIR/port"
    WAY=127.0.0.1:$(cat "$BATS_TEST_TMPDIR/port")
}

no_way() {
    [ -z "${WAY_PID:-}" ] || kill "$WAY_PID"
    WAY_PID=
}

# Inverts the byte of file $1 at offset $2, which counts from the end if it is negative. Writing a
# constant instead would sometimes change nothing, because digests and IDs differ between runs.
flip() {
    local at=$2 byte
    ((at >= 0)) || at=$(($(stat -c %s "$1") + at))
    byte=$(od -An -tu1 -j "$at" -N1 "$1")
    printf '%b' "\\x$(printf %02x $((byte ^ 255)))" |
        dd of="$1" bs=1 seek="$at" conv=notrunc status=none
}
