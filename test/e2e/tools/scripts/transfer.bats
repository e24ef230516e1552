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
    chmod 750 out/changed
    ln out/changed out/same .
    fill /files/changed=new /files/same=old
    etcd-ctl export /files/ --dir out
    assert_equal "$(cat changed out/changed) $(stat -c %a out/changed)" "oldnew 750"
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

@test "export --dir: a new directory is private, and an existing one keeps its mode" {
    umask 022
    mkdir shared
    fill mode/sub/a=1
    for path in made/out shared; do etcd-ctl export mode/ --dir "$path"; done
    assert_equal "$(stat -c %a made made/out shared shared/sub shared/sub/a | xargs)" \
        "700 700 755 755 644"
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
        run -0 etcd-ctl import --env-format dotenv --prefix "$file/" <"$file"
        assert_line --partial 'line 13: $ is not expanded'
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

@test "export: takes the spellings of get" {
    fill 'words/a=1\n' words/b=2
    assert_equal "$(etcd-ctl export words/ --escape)" "$(etcd-ctl get words/ --prefix --escape)"
    assert_equal "$(etcd-ctl --jsonl get words/ --prefix)" "$(etcd-ctl export words/ --jsonl)"
    assert_equal "$(etcd-ctl export words/ --prefix)" "$(etcd-ctl export words/)"
    assert_equal "$(etcd-ctl export --prefix words/ --escape --keys-only)" $'words/a\nwords/b'
    for flag in -0 --env --dir=out --write-out=json --prefix=false; do
        run -128 etcd-ctl export words/ --escape "$flag"
    done
}

@test "export --env: prints only a marker if a name or value is unfit" {
    n=0
    for pair in 'x;id=' x/y= 1x= 'NUL=\x00' 'RANDOM=a[$(id)]' 'ENV=$(id)' BASH_ENV= PATH=/x; do
        n=$((n + 1))
        fill "env$n/A=1" "env$n/$pair"
        run -1 --separate-stderr etcd-ctl export "env$n/" --env
        assert_output "false the export is incomplete"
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
    run -0 --separate-stderr etcd-ctl import --escape --prefix s/ --sync -w json <input
    assert_output "{\"written\":3,\"deleted\":1,\"revision\":$(revision)}"
    assert_equal "$(field s/same V) $(field s/changed v) $(field s/leased l)" "1 2 0"
    assert_equal "$(etcd-ctl export s/ | etcd-ctl import --prefix s/ --sync)" 0
    etcd-ctl import --prefix s/ --sync --allow-empty </dev/null
    assert_equal "$(pairs s)" s0=1
}

@test "--exit-code: a dry run tells drift from equality, and both from a failure" {
    fill drift/{a,b}=1
    drift=(import --env --prefix drift/ --sync --dry-run --exit-code)
    run -0 etcd-ctl "${drift[@]}" <<<$'a=1\nb=1'
    for pair in 'a=1:- drift/b' $'a=1\nb=2:! drift/b' $'a=1\nb=1\nc=1:+ drift/c'; do
        run -1 --separate-stderr etcd-ctl "${drift[@]}" <<<"${pair%:*}"
        assert_output "${pair#*:}"
    done
    run -2 unreachable "${drift[@]}" <<<a=1
    for flag in --sync=false --dry-run=false; do run -128 etcd-ctl "${drift[@]}" "$flag" <<<a=2; done
    assert_equal "$(pairs drift/)" "drift/a=1 drift/b=1"
}

@test "--sync: input that is bad, incomplete or for another prefix changes nothing" {
    fill app/old=1 apple=1
    good='{"key":"app/new","value":"1"}'
    for bad in '{"key":' '{"key":"other","value":""}' '{"revision":5,"count":2}'; do
        run -3 etcd-ctl import --prefix app/ --sync <<<"$good"$'\n'"$bad"
    done
    run -1 etcd-ctl import --prefix app/ --sync --max-deletes 1 <<<'{"key":"app/new","value":"","lease":"1"}'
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
    etcd-ctl import --env --prefix / --sync --allow-root --max-deletes 100% <<<NEW=1
    assert_equal "$(pairs /)" /NEW=1
}

# Prints a .env file, and runs a command once the reader has begun: no pipe holds 2 MB.
input_around() {
    printf 'NEW=1\n#%2000000s\n' ''
    "$@"
}

@test "--sync: keeps the keys that are written meanwhile" {
    fill m/stale=1 m/busy=1
    run -9 etcd-ctl import --env --prefix m/ --sync --max-deletes 9 --atomic < <(input_around fill m/busy=2)
    assert_equal "$(pairs m/)" "m/busy=2 m/stale=1"
    run -9 etcd-ctl import --env --prefix m/ --sync --max-deletes 9 \
        < <(input_around fill m/busy=3 m/late=1)
    assert_line "conflict: m/busy"
    assert_equal "$(pairs m/)" "m/NEW=1 m/busy=3 m/late=1"
}

@test "--atomic: one revision, or none" {
    fill one/old=1
    before=$(revision)
    printf 'K%d=1\n' {1..128} >input
    run -1 etcd-ctl import --env --prefix one/ --sync --atomic input
    assert_output --partial "--max-txn-ops"
    sed -i 1d input
    run -0 etcd-ctl import --env --prefix one/ --sync --atomic input
    assert_equal "$output $(revision)" "128 $((before + 1))"
}

@test "--sync: input that exceeds the memory for sorting goes through TMPDIR" {
    for i in 5 3 1 6 4 2; do printf 'large/%d\t%900000d\n' "$i" "$i"; done >input
    run -1 env TMPDIR=missing etcd-ctl import --escape --prefix large/ --sync <input
    assert_output --partial "in missing (TMPDIR)"
    etcd-ctl import --escape --prefix large/ --sync <input
    etcd-ctl get large/ --prefix --escape | cmp - <(LC_ALL=C sort input)
}

@test "export: a failure ends the lines with one that import rejects" {
    fill cut/old=1
    run -1 --separate-stderr unreachable export cut/
    run -3 etcd-ctl import --prefix cut/ --sync --allow-empty <<<"$output"
    assert_output --partial "the export failed"
    assert_equal "$(pairs cut/)" cut/old=1
}

@test "--max-deletes: a short input or a wide prefix changes nothing" {
    fill max/{a,b,c}/k=1 max/d=1
    for limit in 0 2 74%; do
        run -9 etcd-ctl import --escape --prefix max/ --sync --max-deletes "$limit" <<<$'max/d\t2'
        assert_output --partial "3 of 4 key(s) would be deleted"
    done
    run -9 etcd-ctl import --env --prefix max/ --sync --max-deletes 2 --dry-run <<<d=2
    for limit in '' -1 x 101% % 1.5%; do
        run -128 etcd-ctl import --env --prefix max/ --sync --max-deletes="$limit" <<<d=2
    done
    assert_equal "$(pairs max/)" "max/a/k=1 max/b/k=1 max/c/k=1 max/d=1"
    etcd-ctl import --env --prefix max/ --sync --max-deletes 75% <<<d=2
    assert_equal "$(pairs max/)" max/d=2
}

@test "--if-unchanged: what another client did since the export stays" {
    fill u/{edited,removed,updated,deleted}=1
    etcd-ctl export u/ | jq -c 'select(.key != "u/removed") |
        if .key == "u/edited" then .value = "mine" else . end' >input
    echo '{"key":"u/added","value":"mine"}' >>input
    fill u/{updated,created}=theirs
    etcd-ctl del u/deleted
    before=$(pairs u/)
    for flags in "--sync --atomic" "--sync --dry-run" --atomic; do
        # shellcheck disable=SC2086
        run -9 etcd-ctl import --prefix u/ --if-unchanged $flags <input
        assert_equal "$(pairs u/)" "$before"
    done
    run -9 etcd-ctl import --prefix u/ --if-unchanged --sync <input
    assert_equal "$(grep ^conflict <<<"$output" | cut -d/ -f2 | xargs)" "created deleted updated"
    run -9 etcd-ctl import --if-unchanged <input
    assert_equal "$(pairs u/)" "u/added=mine u/created=theirs u/edited=mine u/updated=theirs"
    run -128 etcd-ctl import --prefix u/ --if-unchanged --env <<<A=1
}

@test "--if-unchanged: a key that was only updated does not prevent deletions" {
    fill only/{updated,removed}=1
    etcd-ctl export only/updated >input
    fill only/updated=theirs
    run -9 etcd-ctl import --prefix only/ --sync --if-unchanged input
    assert_equal "$(pairs only/)" only/updated=theirs
}

@test "--if-unchanged: removing the newest key needs the revision of the export" {
    fill newest/a=1
    fill newest/b=1
    etcd-ctl export newest/a | jq -c '.value = "2"' >input
    run -9 etcd-ctl import --prefix newest/ --sync --atomic --if-unchanged <input
    assert_output --partial "if you removed all of them, add --rev $(revision)"
    etcd-ctl import --prefix newest/ --sync --atomic --if-unchanged --rev "$(revision)" <input
    assert_equal "$(pairs newest/)" newest/a=2
}

@test "--sync: keeps its own lock with its queue, and warns of other leased keys" {
    etcd-ctl put l/service 1 --ttl 600
    lease=$(grant)
    cat >job <<'END'
set -e
etcd-ctl put l/lock/db 1
etcd-ctl put "l/lock/$(printf %x "0x$1")" '' --lease "$1"
etcd-ctl export l/lock/ | etcd-ctl import --prefix l/lock/ --sync --no-leases
etcd-ctl import --env --prefix l/ --sync --max-deletes 9 --keep-leased <<<A=1 2>&1
etcd-ctl get l/service --must-exist
etcd-ctl import --env --prefix l/ --sync --max-deletes 9 <<<A=1 2>warning
etcd-ctl get l/lock/ --prefix --format %l >leases
END
    run -0 etcd-ctl lock l/lock -- bash job "$lease"
    refute_output --partial Warning
    assert_equal "$(grep -cv '^0$' leases) $(wc -l <leases) $(pairs l/service)" "2 2 "
    grep 'key "l/service": it has a lease.*--keep-leased' warning
}

@test "--exclude: names are neither written nor deleted" {
    mkdir -p in/{top,sub/top}
    touch in/{a,sub/a.bak,top/x,sub/top/x}
    ln -s a in/link
    fill ex/kept.bak=1 ex/gone=1
    run -0 etcd-ctl import --dir in --prefix ex/ --sync --exclude '*.bak' --exclude /top,link
    assert_output 3
    assert_equal "$(pairs ex/)" "ex/a= ex/kept.bak=1 ex/sub/top/x="
    run -0 etcd-ctl export ex/ --dir out --exclude 'sub/t*','*.bak'
    assert_output 1
    assert_equal "$(find out -type f)" out/a
}

@test "--dir: a .git is neither read nor written, and its keys stay" {
    mkdir -p clone/{.git,module}
    printf mine | tee clone/{.git/HEAD,.git/config,module/.git,.gitignore}
    fill git/{.git/HEAD,module/.git,sub/.git/HEAD}=theirs
    etcd-ctl import --dir clone --prefix git/ --sync
    assert_equal "$(pairs git/)" \
        "git/.git/HEAD=theirs git/.gitignore=mine git/module/.git=theirs git/sub/.git/HEAD=theirs"
    printf 'Pgit/\0+.git/config\0' >clone/.etcd-export.list # as release 0.8.0 wrote it
    run -0 etcd-ctl export git/ --dir clone --sync
    assert_output 0
    assert_equal "$(cat clone/{.git/HEAD,.git/config,module/.git})" mineminemine
    [ ! -e clone/sub ]
}

@test "--exclude: a pattern that begins with the directory or the prefix is refused" {
    mkdir -p conf/secrets
    ln -s conf via
    touch conf/{a,secrets/key,start}
    fill /start/live/a=1
    sync=(import --dir via --prefix /start --sync)
    for pattern in via/secrets "$PWD/conf/secrets" /start/secrets; do
        run -128 etcd-ctl "${sync[@]}" --exclude "$pattern"
        assert_output --partial 'write "/secrets"'
    done
    run -128 etcd-ctl import --env --prefix /start/ --exclude /start/KEY <<<KEY=1
    run -128 etcd-ctl export /start/ --env --skip-invalid --exclude /start/KEY
    run -128 etcd-ctl export /start/ --dir out --follow --exclude out/live
    run -128 etcd-ctl export /start/ --dir ../out --exclude ../out/live
    assert_equal "$(pairs /start/)" /start/live/a=1
    mkdir conf/via
    touch conf/via/b
    rm -r conf/{secrets,start}
    fill /start/start/kept=1
    etcd-ctl "${sync[@]}" --exclude via/b,/start/kept
    assert_equal "$(pairs /start/)" "/start/a= /start/start/kept=1"
}

@test "--exclude: the syntax of other tools is refused" {
    run -128 etcd-ctl import --dir . --prefix refused/ --exclude '*.{key,pem}'
    run -128 etcd-ctl export refused/ --dir out --exclude '!a'
}

@test "import --dir: a mounted ConfigMap gives its files, and no other link is followed" {
    mkdir -p mount/..2026_01/sub mount/..2025_12
    printf 1 | tee mount/..2026_01/{a,sub/b} mount/..2025_12/a secret
    ln -s ..2026_01 mount/..data
    ln -s ..data/a ..data/sub mount/
    etcd-ctl import --dir mount --prefix map/
    assert_equal "$(pairs map/)" "map/a=1 map/sub/b=1"
    ln -s ../../secret mount/..2026_01/out
    for target in ../secret ..data/../../secret ..data/.. ..data/out ..2025_12/a; do
        ln -sfn "$target" mount/z
        run -1 etcd-ctl import --dir mount --prefix map/
        assert_output --partial "mount/z: symbolic links are not followed"
    done
    rm mount/z
    for target in .. "$PWD" ..2026_01/../..; do
        ln -sfn "$target" mount/..data
        run -1 etcd-ctl import --dir mount --prefix map/
    done
}

@test "--skip-invalid: keys that end with a slash survive a round trip" {
    fill apisix/routes/=init_dir apisix/routes/1=x apisix/NAME=y
    run -1 etcd-ctl export apisix/ --dir out
    assert_output --partial --skip-invalid
    run -0 etcd-ctl export apisix/ --dir out --skip-invalid
    assert_output 2
    run -0 etcd-ctl import --prefix apisix/ --dir out --sync --skip-invalid
    assert_output 0
    run -0 etcd-ctl export apisix/ --env --skip-invalid
    assert_output "export NAME='y'"
}

@test "--env-format dotenv: a line that other readers take differently gets a warning" {
    printf '%s\n' "A=one \\" 'B=`id`' 'export C=1 D=2' 'E=my\ file' 'F="`id`"' 'G= H=2' \
        "OK='\`a\` b=1 \\'" 'DIR=C:\dir' 'OPTS=-Da=1 -Db=2' 'Q="a b=1 \`"' >input
    run -0 etcd-ctl import --env-format dotenv --prefix doubt/ <input
    assert_equal "$(grep -o '^Warning: line [0-9]*.*quotes' <<<"$output" | cut -d' ' -f3 | xargs)" \
        "1: 2: 3: 4: 5: 6:"
    assert_equal "$(for name in A B C E; do field "doubt/$name" v; done)" \
        $'one \\\n`id`\n1 D=2\nmy\\ file'
}

@test "import --env: a line from which a shell would take another value is refused" {
    while IFS= read -r line; do
        run -3 etcd-ctl import --env --prefix shell/ <<<"OK=1"$'\n'"$line"
        assert_output --regexp 'line 2: it is ambiguous.*--env-format dotenv'
    done <<'END'
A="C:\new"
A=C:\dir
A=~/data
A=/bin:~/bin
A="x"#y
A=pa$$word
A="$home"
A=$'a'
A=`id`
A={"k":"v"}
A=1; export A
A=>=1.2
A=(a b)
export A={a,b}
export A=v{1..3}
A=1 B=2
export A=two words
END
    assert_equal "$(pairs shell/)" ""
    cat >input <<'END'
A="C:\dir \\ \$x 5$" # comment
B='C:\new ~ $x'
C=a~b#c$
export D=~1.2
END
    run -0 etcd-ctl import --env --prefix shell/ input
    assert_output 4
    assert_equal "$(etcd-ctl get shell/ --prefix --format %v)" \
        "$(sh -c '. ./input; printf "%s\n" "$A" "$B" "$C" "$D"')"
    etcd-ctl import --env --prefix plain/ <<<$'A = two words\nB=it\'s\nC=http://h/?a=1&b=2'
    assert_equal "$(pairs plain/)" "plain/A=two words plain/B=it's plain/C=http://h/?a=1&b=2"
    etcd-ctl import --env --prefix angle/ <<<$'A=<b>x</b>\nB=-> # arrow'
    assert_equal "$(pairs angle/)" "angle/A=<b>x</b> angle/B=->"
    etcd-ctl import --env --prefix list/ <<<$'A=(a|b)\nB={a,b}'
    assert_equal "$(pairs list/)" "list/A=(a|b) list/B={a,b}"
}

@test "import --env-format: reads back what export prints in that format" {
    etcd-ctl put formats/A $' "a\r b" \'$c\' # `d` \\n \\'
    etcd-ctl put formats/B '/x:~/x #y'
    for format in docker systemd shell; do
        etcd-ctl export formats/ --env-format "$format" >vars
        run -0 etcd-ctl import --env-format "$format" --prefix formats/ --sync vars
        assert_output 0
        etcd-ctl put formats/TEXT $'a\r\nb\\\n'
    done
    printf '%s\n' '; comment' 'A = a\ "b" # c\' ' d  ' 'B="\n" '"'e'" >vars
    etcd-ctl import --env-format systemd --prefix unit/ vars
    assert_equal "$(pairs unit/)" 'unit/A=a "b" # c d unit/B=\ne'
    for format in docker systemd; do
        run -3 etcd-ctl import --env-format "$format" --prefix unit/ <<<'export A=1'
    done
    run -4 etcd-ctl import --env-format yaml --prefix unit/ vars
}

@test "import: the advice for an export of Consul decodes its values" {
    jq -n --tab '[{key: "consul/a", flags: 0, value: ("text" | @base64)}]' >input
    run -3 etcd-ctl import <input
    filter=${output##*\`jq -c \'}
    jq -c "${filter%\'\`}" input | etcd-ctl import
    assert_equal "$(pairs consul/)" consul/a=text
    run -0 etcd-ctl import < <(jq -c '.[]' input)
    assert_output --partial "Warning: line 1: the values look like the base64 of"
}

@test "export --env: a command takes its place, with the variables and without credentials" {
    printf 'two\nlines \377' | etcd-ctl put run/TEXT
    fill run/KEPT=key
    echo secret >password
    run -7 env KEPT=old OTHER=1 ETCDCTL_USER=me ETCDCTL_PASSWORD_FD=9 bash -c 'echo $$ >pid
        exec etcd-ctl export run/ --env -- sh -c \
            "echo \$\$ >>pid; env >vars; ls /proc/self/fd >fds; cat; exit 7"' 9<password <<<input
    assert_output input
    assert_equal "$(uniq pid | wc -l)" 1
    assert_equal "$(grep -aE '^(KEPT|OTHER|ETCDCTL_(USER|PASS))' vars | sort | xargs)" \
        "KEPT=key OTHER=1"
    run -1 grep -x 9 fds
    etcd-ctl export run/ --env -- printenv TEXT | cmp - <(printf 'two\nlines \377\n')
    run -127 etcd-ctl export run/ --env -- ./missing
    run -6 etcd-ctl export none/ --env --strict-exit -- touch ran
    fill run/LD_PRELOAD=x
    run -1 etcd-ctl export run/ --env -- touch ran
    [ ! -e ran ]
    run -0 etcd-ctl export -- run/KEPT
    assert_output --partial '"value":"key"'
}

@test "export: a command without a prefix before it does not pass in silence" {
    fill lone/A=1
    for output_flag in --env --dir=out; do
        run -0 etcd-ctl export "$output_flag" -- ./server
        assert_output --partial "is taken as the prefix"
    done
    run -0 etcd-ctl export --env -- lone/
    assert_output "export A='1'"
}

@test "--env-format docker: prints values as they are, or none" {
    etcd-ctl put docker/A $' "a\r b" \'$c\' # \\ '
    etcd-ctl put docker/B "$(printf '%65533s' '')"
    etcd-ctl export docker/ --env-format docker |
        cmp - <(printf 'A=%s\nB=%65533s\n' $' "a\r b" \'$c\' # \\ ' '')
    for value in $'a\nb' $'a\r' $'\377' "$(printf '%65534s' '')"; do
        etcd-ctl put docker/B "$value"
        run -1 --separate-stderr etcd-ctl export docker/ --env --env-format docker
        assert_output "false the export is incomplete"
        [[ $stderr == *'key "docker/B"'* ]]
    done
    run -4 etcd-ctl export docker/ --env-format yaml
}
