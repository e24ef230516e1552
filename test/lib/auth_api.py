"""The Auth service as raw gRPC calls, and what the cases of this suite share."""
import contextlib
import os
import subprocess

from harness import BIN, DEADLINE_S, Member, expect, until
from raw import Raw, message, one

READ, WRITE, READWRITE = 0, 1, 2
OK = (0, "")
DENIED = (7, "etcdserver: permission denied")
NO_USER = (3, "etcdserver: user name is empty")
BAD_TOKEN = (16, "etcdserver: invalid auth token")
OLD_REVISION = (3, "etcdserver: revision of auth store is old")
WRONG_PASSWORD = (3, "etcdserver: authentication failed, invalid user ID or password")
CHEAP = "--bcrypt-cost=4"
ROOT = "--user=root:root-secret"


def password_of(user):
    return f"{user}-secret"


class Api(Raw):
    """One connection. Calls carry `token` unless they name their own; None is anonymous."""

    def __init__(self, member):
        super().__init__(member.endpoint)
        self.token = None

    def call(self, path, body=b"", **metadata):
        metadata.setdefault("token", self.token)
        return super().call(path, body, **{k: v for k, v in metadata.items() if v is not None})

    def auth(self, method, *fields, **metadata):
        return self.call(f"/etcdserverpb.Auth/{method}", message(*fields), **metadata)

    def must(self, method, *fields):
        answer = self.auth(method, *fields)
        expect(answer.status, OK, method)
        return answer.body

    def try_login(self, user, password=None):
        password = password_of(user) if password is None else password
        return self.auth("Authenticate", (1, user), (2, password))

    def login(self, user, password=None):
        return one(self.try_login(user, password).body, 2).decode()

    def add_user(self, user, *permissions):
        """Adds a user and, with permissions (type, key, end), a role of the same name."""
        self.must("UserAdd", (1, user), (2, password_of(user)))
        if permissions:
            self.must("RoleAdd", (1, user))
            self.must("UserGrantRole", (1, user), (2, user))
        for kind, key, end in permissions:
            self.must("RoleGrantPermission", (1, user), (2, message((1, kind), (2, key), (3, end))))

    def enable(self):
        """Enables authentication and continues as root."""
        self.add_user("root")
        self.must("UserGrantRole", (1, "root"), (2, "root"))
        self.must("AuthEnable")
        self.token = self.login("root")
        return self

    def lease(self, method, *fields, **metadata):
        return self.call(f"/etcdserverpb.Lease/Lease{method}", message(*fields), **metadata)


@contextlib.contextmanager
def secured(folder, *flags, **options):
    """Gives (member, root's Api). The user alice may read and write the keys from a to c."""
    member = Member(folder, CHEAP, *flags, **options).start()
    with Api(member) as api:
        api.add_user("alice", (READWRITE, "a", "c"))
        yield member, api.enable()


def expect_alice(member):
    """Checks that authentication is on and that alice has her password and her rights."""
    with Api(member) as api:
        token = until(lambda: api.try_login("alice").messages, "a login")[0]
        api.token = one(token, 2).decode()
        expect(api.put("b", "1").status, OK)
        expect(api.range("c").status, DENIED)
        expect(api.range("b", token=None).status, NO_USER)


def run(program, *arguments):
    done = subprocess.run([os.path.join(BIN, program), *arguments], capture_output=True, text=True,
                          errors="replace", timeout=2 * DEADLINE_S, check=False)
    expect(done.returncode, 0, done.stderr)
    return done.stdout


class Background:
    """A running etcd-ctl whose output goes to a file."""

    def __init__(self, member, *arguments):
        self.path = os.path.join(member.folder, "background.out")
        command = [os.path.join(BIN, "etcd-ctl"), f"--endpoints={member.endpoint}",
                   f"--dial-timeout={DEADLINE_S}s", f"--command-timeout={DEADLINE_S}s", *arguments]
        with open(self.path, "wb") as out:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=out)

    def output(self):
        with open(self.path, encoding="utf-8") as out:
            return out.read()

    def send(self, text):
        self.child.stdin.write(text.encode())
        self.child.stdin.flush()

    def wait_for(self, text, count=1):
        until(lambda: self.child.poll() is not None or self.output().count(text) >= count, text)
        expect(self.output().count(text) >= count, True, self.output())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.child.kill()
        self.child.wait()
        self.child.stdin.close()
