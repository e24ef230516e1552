"""A cluster that has the settings which the manual recommends can go back to upstream."""
import glob
import os
import re
import subprocess

import walks
from cluster import upstream
from examples import read
from harness import BIN, ROOT, SERVER, Member, expect, expect_in
from sites import A, B, C, Site
from manual import Page


def integers_with_units(text):
    """Returns the settings in a text that upstream takes as integers, and that have a unit."""
    rows = [line.split("\t") for line in read(f"{ROOT}/test/spec/server-flags.tsv").splitlines()]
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
    recipe = Page("migration").steps("Back in place")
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


def a_stopped_member_goes_there_and_back(folder):
    page, member = Page("migration"), Member(folder, program=upstream())

    def run(heading, number=0):
        script = page.block(heading, number).replace("/var/lib/etcd", member.data)
        return subprocess.check_output(["bash", "-ec", script], text=True,
                                       env={"PATH": f"{BIN}:{os.environ['PATH']}"})

    def serve_with(program):
        member.program = program
        expect(member.start().ctl("get", "greeting"), "greeting\nhello\n", program)
        member.stop()
        expect(run("Comparing the data"), before, program)

    member.start().ctl("put", "greeting", "hello")
    member.stop()
    run("From upstream")
    before = run("Comparing the data")
    serve_with(SERVER)
    expect_in("converted the store from bbolt to LMDB", member.log())
    expect(run("Back to upstream"), "")
    serve_with(upstream())
    run("Back to upstream", 1)
    serve_with(upstream("ETCD_36"))


def add(tap):
    tap.case("the manual's settings give upstream's sizes in bytes", sizes_are_in_bytes)
    tap.long_case("the way back to upstream works with the manual's settings",
                  the_example_cluster_goes_back)
    tap.long_case("a stopped member goes from upstream to us, and back to 3.7 and 3.6",
                  a_stopped_member_goes_there_and_back)
