"""Leases over crashes: what was granted or revoked and answered stays so, no lease ends before its time or gets more of it than it
was granted, a key and its lease go together, and all that should run out does, however often the member was killed.

Writers grant leases of 1 to 3 s and long ones, hang a key on each, and revoke some. A call that the crash has broken off may
have happened or not; nothing is asked of it but that key and lease are there or gone together.
"""
import random
import threading
import time

from harness import expect, until
from raw import KV, Raw, all_of, fields, kvs, message, one

LEASE = "/etcdserverpb.Lease/"
SHORT = ("--heartbeat-interval", "10", "--election-timeout", "100")  # the least TTL is then one second
WRITERS, LONG_S, DEADLINE_S = 6, 600, 30


class Book:
    """What the writers asked and were answered."""

    def __init__(self):
        self.lock = threading.Lock()
        self.lasting = {}  # id: (TTL, when the grant was sent), with its key, all answered and nothing else asked since
        self.gone = set()  # answered revocations
        self.ttl = {}
        self.next = 1

    def new_id(self, ttl_s):
        with self.lock:
            self.next += 1
            self.ttl[self.next] = ttl_s
            return self.next


def one_step(raw, book, dice):
    """A grant with a key, or a revocation; False when the member is gone."""
    ttl_s = dice.choice((1, 2, 3, LONG_S))
    lease, sent = book.new_id(ttl_s), time.monotonic()
    if raw.call(LEASE + "LeaseGrant", message((1, ttl_s), (2, lease))).code != 0:
        return False
    if raw.put(f"l/{lease}", "v", (3, lease)).code != 0:
        return False
    if dice.random() < 0.7:
        with book.lock:
            book.lasting[lease] = (ttl_s, sent)
        return True
    if raw.call(LEASE + "LeaseRevoke", message((1, lease))).code not in (0, 5):
        return False
    with book.lock:
        book.gone.add(lease)
    return True


def write(member, book, seed):
    dice = random.Random(seed)
    try:
        with Raw(member.endpoint) as raw:
            while one_step(raw, book, dice):
                pass
    except (AssertionError, BrokenPipeError):
        pass  # the member was killed


def leases_of(raw):
    return {dict(fields(row)).get(1, 0) for row in all_of(raw.call(LEASE + "LeaseLeases").body, 2)}


def spread_s(book):
    """From 1,000 leases on a new leader lets only 750 a second run out (server-behaviour.md 7): what that adds at most."""
    count = len(book.ttl) - len(book.gone)
    return 0 if count < 1000 else count // 750 + 1


def check(member, book, dice):
    """Keys and leases go together; nothing answered is undone; nothing ended early, nothing lasts longer than granted."""
    with Raw(member.endpoint) as raw:
        before = leases_of(raw)
        rows = {row[0]: row[5] for row in kvs(raw.call(KV + "Range", message((1, "l/"), (2, "l0"))).body)}
        after, now = leases_of(raw), time.monotonic()
        expect([k for k, lease in rows.items() if lease not in before or k != f"l/{lease}"], [], "keys without their lease")
        expect([i for i in book.gone if i in before or f"l/{i}" in rows], [], "revoked, and there again")
        early = [i for i, (ttl_s, sent) in book.lasting.items()
                 if now - sent < ttl_s and (i not in after or f"l/{i}" not in rows)]
        expect(early, [], "ended before their time")
        for lease in dice.sample(sorted(after), min(20, len(after))):
            answer = raw.call(LEASE + "LeaseTimeToLive", message((1, lease), (2, True))).body
            left, granted = one(answer, 3), one(answer, 4)
            if left >> 63:  # -1: it has just run out
                continue
            expect((granted, left <= granted + spread_s(book)), (book.ttl[lease], True), f"lease {lease}: {left} s of {granted}")
            expect(all_of(answer, 5) in ([], [f"l/{lease}".encode()]), True)
    return after


def round_of_writes(member, book, seed, leases):
    """Kills the member when so many leases were asked for."""
    writers = [threading.Thread(target=write, args=(member, book, seed + n)) for n in range(WRITERS)]
    for w in writers:
        w.start()
    last = book.next + leases
    until(lambda: book.next > last, "leases that are granted", pause_s=0.0005)
    member.kill()
    for w in writers:
        w.join()


def run(member, rounds, seed):
    dice, book = random.Random(seed), Book()
    member.start()
    for number in range(rounds):
        round_of_writes(member, book, seed * 1000 + number * WRITERS, dice.randint(10, 800))
        member.start()
        check(member, book, dice)
    short = {i for i, ttl_s in book.ttl.items() if ttl_s != LONG_S}
    until(lambda: not check(member, book, dice) & short, "all short leases run out", DEADLINE_S, 0.2)
    for how in (member.kill, member.stop):
        how()
        member.start()
        expect(check(member, book, dice) & short, set(), "short leases come back")
    lasting = [i for i, (ttl_s, _) in book.lasting.items() if ttl_s == LONG_S]
    print(f"# {rounds} crashes: {book.next - 1} leases granted, {len(book.gone)} revoked, {len(short)} short ones ran out,"
          f" {len(lasting)} long ones are left")
    expect(len(lasting) > 0 and len(book.gone) > 0, True)
