"""TLS and authentication, for the stories that draw them."""
import functools
import os
import ssl

import names
import pki
from story import NAMES

ROOT = {"name": "root", "password": "root"}


@functools.cache
def certificates():
    """Returns the authority, and the identity that all members share."""
    authority = pki.Authority(os.getcwd(), "ca")
    hosts = ["127.0.0.1", f"*.{names.DOMAIN}", *map(names.address_of, NAMES)]
    return authority, authority.issue("member", names=hosts)


@functools.cache
def client_context():
    return ssl.create_default_context(cafile=certificates()[0].cert)


def peer_flags():
    authority, own = certificates()
    return [f"--peer-cert-file={own.cert}", f"--peer-key-file={own.key}",
            f"--peer-trusted-ca-file={authority.cert}", "--peer-client-cert-auth"]


def server_flags():
    """The gateway takes no client certificate for a user, so only peers show theirs."""
    _, own = certificates()
    return [f"--cert-file={own.cert}", f"--key-file={own.key}", *peer_flags()]


def ctl_flags(options):
    return [*([f"--cacert={certificates()[0].cert}"] if "tls" in options else []),
            *(["--user=root:root"] if "auth" in options else [])]


def enable_authentication(api):
    """Can be repeated until it returns true."""
    api.call("auth/user/add", **ROOT)
    api.call("auth/role/add", name="root")
    api.call("auth/user/grant", user="root", role="root")
    return api.call("auth/enable")
