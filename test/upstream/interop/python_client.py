"""Installs the etcd3 package that python.py uses."""
import os
import subprocess
import sys

from harness import Skip
from outside import BUILD

HERE = os.path.dirname(os.path.abspath(__file__))


def run_or_skip(command, why, **more):
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", **more)
    if done.returncode != 0:
        raise Skip(f"{why}: {done.stderr.strip().splitlines()[-1] if done.stderr.strip() else done.returncode}")


def python_program():
    folder = os.path.join(BUILD, "python")
    python = os.path.join(folder, "bin/python")
    if not os.path.exists(os.path.join(folder, "done")):
        run_or_skip([os.path.realpath(sys.executable), "-m", "venv", folder], "needs Python's venv")
        run_or_skip([python, "-m", "pip", "install", "-q", "-r", os.path.join(HERE, "requirements.txt")],
                    "etcd3 cannot be installed here")
        open(os.path.join(folder, "done"), "w").close()
    os.environ["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION"] = "python"
    return [python, os.path.join(HERE, "python.py")]
