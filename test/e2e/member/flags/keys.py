"""Keys of upstream's settings file that have no flag there: the effect of each, and that none is
missing. A key that has a flag sets the same field, as test/unit/config/test_flag_table.c shows."""
import http.client
import json
import os
import re
import socket
import ssl

from cluster import READY, upstream
from harness import DEADLINE_S, Member, Skip, expect, until
from pki import Authority, write
from ports import free_port
from probes import admits
from process import run

HERE = "127.0.0.1"


def from_file(folder, settings, program=None):
    """Returns a member whose flags, and `settings`, are in a file. None removes a setting."""
    m = Member(folder, name=f"m{len(os.listdir(folder))}", program=program)
    m.data = f"{folder}/{m.name}"
    words = m.command()[1:]
    usual = {flag[2:]: value for flag, value in zip(words[::2], words[1::2], strict=True)}
    merged = {key: value for key, value in {**usual, **settings}.items() if value is not None}
    m.flags = ("--config-file", write(f"{folder}/{m.name}.yaml", json.dumps(merged).encode()))
    return m


def security(ca, own, **more):
    return {"cert-file": own.cert, "key-file": own.key, "trusted-ca-file": ca.cert,
            "client-cert-auth": True, **{key.replace("_", "-"): v for key, v in more.items()}}


def who_gets_in(folder, program=None):
    ca = Authority(folder, "ca")
    own, other = ca.issue("own", [HERE, "own.test"]), ca.revoke(ca.issue("other", [HERE]))
    for side in ("client", "peer"):
        for section, struct, both in (({}, {}, True), ({"allowed-cn": ["x", "own"]}, {}, False),
                                      ({"allowed-hostname": ["own.test"]}, {}, False),
                                      ({}, {"AllowedCN": "own"}, False),
                                      ({}, {"AllowedHostname": "own.test"}, False),
                                      ({}, {"CRLFile": ca.crl()}, False)):
            port = free_port()
            m = from_file(folder, {f"listen-{side}-urls": f"https://{HERE}:{port}",
                                   f"{side}-transport-security": security(ca, own, **section),
                                   f"{side.title()}TLSInfo": struct, "unsafe-no-fsync": True},
                          program).spawn()
            until(lambda port=port: admits(port, ca, own), f"{side} {section} {struct}")
            expect(admits(port, ca, other), both, f"{side} {section} {struct}")
            m.kill()


def numeric_cipher_suites(folder, program=None):
    ca, ports = Authority(folder, "ca"), {"client": free_port(), "peer": free_port()}
    own = ca.issue("own", [HERE])
    settings = {"ClientTLSInfo": {"CipherSuites": [0xc02b, 7]},
                "PeerTLSInfo": {"CipherSuites": [0xc02c, 0xc02f]}}
    for side, port in ports.items():
        settings[f"listen-{side}-urls"] = f"https://{HERE}:{port}"
        settings[f"{side}-transport-security"] = {"cert-file": own.cert, "key-file": own.key}
    from_file(folder, settings, program).start()
    for side, bits in (("client", 128), ("peer", 256)):
        expect([b for b in (128, 256) if offers(ports[side], ca, b)], [bits], side)


def offers(port, ca, bits):
    context = ssl.create_default_context(cafile=ca.cert)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(f"ECDHE-ECDSA-AES{bits}-GCM-SHA{384 if bits == 256 else 256}")
    try:
        with context.wrap_socket(socket.create_connection((HERE, port), DEADLINE_S),
                                 server_hostname=HERE):
            return True
    except ssl.SSLError:
        return False


def names_and_hosts_exclude_each_other(folder, program=None):
    ca = Authority(folder, "ca")
    both = security(ca, ca.issue("own", [HERE]), allowed_cn=["a"], allowed_hostname=["b"])
    m = from_file(folder, {"listen-client-urls": f"https://{HERE}:{free_port()}",
                           "client-transport-security": both}, program).spawn()
    until(lambda: "mutually exclusive" in m.log(), "the refusal")


def client_address_check(folder, program=None):
    ca = Authority(folder, "ca")
    own, elsewhere = ca.issue("own", [HERE]), ca.issue("elsewhere", ["192.0.2.1"])
    for skip in (False, True):
        port = free_port()
        m = from_file(folder, {"listen-metrics-urls": f"https://{HERE}:{port}",
                               "client-transport-security":
                               security(ca, own, skip_client_san_verification=skip)}, program)
        m.start()
        until(lambda port=port: admits(port, ca, own, "/health"), "the metrics listener")
        expect(admits(port, ca, elsewhere, "/health"), skip)
        m.kill()


def urls_as_objects(folder, program=None):
    def objects(port):
        return [{"Scheme": "http", "Host": f"{HERE}:{port}", "User": None, "Path": ""}]

    metrics, overridden = free_port(), free_port()
    m = from_file(folder, {"ListenMetricsUrls": objects(metrics), "listen-metrics-urls": "",
                           "advertise-client-urls": None, "AdvertiseClientUrls": objects(7),
                           "listenclienturls": objects(overridden), "ListenClientHttpUrls": None},
                  program).start()
    expect(json.loads(m.ctl("member", "list", "-w", "json"))["members"][0]["clientURLs"],
           [f"http://{HERE}:7"])
    until(lambda: listens(metrics), "the metrics listener")
    expect(listens(overridden), False)


def origins_as_a_map(folder, program=None):
    m = from_file(folder, {"CORS": {"http://a.test": {}}}, program).start()
    connection = http.client.HTTPConnection(m.endpoint, timeout=DEADLINE_S)
    connection.request("GET", "/health", headers={"Origin": "http://b.test"})
    expect(connection.getresponse().getheader("Access-Control-Allow-Origin"), "*")


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((HERE, port)) == 0


def dialled_peer(folder, program=None):
    ca = Authority(folder, "ca")
    own, named = ca.issue("own", [HERE]), ca.issue("named", ["named.test"])
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(named.cert, named.key)
    for struct, trusted in (({}, False), ({"ServerName": "named.test"}, True),
                            ({"ServerName": "wrong.test"}, False),
                            ({"InsecureSkipVerify": True}, True)):
        port, url = free_port(), f"http://{HERE}:{free_port()}"
        with socket.create_server((HERE, port)) as peer:
            peer.settimeout(DEADLINE_S)
            m = from_file(folder, {"name": "a", "initial-advertise-peer-urls": url,
                                   "initial-cluster": f"a={url},b=https://{HERE}:{port}",
                                   "peer-transport-security": security(ca, own),
                                   "PeerTLSInfo": struct}, program).spawn()
            expect(until(lambda peer=peer: verdict(context, peer), "a verdict"), [trusted], struct)
            m.kill()


def verdict(context, listener):
    """Returns [whether the next client trusts us], or None if it merely gave up."""
    try:
        with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            return [True] if connection.recv(1) else None
    except ssl.SSLError as error:
        return [False] if "ALERT" in str(error) else None
    except ConnectionError:
        return None


def discovery_client(folder):
    ca, port = Authority(folder, "ca"), free_port()
    own = ca.issue("own", ["named.test"])
    at = Member(folder, f"--cert-file={own.cert}", f"--key-file={own.key}", "--bcrypt-cost=4")
    at.flags += (f"--listen-client-urls=https://{HERE}:{port},http://{at.endpoint}",)
    at.start()
    for command in ("put /_etcd/registry/t/_config/size 1", "user add root:p", "role add root",
                    "user grant-role root root", "auth enable"):
        at.ctl(*command.split())
    token = json.loads(run_login(at))["token"]
    good = {"endpoints": [f"{HERE}:{port}"], "auth": {"token": token},
            "secure": {"cacert": ca.cert, "server-name": "named.test"}, "request-timeout": 10**9}
    for change, outcome in (({"secure": {"cacert": ca.cert}}, "certificate is valid for named"),
                            ({"auth": {"token": "wrong"}}, "invalid auth token"),
                            ({"max-request-bytes": 1}, "trying to send message larger than max"),
                            ({"max-recv-bytes": 1}, "received message larger than max"),
                            ({}, READY)):
        m = from_file(folder, {"initial-cluster": None, "discovery-config": {
            "token": "t", "client": {**good, **change}}}).spawn()
        until(lambda m=m, outcome=outcome: outcome in m.log(), outcome)
        m.kill()


def run_login(member):
    body = b'{"name":"root","password":"p"}'
    with socket.create_connection((HERE, member.port), DEADLINE_S) as connection:
        connection.sendall(b"POST /v3/auth/authenticate HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s"
                           % (len(body), body))
        return connection.makefile("rb").read().partition(b"\r\n\r\n")[2]


# The struct of each section, in upstream's source.
STRUCTS = {"": ("server/embed/config.go", "Config", "configJSON"),
           "client-transport-security": ("server/embed/config.go", "securityConfig"),
           "peer-transport-security": ("server/embed/config.go", "securityConfig"),
           "socket-options": ("client/pkg/transport/sockopt.go", "SocketOpts"),
           "discovery-config": ("server/etcdserver/api/v3discovery/discovery.go",
                                "DiscoveryConfig"),
           "discovery-config.client": ("client/v3/config.go", "ConfigSpec"),
           "discovery-config.client.secure": ("client/v3/config.go", "SecureConfig"),
           "discovery-config.client.auth": ("client/v3/config.go", "AuthConfig")}
ONLY_FOR_GO = ("-", "grpc-additional-server-options")  # no file can give them a value


def no_key_is_unknown(folder):
    source = os.environ.get("UPSTREAM_SOURCE")
    if not source:
        raise Skip("UPSTREAM_SOURCE is not set")
    unknown, count = [], 0
    for section, (path, *names) in STRUCTS.items():
        with open(os.path.join(source, path)) as file:
            text = file.read()
        bodies = (re.search(rf"(?ms)^type {name} struct.*?^}}", text).group() for name in names)
        for key in set(re.findall(r'`json:"([^",]+)', "".join(bodies))) - set(ONLY_FOR_GO):
            # No known key takes a list of lists. The bad logger ends a start with an unknown key.
            settings = {key: [[]]}
            for level in reversed(section.split(".") if section else []):
                settings = {level: settings}
            file = write(f"{folder}/keys.yaml", json.dumps({"logger": "x", **settings}).encode())
            count += 1
            if f'{key}" ' not in run("etcd-server", f"--config-file={file}").stderr:
                unknown.append(f"{section}.{key}")
    expect((unknown, count > 100), ([], True))


def old_flags_of_3_6(folder):
    program = os.environ.get("ETCD_36")
    if not program:
        raise Skip("ETCD_36 is not set")
    names = set(re.findall(r"(?m)^ +(--experimental-[a-z-]+)", run(program, "--help").stdout))
    refused = [name for name in names if run("etcd-server", f"{name}=1", "--version").returncode]
    expect((refused, len(names) > 20), ([], True))


def add(tap):
    for name, case in (("allowed names and CRLs decide who gets in", who_gets_in),
                       ("allowed-cn excludes allowed-hostname", names_and_hosts_exclude_each_other),
                       ("cipher suites by their numbers", numeric_cipher_suites),
                       ("the check of a client's address", client_address_check),
                       ("lists of URL objects", urls_as_objects),
                       ("origins as a map have no effect", origins_as_a_map),
                       ("the check of a dialled peer", dialled_peer)):
        tap.case(f"keys: {name}", case)
        tap.long_case(f"keys, in upstream: {name}", lambda folder, c=case: c(folder, upstream()))
    tap.case("keys: the discovery client", discovery_client)
    tap.long_case("keys: none that upstream decodes is unknown", no_key_is_unknown)
    tap.long_case("keys: every experimental flag of 3.6 is accepted", old_flags_of_3_6)
