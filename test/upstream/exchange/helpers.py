"""The programs that the cases of this suite run."""
import functools
import os
import subprocess

from harness import BIN, go_build

HERE = os.path.dirname(os.path.abspath(__file__))
BUILD = os.path.join(os.environ.get("BUILD", os.path.join(HERE, "../../../build/gcc")),
                     "test/upstream/exchange")
STORES = os.path.join(BUILD, "stores")
UTL = os.path.join(BIN, "etcd-utl")


@functools.cache
def go_program():
    return go_build(os.path.join(HERE, "go"), os.path.join(BUILD, "go-exchange"))


def output(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(command)}: {done.returncode}\n{done.stderr}")
    return done.stdout


def digest(path):
    return output(STORES, "digest", path)
