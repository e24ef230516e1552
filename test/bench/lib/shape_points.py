"""The fixed points of `shapes`, and those that a seed adds."""
import random

from lib.shape import CONTENTS
from lib.shape_work import OPERATIONS

# The data, and what is done with it. Filling a store costs as much as a point, so they share.
TABLE = {
    "": """status, alarms 10x10, members 1x100, auth-status 1x100, health 10x10, health-list 1x100,
        health-watch 10x100, downgrade-validate 1x100, member-changes, connect growth, connect tls,
        lease-grant-revoke 10x10 growth, lease-keepalive 10x10 growth, lease-list growth,
        lease-keys growth, lease-revoke-keys growth, lock 10x1 growth, election 10x1,
        watch-create-cancel growth, watch-create-cancel 10x10, watch-progress 10x10,
        users 1x32 growth, authenticate""",
    "16B random": """get 100x10, put, put 100x10, list, list-keys, stream, sort-value, txn-puts,
        delete-all, hash-kv, backup, watch-history, watch-shared 10x10""",
    "700B json": """get, get-serializable 10x10 growth, get 10x10 gzip, get-permitted 10x10,
        put 1x100 growth, put-lease 10x10, put-ignore-lease 10x10, delete 10x10,
        txn-nested 1x10, list growth, list-pages, list-descending, list-keys-descending,
        list-limit growth, count growth, txn-list-keys, txn-put-list-keys, stream-keys,
        sort-value growth, sort-version, sort-mod-keys, sort-create-limit, txn-compare-range,
        delete-all-prev growth, compact growth, start growth, watch-resume growth,
        watch-resume 10x10, watch-resume-apart, watch-deletion growth, watch-deletion-prev growth,
        watch-shared growth, watch-own growth, watch-own-range 10x10 growth, watch-quiet,
        watch-reconnect growth""",
    "4.5kB json": """get 10x10 tls, put-prev 10x10, put-ignore-value 10x10, txn-swap 10x10, list,
        list 10x1 stalled, list gzip, list-past, list-min-mod, list-max-mod, list-min-create,
        list-max-create, stream, sort-value, sort-value-limit, sort-mod, txn-list, txn-put-list,
        hash, hash-kv, backup, defragment, member-promote, watch-resume, watch-resume-prev,
        watch-quiet, watch-history, watch-history-prev, watch-history-deletions,
        watch-shared-prev 10x1, watch-reconnect, watch-deletion-unread""",
    "5kB json": """list, list-pages, stream, sort-value, watch-streams 10x1, watch-streams 10x10,
        watch-streams-prev 10x1, watch-streams-fragments 10x1, watch-reconnect-far,
        watch-reconnect-recent, watch-reconnect-far-1ms, watch-reconnect-recent-1ms,
        put 10x10, compact, delete-all-prev, backup""",
    "8kB random": "list, list-pages, list-pages tls, stream, hash-kv, watch-streams 10x1",
    "4.5kB base64": "put 10x10, list, stream 10x1, watch-history",
    "4.5kB json aged": """list, put 10x10, start uncached, backup uncached, get 10x10 uncached,
        list uncached, list-beside-gets uncached, hash-kv uncached""",
    "6kB random aged": "put-large uncached",
    "100kB json": """get, get gzip, get-keys 10x10, put 10x1, list, list tls, delete-prev 10x1,
        txn-compare-value 10x1, watch-resume, watch-shared, watch-history-fragments,
        put-ignore-value 10x1""",
    "100kB random aged": "get 10x10, put 10x1 uncached, start uncached, backup uncached",
    "500kB json": "list 1x60, list 60x1, stream 1x60",
    "1MB json": """get, get 10x10, get 1x100, get stalled, put-prev 10x10, put stalled, hash-kv,
        watch-quiet, watch-history 4x1, put-ignore-value""",
    "1.5MB base64": "get 10x10, put",
    "1.5MB random": "get 10x10 stalled, put 10x1, list, compact",
    "700B json cluster": """put, put 10x10 follower, get 10x10 follower, watch-own follower,
        compact""",
    "100kB json cluster": "put-prev 10x1 follower, txn-swap 10x1",
    "cluster": "move-leader, lease-keepalive 10x10 follower",
}
SIZES = "16B 100B 256B 1kB 2kB 8kB 20kB 50kB 250kB 700kB 1.5MB".split()
POINTS_PER_STORE = 4


def named(data, work):
    operation, *words = work.split()
    return " ".join([operation, *data.split(), *words])


def fixed():
    return [named(data, work) for data, works in TABLE.items() for work in works.split(",")]


def drawn(seed, count):
    draw = random.Random(seed)
    # A user with few permissions cannot start the stalled clients.
    operations = sorted(name for name, operation in OPERATIONS.items()
                        if operation.filled and name != "get-permitted")

    def some(*words):
        return " ".join(word for word in words if draw.random() < 0.15)
    for number in range(count):
        if number % POINTS_PER_STORE == 0:
            data = f"{draw.choice(SIZES)} {draw.choice(CONTENTS)} {some('aged', 'cluster')}"
        width = draw.choice(("1x1", "1x10", "1x100", "10x1", "10x10"))
        yield named(data, f"{draw.choice(operations)} {width} {some('stalled', 'uncached', 'tls')}")
