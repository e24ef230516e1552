"""Runs commands and make for the cases of this suite."""
import functools
import glob
import os
import subprocess

import harness
from harness import ROOT, expect

BUILD = os.environ.get("BUILD", os.path.join(ROOT, "build/gcc"))
CACHE = os.environ.get("PACKAGING_CACHE") or os.path.expanduser("~/.cache/etcd-c-test")


def read(path):
    with open(path, errors="replace") as file:
        return file.read()


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as file:
        file.write(text)
    return path


def call(*command, code=0, env=None, cwd=ROOT, input=None):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, input=input or "",
                          env={**os.environ, **(env or {})})
    if code is not None and done.returncode != code:
        raise AssertionError(f"{' '.join(command)}: exit {done.returncode}\n"
                             f"{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


# A make that inherits nothing from the make that runs the suite.
MAKE = ["env", "-uMAKEFLAGS", "-uMFLAGS", "-uMAKELEVEL", "-uCC", "-uSANITIZE", "-uPREFIX",
        "make", "--no-print-directory"]


def make(*arguments):
    """Runs make for the flavour under test; returns its output."""
    compiler, *sanitizers = os.path.basename(BUILD).split("-")
    return call(*MAKE, f"CC={compiler}", f"SANITIZE={','.join(sanitizers)}", *arguments)


@functools.cache
def product(target, pattern):
    """Returns the file that matches the pattern: from the release in $PACKAGING_FILES, or else
    from build/, after running `make TARGET` once."""
    released = os.environ.get("PACKAGING_FILES")
    if not released:
        make_once(target)
    pattern = os.path.join(ROOT, released or "build", pattern)
    found = glob.glob(pattern)
    expect(len(found), 1, f"files that match {pattern}: {found}")
    return found[0]


@functools.cache
def make_once(target):
    make(target)


@functools.cache
def variable(name):
    """Returns the value of a variable of the Makefile."""
    return make(f"--eval=print-variable:;@echo $({name})", "print-variable").strip()


class Background:
    """A process that ends with the case at the latest. Its output goes to the file `log`."""

    def __init__(self, log, *command):
        self.log = log
        with open(log, "w") as out:
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        harness.RUNNING.append(self)

    def wait_for(self, text, deadline_s=harness.DEADLINE_S):
        harness.until(lambda: text in read(self.log) or self.child.poll() is not None,
                      f"'{text}' in {self.log}", deadline_s, pause_s=0.1)
        expect(self.child.poll(), None, read(self.log)[-4000:])
        return self

    def kill(self):
        self.child.kill()
        self.child.wait()
        harness.RUNNING.remove(self)
