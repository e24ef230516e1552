"""Random requests with every field, whose outcome depends on the state that they meet."""

from auth_api import READWRITE, Api
from raw import KV, message, one, op_txn, txn

KEYS = [f"k{number}" for number in range(8)]
LEASES = (101, 102, 103)
LONG_TTL_S = 100_000


class Load:
    """Sends requests, and remembers the acknowledged puts of keys that nothing deletes."""

    def __init__(self, rng, with_auth):
        self.rng, self.with_auth = rng, with_auth
        self.revision, self.count, self.acknowledged = 1, 0, []

    def some(self, *fields):
        return [field for field in fields if self.rng.random() < 0.25]

    def span(self):
        return [(1, self.rng.choice(KEYS)), *self.some((2, self.rng.choice(KEYS)))]

    def put(self):
        rng, key = self.rng, (1, self.rng.choice(KEYS))
        value = rng.choice([(2, "v"), (2, rng.randbytes(rng.randrange(3000))), (5, True)])
        return message(key, value, *self.some((4, True), rng.choice([(3, 101), (3, 102), (6, 1)])))

    def range(self):
        rng, revision = self.rng, self.rng.randrange(self.revision + 3)
        flags = [(number, True) for number in (8, 9)]
        bounds = [(number, revision) for number in (10, 11, 12, 13)]
        order = (3, 2), (5, rng.randrange(3)), (6, rng.randrange(5))
        return message(*self.span(), (4, revision), *self.some(*order, *flags, *bounds))

    def delete(self):
        return message(*self.span(), *self.some((3, True)))

    def compare(self):
        rng, target = self.rng, self.rng.randrange(5)
        operand = ("v" if target == 3 else rng.choice([0, 1, 101, self.revision]),)
        end = self.some((64, rng.choice(KEYS)))
        return message(
            (1, rng.randrange(4)), (2, target), (3, rng.choice(KEYS)), (4 + target, *operand), *end
        )

    def branches(self, depth):
        def operations():
            kinds = [(1, self.range), (2, self.put), (3, self.delete)]
            chosen = [message((number, make())) for number, make in self.some(*kinds)]
            return chosen + [op_txn(*self.branches(0)) for _ in self.some(*range(depth))]

        return [self.compare() for _ in self.some(0, 1)], operations(), operations()

    def marked_txn(self, key):
        """Returns a transaction that puts `key` in either branch, unless its range fails."""
        compares, success, failure = self.branches(1)
        mark = [message((2, message((1, key)))), message((1, self.range()))]
        return txn(compares, success + mark, failure + mark)

    def administer(self, api):
        rng, name = self.rng, self.rng.choice(["u1", "u2"])
        permission = message((1, READWRITE), (2, rng.choice(KEYS)), (3, "z"))
        calls = [
            ("UserAdd", (1, name), (2, "secret")),
            ("UserDelete", (1, name)),
            ("RoleGrantPermission", (1, "alice"), (2, permission)),
            ("RoleRevokePermission", (1, "alice"), (2, rng.choice(KEYS)), (3, "z")),
        ]
        return api.auth(*rng.choice(calls))

    def send_one(self, api, token):
        rng, lease = self.rng, self.rng.choice(LEASES)
        self.count += 1
        key, kind = f"mark{self.count}", rng.randrange(20)
        if kind < 8:
            answer = api.call(KV + "Txn", self.marked_txn(key), token=token)
            self.acknowledged += [key] * (answer.code == 0)
            return answer
        if kind < 14:
            return api.call(KV + "Put", self.put(), token=token)
        calls = [
            lambda: api.call(KV + "DeleteRange", self.delete(), token=token),
            lambda: api.compact(max(1, self.revision - rng.randrange(5, 30))),
            lambda: api.lease("Grant", (1, LONG_TTL_S), (2, lease)),
            lambda: api.lease("Grant", (1, LONG_TTL_S), (2, lease)),
            lambda: api.lease("Revoke", (1, lease)),
            lambda: self.administer(api),
        ]
        return calls[kind - 14]()

    def prepare(self, member):
        with Api(member) as api:
            api.add_user("alice", (READWRITE, "k4", "z"))
            if self.with_auth:
                api.enable()

    def send(self, member, count):
        """Sends `count` requests, or fewer if the member ends."""
        with Api(member) as api:
            try:
                logins = [api.try_login(user).messages for user in ("root", "alice")]
                api.token, alice = (one(m[0], 2).decode() if m else None for m in logins)
                for _ in range(count):
                    answer = self.send_one(api, self.rng.choice([api.token, api.token, alice]))
                    if answer.code == 0:
                        self.revision = max(self.revision, answer.header.get(3, 0))
                    if not member.running:
                        return
            except (AssertionError, BrokenPipeError):
                if api.child.wait() == 0:
                    raise
