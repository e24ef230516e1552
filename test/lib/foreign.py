"""Debian packages that the tests run but must not install, unpacked below build/foreign.

Some of them enable a service, and Debian's etcd-client conflicts with our own package of the tools.

As a program, it unpacks one package of another release: foreign.py RELEASE PACKAGE DIRECTORY
"""
import fcntl
import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile

from harness import ROOT, Skip

TOP = os.path.join(ROOT, "build/foreign")
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


def apt(*arguments, cwd=None):
    return subprocess.run(["apt-get", "-q", "-oAcquire::Retries=3", *arguments], cwd=cwd,
                          capture_output=True, text=True, env={**os.environ, "LC_ALL": "C"})


def download(packages, folder, *options):
    """Downloads the packages, and those of their dependencies that the system lacks."""
    plan = apt(*options, "install", "--simulate", "--no-install-recommends", *packages)
    if plan.returncode != 0:
        return plan
    missing = re.findall(r"^Inst (\S+)", plan.stdout, re.M)
    return apt(*options, "download", *{*packages, *missing}, cwd=folder)


def fetch(packages, folder):
    """Uses lists of its own if the system's are missing or outdated, which needs no root."""
    # A container's apt keeps no index, and would build it again for each command.
    if download(packages, folder, f"-oDir::Cache::pkgcache={TOP}/pkgcache.bin").returncode == 0:
        return
    os.makedirs(f"{TOP}/lists/partial", exist_ok=True)
    options = (f"-oDir::State::Lists={TOP}/lists", f"-oDir::Cache={TOP}/lists")
    apt(*options, "update")
    done = download(packages, folder, *options)
    if done.returncode != 0:
        raise AssertionError(f"cannot download {' '.join(packages)}:\n{done.stderr}")


def unpacked(*packages):
    """Returns a directory that has the files of the packages, as / would have."""
    if shutil.which("apt-get") is None:
        raise Skip(f"needs apt, for Debian's {packages[0]}")
    root = os.path.join(TOP, "+".join(packages))
    os.makedirs(TOP, exist_ok=True)
    with open(f"{TOP}/lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if os.path.isdir(root):
            return root
        with tempfile.TemporaryDirectory(dir=TOP) as folder:
            fetch(packages, folder)
            for package in glob.glob(f"{folder}/*.deb"):
                subprocess.run(["dpkg-deb", "--extract", package, f"{folder}/root"], check=True)
            os.rename(f"{folder}/root", root)
    return root


def mirror():
    return os.environ.get("DEBIAN_MIRROR") or apt(
        "indextargets", "--format", "$(REPO_URI)", "Label: Debian").stdout.split()[0]


def unpack_from(release, package, root):
    """Unpacks the package without its dependencies. The system's lists are left alone."""
    with tempfile.TemporaryDirectory() as folder:
        os.makedirs(f"{folder}/lists/partial")
        with open(f"{folder}/sources.list", "w") as sources:
            print(f"deb [signed-by={KEYRING}] {mirror()} {release} main", file=sources)
        options = (f"-oDir::Etc::SourceList={folder}/sources.list", "-oDir::Etc::SourceParts=-",
                   f"-oDir::State::Lists={folder}/lists", f"-oDir::Cache={folder}",
                   "-oDir::State::Status=/dev/null")
        for command in (["update", "--error-on=any"], ["download", package]):
            done = apt(*options, *command, cwd=folder)
            if done.returncode != 0:
                raise AssertionError(f"cannot download {package} of {release}:\n{done.stderr}")
        os.makedirs(root, exist_ok=True)
        subprocess.run(["dpkg-deb", "--extract", *glob.glob(f"{folder}/*.deb"), root], check=True)


def environment(root):
    """Returns the variables with which the programs below `root` find their libraries."""
    libraries = glob.glob(f"{root}/usr/lib/*-linux-gnu") + glob.glob(f"{root}/lib/*-linux-gnu")
    return {"LD_LIBRARY_PATH": ":".join(libraries),
            "PYTHONPATH": f"{root}/usr/lib/python3/dist-packages"}


def debians_etcdctl():
    return f"{unpacked('etcd-client')}/usr/bin/etcdctl"


def debians_etcd():
    """Debian 12's 3.4.23. It accepts requests and stores that later releases of 3.4 refuse."""
    program = f"{unpacked('etcd-server')}/usr/bin/etcd"
    version = subprocess.check_output([program, "--version"], text=True).split()[2]
    if version != "3.4.23":
        raise Skip(f"needs Debian 12's etcd 3.4.23, and this system's package has {version}")
    return program


if __name__ == "__main__":
    unpack_from(*sys.argv[1:])
