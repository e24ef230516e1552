# etcd-ctl: endpoints, environment, credentials.
load ../../../lib/helper

setup_file() { start_member "$BATS_FILE_TMPDIR"; }
teardown_file() { stop_member; }

@test "a unix socket is an endpoint in each of its forms" {
    ctl put u 1
    for form in unix: unix://; do
        run "$BIN/etcd-ctl" --endpoints="$form$BATS_FILE_TMPDIR/member.sock" get u --print-value-only
        assert_output 1
    done
}

@test "host names, schemes and blanks are understood" {
    ctl put h 1
    for form in "http://$ENDPOINT" " $ENDPOINT " "localhost:${ENDPOINT##*:}" "http://$ENDPOINT/"; do
        run "$BIN/etcd-ctl" --endpoints="$form" get h --print-value-only
        assert_output 1
    done
}

@test "an empty list of endpoints is no success" {
    for command in "endpoint health" "endpoint status" "endpoint hashkv" defrag "alarm list"; do
        # shellcheck disable=SC2086 # a command has several words
        run "$BIN/etcd-ctl" --endpoints "" $command
        assert_failure 2
        assert_output "Error: etcdclient: no available endpoints"
    done
}

@test "dead endpoints are passed over" {
    ctl put d 1
    for i in 1 2 3; do
        run "$BIN/etcd-ctl" --endpoints="127.0.0.1:1,$ENDPOINT,unix:/nowhere" get d --print-value-only
        assert_output 1
    done
}

@test "lease keep-alive --once ends at --command-timeout" {
    run -2 timeout 60 "$BIN/etcd-ctl" --endpoints=127.0.0.1:1 --command-timeout=50ms \
        lease keep-alive --once 1
    assert_output --partial "context deadline exceeded"
}

@test "an endpoint that accepts and says nothing does not hang a command" {
    python3 -c '
import signal, socket
s = socket.socket(); s.bind(("127.0.0.1", 0)); s.listen()
print(s.getsockname()[1], flush=True)
signal.pause()' >"$BATS_TEST_TMPDIR/port" 3>&- &
    local pid=$!
    eventually test -s "$BATS_TEST_TMPDIR/port"
    run "$BIN/etcd-ctl" --endpoints="127.0.0.1:$(cat "$BATS_TEST_TMPDIR/port")" --command-timeout=200ms get a
    kill "$pid"
    assert_failure 1
    assert_equal "${lines[-1]}" "Error: context deadline exceeded"
}

@test "health: every endpoint is told, dead ones on stderr, in the order given" {
    run --separate-stderr "$BIN/etcd-ctl" --endpoints="127.0.0.1:1,$ENDPOINT" endpoint health
    assert_failure 1
    assert_output --partial "$ENDPOINT is healthy: successfully committed proposal: took = "
    assert_equal "${stderr_lines[-2]}" "127.0.0.1:1 is unhealthy: failed to commit proposal: context deadline exceeded"
    assert_equal "${stderr_lines[-1]}" "Error: unhealthy cluster"
}

# bats test_tags=long
@test "health: dead endpoints are waited for together" {
    local start=$SECONDS
    run "$BIN/etcd-ctl" --endpoints=127.0.0.1:1,127.0.0.1:2,127.0.0.1:3,127.0.0.1:4,127.0.0.1:5 --command-timeout=1s endpoint health
    assert_failure 1
    [ $((SECONDS - start)) -lt 4 ]
}

@test "status: --cluster asks the members, scheme included" {
    run ctl endpoint status --cluster
    assert_success
    assert_output --regexp "^http://$ENDPOINT, [0-9a-f]+, 3\.7\.5, "
}

@test "environment: a flag and its variable together are fatal" {
    ETCDCTL_DIAL_TIMEOUT=60s run ctl get a
    assert_failure 1
    assert_output --partial ETCDCTL_DIAL_TIMEOUT
    ETCDCTL_HEX= run ctl --hex get a
    assert_failure 1
}

@test "environment: --cluster has a variable, flags of commands have none" {
    ETCDCTL_CLUSTER=true run ctl endpoint hashkv
    assert_output --regexp "^http://$ENDPOINT, "
    ETCDCTL_REV=99999 run ctl endpoint hashkv
    assert_success
}

@test "environment: version, options and help do not look at it" {
    ETCDCTL_HEX=true run "$BIN/etcd-ctl" --hex version
    assert_success
    ETCDCTL_HEX=true run "$BIN/etcd-ctl" --hex options
    assert_success
}

@test "credentials: the password is asked on stdout and read from stdin" {
    run --separate-stderr "$BIN/etcd-ctl" --endpoints=127.0.0.1:1 --dial-timeout=50ms --user=root get a < <(printf '  secret \n')
    assert_failure 2
    assert_output "Password: "
    assert_equal "${stderr_lines[-1]}" "Error: context deadline exceeded"
}

@test "credentials: without a password nobody logs in" {
    run "$BIN/etcd-ctl" --endpoints="$ENDPOINT" --user=root: get nothing
    assert_success
    assert_output ""
}

@test "debug: settings are shown, the password is not" {
    run "$BIN/etcd-ctl" --endpoints="$ENDPOINT" --debug --password=hidden --user=a get a
    assert_output --partial "ETCDCTL_COMMAND_TIMEOUT=5s"
    assert_output --partial "ETCDCTL_DIAL_TIMEOUT=2s"
    refute_output --partial hidden
}

# Types a password on a terminal of its own; prints whether the terminal echoed before, while asked, and after.
on_a_terminal() {
    python3 - "$BIN/etcd-ctl" "$ENDPOINT" "$@" <<'PY'
import os, pty, signal, sys, termios, time
program, endpoint, keys = sys.argv[1:4]
echo = lambda: bool(termios.tcgetattr(ours)[3] & termios.ECHO)
ours, theirs = pty.openpty()
before = echo()
child = os.fork()
if child == 0:
    os.setsid()
    # Whoever runs the tests may have it ignored.
    signal.signal(signal.SIGINT, signal.SIG_IGN if sys.argv[4:] else signal.SIG_DFL)
    os.dup2(theirs, 0)
    import fcntl
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    os.execv(program, [program, "--endpoints=" + endpoint, "--user=root", "get", "nothing"])
signal.alarm(120)  # nobody waits for ever
end = time.monotonic() + 60
while echo() and time.monotonic() < end:
    time.sleep(0.005)
asked = echo()
os.write(ours, keys.encode().decode("unicode_escape").encode("latin-1"))
if sys.argv[4:]:
    os.kill(child, signal.SIGTERM)
status = os.waitpid(child, 0)[1]
how = signal.Signals(os.WTERMSIG(status)).name if os.WIFSIGNALED(status) else "exit"
print(before, asked, echo(), how)
PY
}

@test "credentials: a terminal does not show the password, and shows again afterwards" {
    run on_a_terminal 'secret\n'
    assert_line --partial "True False True exit"
}

@test "credentials: an interrupt gives the terminal its echo back" {
    run on_a_terminal '\x03'
    assert_line --partial "True False True SIGINT"
}

@test "credentials: after an interrupt that is ignored other signals still count" {
    run on_a_terminal '\x03' ignored
    assert_line --partial "True False True SIGTERM"
}
