#!/usr/bin/env bats
# export --dir with --sync, --follow and a command.
# shellcheck disable=SC2016,SC2154  # quoted commands are for another shell; `run` sets stderr
load helper

# A command that appends the files, as NAME=CONTENT, to `runs` in one line.
SHOW='echo $(cd out && grep -r "" --exclude=".*" | tr : = | LC_ALL=C sort) >>runs'

follow() {
    background sh -c 'exec etcd-ctl export --keepalive-timeout 60s "$@" >counts 2>log' - "$@"
}
last_run() { [ "$(tail -1 runs 2>/dev/null)" = "$1" ]; }
entries() { find out -mindepth 1 -printf '%P\n' | LC_ALL=C sort | xargs; }
txn() { printf '%s\n' '' "$@" '' '' | etcd-ctl txn >/dev/null; }

@test "export --sync: removes only its own files and directories" {
    mkdir -p out/theirs
    touch out/foreign
    fill own/{a,theirs/b,made/deep/c,mixed/d,replaced,stays,x.bak}=1
    etcd-ctl export own/ --dir out --sync --exclude foreign
    touch out/mixed/foreign
    ln -sf foreign out/replaced
    txn 'del own/'{a,theirs/b,made/deep/c,mixed/d,replaced,x.bak}
    run -0 etcd-ctl export own/ --dir out --sync --exclude '*.bak,foreign' -w json
    assert_output "{\"written\":0,\"deleted\":4,\"revision\":$(revision)}"
    assert_equal "$(entries)" \
        ".etcd-export.list foreign mixed mixed/foreign replaced stays theirs x.bak"
    touch out/a
    etcd-ctl export own/ --dir out --sync
    [ -e out/a ]
}

@test "export --sync: a file without a key counts at any depth, unless it is git's or a link" {
    mkdir -p clone/{.git,sub/deep}
    touch clone/{.git/config,a,sub/deep/gone,sub/old}
    ln -s a clone/link
    ln -s clone via
    fill clone/a=1
    for path in clone clone// via "$PWD/clone/."; do
        run -9 etcd-ctl export clone/ --dir "$path" --sync
        assert_output --regexp 'has 2 file.*"sub/deep/gone"'
        assert_equal "${lines[*]:0:2}" "no key: sub/deep/gone no key: sub/old"
    done
    rm clone/sub/deep/gone clone/sub/old
    run -0 etcd-ctl export clone/ --dir clone --sync
    assert_output 1
}

@test "export --dry-run: lists the changes and the files without a key, and runs no command" {
    fill dry/{changed,gone,same}=1
    etcd-ctl export dry/ --dir out --sync
    txn 'put dry/added 2' 'put dry/changed 2' 'del dry/gone'
    touch out/own
    cp -r out before
    run -0 --separate-stderr etcd-ctl export dry/ --dir out --sync --dry-run -- touch ran
    assert_output $'- gone\n+ added\n! changed'
    [[ $stderr == "no key: own"*"2 file(s) would be written and 1 removed" ]]
    [ ! -e ran ]
    diff -r before out
    run -0 --separate-stderr etcd-ctl export dry/ --dir out --dry-run -w jsonl
    assert_line '{"op":"+","file":"added"}'
    run -128 etcd-ctl export dry/ --dir out --dry-run --follow
    run -128 etcd-ctl export dry/ --dry-run
}

@test "export --sync: a wrong or empty prefix deletes nothing" {
    fill guard/a=1 other/b=1
    etcd-ctl export guard/ --dir out --sync
    run -128 etcd-ctl export "" --dir out --sync --allow-root
    run -128 etcd-ctl export / --dir out --sync
    run -1 etcd-ctl export other/ --dir out --sync
    assert_output --partial 'the files of the prefix "guard/"'
    etcd-ctl del guard/a
    run -6 etcd-ctl export guard/ --dir out --sync
    assert_output --partial --allow-empty
    assert_equal "$(entries)" ".etcd-export.list a"
    etcd-ctl export guard/ --dir out --sync --allow-empty
    etcd-ctl export other/ --dir out --sync
    assert_equal "$(entries)" ".etcd-export.list b"
}

@test "export --sync: the list is not a key, stays short, and survives a torn write" {
    fill list/{a,b}=1
    etcd-ctl export list/ --dir out --sync
    etcd-ctl import --dir out --prefix copy/
    assert_equal "$(pairs copy/)" "copy/a=1 copy/b=1"
    fill list/.etcd-export.list=x
    run -1 etcd-ctl export list/ --dir out
    txn 'del list/.etcd-export.list' 'del list/a'
    printf +tor >>out/.etcd-export.list
    for _ in 1 2; do etcd-ctl export list/ --dir out --sync; done
    assert_equal "$(entries)" ".etcd-export.list b"
    printf '!\0.\0%.0s' {1..1000} >>out/.etcd-export.list
    txn 'del list/b' 'put list/c 1'
    etcd-ctl export list/ --dir out --sync
    assert_equal "$(tr '\0' ' ' <out/.etcd-export.list)" "Plist/ +b ! -b +c "
    printf 'zlater\0' >>out/.etcd-export.list
    etcd-ctl export list/ --dir out --sync
    mkdir later && echo format 2 >later/.etcd-export.list
    run -1 etcd-ctl export list/ --dir later --sync
    assert_output --partial "has format 2"
    touch outside
    printf '+../outside\0' >>out/.etcd-export.list
    run -1 etcd-ctl export list/ --dir out --sync
    assert_output --partial "is damaged"
    [ -e outside ]
}

@test "export with a command: it runs after a change, and until it has succeeded" {
    fill once/a=1
    run -7 etcd-ctl export once/ --dir out -- sh -c 'exit 7'
    run -137 etcd-ctl export once/ --dir out -- sh -c 'kill -KILL $PPID'
    run -143 etcd-ctl export once/ --dir out -- \
        sh -c 'trap "exit 0" TERM; kill $PPID; while :; do sleep 0.01; done'
    for _ in 1 2; do etcd-ctl export once/ --dir out -- sh -c "$SHOW"; done
    fill once/a=2
    etcd-ctl export once/ --dir out -- sh -c "$SHOW"'; echo $ETCD_EXPORT_REV >>runs'
    assert_equal "$(xargs <runs)" "a=1 a=2 $(revision)"
}

@test "--follow: one run for a transaction, none without a change, and files become directories" {
    fill f/{a,b}=1
    follow f/ --dir out --sync --follow --exclude skipped -- sh -c "$SHOW"
    eventually last_run "a=1 b=1"
    run -1 etcd-ctl export f/ --dir out --sync
    assert_output --partial "another export"
    fill f/a=1 f/skipped=1
    txn 'put f/a 2' 'del f/b' 'put f/b/c 2'
    eventually last_run "a=2 b/c=2"
    txn 'del f/b/c' 'put f/b 3'
    eventually last_run "a=2 b=3"
    etcd-ctl del f/a
    eventually last_run "b=3"
    assert_equal "$(wc -l <runs) $(cat log)" "4 "
    mv out moved
    fill f/c=4
    eventually last_run "b=3 c=4"
    kill "$PID"
    ends_with 143
}

@test "--follow: nothing changes while the command runs, and a burst then takes one run" {
    mkfifo gate
    fill burst/a=0
    follow burst/ --dir out --follow -- sh -c "touch started; [ -e runs ] || cat gate; $SHOW"
    eventually test -e started
    printf 'burst/%s\t1\n' a b c d | etcd-ctl import --escape --batch 1
    : >gate
    eventually last_run "a=1 b=1 c=1 d=1"
    assert_equal "$(cat runs)" $'a=0\na=1 b=1 c=1 d=1'
}

@test "--follow: a failed command is repeated, also when nobody reads the warning" {
    fill again/a=1
    mkfifo pipe
    background sh -c 'exec etcd-ctl export "$@" >pipe 2>&1' - again/ --dir out --follow -- \
        sh -c "echo >>tries; [ -e works ] && $SHOW"
    : <pipe
    eventually awk 'END { exit NR < 2 }' tries
    touch works
    eventually last_run a=1
}

@test "--follow: the files stay while the prefix is empty or a key is unfit" {
    fill hold/a=1
    follow hold/ --dir out --sync --follow -- sh -c "$SHOW"
    eventually last_run a=1
    etcd-ctl del hold/a
    eventually grep -q -e --allow-empty log
    assert_equal "$(cat out/a)" 1
    fill hold/b=1
    eventually last_run b=1
    fill hold/b=2 hold/c=2 hold/c/d=2
    eventually grep -q "both a file and a directory" log
    assert_equal "$(entries) $(cat out/b)" ".etcd-export.list b 1"
    run -1 etcd-ctl export hold/ --dir second --follow
    etcd-ctl del hold/c
    eventually last_run "b=2 c/d=2"
    assert_equal "$(wc -l <runs)" 3
}

@test "--follow: a change reads no other key and touches no other file" {
    seq -f K%g=1 200 | etcd-ctl import --env --prefix many/
    follow many/ --dir out --sync --follow -- sh -c 'echo $ETCD_EXPORT_REV >runs'
    eventually last_run "$(revision)"
    echo local >out/K1
    ln out/.etcd-export.list list
    ranges=$(metric 'grpc_server_started_total.*Range')
    txn 'put many/K2 2' 'del many/K3' 'put many/new 1'
    eventually grep -qx 3 counts
    assert_equal "$(metric 'grpc_server_started_total.*Range')" "$ranges"
    assert_equal "$(cat out/K1 out/K2)" $'local\n2'
    [ list -ef out/.etcd-export.list ]
}
