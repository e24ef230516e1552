"""The rig's images, packed from local programs, and a registry that serves them.

As a program, it serves a directory that Images has filled: registry.py DIRECTORY
"""
import hashlib
import http.server
import io
import json
import os
import re
import shutil
import sys
import tarfile
from pathlib import Path

from builds import call
from harness import ROOT
from sites import HUB, A

OCI = "application/vnd.oci.image"
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
IDLE = b"#!/usr/local/bin/busybox sh\ntrap exit TERM\nbusybox sleep 1000000 &\nwait\n"


class Images:
    """A name lacks the registry's host, as in etcd-c/etcd:TAG."""

    def __init__(self, folder):
        self.folder = Path(folder)
        (self.folder / "blobs/sha256").mkdir(parents=True)

    def blob(self, kind, data):
        digest = hashlib.sha256(data).hexdigest()
        (self.folder / "blobs/sha256" / digest).write_bytes(data)
        return {"mediaType": f"{OCI}.{kind}", "digest": f"sha256:{digest}", "size": len(data)}

    def tag(self, name, manifest):
        path = self.folder / "tags" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(manifest["digest"])

    def add(self, name, program, script=None):
        """Packs a program and its libraries. `script` names a command that only waits."""
        files = {path: Path(path).read_bytes()
                 for path in re.findall(r"(/\S+) \(0x", call("ldd", program, code=None))}
        # Some programs name the loader although ldd calls them static.
        files.update({str(path): path.read_bytes() for path in Path("/lib64").glob("ld-linux-*")})
        files[f"/usr/local/bin/{os.path.basename(program)}"] = Path(program).read_bytes()
        if script:
            files[f"/usr/local/bin/{script}"] = IDLE
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as tar:
            for path, data in files.items():
                entry = tarfile.TarInfo(path[1:])
                entry.size, entry.mode = len(data), 0o755
                tar.addfile(entry, io.BytesIO(data))
        layer = self.blob("layer.v1.tar", packed.getvalue())
        config = {"architecture": call("dpkg", "--print-architecture").strip(), "os": "linux",
                  "config": {"Cmd": [script or program], "Env": ["PATH=/usr/local/bin"]},
                  "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}}
        manifest = {"schemaVersion": 2, "layers": [layer],
                    "config": self.blob("config.v1+json", json.dumps(config).encode())}
        self.tag(name, self.blob("manifest.v1+json", json.dumps(manifest).encode()))

    def add_ours(self, programs, version, *tags):
        """Packs our image as `make image` does, from a directory of programs."""
        call(f"{ROOT}/doc/packaging/image", f"{self.folder}/ours.tar", "localhost", version, "test",
             *(f"{programs}/etcd-{name}" for name in ("server", "ctl", "utl", "wal", "snap")),
             env={"SOURCE_DATE_EPOCH": "0"})
        call("tar", "-xf", "ours.tar", cwd=self.folder)
        (manifest,) = json.loads((self.folder / "index.json").read_text())["manifests"]
        for tag in tags:
            self.tag(f"etcd-c/etcd:{tag}", manifest)


class Registry(http.server.BaseHTTPRequestHandler):
    """The part of the OCI distribution API that a pull needs."""

    def find(self):
        name, kind, reference = re.match(r"/v2/(.*)/(manifests|blobs)/([^?]*)", self.path).groups()
        if name in CONTROL_PLANE and self.client_address[0] != A:
            name += "-idle"  # one real control plane saves processor time
        if not reference.startswith("sha256:"):
            reference = Path("tags", f"{name}:{reference}").read_text()
        return kind, reference, open(f"blobs/{reference.replace(':', '/')}", "rb")

    def respond(self):
        try:
            kind, digest, file = self.find()
        except FileNotFoundError:
            self.send_error(404)
            return
        with file:
            self.send_response(200)
            self.send_header("Content-Type", f"{OCI}.manifest.v1+json" if kind == "manifests"
                             else "application/octet-stream")
            self.send_header("Content-Length", str(os.fstat(file.fileno()).st_size))
            self.send_header("Docker-Content-Digest", digest)
            self.end_headers()
            if self.command == "GET":
                shutil.copyfileobj(file, self.wfile)

    do_GET = do_HEAD = respond


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    server = http.server.ThreadingHTTPServer((HUB, 5000), Registry)
    print("the registry serves", flush=True)
    server.serve_forever()
