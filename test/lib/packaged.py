"""Our Debian packages, and a bare system that has them."""

from builds import call, product
from machine import Machine


def packages():
    return [product("deb", f"etcd-c-{name}_*.deb") for name in ("server", "tools")]


def packaged(folder):
    machine = Machine(folder)
    machine.put(*packages(), later_server(folder))
    machine.install("systemd ./etcd-c-*.deb")
    return machine


def later_server(folder):
    """Returns the server's package with a higher version."""
    call("dpkg-deb", "--raw-extract", packages()[0], f"{folder}/later")
    call("sed", "-i", "/^Version:/s/$/.1/", f"{folder}/later/DEBIAN/control")
    call("dpkg-deb", "-Znone", "--build", f"{folder}/later", f"{folder}/later.deb")
    return f"{folder}/later.deb"
