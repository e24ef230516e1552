# etcd-ctl: roles, leases and transactions in each output format. It needs no golden data, and
# upstream's programs pass it too.
load ../../../lib/helper

setup_file() { start_member "$BATS_FILE_TMPDIR"; }
teardown_file() { stop_member; }

# Prints the `fields` output of a command on one line, without response headers.
fields() {
    ctl "$@" -w fields | grep -Ev '^"(ClusterID|MemberID|Revision|RaftTerm)"' | paste -sd '|'
}

@test "formats: a role with a key, a prefix, a range and an open end" {
    ctl role add r
    ctl role grant-permission r read a
    ctl role grant-permission r write b/ --prefix
    ctl role grant-permission r readwrite c e
    ctl role grant-permission r read x --from-key
    run ctl role get r
    assert_output "$(printf '%b\n' 'Role r' 'KV Read:' '\ta' '\t[c, e)' '\t[x, <open ended>' \
        'KV Write:' '\t[b/, b0) (prefix b/)' '\t[c, e)')"
    run ctl role get r -w json
    assert_output --partial '"perm":[{"key":"YQ=="},{"permType":1,"key":"Yi8=","range_end":"YjA="},'
    assert_output --partial '{"permType":2,"key":"Yw==","range_end":"ZQ=="},{"key":"eA==","range_end":"AA=="}]}'
    run fields role get r
    assert_output --partial '"PermType" :  WRITE|"Key" : "b/"|"RangeEnd" : "b0"|"PermType" :  READWRITE|'
    run fields role list
    assert_output '"Roles" : "r"'
    run ctl role list -w json
    assert_output --regexp '^\{"header":\{[^}]*\},"roles":\["r"\]\}$'
}

@test "formats: the life of a lease in fields" {
    run fields lease grant 600
    assert_output --regexp '^"ID" : [0-9]+\|"TTL" : 600$'
    local id=${output#* : } hex
    id=${id%%|*}
    hex=$(printf %x "$id")
    ctl put leased v --lease "$hex"
    run fields lease timetolive "$hex" --keys
    assert_output --regexp "^\"ID\" : $id\|\"TTL\" : [0-9]+\|\"GrantedTTL\" : 600\|\"Key\" : \"leased\"$"
    run fields lease list
    assert_output "\"ID\" : $id"
    run ctl lease revoke "$hex" -w json
    assert_output --regexp '^\{"header":\{[^}]*\}\}$'
}

@test "formats: a transaction that reads and deletes, in fields" {
    ctl put k v
    run fields txn <<<$'\nget k\ndel k\n\n'
    assert_output --regexp '^"Succeeded" : true\|"Key" : "k"\|"CreateRevision" : [0-9]+\|'
    assert_output --partial '"Version" : 1|"Value" : "v"|"Lease" : 0|"More" : false|"Count" : 1|"Deleted" : 1'
}

@test "formats: the health of an endpoint in fields and as a table" {
    run fields endpoint health
    assert_output --regexp "^\"Endpoint\" : \"$ENDPOINT\"\|\"Health\" : true\|\"Took\" : [0-9.]+.*s\|\"Error\" : \|$"
    run ctl endpoint health -w table
    assert_line --index 1 --regexp 'ENDPOINT.*HEALTH.*TOOK.*ERROR'
    assert_line --index 3 --regexp "$ENDPOINT.* true "
}
