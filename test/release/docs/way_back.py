"""A cluster that has the settings which the manual recommends can go back to upstream."""
import glob
import re

import walks
from cluster import upstream
from examples import read
from harness import ROOT, expect, expect_in
from sites import A, B, C, Site
from manual import Page, checked


def integers_with_units(text):
    """Returns the settings in a text that upstream takes as integers, and that have a unit."""
    rows = [line.split("\t") for line in read(f"{ROOT}/doc/spec/server-flags.tsv").splitlines()]
    names = [name for row in rows if len(row) > 3 and "int" in row[1]
             for name in (f"--{row[0]}", row[3])]
    return re.findall(rf"(?:{'|'.join(map(re.escape, names))})[= ]\d+[A-Za-z]+", text)


def sizes_are_in_bytes(_folder):
    examples = [block for page in sorted(glob.glob(f"{ROOT}/doc/*.md"))
                for block in re.findall(r"```(?:sh|ini)\n(.*?)```", read(page), re.S)]
    manifests = map(read, glob.glob(f"{ROOT}/doc/packaging/*.yaml"))
    default = read(f"{ROOT}/doc/packaging/debian/etcd-c-server.etcd.default")
    expect(integers_with_units("\n".join((*examples, *manifests, default))), [],
           "settings with which upstream does not start")
    wrong = ["ETCD_QUOTA_BACKEND_BYTES=2GiB", "--max-request-bytes 2MiB"]
    expect(integers_with_units(" ".join((*wrong, "ETCD_MEMORY_LIMIT=2GiB"))), wrong)


def the_example_cluster_goes_back(folder):
    site = Site(folder, UPSTREAM_ETCD=upstream(), DATA_DIR="/var/lib/etcd/default")
    walks.start(site)
    # A Site's hosts share /usr/local with this machine.
    recipe = checked(Page("migration").block("In place", 1))
    expect_in(" /usr/local/bin/etcd ", recipe)
    recipe = recipe.replace("/usr/local/bin/etcd", "/var/lib/unit.program")
    for host in (A, B, C):
        walks.make_unattended(site, host)
    for host in (A, B, C):
        site.run(f"tar -cC cluster ca.crt root.crt root.key env | ssh root@{host} tar -x")
        site.run(f". ./env\n{recipe}", host)
        expect_in("go_goroutines", site.run(f"curl -s http://{host}:2381/metrics"))
    walks.expect_greeting(site, A, B, C)
    walks.paste(site, "etcd-ctl put greeting upstream")


def add(tap):
    tap.case("the manual's settings give upstream's sizes in bytes", sizes_are_in_bytes)
    tap.long_case("the way back to upstream works with the manual's settings",
                  the_example_cluster_goes_back)
