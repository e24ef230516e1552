"""The machines' names, for the stories that draw them, and the steps in which those go wrong.

Each name has an address of its own, and all use one peer port, as the pods of a StatefulSet do.
A name that is missing from the hosts file goes to a name server that never answers.
"""
import functools
import socket

import volume
from story import NAMES

DOMAIN = "drill.test"
FAULT_S = 12  # longer than the clients' leases


def name_of(machine_name):
    return f"{machine_name}.{DOMAIN}"


def address_of(machine_name):
    return f"127.0.1.{1 + NAMES.index(machine_name)}"


def publish(addresses=None):
    """Rewrites the hosts file. `addresses` overrides those of some machines; None hides a name."""
    addresses = {name: address_of(name) for name in NAMES} | (addresses or {})
    lines = ["127.0.0.1 localhost", *(f"{at} {name_of(n)}" for n, at in addresses.items() if at)]
    with open("hosts", "r+") as file:  # no lookup may find it empty
        file.write("\n".join(lines).ljust(1000) + "\n")


@functools.cache
def set_up():
    """Covers the resolver's files in the story's namespace. Returns the name server's socket."""
    files = {"hosts": "", "resolv.conf": "nameserver 127.0.0.53\n",
             "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n"}
    for name, text in files.items():
        with open(name, "w") as file:
            file.write(text)
        volume.mount("--bind", name, f"/etc/{name}")
    publish()
    silent = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    silent.bind(("127.0.0.53", 53))
    return silent


def mute(fleet, machines, _options):
    if "names" in fleet.options:
        publish({machine.name: None for machine in machines})
        fleet.clock.let_pass(FAULT_S)
        publish()


def stale(fleet, machines, _options):
    """A machine restarts while its name leads to another one. Later, it becomes the leader."""
    moved, *_ = machines
    others = [machine for machine in fleet.members() if machine is not moved]
    if "names" not in fleet.options or not others or not moved.enabled:
        return
    publish({moved.name: address_of(others[0].name)})
    fleet.stop([moved])
    fleet.start([moved])
    fleet.clock.let_pass(FAULT_S / 3)
    publish()
    fleet.rest()
    for api in (machine.api() for machine in others):
        if row := api.members().get(moved.peer_url):
            api.call("maintenance/transfer-leadership", targetID=row["ID"])
    fleet.clock.let_pass(FAULT_S)
