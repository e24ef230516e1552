#!/usr/bin/env bats
# --context and ETCDCTL_CONTEXT. The file's member is "open"; a second one needs a password.
# shellcheck disable=SC2016  # quoted commands are for another shell
load helper

setup_file() {
    export ETCD_BCRYPT_COST=4 XDG_CONFIG_HOME=$BATS_FILE_TMPDIR/config
    mkdir -p "$XDG_CONFIG_HOME/etcd" "$BATS_FILE_TMPDIR/prod"
    start_member "$BATS_FILE_TMPDIR/prod"
    export PROD=$ENDPOINT PROD_PID=$MEMBER_PID
    ctl put where prod
    ctl user add root:sesame
    ctl user add guest:guest
    ctl auth enable
    start_member "$BATS_FILE_TMPDIR"
    ctl put where open
    export ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s
    echo sesame >"$XDG_CONFIG_HOME/etcd/password"
    printf '%s\n' "export ETCDCTL_ENDPOINTS='http://$PROD'" ETCDCTL_API=3 ETCD_NAME=a \
        ETCDCTL_USER=root ETCDCTL_PASSWORD_FILE=password >"$XDG_CONFIG_HOME/etcd/prod.env"
    echo "ETCDCTL_ENDPOINTS=$ENDPOINT" >"$XDG_CONFIG_HOME/etcd/open.env"
}

teardown_file() {
    stop_member
    MEMBER_PID=$PROD_PID stop_member
}

where() { etcd-ctl get where --raw "$@"; }
logins() { metric 'grpc_server_started_total.*Authenticate'; }

@test "context: a name, a path or the variable chooses the cluster" {
    assert_equal "$(where --context prod) $(ETCDCTL_CONTEXT=open where)" "prod open"
    assert_equal "$(where --context "$XDG_CONFIG_HOME/etcd/prod.env")" prod
    ln -s "$XDG_CONFIG_HOME" .config
    assert_equal "$(HOME=$PWD XDG_CONFIG_HOME='' where --context prod)" prod
    printf 'ETCDCTL_%s\n' "ENDPOINTS=$PROD" USER=root 'PASSWORD_FILE=~/.config/etcd/password' >c
    assert_equal "$(HOME=$PWD where --context ./c)" prod
}

@test "context: empty endpoints are refused, unless something else names the cluster" {
    printf 'ETCDCTL_%s\n' ENDPOINTS= HEX=true >blank
    # A dry run connects to nothing.
    run -128 etcd-ctl --context ./blank import --dry-run </dev/null
    assert_output --partial "Error: ETCDCTL_ENDPOINTS is empty in context ./blank"
    run -0 etcd-ctl --context ./blank --endpoints "$ENDPOINT" get where
    refute_output --partial "is empty"
    echo "ETCDCTL_ENDPOINTS=$ENDPOINT" >>blank
    run -0 etcd-ctl --context ./blank get where
    refute_output --partial Warning
}

@test "context: --context ignores the cluster of the environment, and the variable refuses it" {
    run -0 env ETCDCTL_ENDPOINTS="$ENDPOINT" ETCDCTL_AUTH_JWT_TOKEN=x ETCDCTL_CACERT=missing \
        ETCDCTL_CONTEXT=open etcd-ctl --context prod get where --raw
    assert_output prod
    for other in ETCDCTL_ENDPOINTS="$ENDPOINT" ETCDCTL_USER=a:b ETCDCTL_CERT=c; do
        run -128 env ETCDCTL_CONTEXT=prod "$other" etcd-ctl get where
        assert_output --partial "${other%=*}"
    done
    run -128 env ETCDCTL_CONTEXT=prod etcd-ctl get where --endpoints "$ENDPOINT"
}

@test "context: flags and other variables win, and a foreign endpoint gets a warning" {
    run -0 where --context prod --endpoints "$PROD"
    assert_output prod
    run -0 where --context prod --endpoints "$ENDPOINT"
    assert_line --partial "Warning: $ENDPOINT is not in context prod"
    run -7 where --context prod --user guest:guest --strict-exit
    assert_output --partial "permission denied"
    printf 'ETCDCTL_%s\n' ENDPOINTS=replaced:1 "ENDPOINTS=$ENDPOINT" WRITE_OUT=json >c
    assert_equal "$(etcd-ctl --context ./c get where | jq .count)" 1
    assert_equal "$(ETCDCTL_WRITE_OUT=simple where --context ./c)" open
}

@test "context: a missing, empty or mistyped one is an error that names the place" {
    : >empty
    printf '\nETCDCTL_ENDPOINT=a:1\n' >typo
    echo ETCDCTL_DIAL_TIMEOUT=1s5 >value
    echo 'endpoints: a:1' >yaml
    for pair in ":is empty" "nothing:no nothing.env in $XDG_CONFIG_HOME/etcd or /etc/etcd/contexts" \
        "./none:./none" "./empty:sets nothing" "./typo:./typo: line 2" "./value:missing unit" \
        "./yaml:./yaml: line 1"; do
        run -128 where --context "${pair%%:*}"
        assert_output --partial "${pair#*:}"
    done
}

@test "context: no command gets its settings" {
    printf 'ETCDCTL_%s\n' "ENDPOINTS=$PROD" USER=root:sesame >c
    etcd-ctl --context ./c put vars/A 1
    etcd-ctl --context ./c lock name -- env >seen
    etcd-ctl --context ./c export vars/ --dir out -- env >>seen
    ETCDCTL_CONTEXT=./c etcd-ctl export vars/ --env -- env >>seen
    assert_equal "$(grep -c ^XDG_CONFIG_HOME= seen)" 3
    run -1 grep -E 'sesame|^ETCDCTL_(USER|ENDPOINTS|CONTEXT)' seen
}

@test "context: diff and make-mirror take one for each cluster, and send no secret to the other" {
    before=$(logins)
    etcd-ctl --context prod put m/a 1
    etcd-ctl --context prod make-mirror @open --prefix m/ --once
    etcd-ctl --context open make-mirror @prod --prefix m/ --dest-prefix back/ --once
    assert_equal "$(etcd-ctl --context prod get back/a --raw)" 1
    etcd-ctl diff @prod @open --prefix m/ --values-only
    run -1 etcd-ctl --context prod diff "$PROD" "$ENDPOINT" --prefix where
    assert_line "! where"
    assert_line --partial "$ENDPOINT is not in context prod"
    assert_equal "$(logins)" "$before"
    run -128 etcd-ctl --context open make-mirror @prod --dest-user a:b
}

offers() { etcd-ctl __completeNoDesc "$@" 2>/dev/null | xargs; }

@test "context: completion offers the names" {
    touch "$XDG_CONFIG_HOME/etcd/p;x.env"
    assert_equal "$(offers --context p)" "prod :4"
    assert_equal "$(offers get --context=op)" "--context=open :4"
    assert_equal "$(offers diff @open @p)" "@prod :4"
    assert_equal "$(offers --context ./)" ":0"
    assert_equal "$(offers --context prod get wh)" "where :4"
}
