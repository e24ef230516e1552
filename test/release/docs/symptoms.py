"""Makes the mistakes of troubleshooting.md, and expects the texts that it quotes."""
import walks
from claims import quotations
from harness import expect, expect_in, until
from sites import A, B, C, Site
from manual import text_of

SERVER = "set -a; ETCD_DATA_DIR=/var/lib/etcd/default; . /etc/default/etcd; "
EMPTY = f"{SERVER} ETCD_DATA_DIR=$(mktemp -dp $PWD) "
AT_A = f"ETCDCTL_ENDPOINTS=https://{A}:2379"
BRIEF = "etcd-ctl --command-timeout 5s"

# Each row is a command and the text that it prints.
STARTS = (
    (f"{EMPTY} etcd-server", "has already been bootstrapped"),
    (f"{EMPTY} ETCD_INITIAL_CLUSTER_STATE=existing "
     f"ETCD_INITIAL_ADVERTISE_PEER_URLS=https://{C}:2390 "
     f"ETCD_INITIAL_CLUSTER=a=https://{A}:2380,c=https://{C}:2390 etcd-server",
     "error validating peerURLs"),
    (f"{EMPTY} ETCD_INITIAL_CLUSTER=c=https://{A}:2380,c=https://{C}:2380 etcd-server",
     "times in --initial-cluster"),
    (f"{EMPTY} ETCD_INITIAL_CLUSTER=a=https://{C}:2380,c=https://{C}:2380 etcd-server",
     "has duplicate url"),
    (f"{EMPTY} ETCD_INITIAL_CLUSTER_TOKEN=other ETCD_HEARTBEAT_INTERVAL=20 "
     "ETCD_ELECTION_TIMEOUT=100 etcd-server", "cluster ID mismatch"),
    (f"{SERVER} etcd-server --name c", "conflicting environment variable"),
)
REQUESTS = (
    (f"ETCDCTL_ENDPOINTS=https://{A}:2378 {BRIEF} get a", "connection refused"),
    (f"ETCDCTL_ENDPOINTS=https://{A}:2381 {BRIEF} get a", "does not look like a TLS handshake"),
    (f"ETCDCTL_ENDPOINTS=http://{A}:2379 {BRIEF} get a", "responded with HTTP/1"),
    (f"{AT_A} ETCDCTL_CACERT=peer-ca.crt {BRIEF} get a", "signed by unknown authority"),
    (f"{AT_A} {BRIEF} member add d --peer-urls https://10.0.0.4:2380", "unhealthy cluster"),
    (f"head -c 1600000 /dev/zero | {AT_A} etcd-ctl put a", "request is too large"),
)


def shown(text, output):
    expect_in(text, quotations(text_of("troubleshooting")), "texts that the page quotes")
    expect_in(text, output)


def ask(site, command):
    return site.attempt(f"cd cluster; . ./env; {command}").stderr


def mistakes_show_their_texts(folder):
    site = Site(folder)
    walks.start(site)
    shown("in use by another process",
          site.attempt("log=$(mktemp); etcd-server --data-dir /var/lib/etcd/default "
                       "--listen-peer-urls http://127.0.0.1:1 "
                       "--listen-client-urls http://127.0.0.1:2 "
                       "--advertise-client-urls http://127.0.0.1:2 2>$log & "
                       "until grep -q 'waiting for it' $log || ! kill -0 $!; do sleep 0.1; done; "
                       "kill $!; cat $log >&2", C).stderr)
    site.run("systemctl stop etcd", C)
    for command, text in STARTS:
        shown(text, site.attempt(command, C).stderr.splitlines()[-1])
    for command, text in REQUESTS:
        shown(text, ask(site, command))
    ask(site, f"unset ETCDCTL_CERT ETCDCTL_KEY; {AT_A} {BRIEF} get a")
    for text in ("rejected connection on client endpoint", "didn't provide a certificate",
                 "peer became inactive"):
        shown(text, site.log(A))

    add = f"{AT_A} etcd-ctl member add --wait --learner"
    walks.paste(site, f"{AT_A} etcd-ctl member remove --wait c\n"
                      f"{add} d --peer-urls https://10.0.0.4:2380")
    shown("too many learner members", ask(site, f"{add} e --peer-urls https://10.0.0.5:2380"))
    removed = site.attempt(f"{SERVER} etcd-server", C)
    shown("permanently removed from the cluster", removed.stderr.splitlines()[-1])

    site.run("systemctl stop etcd", B)
    status = f"cd cluster; . ./env; {AT_A} etcd-ctl endpoint status"
    until(lambda: "etcdserver: no leader" in site.attempt(status).stdout, "the loss of the leader")
    shown("context deadline exceeded", ask(site, f"{AT_A} {BRIEF} put a b"))
    expect_in("see: troubleshooting.md#there-is-no-leader",
              site.attempt(f"cd cluster; . ./env; {BRIEF} doctor").stdout)
    expect(site.run(f"curl -s http://{A}:2381/livez"), "ok\n")


def add(tap):
    tap.long_case("the mistakes of troubleshooting.md show its texts", mistakes_show_their_texts)
