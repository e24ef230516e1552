"""Clients from PyPI, Maven Central and npm, in the versions that the files in versions/ name."""
import os
import shutil
import subprocess

from builds import BUILD, call, read
from harness import making

VERSIONS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "versions")


def from_pypi(name, venv):
    with making(venv):
        subprocess.run(["/usr/bin/python3", "-m", "venv", venv], check=True, umask=0o022)
        subprocess.run([f"{venv}/bin/pip", "install", "-q", "-r", f"{VERSIONS}/{name}.txt"],
                       check=True, umask=0o022)
    return f"{venv}/bin"


def patroni(folder):
    """Returns the directory of its programs. That is in `folder`, where its user can read it."""
    return from_pypi("patroni", f"{folder}/venv")


def grpcios_python():
    return f"{from_pypi('grpcio', f'{BUILD}/grpcio')}/python"


def jetcds_java():
    """Returns a command that lacks only the source file."""
    listed = f"{BUILD}/jetcd/classpath"
    with making(listed):
        if not os.path.exists(listed):
            call("mvn", "-q", "-B", "-f", f"{VERSIONS}/pom.xml", f"-Dmdep.outputFile={listed}",
                 "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:build-classpath")
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", read(listed)]


def etcd3s_node(folder):
    """Returns a command that lacks only the source file."""
    shutil.copy(f"{VERSIONS}/package.json", folder)
    call("npm", "install", "--ignore-scripts", "--no-audit", "--prefer-offline", cwd=folder)
    return ["env", f"NODE_PATH={folder}/node_modules", "node"]
