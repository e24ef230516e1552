"""Debian's etcdctl 3.4 and python-etcd against three members, of which one is killed."""

import os
import subprocess

from cluster import Cluster
from foreign import debians_etcdctl
from harness import DEADLINE_S, expect, expect_in
from v2_api import Client, add_cases

HERE = os.path.dirname(os.path.abspath(__file__))


def etcdctl_34_survives_the_loss_of_the_leader(folder):
    cluster = Cluster(folder, "--enable-v2").start()
    urls = ",".join(f"http://{m.endpoint}" for m in cluster.members)
    limits = [f"--timeout={DEADLINE_S}s", f"--total-timeout={DEADLINE_S}s"]

    def ctl(*arguments, status=0):
        command = [debians_etcdctl(), f"--endpoints={urls}", *limits, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, env={"ETCDCTL_API": "2"})
        expect(done.returncode, status, f"{arguments}: {done.stderr}")
        return done.stdout

    def exercise(top):
        ctl("mkdir", top)
        index = ctl("-o", "extended", "mk", f"{top}/k", "1").split("Modified-Index: ")[1].split()[0]
        ctl("mk", f"{top}/k", "1", status=4)
        ctl("set", "--swap-with-value=1", "--ttl=1000", f"{top}/k", "2")
        expect(ctl("watch", f"--after-index={index}", f"{top}/k"), "2\n")
        ctl("update", f"{top}/k", "3")
        expect(ctl("get", "--quorum", f"{top}/k"), "3\n")
        ctl("set", f"{top}/d/e", "4")
        listing = ctl("ls", "--quorum", "--recursive", "--sort", "-p", top)
        expect(listing.split(), [f"{top}/d/", f"{top}/d/e", f"{top}/k"])
        ctl("rmdir", f"{top}/d", status=4)
        ctl("rm", "--recursive", top)
        expect(ctl("member", "list").count("isLeader=true"), 1)

    expect_in("cluster is healthy", ctl("cluster-health"))
    exercise("/before")
    cluster.leader().kill()
    cluster.leader()
    exercise("/after")


def python_etcd_survives_the_loss_of_its_member(folder):
    venv = os.path.join(folder, "venv")
    subprocess.run(["/usr/bin/python3", "-m", "venv", venv], check=True)
    pip = [f"{venv}/bin/pip", "install", "-q", "-r", os.path.join(HERE, "requirements.txt")]
    subprocess.run(pip, check=True)
    cluster = Cluster(folder, "--enable-v2").start()
    command = [f"{venv}/bin/python", os.path.join(HERE, "use_python_etcd.py")]
    command += [str(m.port) for m in cluster.members]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes) as child:
        try:
            _, port = child.stdout.readline().split()
            next(m for m in cluster.members if m.port == int(port)).kill()
            survivor = cluster.leader()
            expect(child.communicate("\n", timeout=DEADLINE_S)[0], "done\n")
        finally:
            child.kill()
    expect(Client(survivor).tree(), {})


def add(tap):
    add_cases(
        tap.long_case,
        etcdctl_34_survives_the_loss_of_the_leader,
        python_etcd_survives_the_loss_of_its_member,
    )
