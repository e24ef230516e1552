"""What the TLS cases share: one set of certificates, a member that serves TLS, and clients."""
import atexit
import functools
import json
import os
import shutil
import socket
import ssl
import subprocess
import tempfile

import harness
from harness import BIN, DEADLINE_S, until
from pki import Authority, write
from ports import free_ports

BUILD = os.environ.get("BUILD", os.path.dirname(BIN))
LOOPBACK = "127.0.0.1"
MADE = {}


@functools.cache
def scratch():
    """Returns a directory that lasts for the whole run."""
    folder = tempfile.mkdtemp(prefix="etcd-tls-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


def authority(name="ca"):
    """Returns the CA of this name; one whose name begins with "sub" is an intermediate."""
    if name not in MADE:
        MADE[name] = Authority(scratch(), name, authority() if name.startswith("sub") else None)
    return MADE[name]


def identity(name="good", by="ca", names=(LOOPBACK,), **options):
    """Returns the certificate of this name, which is issued at its first use."""
    if (by, name) not in MADE:
        MADE[by, name] = authority(by).issue(name, names, **options)
    return MADE[by, name]


@functools.cache
def revoked():
    """Returns a revoked identity, one of a revoked intermediate CA, and their CRL."""
    authority().revoke(authority("sub-revoked").own)
    leaf = authority().revoke(identity("revoked"))
    return leaf, identity("orphan", by="sub-revoked"), authority().crl()


def file_flags(who, ca=None, prefix=""):
    flags = [f"--{prefix}cert-file={who.cert}", f"--{prefix}key-file={who.key}"]
    if ca:
        flags += [f"--{prefix}trusted-ca-file={ca}", f"--{prefix}client-cert-auth"]
    return flags


def ctl_flags(who, ca=None):
    own = [f"--cert={who.cert}", f"--key={who.key}"] if who else []
    return [f"--cacert={ca or authority().cert}", *own]


def hosts_env(folder, *lines):
    """Writes the table of resolver.c, and returns the environment that makes a program use it."""
    path = write(os.path.join(folder, "hosts"), "\n".join(lines).encode())
    return {"TEST_HOSTS": path, "LD_PRELOAD": os.path.join(BUILD, "test/lib/programs/resolver.so")}


class Observed:
    """For members whose etcd-ctl needs the flags in `self.credentials`."""

    def ctl(self, *arguments, **options):
        return super().ctl(*self.credentials, *arguments, **options)

    def logged(self, message):
        """Returns the log's events that have this message."""
        lines = self.log().split("\n")[:-1]
        return [json.loads(line) for line in lines if f'"msg":"{message}' in line]

    def wait_for_refusal(self, reason):
        def found():
            return any(reason in event["error"] + "; " + event.get("advice", "")
                       for event in self.logged("rejected connection"))
        until(found, f"{self.name} logs a refusal with: {reason}")


class TlsMember(Observed, harness.Member):
    """A member whose client and metrics listeners use TLS. Later flags override earlier ones."""

    def __init__(self, folder, *flags, mutual=True, **options):
        super().__init__(folder, **options)
        self.metrics_port, self.http_port = free_ports(2)
        self.credentials = ctl_flags(identity())
        self.url = f"https://{self.endpoint}"
        self.flags = [f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}",
                      f"--listen-metrics-urls=https://{LOOPBACK}:{self.metrics_port}",
                      "--unsafe-no-fsync", *file_flags(identity(), mutual and authority().cert),
                      *flags]

    def peer_tls_flags(self):
        url = f"https://{LOOPBACK}:{self.peer_port}"
        return [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}",
                f"--initial-cluster={self.name}={url}",
                *file_flags(identity(), authority().cert, "peer-")]

    def add_flags(self, *flags):
        self.flags += flags
        return self


def client_context(who=None, ca=None, version=None, alpn=()):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(ca or authority().cert)
    if who:
        context.load_cert_chain(who.cert, who.key)
    if version:
        context.minimum_version = context.maximum_version = version
    if alpn:
        context.set_alpn_protocols(alpn)
    return context


def connect(port, context, **options):
    plain = socket.create_connection((LOOPBACK, port), timeout=DEADLINE_S)
    return context.wrap_socket(plain, server_hostname=LOOPBACK, **options)


def read_to_end(connection):
    return b"".join(iter(lambda: connection.recv(1 << 16), b""))


def get(connection, path="/version"):
    """Returns the whole response to an HTTP/1.0 request."""
    connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
    return read_to_end(connection).decode()


def served(port, context, path="/version"):
    """Returns whether a request succeeds; a refusal is False, and a timeout is an error."""
    try:
        with connect(port, context) as connection:
            return get(connection, path).split(" ")[1:2] == ["200"]
    except (ssl.SSLError, ConnectionError):
        return False


def curl_command(who, *arguments):
    own = ["--cert", who.cert, "--key", who.key] if who else []
    return ["curl", "-q", "-sS", "--noproxy", "*", "--max-time", str(DEADLINE_S),
            "--cacert", authority().cert, *own, *arguments]


def run(command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=False,
                          timeout=2 * DEADLINE_S, **options)


def curl(who, *arguments, **options):
    return run(curl_command(who, *arguments), **options)


class Child:
    """A process whose output is read line by line, and that ends with the case."""

    def __init__(self, command, timeout_s=4 * DEADLINE_S, **options):
        self.process = subprocess.Popen(["timeout", str(timeout_s), *command], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, **options)
        harness.RUNNING.append(self)

    def line(self):
        return self.process.stdout.readline()

    def kill(self):
        self.process.terminate()
        self.process.communicate()
        harness.RUNNING.remove(self)


def ctl_complaint(endpoint, *flags):
    """Returns the reason that etcd-ctl logs when it cannot connect."""
    child = Child([os.path.join(BIN, "etcd-ctl"), f"--endpoints={endpoint}",
                   f"--command-timeout={DEADLINE_S}s", *flags, "get", "a"])
    line = child.line()
    child.kill()
    harness.expect_in('"msg":"cannot connect"', line)
    return json.loads(line)["error"]


HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 4, 6, 7, 8


def field(number, value):
    """Encodes a short protobuf field of bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


class Http2:
    """Frames of HTTP/2 on one TLS connection, with windows that never close."""

    def __init__(self, port, context=None):
        self.connection = connect(port, context or client_context(identity(), alpn=["h2"]))
        harness.expect(self.connection.selected_alpn_protocol(), "h2")
        self.input = self.connection.makefile("rb")
        window = (1 << 30).to_bytes(4, "big")
        self.connection.sendall(HTTP2_PREFACE)
        self.send(SETTINGS, b"\0\4" + window)
        self.send(WINDOW_UPDATE, window)

    def send(self, kind, payload, stream=0, flags=0):
        head = len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big")
        self.connection.sendall(head + payload)

    def begin(self, stream, path, content_type):
        fields = {":method": "POST", ":scheme": "https", ":authority": LOOPBACK, ":path": path,
                  "content-type": content_type}
        block = "".join(f"\0{chr(len(k))}{k}{chr(len(v))}{v}" for k, v in fields.items())
        self.send(HEADERS, block.encode(), stream, flags=4)

    def call(self, stream, path, message, end=True):
        """Starts a gRPC call."""
        self.begin(stream, path, "application/grpc")
        self.send(DATA, b"\0" + len(message).to_bytes(4, "big") + message, stream, flags=int(end))

    def frame(self):
        """Returns the next frame's (kind, stream, payload)."""
        head = self.input.read(9)
        payload = self.input.read(int.from_bytes(head[:3], "big"))
        return head[3], int.from_bytes(head[5:], "big"), payload
