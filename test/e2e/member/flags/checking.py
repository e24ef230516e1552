"""--check-config agrees with a real start, leaves no trace, and never starts a member."""
import os
import re
import shutil
import subprocess

from cluster import upstream
from harness import DEADLINE_S, SERVER, Member, Skip, expect, expect_in, member_env, tree
from pki import Authority, write
from ports import free_port

VALID = "the settings are valid\n"
HERE = "127.0.0.1"


def check(words, env=None, cwd=None, wrap=()):
    return subprocess.run([*wrap, SERVER, *words], env=member_env(env or {}), cwd=cwd, text=True,
                          capture_output=True, timeout=DEADLINE_S, check=False)


def check_member(member, wrap=()):
    return check([*member.command()[1:], "--check-config"], member.env, wrap=wrap)


def admission_rows(ca, own):
    """A flag that asks for a check fails the start only if a listener with TLS would skip it."""
    rows = []
    for p, listen, demands in (
            ("", "listen-client-urls", "client-cert-auth client-cert-allowed-cn=a "
             f"client-cert-allowed-hostname=a client-crl-file={ca.crl()}"),
            ("peer-", "listen-peer-urls", "peer-client-cert-auth peer-cert-allowed-cn=a "
             f"peer-cert-allowed-hostname=a peer-crl-file={ca.crl()}")):
        pair = f"--{p}cert-file={own.cert} --{p}key-file={own.key}"
        trust = f"--{p}trusted-ca-file={ca.cert}"
        https = f"--{listen}=https://{HERE}:{free_port()}"
        first = f"--{demands.split()[0]}"
        rows += [(f"{https} {pair} --{demand}", f"--{demand.split('=')[0]} cannot keep strangers")
                 for demand in demands.split()]
        rows += [(f"{https} --{p}auto-tls {flags}", f"--{p}auto-tls verifies no certificate")
                 for flags in (first, trust)]
        rows += [(f"{https},http://{HERE}:{free_port()} --{p}auto-tls {pair} {trust} {first}",
                  None),
                 (f"--{p}auto-tls {first}", None)]
    return [*rows, (f"--listen-metrics-urls=https://{HERE}:{free_port()} --auto-tls "
                    "--client-cert-auth", "--auto-tls verifies no certificate")]


def table(folder):
    """Returns rows of (flags, a part of the error or None). {d} is a directory for the row."""
    ca = Authority(folder, "ca")
    own, other, junk = ca.issue("own", [HERE]), ca.issue("other"), write(f"{folder}/junk", b"x")
    port, peer = free_port(), f"http://{HERE}:{free_port()}"
    https = f"--listen-client-urls=https://{HERE}:{port}"
    pair = f"--cert-file={own.cert} --key-file={own.key}"
    registry = f"--initial-cluster= --discovery-token=t --discovery-endpoints={HERE}:{port}"
    os.makedirs(f"{folder}/old/proxy")
    os.symlink(f"{folder}/unmounted/data", f"{folder}/dangling")
    os.makedirs(f"{folder}/restoring/member.restore")
    return (
        (f"{https} {pair} --trusted-ca-file={ca.cert} --client-crl-file={ca.crl()}", None),
        (f"{https} --auto-tls --peer-auto-tls --listen-peer-urls=https://{HERE}:{free_port()}",
         None),
        (f"--cert-file={junk} --key-file={junk}", None),  # no listener needs them
        (f"{pair} --listen-client-urls=https://{HERE}:{port},http://{HERE}:{port}", None),
        ("--log-outputs=stderr,{d}/a/b/log --enable-log-rotation --wal-dir={d}/c/wal", None),
        ("--log-outputs=stderr,file://{d}/log --audit-log={d}/audit", None),
        ("--listen-metrics-urls=unix://{d}/socket", None),
        ("--data-dir={d}/a/b/ --log-outputs=stderr,{d}/a/b/log --audit-log={d}/./a/audit", None),
        ("--data-dir={d}/a --log-outputs=stderr,{d}/a/log --sandbox=off", None),
        ("--data-dir={d}/a --listen-metrics-urls=unix://{d}/a/socket --sandbox=off", None),
        ("--data-dir={d}/a --log-outputs={d}/a/none/log", "open sink"),
        (f"--auth-token=jwt,sign-method=ES256,priv-key={own.key}", None),
        ("--no-such-flag", "flag provided but not defined"),
        ("--election-timeout=1", "should be at least as 5 times"),
        (f"{https} --cert-file={own.cert} --key-file={other.key}", "client TLS"),
        (f"{https} --cert-file={own.cert} --key-file={{d}}/none", "/none"),
        (f"{https} {pair} --trusted-ca-file={junk}", junk),
        (f"{https} {pair} --trusted-ca-file={ca.cert} --client-crl-file={junk}", junk),
        *admission_rows(ca, own),
        (f"--peer-cert-file={junk} --peer-key-file={own.key}", "peer client TLS"),
        (f"--auth-token=jwt,sign-method=RS256,priv-key={junk}", "--auth-token"),
        ("--auth-password-hash=md5", "unknown algorithm"),
        ("--log-outputs={d}/none/log", "open sink"),
        ("--log-outputs={d}", "is a directory"),
        ("--log-outputs=file://host/log", "a file URL needs an absolute path"),
        ("--audit-log={d}/none/audit", "--audit-log: open sink"),
        (f"--data-dir={junk}", "not a directory"),
        (f"--data-dir={folder}/dangling", f"{folder}/dangling"),
        (f"--data-dir={folder}/old", "proxy"),
        (f"--data-dir={folder}/restoring", "has not finished"),
        (f"--wal-dir={folder}/ca", "give --wal-dir a directory of its own"),
        ("--data-dir={d}/both --wal-dir={d}/both/", "give --wal-dir a directory of its own"),
        ("--initial-cluster-state=existing", "--initial-cluster names no other member"),
        (f"--initial-cluster=other={peer}", "couldn't find local name"),
        (f"--initial-cluster=default={peer}", "but missing from"),
        ("--initial-cluster=default=http://localhost:1", "but missing from"),
        ("--initial-cluster=default", "for flag -initial-cluster"),
        (f"--listen-metrics-urls=http://{HERE}:65536", "65536"),
        (f"--listen-metrics-urls={peer} --listen-client-http-urls={peer}", peer[len("http://"):]),
        ("--listen-metrics-urls=unix://{d}/none/socket", "listen unix"),
        (f"{registry} --discovery-cacert={junk}", junk),
        (f"{registry} --initial-cluster-state=existing", "discovery URL should not be set"),
        ("--enable-distributed-tracing --distributed-tracing-service-name=\udcff", "valid UTF-8"),
    )


def expect_agreement(member, error):
    """Checks, and then starts. Both succeed, or both fail with `error`."""
    about = " ".join(member.flags)
    before = tree(member.folder), os.listdir(member.folder)
    done = check_member(member)
    expect((tree(member.folder), os.listdir(member.folder)), before, about)
    expect((done.returncode, done.stdout.endswith(VALID)), (1, False) if error else (0, True),
           f"{about}\n{done.stdout}{done.stderr}")
    if error:
        expect_in(error, done.stderr, about)
        expect_in(error, member.fails()[1], about)
    else:
        member.start().kill()
    return done.stdout


def agrees_with_a_start(folder):
    for number, (flags, error) in enumerate(table(folder)):
        place = f"{folder}/{number}"
        os.mkdir(place)
        words = flags.replace("{d}", place).split()
        expect_agreement(Member(place, "--unsafe-no-fsync", *words), error)
        shutil.rmtree(place)


def agrees_on_a_member_that_has_run(folder, program=None):
    wal, stale = f"--wal-dir={folder}/wal", f"--initial-cluster=other=http://{HERE}:1"
    member = Member(folder, wal, program=program).start()
    member.ctl("put", "a", "1")
    kind = "a member of upstream etcd; a start converts its store" if program else "a member"
    expect_in(f"data: {member.data} holds {kind}\n", check_member(member).stdout)
    member.stop()
    member.program, member.flags = SERVER, ()
    expect_agreement(member, "there is no WAL in")
    member.flags = (wal, stale)
    expect_agreement(member, None)


def agrees_on_an_unset_peer_url(folder: str) -> None:
    """As in Karmada's manifests, only --initial-cluster has the URL, whose host is a name."""
    member = Member(folder)
    url = f"http://localhost:{member.peer_port}"
    words = member.command()
    at = words.index("--initial-advertise-peer-urls")
    member.command = lambda: [*words[:at], *words[at + 2:], f"--initial-cluster=default={url}"]
    expect("different URLs" in expect_agreement(member, None), False)
    expect_in(url, member.start().ctl("member", "list"))


def agrees_on_permissions(folder):
    """Root is refused only without its capabilities."""
    wrap = ("setpriv", "--bounding-set=-all", "--inh-caps=-all") if os.geteuid() == 0 else ()
    os.mkdir(f"{folder}/closed", 0o500)
    for flag in ("--data-dir", "--wal-dir", "--log-outputs", "--audit-log"):
        member = Member(folder, f"{flag}={folder}/closed/new")
        done = check_member(member, wrap)
        member.wrap = wrap
        for status, text in ((done.returncode, done.stderr), member.fails()):
            expect((status, "permission denied" in text), (1, True), f"{flag}: {text}")


# With these, a process reads files and its own state, and prints.
HARMLESS = re.compile(r"execve|open(at)?\(.*O_(RDONLY|PATH)(?!.*O_(CREAT|TRUNC))|\w*stat\w*\(|"
                      r"\w*access\w*\(|readlink|getcwd|write\(([12]<|\d+<(pipe|anon_inode))|"
                      r"fcntl\(.*F_[GS]ETF|<\.\.\. \w+ resumed|--- SIGCHLD")
RESOLVERS = re.compile(r"resolv\.conf|/etc/hosts")
WATCHED = "trace=%file,%network,write,writev,pwrite64,pwritev,ftruncate,fallocate,flock,fcntl"


def traces(folder, status, *words):
    """Returns the server's other calls. The sandbox is off, so that it cannot hide an attempt."""
    calls = f"{folder}/calls"
    env = {"NOTIFY_SOCKET": f"{folder}/notify", "ASAN_OPTIONS": "detect_leaks=0"}
    strace = ("strace", "-fqqy", "-e", WATCHED, "-o", calls)
    done = check(["--sandbox=off", *words], env, wrap=strace)
    expect(done.returncode, status, done.stderr)
    with open(calls, errors="replace") as text:
        lines = [line.split(None, 1)[1] for line in text]
    return [line for line in lines if not HARMLESS.match(line) or RESOLVERS.search(line)]


def leaves_no_trace(folder):
    if subprocess.run(["strace", "-o", os.devnull, "true"], check=False).returncode != 0:
        raise Skip("strace may not trace here")
    running, port = Member(folder).start(), free_port()
    new = (f"--data-dir={folder}/new", f"--wal-dir={folder}/wal", "--auto-tls", "--peer-auto-tls",
           f"--listen-client-urls=https://0.0.0.0:{port},unix://{folder}/socket",
           "--advertise-client-urls=http://localhost:2379", f"--audit-log={folder}/audit",
           "--initial-advertise-peer-urls=https://a.invalid:1", f"--log-outputs={folder}/a/log",
           "--enable-log-rotation", "--enable-distributed-tracing",
           "--distributed-tracing-address=collector.invalid:1")
    peers = "--initial-cluster=default=https://b.invalid:1,c=https://c.invalid:1"
    for status, words in ((0, (*new, "--discovery-srv=a.invalid")),
                          (0, (*new, "--discovery-token=t", "--discovery-endpoints=d.invalid:1")),
                          (0, (*new, peers, "--auto-rejoin")),
                          (0, (*new, peers, "--initial-cluster-state=existing")),
                          (0, (*running.command()[1:], "--force-new-cluster")),
                          (1, (*running.command()[1:], f"--wal-dir={folder}/wal"))):
        expect(traces(folder, status, "--check-config", *words), [], " ".join(words))
    refused = traces(folder, 1, *running.command()[1:])
    expect_in("bind(", "".join(refused), "the calls of a real start")
    expect(running.ctl("put", "a", "1"), "OK\n")


def settings_file(folder, extra=""):
    member = Member(folder)
    words = member.command()[1:]
    lines = (f"{flag[2:]}: {value}\n" for flag, value in zip(words[::2], words[1::2], strict=True))
    return member, write(f"{folder}/etcd.yaml", ("".join(lines) + extra).encode())


def never_starts(folder):
    member, file = settings_file(folder, "check-config: false\n")
    for words, env in ((["--check-config", "--config-file", file], {}),
                       ([f"--config-file={file}", "-check-config"], {}),
                       (["--check-config=true"], {"ETCD_CONFIG_FILE": file}),
                       ([*member.command()[1:], "--check-config"], {})):
        done = check(words, {"ETCD_CHECK_CONFIG": "false", **env})
        expect((done.returncode, done.stderr), (0, ""), words)
        expect_in(f"data: {member.data} holds no member", done.stdout)
        expect("--check-config" in done.stdout, False, done.stdout)
    for words, error in ((["--name", "--check-config"], "flag needs an argument: -name"),
                         (["--check-config", "--check-config=false"], "takes no value"),
                         (["--check-config="], "takes no value"),
                         (["--check-config", "false"], "is not a valid flag"),
                         (["--", "--check-config"], "is not a valid flag")):
        done = check([f"--config-file={file}", *words])
        expect(done.returncode, 1, words)
        expect_in(error, done.stderr)
    expect(os.listdir(folder), ["etcd.yaml"])


def has_no_variable_or_key(folder):
    member, file = settings_file(folder, "check-config: true\n")
    member.env = {"ETCD_CHECK_CONFIG": "true"}
    expect_in("unrecognized environment variable: ETCD_CHECK_CONFIG", member.start().log())
    member.kill()
    member.flags = (f"--config-file={file}",)
    expect_in("has no effect in a settings file", member.start().log())


def findings(folder, *words, **env):
    done = check(["--check-config", *words], env, cwd=folder)
    expect(done.returncode, 0, done.stderr)
    return re.findall(r"^(?:warning(?!: unrecognized)|ignored|differs): .*", done.stdout, re.M)


def lists_what_differs(folder):
    expect(findings(folder, "--name=a", "--feature-gates=LeaseCheckpoint=true"), [])
    ca = Authority(folder, "ca")
    old = ca.issue("old", [HERE], days=(-9, -1))
    file = write(f"{folder}/a.yaml", b"raft-read-timeout: 9s\nnmae: a\nPeerTLSInfo: {CRLFile: "
                 + ca.crl().encode() + b"}\n")
    for words, env, beginnings in (
            (["--quota-backend-bytes=1000000"], {}, ["differs: --quota-backend-bytes: counts"]),
            ([], {"ETCD_ENABLE_V2": "true", "GOGC": "50"},
             ["differs: --enable-v2: takes effect here", "ignored: GOGC: there is no Go"]),
            (["--experimental-max-learners=2", "--log-level=fatal"], {},
             ["warning: --experimental-max-learners is deprecated"]),
            ([f"--peer-cert-file={old.cert}", f"--peer-key-file={old.key}"], {},
             ["warning: scheme is http", "warning: certificate has expired"]),
            (["--initial-cluster=default=http://user.invalid:1",
              "--initial-advertise-peer-urls=http://other.invalid:1"], {},
             ["warning: --initial-cluster and --initial-advertise-peer-urls"]),
            ([f"--config-file={file}"], {},
             [f'warning: {file}:2: unknown key "nmae"', "differs: --raft-read-timeout: takes",
              "warning: scheme is http"])):
        lines = findings(folder, *words, **env)
        expect([line[:len(start)] for line, start in zip(lines, beginnings, strict=False)]
               + lines[len(beginnings):], beginnings)


def add(tap):
    for name, case in (("agrees with a start on good and bad settings", agrees_with_a_start),
                       ("agrees on a member that has run", agrees_on_a_member_that_has_run),
                       ("agrees on an unset peer URL", agrees_on_an_unset_peer_url),
                       ("agrees on permissions", agrees_on_permissions),
                       ("binds, sends, locks and writes nothing", leaves_no_trace),
                       ("never starts a member", never_starts),
                       ("has no variable and no key", has_no_variable_or_key),
                       ("lists what is ignored or differs", lists_what_differs)):
        tap.case(f"--check-config {name}", case)
    tap.long_case("--check-config agrees on a member of upstream's",
                  lambda folder: agrees_on_a_member_that_has_run(folder, upstream()))
