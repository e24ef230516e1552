"""Names, URLs and sizes that upstream cannot take, and those that only upstream proposes. In the
short form the test forwards an entry to the leader as a member of another program would."""
import itertools
import json
import os
import random
import socket
import subprocess

from cluster import QUICK_ELECTIONS, READY, Cluster, upstream
from handover import go_on
from harness import BIN, DEADLINE_S, expect, expect_in, until
from peer_port import ask
from raw import CLUSTER, Raw, all_of, message, one
from recovery import LAX
from retention import grow_the_store
from rows import rows_of

AUTH = "/etcdserverpb.Auth/"
OK = (0, "")
BAD_URLS = (3, "etcdserver: given member URLs are invalid")
LATIN_1, SUBSTITUTE = os.fsdecode(b"m\xfcller"), "m\ufffdller"
WARNING = "upstream etcd cannot use this member's name or one of its URLs"
NAME_BYTES_MAX = 32768
STEADY = "--election-timeout=3000"  # for requests that cannot be repeated
MSG_PROP, ENTRY_CONF_CHANGE, UPDATE_NODE = 2, 1, 2
HEADER, USER_ADD, USER_GRANT_ROLE, ROLE_ADD, GRANT_PERMISSION, ATTRIBUTES = (
    100, 1100, 1104, 1200, 1203, 1301)


def call(member, path, *fields, **metadata):
    with Raw(member.endpoint) as raw:
        return raw.call(path, message(*fields), **metadata)


def listed(member, of):
    members = json.loads(member.insist("member", "list", "-w", "json"))["members"]
    return next(m for m in members if m["ID"] == of.id)


def bracketed(member):
    return f"http://[127.0.0.1]:{member.peer_port}"


def forward(cluster, entry, applied):
    """Proposes `entry` until `applied` returns true."""
    def attempt():
        leader = cluster.leader()
        sender = cluster.others(leader)[0]
        cluster_id = until(leader.status, "the leader's status")["header"]["cluster_id"]
        headers = {"X-Etcd-Cluster-ID": f"{cluster_id:x}",
                   "X-Server-Version": "3.7.5", "X-Min-Cluster-Version": "3.0.0",
                   "X-Server-From": sender.hex_id}
        body = message((1, MSG_PROP), (2, leader.id), (3, sender.id), (7, entry))
        expect(ask(leader, "POST", "/raft", body, headers), (204, b""))
        leader.insist("put", "after", "the proposal")
        return applied()
    until(attempt, "the forwarded entry is applied")


def request(field, *fields):
    return message((4, message((HEADER, message((1, 1))), (field, message(*fields)))))


def store_urls(cluster, member, urls):
    context = json.dumps({"id": member.id, "peerURLs": urls})
    change = message((1, 1), (2, UPDATE_NODE), (3, member.id), (4, context))
    forward(cluster, message((1, ENTRY_CONF_CHANGE), (4, change)),
            lambda: listed(cluster[0], member)["peerURLs"] == urls)


def store_name(cluster, member):
    attributes = message((1, os.fsencode(LATIN_1)), (2, f"http://{member.endpoint}"))
    forward(cluster, request(ATTRIBUTES, (1, member.id), (2, attributes)),
            lambda: listed(cluster[0], member)["name"] == SUBSTITUTE)


def names(member, method):
    return [name.decode() for name in all_of(call(member, AUTH + method).body, 2)]


def store_role(cluster, name):
    forward(cluster, request(ROLE_ADD, (1, name)), lambda: name in names(cluster[0], "RoleList"))


# --- new values -----------------------------------------------------------------------------------


def a_new_member_with_a_bad_value_does_not_start(folder):
    member = Cluster(folder, size=1)[0]
    url = bracketed(member)
    for flags, saying in (
            ([f"--name={LATIN_1}", f"--initial-cluster={LATIN_1}={member.peer_url}"],
             'is not valid UTF-8","advice":"correct it in --name'),
            ([f"--advertise-client-urls=http://{LATIN_1}:1"], "is not valid UTF-8"),
            ([f"--initial-advertise-peer-urls={url}", f"--initial-cluster=m1={url}"], "brackets"),
            ([f"--initial-cluster=m1={member.peer_url},m2=http://[127.0.0.1]:{member.port}"],
             'brackets","advice":"correct it in --initial-cluster'),
            ([f"--name={'n' * 20000}"], "exceed 16384 bytes")):
        member.flags = flags
        status, log = member.fails()
        expect(status, 1)
        expect_in(saying, log)
        expect(os.path.exists(os.path.join(member.data, "member")), False)


def requests_with_bad_values_are_refused(folder):
    member = Cluster(folder, "--bcrypt-cost=4", size=1).start()[0]
    for url in (bracketed(member), "http:localhost:1", "http://localhost:1?" + "q" * 20000):
        expect(call(member, CLUSTER + "MemberAdd", (1, url), (2, True)).status, BAD_URLS)
        expect(call(member, CLUSTER + "MemberUpdate", (1, member.id), (2, url)).status, BAD_URLS)
    expect_in("only an IPv6 address may be in brackets",
              member.ctl("member", "add", "a", f"--peer-urls={bracketed(member)}",
                         check=False).stderr)
    for method in ("UserAdd", "RoleAdd"):
        expect(call(member, AUTH + method, (1, "n" * (NAME_BYTES_MAX + 1))).status,
               (3, "etcdserver: the name of a user or role exceeds 32768 bytes"))
        expect(call(member, AUTH + method, (1, "n" * NAME_BYTES_MAX)).status, OK)
    rows = rows_of(member)
    expect([len(name) for name in (*rows["authUsers"], *rows["authRoles"])], [NAME_BYTES_MAX] * 2)
    done = subprocess.run([os.path.join(BIN, "etcd-utl"), "snapshot", "restore",
                           "--bump-revision=0", "rows.db",
                           f"--initial-cluster=default={bracketed(member)}",
                           f"--initial-advertise-peer-urls={bracketed(member)}"],
                          cwd=member.folder, capture_output=True, text=True, check=False)
    expect(done.returncode, 1)
    expect_in("brackets; correct it in --initial-cluster", done.stderr)


def generated_urls(folder):
    """Both clusters have their one learner, so that no URL is ever stored or dialled."""
    servers = [Cluster(os.path.join(folder, name), LAX, "--unsafe-no-fsync", programs=[program])
               for name, program in (("ours", None), ("theirs", upstream()))]
    for cluster in servers:
        cluster.start().add(learner=True)
    draw = random.Random(os.environ.get("SEED", "1"))
    bases = ["http://a:1", "https://u:p@h.x:2380?q#f", "http://[::1]:2", "http://[fe80::1%25e]:2",
             "http://[1:2:3:4:5:6:7:8]:1", "http://[::ffff:1.2.3.4]:1", "unix://a:1", "unixs:///a"]
    pieces = [*":/@[]%#?. \t01af,<|\x7f", "::", "%25", "%20", "%41", "%c3", "//", "256", *[""] * 8]
    refused = 0
    with Raw(servers[0][0].endpoint) as ours, Raw(servers[1][0].endpoint) as theirs:
        for _ in range(3000):
            url = draw.choice(bases)
            for _ in range(draw.randint(1, 2)):
                at = draw.randint(0, len(url))
                url = url[:at] + draw.choice(pieces) + url[at + draw.randint(0, 1):]
            seen = [raw.call(CLUSTER + "MemberAdd", message((1, url), (2, True))).status
                    for raw in (ours, theirs)]
            expect(seen[0], seen[1], repr(url))
            refused += seen[0] == BAD_URLS
    expect(300 < refused < 2700, True, f"{refused} were refused")


# --- stored values --------------------------------------------------------------------------------


def a_member_that_has_run_starts_with_bad_values(folder):
    member = Cluster(folder, size=1).start()[0]
    before = member.id
    expect(WARNING in member.log(), False)
    member.stop()
    member.flags = (f"--name={LATIN_1}", f"--initial-advertise-peer-urls={bracketed(member)}")
    expect_in(WARNING, member.start().log())
    expect(until(member.status, "a status")["header"]["member_id"], before)
    expect(listed(member, member)["name"], SUBSTITUTE)
    member.stop()
    wal = os.path.join(member.data, "member/wal")
    with open(os.path.join(wal, min(os.listdir(wal))), "rb") as segment:
        written = segment.read(1 << 16)
    expect((SUBSTITUTE.encode() in written, os.fsencode(LATIN_1) in written), (True, False))


def a_bad_url_is_not_announced_to_peers(folder):
    """Upstream parses the URLs in the header of a request from a member that it does not know."""
    member, other = Cluster(folder, *QUICK_ELECTIONS, size=2).start().members
    member.kill()
    other.kill()
    member.flags += (f"--initial-advertise-peer-urls={member.peer_url},{bracketed(member)}",)
    with socket.create_server(("127.0.0.1", other.peer_port)) as listener:
        listener.settimeout(DEADLINE_S)
        member.spawn()

        def announced():
            with listener.accept()[0] as connection, connection.makefile("rb") as lines:
                head = itertools.takewhile(bytes.strip, lines)
                return [line.split()[1] for line in head if line.startswith(b"X-PeerURLs:")]
        expect(until(announced, "a request with the header"), [member.peer_url.encode()])


def spellings(member):
    return [f" {member.peer_url}\n", member.peer_url.upper(),
            f"http://a,b@127.0.0.1:00{member.peer_port}?" + "q" * 2000]


def urls_are_dialled_however_they_are_spelled(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, LAX).start()
    for number, member in enumerate(cluster.members):
        store_urls(cluster, member, [spellings(member)[number]] * (1100 if number == 0 else 1))
    for member in cluster.members:
        member.kill()
    cluster.start()
    for member in cluster.members:
        until(lambda m=member: m.metric("etcd_network_active_peers") == 2, f"the peers of {member}")
    cluster.add(learner=True).start().insist("get", "after", "--consistency=s")


def upstream_stores_spellings_and_the_members_move(folder, variable):
    cluster = Cluster(folder, programs=[upstream(variable)] * 3).start()
    for member in cluster.members:
        url = member.peer_url.upper()
        expect(call(cluster[0], CLUSTER + "MemberUpdate", (1, member.id), (2, url)).status, OK)
    for member in cluster.members:
        member.stop()
        member.program = os.path.join(BIN, "etcd-server")
        member.start().insist("put", "moved", member.name)
    go_on(cluster)


def upstream_crashes_at_blanks_and_we_take_over(folder, variable):
    """Its prober panics at the first probe of such a URL, 5 s after the update."""
    cluster = Cluster(folder, STEADY, "--bcrypt-cost=4", programs=[upstream(variable)] * 3).start()
    first, *others = cluster.members
    call(first, CLUSTER + "MemberUpdate", (1, first.id), (2, spellings(first)[0]))
    for member in others:
        until(lambda m=member: "/raft/probing" in m.log() and not m.running, f"{member} panics")
    for member in cluster.members:
        member.kill()
        member.program = os.path.join(BIN, "etcd-server")
    cluster.start()[0].insist("member", "update", first.hex_id, f"--peer-urls={first.peer_url}")
    go_on(cluster, upstream())  # our members have raised the cluster to 3.7


def a_host_name_that_is_not_ascii(folder, variable=None):
    """Upstream escapes the name before it derives the member's ID. It cannot dial such a socket, so
    beside it each member has a second URL."""
    cluster = Cluster(folder, programs=[variable and upstream(variable), None])
    urls = {member: [f"unix://ü:{member.peer_port}", *([member.peer_url] if variable else [])]
            for member in cluster.members}
    for member, own in urls.items():
        member.wrap = ["env", "-C", folder]
        member.initial_cluster = ",".join(f"{m}={url}" for m in urls for url in urls[m])
        member.flags += (f"--initial-advertise-peer-urls={','.join(own)}",
                         f"--listen-peer-urls={own[-1]}")
    for member in cluster.start().members:
        expect_in(f"unix://%C3%BC:{cluster[1].peer_port}", listed(member, cluster[1])["peerURLs"])


def founders_with_a_second_url(folder, form, program):
    cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[program, None])
    urls = {m: [m.peer_url, form.format(port=m.peer_port)] for m in cluster.members}
    for member, own in urls.items():
        member.initial_cluster = ",".join(f"{m}={url}" for m in urls for url in urls[m])
        member.flags += (f"--initial-advertise-peer-urls={','.join(own)}",)
    return cluster


def founders_agree_on_a_user_and_a_fragment(folder):
    form = "http://a!%41:b:c@127.0.0.1:{port}#'[%7e ü"
    go_on(founders_with_a_second_url(folder, form, upstream()).start())


def founders_agree_on_an_empty_fragment(folder):
    founders_with_a_second_url(folder, "http://u:@127.0.0.1:{port}?#", upstream()).start()


def founders_disagree_on_a_path_and_serve_nothing(folder):
    """Each kind takes the other for another cluster. Written with escapes, the path works."""
    cluster = founders_with_a_second_url(f"{folder}/raw", f"unix://{folder}/ü{{port}}", upstream())
    for member in [member.spawn() for member in cluster.members]:
        until(lambda m=member: "cluster ID mismatch" in m.log(), f"the complaint of {member}")
    expect([READY in member.log() for member in cluster.members], [False, False])
    cluster.kill()
    founders_with_a_second_url(folder, f"unix://{folder}/%C3%BC{{port}}", upstream()).start()


def names_with_nul_can_be_removed(folder):
    cluster = Cluster(folder, STEADY, size=2).start()
    member, user, role = cluster[0], "u\0ser", "r\0ole"

    def row(table, name):
        return rows_of(member)[table].get(name.encode(), b"")
    store_role(cluster, role)
    forward(cluster, request(USER_ADD, (1, user)), lambda: row("authUsers", user))
    forward(cluster, request(USER_GRANT_ROLE, (1, user), (2, role)),
            lambda: role.encode() in row("authUsers", user))
    forward(cluster, request(GRANT_PERMISSION, (1, role), (2, message((2, "key")))),
            lambda: b"key" in row("authRoles", role))
    for method, *fields in (("RoleRevokePermission", role, "key"), ("UserRevokeRole", user, role),
                            ("RoleDelete", role), ("UserDelete", user)):
        expect(call(member, AUTH + method, *enumerate(fields, 1)).status, OK, method)
    expect(names(member, "UserList") + names(member, "RoleList"), [])
    expect_in("invalid UTF-8", call(member, AUTH + "UserDelete", (1, b"\xfc")).text)


def a_user_of_36_whose_name_is_not_utf_8(folder):
    theirs, ours = Cluster(folder, "--bcrypt-cost=4",
                           programs=[upstream("ETCD_36"), None]).start().members
    for user in (b"root", os.fsencode(LATIN_1)):
        expect(call(theirs, AUTH + "UserAdd", (1, user), (2, "secret")).status, OK)
        expect(call(theirs, AUTH + "UserGrantRole", (1, user), (2, "root")).status, OK)
    theirs.ctl("auth", "enable")
    login = call(theirs, AUTH + "Authenticate", (1, os.fsencode(LATIN_1)), (2, "secret"))
    with Raw(ours.endpoint) as raw:
        expect(raw.put("a", token=one(login.body, 2).decode()).status,
               (7, "etcdserver: permission denied"))


# --- corrected values -----------------------------------------------------------------------------

LONG_NAME = "n" * (NAME_BYTES_MAX + 1)


def snapshots(member):
    return [name for name in os.listdir(os.path.join(member.data, "member/snap"))
            if name.endswith(".snap")]


def correct(cluster, kind):
    if kind in ("URL", "blank"):
        cluster[0].insist("member", "update", cluster[1].hex_id,
                          f"--peer-urls={cluster[1].peer_url}")
    if kind == "role":
        cluster[0].insist("role", "delete", LONG_NAME)


def a_joiner_gets_the_store(folder, kind):
    cluster = Cluster(folder, STEADY, LAX, size=2).start()
    if kind == "URL":
        store_urls(cluster, cluster[1], [bracketed(cluster[1])])
    elif kind == "blank":
        update = (1, cluster[1].id), (2, spellings(cluster[1])[0])
        expect(call(cluster[0], CLUSTER + "MemberUpdate", *update).status, OK)
        expect(listed(cluster[0], cluster[1])["peerURLs"], [cluster[1].peer_url])
        store_urls(cluster, cluster[1], spellings(cluster[1])[:1])
        expect_in("ends with white space", cluster[0].ctl("--command-timeout=60s", "doctor",
                                                          check=False).stdout)
    elif kind == "name":
        store_name(cluster, cluster[1])
    else:
        store_role(cluster, LONG_NAME)
        failed = cluster[0].ctl("--command-timeout=60s", "snapshot", "save", f"{folder}/backup.db",
                                check=False)
        expect_in("at most 32768; delete that user or role", failed.stderr)
        cluster[0].insist("defrag")
    correct(cluster, kind)
    until(lambda: all(snapshots(member) for member in cluster.members), "a snapshot on each disk")
    joiner = cluster.add(learner=True).start()
    until(lambda: "applied snapshot" in joiner.log(), "the joiner's snapshot")


def a_corrected_value_never_reaches_upstream(folder, kind):
    cluster = Cluster(folder, STEADY, LAX, size=2).start()
    first, second = cluster.members
    if kind == "URL":
        store_urls(cluster, second, [bracketed(second)])
    elif kind == "name":
        store_name(cluster, second)
    else:
        store_role(cluster, LONG_NAME)
    for member in cluster.members:
        member.stop()
        member.start()
    correct(cluster, kind)
    joiner = cluster.add(program=upstream()).start()
    joiner.insist("put", "from", "upstream")
    for member in (first, second):
        member.stop()
        subprocess.run([os.path.join(BIN, "etcd-utl"), "migrate", "--to-storage=bbolt",
                        f"--data-dir={member.data}"], check=True, capture_output=True)
        member.program = upstream()
        member.start().insist("put", "back", member.name)
    go_on(cluster)


def corrected_while_upstream_is_away(folder, kind):
    """After a restart, only the WAL shows the value. The store is larger than the missed entries,
    so the leader would otherwise send those."""
    cluster = Cluster(folder, STEADY, LAX, programs=[None, None, upstream()]).start()
    *ours, away = cluster.members
    grow_the_store(ours[0], 1)
    cluster.expect_equal_hashes()
    away.stop()
    if kind == "URL":
        store_urls(cluster, ours[1], [bracketed(ours[1])])
    else:
        store_role(cluster, LONG_NAME)
    correct(cluster, kind)
    for member in ours:
        member.insist("put", "corrected", member.name)
    for member in ours:
        member.stop()
    for member in [member.spawn() for member in ours]:
        member.insist("put", "restarted", member.name)
    away.start().insist("put", "from", "upstream")
    expect_in("restored snapshot", away.log())


def register(tap):
    for kind in ("URL", "blank", "name", "role"):
        tap.case(f"values: after a bad {kind}, a joiner gets the store", a_joiner_gets_the_store,
                 kind)
    for kind in ("URL", "name", "role"):
        tap.long_case(f"values: a bad {kind} that was corrected never reaches upstream",
                      a_corrected_value_never_reaches_upstream, kind)
    for kind in ("URL", "role"):
        tap.long_case(f"values: a bad {kind} that was corrected before a restart never reaches "
                      "upstream", corrected_while_upstream_is_away, kind)
    for case in (a_new_member_with_a_bad_value_does_not_start, requests_with_bad_values_are_refused,
                 a_member_that_has_run_starts_with_bad_values, a_bad_url_is_not_announced_to_peers,
                 urls_are_dialled_however_they_are_spelled, names_with_nul_can_be_removed,
                 a_host_name_that_is_not_ascii):
        tap.case("values: " + case.__name__.replace("_", " "), case)
    tap.long_case("values: founders agree with upstream on a host name that is not ASCII",
                  a_host_name_that_is_not_ascii, "ETCD_PEER")
    for case in (founders_agree_on_a_user_and_a_fragment, founders_agree_on_an_empty_fragment,
                 founders_disagree_on_a_path_and_serve_nothing):
        tap.long_case("values: " + case.__name__.replace("_", " "), case)
    tap.long_case("values: generated URLs get upstream's verdict", generated_urls)
    tap.long_case("values: a user of 3.6 whose name is not UTF-8",
                  a_user_of_36_whose_name_is_not_utf_8)
    for variable, version in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        tap.long_case(f"values: {version} stores odd spellings, and the members move",
                      upstream_stores_spellings_and_the_members_move, variable)
        tap.long_case(f"values: {version} crashes at blanks around a URL, and we take over",
                      upstream_crashes_at_blanks_and_we_take_over, variable)
