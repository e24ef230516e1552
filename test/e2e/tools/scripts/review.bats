#!/usr/bin/env bats
# -p shows the values that differ, and a rollback or an export takes its keys as an argument.
load helper

changed() { printf -- '--- %s\n+++ %s\n@@ -1 +1 @@\n-%s\n+%s\n' "$1" "$1" "$2" "$3"; }
created() { printf -- '--- /dev/null\n+++ %s\n@@ -0,0 +1 @@\n+%s\n' "$1" "$2"; }
deleted() { printf -- '--- %s\n+++ /dev/null\n@@ -1 +0,0 @@\n-%s\n' "$1" "$2"; }

@test "patch: diff shows values, and names a key of which only the revision differs" {
    fill 'd/gone=x\n' 'd/port=80\n' d/same=s
    etcd-ctl snapshot save a.db
    etcd-ctl del d/gone
    fill 'd/port=81\n' d/same=s 'd/zip=\x00\x01'
    etcd-ctl snapshot save b.db
    local expected
    expected=$(deleted d/gone x && changed d/port 80 81 && echo '! d/same' &&
        echo 'Binary value d/zip differs: none -> 2 bytes')
    run -1 etcd-ctl diff a.db "$ENDPOINT" --prefix d/ -p
    assert_output "$expected"
    run -1 etcd-utl diff a.db b.db --prefix d/ -p
    assert_output "$expected"
    run -4 etcd-ctl diff a.db b.db -p -w json
    run -4 etcd-utl diff a.db b.db -p -0
}

@test "patch: a dry run of import shows values, with and without --sync" {
    fill 'i/extra=x\n' 'i/port=80\n'
    printf 'i/new\tn\\n\ni/port\t81\\n\n' >input
    run -0 --separate-stderr etcd-ctl import --escape input --dry-run -p
    assert_output "$(created i/new n && changed i/port 80 81)"
    run -0 --separate-stderr etcd-ctl import --escape input --dry-run -p --if-absent
    assert_output "$(created i/new n)"
    run -0 --separate-stderr etcd-ctl import --escape input --dry-run -p --sync --prefix i/
    assert_output "$(deleted i/extra x && created i/new n && changed i/port 80 81)"
    run -128 etcd-ctl import --escape input -p
    assert_equal "$(field i/port V) $(field i/new V)" "1 "
}

@test "patch: only that flag needs the program diff" {
    local before ctl
    before=$(revision) ctl=$(command -v etcd-ctl)
    fill 'm/key=v\n'
    run -0 etcd-ctl rollback m/ --rev "$before" --dry-run -p
    assert_output "$(deleted m/key v)"
    run -0 env PATH=/nowhere "$ctl" rollback m/ --rev "$before" --dry-run
    run -1 env PATH=/nowhere "$ctl" rollback m/ --rev "$before" --dry-run -p
    assert_output --partial 'needs the program "diff"'
    run -128 etcd-ctl rollback m/ --rev "$before" -p
}

@test "rollback: an argument is one key, unless it ends with a slash" {
    local before
    fill k/port=1 k/port/a=1 k/ports=1
    before=$(revision)
    fill k/port=2 k/port/a=2 k/ports=2 k/new=2
    run -0 etcd-ctl rollback k/port --rev "$before"
    assert_output "! k/port"
    run -0 etcd-ctl rollback k/new --rev "$before"
    assert_output "- k/new"
    run -0 etcd-ctl rollback k --rev "$before"
    assert_output --partial '"k" exists neither now nor at that revision'
    run -128 etcd-ctl rollback k/ --prefix --rev "$before"
    assert_output --partial "not a switch"
    assert_equal "$(pairs k/)" "k/port=1 k/port/a=2 k/ports=2"
    run -128 etcd-ctl rollback "" --rev "$before"
    run -128 etcd-ctl rollback k/port --prefix k/ --rev "$before"
    etcd-ctl rollback k/ --rev "$before"
    assert_equal "$(pairs k/)" "k/port=1 k/port/a=1 k/ports=1"
}

@test "etcd-utl export: the second argument is the prefix" {
    fill u/a=1 v/a=1
    etcd-ctl snapshot save a.db
    assert_equal "$(etcd-utl export a.db u/ | jq -r '.key // empty')" u/a
    run -128 etcd-utl export a.db u/ --prefix v/
}
