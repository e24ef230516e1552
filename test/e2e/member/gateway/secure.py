"""The gateway on a TLS port, over HTTP/1.1 and HTTP/2."""

import json
import subprocess

from harness import DEADLINE_S, Member, expect, expect_in
from pki import Authority
from ports import free_port
from users import enable_auth
from web import add_cases, await_watchers, b64, put


class Secure:
    """A member with a second client port, which requires a client certificate."""

    def __init__(self, folder):
        self.ca = Authority(folder, "ca")
        self.identity = self.ca.issue("u", ("127.0.0.1",))
        self.url = f"https://127.0.0.1:{free_port()}"
        self.member = Member(folder)
        self.member.flags = (
            f"--listen-client-urls=http://{self.member.endpoint},{self.url}",
            f"--cert-file={self.identity.cert}",
            f"--key-file={self.identity.key}",
            f"--trusted-ca-file={self.ca.cert}",
            "--client-cert-auth",
            "--bcrypt-cost=4",
        )
        self.member.start()

    def curl(self, version, route, body):
        return [
            *("curl", "-sN", f"--http{version}", "-m", str(DEADLINE_S), "--noproxy", "*"),
            *("--cacert", self.ca.cert, "--cert", self.identity.cert, "--key", self.identity.key),
            *("-w", "\n%{http_version} %{http_code}", f"{self.url}/v3/{route}"),
            *("-d", json.dumps(body)),
        ]

    def post(self, version, route, body):
        """Returns the body, and the version and status."""
        command = self.curl(version, route, body)
        return subprocess.run(command, capture_output=True, text=True).stdout.rsplit("\n", 1)


def calls_and_streams_work_over_tls_in_both_versions(folder):
    s = Secure(folder)
    for i in range(6):
        put(s.member, f"k{i}", bytes(300_000))
    for version in ("1.1", "2"):
        body, status = s.post(version, "kv/range", {"key": b64("k"), "range_end": b64("l")})
        expect(status, f"{version} 200")
        expect([kv["value"] == b64(bytes(300_000)) for kv in json.loads(body)["kvs"]], [True] * 6)
        expect(s.post(version, "kv/put", {"key": 7})[1], f"{version} 400")
        command = s.curl(version, "watch", {"create_request": {"key": b64("w")}})
        with subprocess.Popen(command, stdout=subprocess.PIPE) as watch:
            try:
                expect(json.loads(watch.stdout.readline())["result"]["created"], True)
                put(s.member, "w", version)
                event = json.loads(watch.stdout.readline())["result"]["events"][0]
                expect(event["kv"]["value"], b64(version))
            finally:
                watch.kill()
        await_watchers(s.member, 0)


def a_common_name_is_refused_once_auth_is_enabled(folder):
    s = Secure(folder)
    enable_auth(s.member)
    for version in ("1.1", "2"):
        body, status = s.post(version, "kv/range", {"key": b64("l/k")})
        expect(status, f"{version} 400")
        expect_in("CommonName of client sending a request against gateway will be ignored", body)


def add(tap):
    add_cases(
        tap.case,
        calls_and_streams_work_over_tls_in_both_versions,
        a_common_name_is_refused_once_auth_is_enabled,
    )
