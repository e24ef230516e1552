"""The inputs of test/bench/commands. For n keys, one store has:

  /t/  n tiny keys, written out of order
  /b/  n / 100 random values of 4 kB
  /l/  n / 5 keys that share n / 50 leases
  a role with n / 100 permissions, granted out of order, and n / 1000 users and further roles
"""
import random
import shutil
import subprocess
from pathlib import Path

from auth_api import Api
from raw import message

from lib.server import CTL, OURS, Server

MANY = "--conns 4 --inflight 100"
TTL_S = 10**8


def add_keys(server: Server, n: int) -> None:
    leases = max(1, n // 50)
    server.load(f"--op put --prefix /t/ --shuffled {MANY}", n, keys=n, key_bytes=12, value_bytes=8)
    server.load(f"--op put --prefix /b/ {MANY}", n // 100, keys=n // 100, value_bytes=4000)
    server.load(f"--op grant {MANY}", leases, leases=leases, lease_first=1, ttl=TTL_S)
    server.load(f"--op put --prefix /l/ {MANY}", n // 5, keys=n // 5, value_bytes=8, leases=leases,
                lease_first=1)


def add_access(server: Server, n: int) -> None:
    with Api(server) as api:
        api.must("RoleAdd", (1, "large"))
        for i in random.Random(1).sample(range(n // 100), n // 100):
            permission = message((1, 2), (2, f"/t/{i}/"), (3, f"/t/{i}0"))
            api.must("RoleGrantPermission", (1, "large"), (2, permission))
        for name in map(str, range(max(1, n // 1000))):
            api.must("RoleAdd", (1, name))
            api.must("UserAdd", (1, name), (3, message((1, True))))
            api.must("UserGrantRole", (1, name), (2, name))


def record(folder: Path, name: str, n: int, *steps) -> Server:
    """Returns a server that has taken the steps after the snapshot NAME-start.db."""
    server = Server(name, OURS, str(folder), "--max-wals=0", "--unsafe-no-fsync")
    server.start()
    server.ctl("snapshot", "save", str(folder / f"{name}-start.db"))
    for step in steps:
        step(server, n)
    server.ctl("put", "end", "")
    return server


def archive(server: Server, folder: Path) -> None:
    server.end()
    subprocess.run([Path(CTL).with_name("etcd-wal"), "archive", server.data,
                    folder / f"{server.side}-archive"], check=True, capture_output=True)


def make(folder: Path, n: int) -> None:
    archive(record(folder, "access", n, add_access), folder)
    server = record(folder, "full", n, add_keys, add_access)
    server.ctl("snapshot", "save", str(folder / "full.db"))
    server.ctl("backup", str(folder / "backups"))
    (folder / "tiny.jsonl").write_text(server.ctl("export", "--prefix", "/t/"))
    (folder / "leased.jsonl").write_text(server.ctl("export", "--prefix", "/l/"))
    (folder / "access.jsonl").write_text(server.ctl("auth", "export"))
    keys = server.ctl("get", "/t/", "--prefix", "--keys-only").split()
    random.Random(1).shuffle(keys)
    (folder / "keys").write_text("".join(f"{key}\n" for key in keys))
    archive(server, folder)


def kept(cache: Path, n: int) -> Path:
    """Returns the directory of the inputs for n keys, which is made unless it is complete."""
    folder = cache / f"commands-{n}"
    if not (folder / "complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        make(folder, n)
        (folder / "complete").touch()
    return folder
