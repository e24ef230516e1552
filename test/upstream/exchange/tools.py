"""Upstream goes on with what each offline command makes of our store. That store has never had a
user or role, so it lacks the row authRevision, which only a running member's snapshots supply."""
import os
import shutil

from cluster import Cluster, upstream
from handover import go_on
from harness import BIN, expect
from helpers import UTL, output
from logs import CHEAP_LOGINS
from rows import rows_of


def restore(tool, member, backup, *options):
    shutil.rmtree(member.data)
    output(tool, "snapshot", "restore", "--bump-revision=0", backup, f"--data-dir={member.data}",
           f"--name={member}",
           f"--initial-advertise-peer-urls={member.peer_url}",
           f"--initial-cluster={member.cluster.initial_cluster()}", *options)
    member.known_id = None


def migrate(member, _backup, _etcdutl):
    output(UTL, "migrate", "--data-dir", member.data, "--to-storage=bbolt")


def save(member, backup, etcdutl):
    output(UTL, "snapshot", "save", backup, "--data-dir", member.data)
    restore(etcdutl, member, backup)


def extract(member, backup, etcdutl):
    migrate(member, backup, etcdutl)
    output(os.path.join(BIN, "etcd-snap"), "extract", member.data, "-o", backup)
    restore(etcdutl, member, backup, "--skip-hash-check")


def restore_as_bbolt(member, backup, _etcdutl):
    output(UTL, "snapshot", "save", backup, "--data-dir", member.data)
    restore(UTL, member, backup, "--to-storage=bbolt")


def upstream_goes_on(folder, way, variable):
    theirs = upstream(variable)
    member = Cluster(folder, CHEAP_LOGINS, size=1).start()[0]
    member.insist("put", "key", "ours")
    member.kill()
    if variable == "ETCD_36":
        output(UTL, "migrate", "--data-dir", member.data, "--to-storage=bbolt",
               "--target-version=3.6")
    way(member, f"{folder}/backup.db", os.path.join(os.path.dirname(theirs), "etcdutl"))
    member.program = theirs
    expect(member.start().insist("get", "key"), "key\nours\n")
    expect(rows_of(member)["auth"], {b"authRevision": (1).to_bytes(8, "big")})
    go_on(member.cluster)


def register(tap):
    for variable, version in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        for way in (migrate, save, extract, restore_as_bbolt):
            tap.long_case(f"tools: {version} goes on after {way.__name__.replace('_', ' ')}",
                          upstream_goes_on, way, variable)
