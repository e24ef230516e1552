"""Settings in flags, variables and files."""

import os

from harness import Member, expect, expect_in
from invocations import PATIENT, Server, ctl, run, succeeds

# Name, file, expected settings, expected warning.
ACCEPTED = [
    ("an alias", "name: &n one\nURLS\ndata-dir: *n\n", {"data-dir": "one"}, ""),
    (
        "a merge key",
        "base: &b {name: one, max-wals: 7}\n<<: *b\nname: two\nURLS\n",
        {"name": "two", "max-wals": 7},
        'unknown key "base"',
    ),
    ("a list of merges", "<<: [{name: one}, {name: two}]\nURLS\n", {"name": "one"}, ""),
    ("a closing ---", "---\nname: one\nURLS\n---\n", {"name": "one"}, ""),
    (
        "a second document",
        "data-dir: one\nURLS\n---\ndata-dir: two\n",
        {"data-dir": "one"},
        "etcd.yml:7: only the first YAML document is read",
    ),
    ("a broken second document", "name: a\nURLS\n---\n[\n", {"name": "a"}, "only the first"),
    ("Null", "wal-dir: Null\ndata-dir: NULL\nURLS\n", {"wal-dir": "default.etcd/member/wal"}, ""),
    ("a quoted Null", "data-dir: 'Null'\nname: !!str null\nURLS\n", {"data-dir": "Null"}, ""),
    ("a key in capitals", "Data-Dir: x\nURLS\n", {"data-dir": "x"}, ""),
    (
        "a key in two spellings",
        "name: low\nNAME: up\nURLS\n",
        {"name": "low"},
        'etcd.yml:2: "name" is ignored; line 1 overrides it',
    ),
    ("a key twice", "name: a\nname: b\nURLS\n", {"name": "b"}, "line 2 overrides it"),
    ("a flag as a key", "raft-read-timeout: 9s\nURLS\n", {}, ""),
    ("a section's flag as a key", "socket-reuse-port: true\nURLS\n", {}, "socket-options: reuse"),
    ("YAML's numbers", "max-wals: +0x1_0\nsnapshot-count: 08\nURLS\n", {"max-wals": 16}, ""),
    (
        "a duration as a float",
        "compact-hash-check-time: 6e+10\ninitial-cluster-state: ''\nURLS\n",
        {},
        "",
    ),
    (
        "keys of upstream's sample file",
        "discovery-fallback: 'proxy'\nproxy: 'off'\ncors:\npeer-transport-security:\n"
        "  cert-file:\n  allowed-cn:\nlog-outputs: [stderr]\nURLS\n",
        {},
        '"discovery-fallback" has no effect',
    ),
    (
        "a request limit above the WAL's",
        "max-request-bytes: 1073741824\nURLS\n",
        {"max-request-bytes": 63 << 20},
        "above this server's limit",
    ),
    ("thousands of unknown keys", "".join(f"k{i}: 1\n" for i in range(3000)) + "URLS\n", {}, "k1"),
]

BOMB = "a0: &a0 [x, x, x, x]\n" + "".join(
    f"a{i}: &a{i} [*a{i - 1}, *a{i - 1}, *a{i - 1}, *a{i - 1}]\n" for i in range(1, 30)
)
REFUSED = [
    ("a list for a path", "data-dir: [one, two]\n", 'etcd.yml:1: "data-dir" takes one value'),
    ("a map for a path", "data-dir:\n  name: x\n", '"data-dir" takes a value, not keys'),
    ("text for a section", "client-transport-security: cert-file:x\n", "takes indented keys"),
    ("nested aliases", BOMB, "over the limit of 100000 keys and values, with aliases expanded"),
    ("an alias in its anchor", "a: &a [*a]\n", "an alias is inside its own anchor"),
    ("an unquoted star", "cors: *\n", "quote a value that begins with *"),
    ("a tab", "socket-options:\n\treuse-port: true\n", "indent with spaces, not tabs"),
    ("a template", "name: {{ host }}\n", "{{template}}"),
    ("a file of variables", "ETCD_NAME=a\nETCD_DATA_DIR=b\n", "found environment variables"),
    ("a file over the limit", "#" * (8 << 20) + "\n", "etcd.yml is larger than 8 MiB, the limit"),
    ("a list over the limit", f"host-whitelist: [{'h,' * 1025}]\n", "more than 1024 items"),
    ("ESC in a value", 'max-wals: "\\e[2J"\n', r'invalid value "\x1b[2J"'),
]


def file_is_accepted(folder, text, settings, warning):
    s = Server(folder).with_file(text).start()
    expect({key: s.settings()[key] for key in settings}, settings)
    if warning:
        expect_in(warning, s.warnings())
    else:
        expect("etcd.yml" in s.warnings(), False, s.warnings())


def file_is_refused(folder, text, message):
    status, log = Server(folder).with_file(text + "URLS\n" * ("=" not in text)).fails()
    expect(status, 1)
    expect_in(message, log)
    expect(sorted(os.listdir(folder)), ["default.log", "etcd.yml"])


def a_file_may_come_from_windows(folder):
    for encoding in ("utf-8-sig", "utf-16"):
        s = Server(folder).with_file("name: caf\u00e9\r\nURLS\n", encoding=encoding).start()
        expect(s.settings()["name"], "caf\u00e9")
        s.kill()
    _, log = Server(folder).with_file("URLS\nname: caf\u00e9\n", encoding="latin-1").fails()
    expect_in("etcd.yml:5: ", log)
    expect_in("save the file as UTF-8", log)


def urls_are_cleaned(folder):
    s = Server(folder)
    loud = s.peer.replace("http", "HTTP")
    seen = []
    for place, client, peer, cluster in (
        ("clean", s.client, s.peer, f"a={s.peer}"),
        ("spaced", f" {s.client}, {s.client.upper()}\r", f"{loud} ", f" a= {loud} ,"),
    ):
        s.flags = (
            *("--name=a", f"--data-dir={place}", f"--initial-cluster={cluster}"),
            *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
            *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
            *("--log-level=INFO", "--log-outputs=default,default"),
        )
        members = s.start().members()
        seen.append((members["header"]["cluster_id"], members["members"]))
        s.kill()
    expect(seen[1], seen[0])


def unused_parts_of_urls_are_accepted(folder):
    s = Server(folder)
    client, peer = s.client.replace("//", "//u:p@") + "?a=/b#c", s.peer.replace("//", "//u@") + "?q"
    s.flags = (
        *("--name=a", f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
        *("--listen-peer-urls=http://127.0.0.1:", f"--initial-advertise-peer-urls={peer}#"),
    )
    member = s.start().members()["members"][0]
    expect((member["clientURLs"], member["peerURLs"]), ([client], [peer]))


def endpoints_are_read_as_urls(folder):
    m = Member(folder).start()
    for form in (" HTTP://{}", "http://{}?a", "http://{}#a", "http://u:p@{}/x@y"):
        endpoint = form.format(f"127.0.0.1:{m.port}")
        done = run("etcd-ctl", "--endpoints", endpoint, *PATIENT, "put", "k", "v")
        expect(succeeds(done), b"OK\n", endpoint)


def the_own_url_is_compared_by_address(folder):
    m = Member(folder)
    m.flags = ("--initial-advertise-peer-urls", f"http://localhost:{m.peer_port}")
    m.start()


def restore_cleans_urls(folder):
    snapshot = os.path.join(folder, "backup.db")
    succeeds(ctl(Member(folder).start(), "snapshot", "save", snapshot))
    seen = []
    for cluster, own in (
        ("a=http://127.0.0.1:1,b=http://127.0.0.1:2", "http://127.0.0.1:2"),
        ("a=HTTP://127.0.0.1:1, b=http://127.0.0.1:2 ,", " HTTP://127.0.0.1:2"),
    ):
        data = os.path.join(folder, str(len(seen)))
        flags = ("--name=b", f"--data-dir={data}", f"--initial-advertise-peer-urls={own}")
        flags += ("--initial-cluster", cluster)
        succeeds(run("etcd-utl", "snapshot", "restore", snapshot, *flags))
        seen.append(succeeds(run("etcd-wal", "dump", data)))
    expect(seen[1], seen[0])


def restore_prints_long_flags_whole(folder):
    snapshot = os.path.join(folder, "backup.db")
    succeeds(ctl(Member(folder).start(), "snapshot", "save", snapshot))
    cluster = ",".join(f"{c * 200}=http://127.0.0.1:{i + 1}" for i, c in enumerate("abc"))
    flags = ("--all", "--dry-run", f"--output-dir={folder}/out", f"--initial-cluster={cluster}")
    out = succeeds(run("etcd-utl", "snapshot", "restore", snapshot, *flags)).decode()
    expect(out.count(f"--initial-cluster={cluster} --initial-cluster-token=restored-"), 3)


def pprof_points_to_perf(folder):
    s = Server(folder).with_file("enable-pprof: true\nURLS\n").start()
    expect_in("profile it with perf", s.warnings())
    for path in ("/debug/pprof", "/debug/pprof/heap"):
        status, _, body = s.http(path)
        expect((status, "perf record" in body), (501, True))


def cors_needs_no_port(folder):
    m = Member(folder, "--cors", "https://host, http://other:8080").start()
    for origin in ("https://host", "http://other:8080"):
        headers = m.http("/version", headers={"Origin": origin})[1]
        expect(headers.get("Access-Control-Allow-Origin"), origin)


def what_a_file_replaces_is_named(folder):
    s = Server(folder).with_file("URLS\n", "--name=x", "--max-wals=3")
    s.env = {"ETCD_DATA_DIR": "elsewhere"}
    expect_in("ignored: --name --max-wals ETCD_DATA_DIR", s.start().warnings())


def an_unknown_variable_keeps_its_secret(folder):
    log = Member(folder, env={"ETCD_ROOT_PASSWORD": "hunter2"}).start().log()
    expect(("ETCD_ROOT_PASSWORD" in log, "hunter2" in log), (True, False))


def kept_white_space_is_reported(folder):
    m = Member(folder, env={"ETCD_INITIAL_CLUSTER_TOKEN": "t\r"}).start()
    expect_in("--initial-cluster-token begins or ends with white space", m.log())


def repeated_feature_gates_add_up(folder):
    gates = ("LeaseCheckpoint=true", "LeaseCheckpointPersist=true")
    Member(folder, *(f"--feature-gates={gate}" for gate in gates)).start()


def the_console_log_escapes_keys(folder):
    s = Server(folder).with_file('log-format: console\n"\\e[2J\\nforged": 1\nURLS\n').start()
    expect_in(r'unknown key "\x1b[2J\nforged"', s.log())


def a_file_may_be_a_pipe(folder):
    done = run("etcd-server", "--config-file=/dev/stdin", data=b"max-wals: x\n", cwd=folder)
    expect_in(b'/dev/stdin:1: invalid value "x"', done.stderr)
    expect(done.returncode, 1)


def register(tap):
    for name, *row in ACCEPTED:
        tap.case(f"settings: accepts {name}", file_is_accepted, *row)
    for name, *row in REFUSED:
        tap.case(f"settings: refuses {name}", file_is_refused, *row)
    for case in (
        a_file_may_come_from_windows,
        urls_are_cleaned,
        endpoints_are_read_as_urls,
        unused_parts_of_urls_are_accepted,
        the_own_url_is_compared_by_address,
        restore_cleans_urls,
        restore_prints_long_flags_whole,
        pprof_points_to_perf,
        cors_needs_no_port,
        what_a_file_replaces_is_named,
        an_unknown_variable_keeps_its_secret,
        kept_white_space_is_reported,
        repeated_feature_gates_add_up,
        the_console_log_escapes_keys,
        a_file_may_be_a_pipe,
    ):
        tap.case("settings: " + case.__name__.replace("_", " "), case)
