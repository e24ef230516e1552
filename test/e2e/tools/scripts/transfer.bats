#!/usr/bin/env bats
# import and export with --dir and --env, and import --sync.
# shellcheck disable=SC2016,SC2154  # quoted text is data; `run` sets stderr
load helper

@test "--dir: a tree comes back byte for byte" {
    mkdir -p in/sub/deep
    printf '\0\377\n' >in/sub/deep/binary
    touch in/.hidden in/sub.txt "in/\$(a b)" in/$'new\nline' in/...
    run -0 etcd-ctl import --dir in --prefix /tree
    assert_output 6
    fill /trees=other
    run -0 etcd-ctl export /tree --dir new/out
    assert_output 6
    diff -r in new/out
}

@test "export --dir: replaces a changed file by a new one with its mode, and no other" {
    mkdir out
    printf old | tee out/changed out/same out/extra
    chmod 640 out/changed
    ln out/changed out/same .
    fill /files/changed=new /files/same=old
    etcd-ctl export /files/ --dir out
    assert_equal "$(cat changed out/changed) $(stat -c %a out/changed)" "oldnew 640"
    [ same -ef out/same ]
    assert_equal "$(ls -A out)" $'changed\nextra\nsame'
}

@test "export --dir: a key that cannot be a file is named before anything is written" {
    mkdir -p top/out/dir top/outside
    touch top/out/file
    ln -s ../outside top/out/link
    ln -s ../outside/x top/out/dangling
    before=$(find top) n=0
    for name in ../x z/../../x z/./x /x z/ '' 'z\x00' a/b link/x dangling dir file/x \
        "$(printf 'z%.0s' {1..256})"; do
        n=$((n + 1))
        fill "bad$n/"{+,a,a.txt,"$name"}=v
        run -1 etcd-ctl export "bad$n/" --dir top/out
        assert_output --partial "key \"bad$n/${name:0:100}"
    done
    assert_equal "$(find top)" "$before"
}

@test "import --dir: a missing directory, a link, a pipe or a huge file changes nothing" {
    fill /safe/old=1
    mkdir empty link pipe huge
    touch {link,pipe,huge}/a
    ln -s ../pipe/a link/z
    mkfifo pipe/z
    head -c 1700000 /dev/zero >huge/z
    for pair in typo:typo link:link/z pipe:pipe/z huge:/safe/z empty:--allow-empty; do
        run ! etcd-ctl import --dir "${pair%:*}" --prefix /safe/ --sync
        assert_output --partial "${pair#*:}"
    done
    assert_equal "$(pairs /safe/)" /safe/old=1
}

@test "import --env: reads a file as people write it" {
    cat >unix <<'END'
A=replaced
  # a comment

export A = two words  # and a comment
B="tab\t\"quoted\" \$ \d # kept" # dropped
C='$literal\n'
D="two
lines, \
joined"
E= # empty
F=http://host/?a=b#part
G=it's C:\dir
H=${HOME}/$(id)
a.b-c=#fff
END
    { printf '\357\273\277'; sed 's/$/\r/' unix | head -c -2; } >windows
    for file in unix windows; do
        run -0 etcd-ctl import --env --prefix "$file/" <"$file"
        assert_line --partial 'line 13: $ is stored as it is'
        diff <(etcd-ctl get "$file/" --prefix --escape | cut -d/ -f2- | tr '\t' =) - <<'END'
A=two words
B=tab\t"quoted" $ \\d # kept
C=$literal\\n
D=two\nlines, joined
E=
F=http://host/?a=b#part
G=it's C:\\dir
H=${HOME}/$(id)
a.b-c=#fff
END
    done
}

@test "import --env: a bad line is named, and nothing is written" {
    for line in B 'B: 1' '=1' 'B="open\nC=1' 'B="a" b' 'B=a\0' 'B=1\rC=2'; do
        run -3 etcd-ctl import --env --prefix /none/ < <(printf 'A=1\n%b\n' "$line")
        assert_output --partial "line 2: "
    done
    assert_equal "$(pairs /none/)" ""
}

@test "export --env: shells and import read back every byte, and run nothing" {
    printf '%b' "'; touch ran; '" '$(touch ran)`touch ran`\r\n' "$(printf '\\x%02x' {1..255})'" >v
    etcd-ctl put /vars/V <v
    fill /vars/EMPTY= /vars/ENV=production
    etcd-ctl export /vars/ --env >vars
    for shell in sh bash zsh; do
        "$shell" -c 'eval "$(cat vars)"; printenv V' | head -c -1 | cmp - v
    done
    [ ! -e ran ]
    run -0 etcd-ctl import --env --prefix /vars/ --sync <vars
    assert_output 0
}

@test "export --env: prints nothing if a name or value is unfit" {
    n=0
    for pair in 'x;id=' x/y= 1x= 'NUL=\x00' 'RANDOM=a[$(id)]' 'ENV=$(id)' BASH_ENV= PATH=/x; do
        n=$((n + 1))
        fill "env$n/A=1" "env$n/$pair"
        run -1 --separate-stderr etcd-ctl export "env$n/" --env
        assert_output ""
        [[ $stderr == *"key \"env$n/${pair%=*}\""* ]]
    done
    run -0 etcd-ctl export "env$n/" --env --allow-name PATH
    assert_line "export PATH='/x'"
}

@test "--sync: writes what differs, deletes the rest, and shows that with --dry-run" {
    fill s/same=1 s/changed=1 s/gone=1 s0=1
    etcd-ctl put s/leased 1 --ttl 600
    printf 's/%s\t%s\n' same 0 'same\x00' 1 changed 2 leased 1 same 1 >input
    run -0 --separate-stderr etcd-ctl import --escape --prefix s/ --sync --dry-run <input
    assert_equal "${lines[*]}" '! s/changed - s/gone ! s/leased + s/same\x00'
    run -0 etcd-ctl import --escape --prefix s/ --sync -w json <input
    assert_output "{\"written\":3,\"deleted\":1,\"revision\":$(revision)}"
    assert_equal "$(field s/same V) $(field s/changed v) $(field s/leased l)" "1 2 0"
    assert_equal "$(etcd-ctl export s/ | etcd-ctl import --prefix s/ --sync)" 0
    etcd-ctl import --prefix s/ --sync --allow-empty </dev/null
    assert_equal "$(pairs s)" s0=1
}

@test "--sync: input that is bad, incomplete or for another prefix changes nothing" {
    fill app/old=1 apple=1
    good='{"key":"app/new","value":"1"}'
    for bad in '{"key":' '{"key":"other","value":""}' '{"revision":5,"count":2}'; do
        run -3 etcd-ctl import --prefix app/ --sync <<<"$good"$'\n'"$bad"
    done
    run -1 etcd-ctl import --prefix app/ --sync <<<'{"key":"app/new","value":"","lease":"1"}'
    assert_output --partial 'key "app/new": etcdserver: requested lease not found'
    run -1 etcd-ctl import --prefix app --sync <<<"$good"
    assert_output --partial 'key "apple"'
    for flag in --prefix= --prefix=/ --dir= --skip=1 --if-absent; do
        run -128 etcd-ctl import --sync --prefix app/ "$flag" <<<"$good"
    done
    run -128 etcd-ctl import --sync <<<"$good"
    assert_equal "$(pairs app)" "app/old=1 apple=1"
}

@test "--sync: the prefix / works with --allow-root" {
    fill /old=1
    etcd-ctl import --env --prefix / --sync --allow-root <<<NEW=1
    assert_equal "$(pairs /)" /NEW=1
}

# Prints a .env file, and runs a command once the reader has begun: no pipe holds 2 MB.
input_around() {
    printf 'NEW=1\n#%2000000s\n' ''
    "$@"
}

@test "--sync: keeps the keys that are written meanwhile" {
    fill m/stale=1 m/busy=1
    run -9 etcd-ctl import --env --prefix m/ --sync --atomic < <(input_around fill m/busy=2)
    assert_equal "$(pairs m/)" "m/busy=2 m/stale=1"
    run -9 etcd-ctl import --env --prefix m/ --sync < <(input_around fill m/busy=3 m/late=1)
    assert_line "conflict: m/busy"
    assert_equal "$(pairs m/)" "m/NEW=1 m/busy=3 m/late=1"
}

@test "--atomic: one revision, or none" {
    fill one/old=1
    before=$(revision)
    run -1 etcd-ctl import --env --prefix one/ --sync --atomic < <(printf 'K%d=1\n' {1..128})
    assert_output --partial "--max-txn-ops"
    run -0 etcd-ctl import --env --prefix one/ --sync --atomic < <(printf 'K%d=1\n' {1..127})
    assert_equal "$output $(revision)" "128 $((before + 1))"
}

@test "--sync: input that exceeds the memory for sorting goes through TMPDIR" {
    for i in 5 3 1 6 4 2; do printf 'large/%d\t%900000d\n' "$i" "$i"; done >input
    run -1 env TMPDIR=missing etcd-ctl import --escape --prefix large/ --sync <input
    assert_output --partial "in missing (TMPDIR)"
    etcd-ctl import --escape --prefix large/ --sync <input
    etcd-ctl get large/ --prefix --escape | cmp - <(LC_ALL=C sort input)
}
