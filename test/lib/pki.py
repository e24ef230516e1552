"""Certificates for tests, made with the openssl program.

    ca = Authority(folder, "ca")
    server = ca.issue("server", names=["127.0.0.1", "localhost"])
    ca.revoke(ca.issue("thief"))
    flags = ["--cert-file", server.cert, "--key-file", server.key, "--client-crl-file", ca.crl()]
"""
import collections
import ipaddress
import os
import subprocess
import time
import zlib

DAY_S = 24 * 60 * 60
# The usual kind of key, "ecdsa", is made together with its request, which saves a process.
NEW_ECDSA_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout"]
KEY_COMMANDS = {
    "ecdsa-sec1": ["ecparam", "-genkey", "-name", "secp384r1"],
    "ed25519": ["genpkey", "-algorithm", "ED25519"],
    "rsa": ["genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"],
    "rsa-pkcs1": ["genrsa", "-traditional"],
}
CA_EXTENSIONS = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign\n"
CONFIG = """[ca]
default_ca = own
[own]
database = {0}/index
serial = {0}/serial
crlnumber = {0}/crlnumber
new_certs_dir = {0}
default_md = default
default_crl_days = 30
unique_subject = no
policy = anything
[anything]
commonName = optional
organizationName = optional
"""

# `cert` is followed by its chain; `expires` is in Unix time.
Identity = collections.namedtuple("Identity", "cert key expires")


def openssl(*arguments):
    done = subprocess.run(["openssl", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"openssl {' '.join(arguments)}: {done.stderr}")


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, content):
    """Replaces a file in one step; returns its path."""
    with open(path + ".new", "wb") as file:
        file.write(content)
    os.replace(path + ".new", path)
    return path


def alternative_name(name):
    try:
        return f"IP:{ipaddress.ip_address(name)}"
    except ValueError:
        return f"DNS:{name}"


class Authority:
    """A root CA, or an intermediate one if it has a `parent`."""

    def __init__(self, folder, name, parent=None, days=(-1, 365)):
        self.folder = os.path.join(folder, name)
        os.makedirs(self.folder)
        self.config = write(self.path("config"), CONFIG.format(self.folder).encode())
        write(self.path("index"), b"")
        write(self.path("crlnumber"), b"01\n")
        # A CRL revokes by serial number alone, so each CA has a range of its own.
        write(self.path("serial"), f"01{zlib.crc32(name.encode()):08X}0000\n".encode())
        self.chain, self.own = b"", None
        self.own = (parent or self).sign(name, f"/CN={name}", CA_EXTENSIONS, "ecdsa", days)
        self.cert = self.own.cert
        if parent:
            self.chain = read(self.cert)

    def path(self, name):
        return os.path.join(self.folder, name)

    def sign(self, file, subject, extensions, key_kind, days):
        cert, key, request = (self.path(f"{file}.{end}") for end in ("crt", "key", "csr"))
        start, end = (int(time.time()) + day * DAY_S for day in days)
        dates = [time.strftime("%Y%m%d%H%M%SZ", time.gmtime(when)) for when in (start, end)]
        signer = (["-cert", self.own.cert, "-keyfile", self.own.key] if self.own else
                  ["-selfsign", "-keyfile", key])
        if key_kind != "ecdsa":
            openssl(*KEY_COMMANDS[key_kind], "-out", key)
        openssl("req", "-new", *(NEW_ECDSA_KEY if key_kind == "ecdsa" else ["-key"]), key,
                "-subj", subject, "-out", request)
        openssl("ca", "-batch", "-notext", "-config", self.config, *signer, "-in", request,
                "-extfile", write(self.path("extensions"), extensions.encode()),
                "-startdate", dates[0], "-enddate", dates[1], "-out", cert)
        write(cert, read(cert) + self.chain)
        return Identity(cert, key, end)

    def issue(self, name, names=(), usage="serverAuth,clientAuth", key="ecdsa", days=(-1, 365)):
        """Returns an Identity with the CommonName `name`, valid between two `days` from now."""
        extensions = f"extendedKeyUsage={usage}\n"
        if names:
            extensions += f"subjectAltName={','.join(map(alternative_name, names))}\n"
        return self.sign(name, f"/CN={name}", extensions, key, days)

    def run_ca(self, *arguments):
        openssl("ca", "-config", self.config, "-cert", self.own.cert, "-keyfile", self.own.key,
                *arguments)

    def revoke(self, identity):
        self.run_ca("-revoke", identity.cert)
        return identity

    def crl(self, form="DER"):
        """Writes the revocation list; returns its path."""
        self.run_ca("-gencrl", "-out", self.path("crl"))
        openssl("crl", "-in", self.path("crl"), "-outform", form, "-out", self.path(f"crl.{form}"))
        return self.path(f"crl.{form}")
