"""Initial members that wait for the others: what systemd, doctor and early clients see."""
import json
import socket
import subprocess

from cluster import QUICK_ELECTIONS, READY, Cluster
from harness import BIN, DEADLINE_S, PATIENCE, Tap, expect, expect_in, until


def members_are_started_one_by_one(folder: str) -> None:
    """As under Type=notify, the last is started only once the first is ready."""
    cluster = Cluster(folder, *QUICK_ELECTIONS)
    first, second, third = cluster.members
    first.env["NOTIFY_SOCKET"] = f"{folder}/notify"

    def doctor(*flags: str) -> str:
        return first.ctl("doctor", "--command-timeout=300ms", "--dial-timeout=300ms", *flags,
                         check=False).stdout

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(first.env["NOTIFY_SOCKET"])
        systemd.settimeout(DEADLINE_S)
        first.spawn()
        status = systemd.recv(4096).decode()
        for member in (second, third):
            expect_in(f"{member}={member.peer_url}", status)
        body = json.dumps({"key": "YQ==", "value": "MQ=="})
        head = f"POST /v3/kv/put HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n"
        command = ["etcd-ctl", f"--endpoints={first.endpoint}", *PATIENCE, "put", "b", "2"]
        with socket.create_connection(("127.0.0.1", first.port), DEADLINE_S) as early, \
                subprocess.Popen(command, executable=f"{BIN}/etcd-ctl",
                                 stdout=subprocess.PIPE) as put:
            early.sendall(head.encode())
            second.spawn()
            missing = f"initial members m3={third.peer_url}"
            expect([systemd.recv(4096).decode() for _ in range(2)],
                   [f"STATUS=waits for the {missing}", "READY=1"])
            early.sendall(body.encode())
            for flags in ((), ("--user=root:secret",)):
                until(lambda flags=flags: f"{missing}\n" in doctor(*flags), "doctor names m3")
            expect((READY in first.log(), "serving client" in first.log(), put.poll()),
                   (False, False, None))
            third.spawn()
            expect(systemd.recv(4096), b"STATUS=")
            expect_in(b" 200 ", early.recv(4096))
            expect(put.communicate(timeout=DEADLINE_S)[0], b"OK\n")


def register(tap: Tap) -> None:
    tap.case("installers: members are started one by one", members_are_started_one_by_one)
