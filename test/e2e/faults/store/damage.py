"""A damaged store gives the right data or an error that names it, in the server and in each tool.
test/unit/backend/test_damage.c tries every byte on the readers that they share."""

import functools
import os
import random
import re
import shutil
import signal
import struct
import tempfile

from disks import copy_tree, copy_without_ballast, logged, revision
from harness import LONG, Member, expect, expect_in, until
from sample import db, fill, flip, get_all, metric, noise, patch, put_all, read, text, tool, utl
from sizes import size

PAGE = 4096
BRANCH, LEAF, META = 1, 2, 8
PAGE_HEADER_BYTES, NODE_HEADER_BYTES, TXN_AT, META_BYTES = 16, 8, 144, 152
NAMED = 'key "/noise/1": checksum mismatch'


def offline(data, out):
    """Returns the commands that read a directory's store; the last four rewrite it."""
    store = f"{data}/member/snap/db"
    return [
        ("etcd-utl", "check", data),
        ("etcd-utl", "export", data),
        ("etcd-utl", "du", data),
        ("etcd-utl", "get", data, "/noise/1"),
        ("etcd-utl", "get", store, "--prefix", "/"),
        ("etcd-utl", "hashkv", store),
        ("etcd-utl", "snapshot", "status", store),
        ("etcd-utl", "diff", data, store),
        ("etcd-snap", "dump", store),
        ("etcd-snap", "verify", store),
        ("etcd-utl", "snapshot", "save", f"--data-dir={data}", f"{out}/backup.db"),
        ("etcd-utl", "snapshot", "restore", "--bump-revision=0", store, "--skip-hash-check",
         f"--data-dir={out}/new"),
        ("etcd-utl", "defrag", f"--data-dir={data}"),
        ("etcd-utl", "compact", data, "--rev=4"),
        ("etcd-utl", "migrate", f"--data-dir={data}", "--target-version=3.6", "--force"),
        ("etcd-utl", "migrate", f"--data-dir={data}", "--to-storage=bbolt"),
    ]


def a_stopped_member_and_every_tool_name_the_row(folder):
    m = Member(folder).start()
    pairs = fill(m)
    m.stop()
    flip(db(m), noise(9000, 1)[5000:5016])
    before = read(db(m))
    for command in offline(m.data, folder):
        done = tool(*command)
        expect(done.returncode > 0, True, command)
        expect_in(NAMED, (done.stdout + done.stderr).replace('\\"', '"'), command)
    assert read(db(m)) == before
    expect({"backup.db", "new"} & set(os.listdir(folder)), set())
    expect(get_all(m.start()), pairs, "this WAL still has every entry")
    expect_in(
        f'{db(m)} is damaged: table "key", revision 4,7, {NAMED}', m.log().replace('\\"', '"')
    )


def a_running_member_serves_all_but_the_row(folder):
    m = Member(folder).start()
    pairs = fill(m)
    m.stop()
    m.start()
    flip(db(m), noise(9000, 1)[5000:5016])
    expect_in("data is corrupt", m.ctl("get", "/noise/1", check=False).stderr)
    expect_in(
        NAMED,
        until(lambda: "the store is damaged" in m.log() and m.log(), "a log line").replace(
            '\\"', '"'
        ),
    )
    expect(metric(m, "etcd_mvcc_db_damaged_reads_total"), 1)
    for command in (
        ["get", "--prefix", "/"],
        ["endpoint", "hashkv"],
        ["defrag"],
        ["snapshot", "save", f"{folder}/backup.db"],
    ):
        done = m.ctl(*command, check=False)
        expect(done.returncode > 0, True, f"{command}: {done.stdout[:200]}")
    expect(os.path.exists(f"{folder}/backup.db"), False)
    expect(set(get_all(m, "--keys-only")), set(pairs))
    expect(m.ctl("get", "/long/1", "--print-value-only"), pairs["/long/1"].decode() + "\n")
    put_all(m, {"/noise/1": b"new"})
    expect(get_all(m), pairs | {"/noise/1": b"new"})


def a_long_response_that_meets_the_row_names_the_damage(folder):
    m = Member(folder).start()
    put_all(m, {f"/{n:02}": noise(9000, n) for n in range(20)} | {"/last": noise(300000, 99)})
    m.stop()
    intact = read(db(m))
    for command, lines in (
        (["get", "/last"], None),
        (["get", "--prefix", "/"], None),
        (["txn"], "\nget / --prefix\n\n\n"),
    ):
        flip(db(m.start()), noise(300000, 99)[200000:200016])
        done = m.ctl(*command, "-w", "json", input=lines, check=False)
        expect_in("data is corrupt", done.stderr, command)
        m.stop()
        patch(db(m), 0, intact)


def a_sole_member_refuses_writes_that_need_the_row(folder):
    m = Member(folder).start()
    pairs = fill(m)
    put_all(m, {"long": noise(200000, 9)})
    m.stop()
    flip(db(m.start()), noise(9000, 1)[:16])
    flip(db(m), noise(200000, 9)[-16:])
    before = m.ctl("get", "/", "-w", "fields")
    for command, lines in (
        (["put", "--ignore-value", "long"], None),
        (["put", "--ignore-value", "/noise/1"], None),
        (["txn"], 'value("/noise/1") = "x"\n\nput a b\n\n\n'),
        (["txn"], "\nput a b\nget / --prefix --sort-by=value\n\n\n"),
        (["put", "--prev-kv", "/noise/1", "new"], None),
        (["del", "--prev-kv", "--prefix", "/"], None),
    ):
        expect_in("data is corrupt", m.ctl(*command, input=lines, check=False).stderr, command)
    expect(m.ctl("get", "/", "-w", "fields"), before, "nothing was proposed")
    m.ctl("txn", input='value("/small/0") != "x"\n\nput /noise/1 new\n\n\n')
    expect(get_all(m), pairs | {"/noise/1": b"new"})
    expect((m.http("/readyz")[0], metric(m, "etcd_mvcc_db_damaged")), (200, 1))
    expect(m.stop(), -signal.SIGTERM)


def a_caller_without_permission_does_not_find_the_row(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    fill(m)
    m.ctl("user", "add", "root:r")
    m.ctl("auth", "enable")
    m.stop()
    flip(db(m.start()), noise(9000, 1)[:16])
    expect_in("data is corrupt", m.ctl("--user=root:r", "get", "/noise/1", check=False).stderr)
    for command, lines in (
        (["put", "--ignore-value", "/noise/1"], None),
        (["txn"], 'value("/noise/1") = "x"\n\nput a b\n\n\n'),
        (["del", "--prev-kv", "--prefix", "/"], None),
    ):
        expect_in("user name is empty", m.ctl(*command, input=lines, check=False).stderr, command)


def compact(member):
    return member.ctl("compaction", "--physical", str(revision(member)), check=False)


def a_compaction_deletes_superseded_damaged_rows(folder):
    first = Member(folder).start()
    old = {"/short": noise(50, 7), "/split": noise(9000, 8), "/deleted": noise(50, 9)}
    put_all(first, old | {"/packed": text(5000), "/live": noise(50, 10)})
    first.stop()
    m = rescued(first, folder)[1]  # its WAL cannot rebuild the store
    m.stop()
    flip(db(m), b"/packed")
    m.start()
    for value in (*old.values(), noise(50, 10)):
        flip(db(m), value[:16])
        flip(db(m), value[20:36])
    pairs = {"/short": b"1", "/split": b"2", "/packed": b"3"}
    m.ctl("del", "/deleted")
    put_all(m, pairs)
    expect(compact(m).stderr, "")
    expect(isinstance(m.hash_kv(revision(m)), tuple), False, "a hash that lacks rows")
    expect_in("data is corrupt", m.ctl("get", "/live", check=False).stderr)
    expect(metric(m, "etcd_mvcc_db_damaged"), 1)
    m.ctl("del", "/live")
    expect(compact(m).stderr, "")
    until(lambda: metric(m, "etcd_mvcc_db_damaged") == 0, "the store counts as intact")
    m.ctl("snapshot", "save", f"{folder}/backup.db")
    m.ctl("defrag")
    m.stop()
    utl("check", m.data)
    expect((get_all(m.start()), "damaged" in m.log()), (pairs, False))


def a_compaction_that_cannot_tell_the_row_names_the_rescue(folder):
    m = Member(folder).start()
    put_all(m, {f"/{n}": b"v" for n in range(2, 10)}, "--batch=1")
    m.stop()
    for found in re.finditer((6).to_bytes(8, "big") + b"_" + bytes(8), read(db(m.start()))):
        patch(db(m), found.end() - 1, b"\2")
    for _ in range(2):
        expect_in("data is corrupt", compact(m).stderr)
        put_all(m, {"/later": b"v"})
    lines = until(lambda: logged(m, "cannot compact a damaged store"), "its advice")
    expect_in("--skip-damaged", lines[0]["advice"])


def doctor_reports_what_a_defragmentation_has_met(folder):
    m = Member(folder).start()
    fill(m)
    m.stop()
    flip(db(m.start()), noise(9000, 1)[5000:5016])
    expect_in("data is corrupt", m.ctl("defrag", check=False).stderr)
    done = m.ctl("doctor", check=False)
    expect_in("its store is damaged", done.stdout)
    assert done.returncode != 0


def a_watch_does_not_start_after_a_damaged_key(folder):
    m = Member(folder).start()
    put_all(m, {f"/{n}": b"v" for n in range(2, 10)}, "--batch=1")
    m.stop()
    key = (6).to_bytes(8, "big") + b"_" + bytes(8)
    for found in re.finditer(key, read(db(m.start()))):
        patch(db(m), found.start() + 7, b"\2")
    done = m.ctl("watch", "--prefix", "/", "--rev=6", "--count=1", check=False)
    expect(done.stdout, "")
    expect_in("data is corrupt", done.stderr)


def rescued(member, folder):
    """Returns the warnings of a rescue, and a member that has restored it. Each has a directory
    of its own, since the member of an earlier rescue may still be creating files."""
    backup, new = f"{folder}/rescued.db", Member(tempfile.mkdtemp(prefix="rescued-", dir=folder))
    done = utl("snapshot", "save", backup, f"--data-dir={member.data}", "--skip-damaged")
    utl("snapshot", "restore", "--bump-revision=0", backup, f"--data-dir={new.data}")
    return done.stderr, new.start()


def filled_and_restarted(folder):
    os.makedirs(folder, exist_ok=True)
    m = Member(folder, "--backend-batch-interval=1h").start()
    fill(m)
    m.stop()
    return m.start()


def kill_after(m, *commands):
    """Leaves the commands, each with its input, only in the WAL."""
    for words, lines in commands:
        m.ctl(*words, input=lines)
    m.kill()


def contest(condition, key):
    return ["txn"], f"{condition}\n\nput {key} yes\n\nput {key} no\n\n"


def a_rescue_takes_the_branches_that_the_member_took(folder):
    m = filled_and_restarted(folder)
    last = revision(m)
    kill_after(
        m,
        contest('ver("/noise/1") = "1"', "/direct"),
        (["del", "/noise/1"], None),
        (["put", "/next", "v"], None),
        contest(f'mod("/next") = "{last + 3}"', "/by-revision"),
    )
    flip(db(m), noise(9000, 1)[5000:5016])
    warnings, new = rescued(m, folder)
    expect(warnings.count(NAMED), 1, warnings)
    pairs = get_all(new)
    expect((pairs["/direct"], pairs["/by-revision"]), (b"yes", b"yes"))


def expect_a_refused_rescue(m, folder):
    save = ("etcd-utl", "snapshot", "save", f"{folder}/rescued.db", m.data, "--skip-damaged")
    done = tool(*save)
    expect((done.returncode, os.path.exists(save[3])), (1, False), done.stderr)
    first = re.search(r"--store-only.*--start-index=(\d+)", done.stderr)
    assert first, done.stderr
    expect_in("/won", tool("etcd-wal", "dump", f"--start-index={first[1]}", m.data).stdout)
    expect(tool(*save, "--store-only").returncode, 0)
    expect(utl("get", save[3], "/won").stdout, "")


def a_rescue_refuses_to_compare_a_damaged_value(folder):
    m = filled_and_restarted(folder)
    kill_after(m, contest('val("/small/0") != "x"', "/won"))
    flip(db(m), b"/small/0")
    expect_a_refused_rescue(m, folder)


def a_rescue_without_the_name_of_a_key_applies_only_plain_writes(folder):
    plain, conditional = (filled_and_restarted(f"{folder}/{name}") for name in "ab")
    kill_after(plain, (["txn"], "\nput /won yes\ndel /small/0\n\n\n"))
    kill_after(conditional, contest('ver("/small/1") = "1"', "/won"))
    for m in (plain, conditional):
        patch(db(m), read(db(m)).index(b"/small/1"), b"/other")
    expect_a_refused_rescue(conditional, folder)
    expect(get_all(rescued(plain, folder)[1])["/won"], b"yes")


def a_rescue_saves_all_but_the_rows_that_it_lists(folder):
    m = Member(folder).start()
    pairs = fill(m)
    put_all(m, {"/again": b"first"})
    m.ctl("del", "/again")
    put_all(m, {"/again": b"second"})
    m.stop()
    put_all(m.start(), {"/late": b"perhaps only in the WAL"})
    m.kill()
    expect(rescued(m, folder)[0], "")
    flip(db(m), noise(9000, 1)[5000:5016])
    flip(db(m), noise(9000, 0)[100:116])
    flip(db(m), b"t\n\x06/again")  # the key of its tombstone
    listed = tool("etcd-utl", "check", m.data).stdout
    expect(re.findall(r'key "(.*)":', listed), ["/noise/0", "/noise/1", "/again"], listed)
    warnings, new = rescued(m, folder)
    expect(re.findall(r'key "(.*)":', warnings), ["/noise/0", "/noise/1", "/again"], warnings)
    del pairs["/noise/0"], pairs["/noise/1"]
    expect(get_all(new), pairs | {"/again": b"second", "/late": b"perhaps only in the WAL"})
    expect(new.ctl("user", "list"), "alice\n")
    flip(db(m), b"alice")
    listed = tool("etcd-utl", "check", m.data).stdout
    expect([name in listed for name in ('table "authUsers"', NAMED)], [True, True], listed)


def a_rescue_leaves_no_gap_in_the_history_of_a_key(folder):
    """A start counts versions from a key's oldest row, so after a gap a member that starts before a
    compaction would differ from one that starts after it."""
    m = Member(folder).start()
    histories = {  # None is a deletion
        "/intact": ("1", "2", "3"),
        "/update": ("1", "2", "lost update", "4"),
        "/creation": ("1", None, "lost creation", "2"),
        "/deletion": ("1", None, "1"),
    }
    for key, values in histories.items():
        for value in values:
            m.ctl(*(("put", key, value) if value else ("del", key)))
    m.stop()
    utl("defrag", m.data)
    for row in (b"lost update", b"lost creation", b"t\n\x09/deletion"):
        flip(db(m), row)
    warnings, new = rescued(m, folder)
    for key, values in histories.items():
        new.ctl("put", key, "next")
        expect_in(f'"Version" : {int(values[-1]) + 1}\n', new.ctl("get", key, "-wfields"))
    expect(new.ctl("get", "/intact", "--rev=2"), "/intact\n1\n")
    expect_in("before a lost one of the same key (5)", warnings)
    utl("check", f"{folder}/rescued.db")


def a_sole_member_starts_if_it_knows_the_damaged_key(folder):
    first = Member(folder).start()
    pairs = fill(first)
    first.stop()
    m = rescued(first, folder)[1]  # its WAL cannot rebuild the store
    m.stop()
    flip(db(m), noise(9000, 1)[5000:5016])
    expect_in("serving the intact keys", m.start().log())
    expect_in("data is corrupt", m.ctl("get", "/noise/1", check=False).stderr)
    m.ctl("del", "/noise/1")
    del pairs["/noise/1"]
    expect((get_all(m), metric(m, "etcd_mvcc_db_damaged")), (pairs, 1))
    m.stop()
    flip(db(m), b"/small/0")  # one bit: the checksum tells which, and so what the key was
    expect_in("data is corrupt", m.start().ctl("get", "/small/0", check=False).stderr)
    expect(m.ctl("get", "/small/1", "--print-value-only").encode(), pairs["/small/1"] + b"\n")
    m.stop()
    patch(db(m), read(db(m)).index(b"/small/1"), b"/other")
    expect_in("--skip-damaged", m.fails()[1])


# --- the sweep -----------------------------------------------------------------------------------


class Sweep:
    """A stopped member whose store can be damaged again and again."""

    def __init__(self, folder):
        self.member, self.out = Member(folder), f"{folder}/out"
        self.saved, self.older = f"{folder}/saved", []
        self.pairs = fill(self.member.start())
        for turn in range(4):
            self.member.stop()
            self.older.append(read(db(self.member)))
            self.pairs[f"/small/{turn % 2}"] = b"turn %d" % turn
            put_all(self.member.start(), {f"/small/{turn % 2}": b"turn %d" % turn})
        self.hash = self.member.hash_kv()
        self.member.stop()
        self.good = read(db(self.member))
        copy_without_ballast(self.member.data, self.saved)
        self.right = [
            self.run(command, 0, b"")[1] for command in offline(self.member.data, self.out)
        ]

    def restore(self):
        copy_tree(self.saved, self.member.data)

    def reset(self, at, data):
        if any(name.endswith(".snap") for name in os.listdir(os.path.dirname(db(self.member)))):
            self.restore()  # an offline compaction has also recorded a snapshot in the WAL
        with open(db(self.member), "wb") as file:
            file.write(self.good)
        patch(db(self.member), at, data)

    def run(self, command, at, data):
        """Returns how the command ended, and what it printed or wrote."""
        self.reset(at, data)
        shutil.rmtree(self.out, ignore_errors=True)
        os.mkdir(self.out)
        done = tool(*command)
        written = {"save": f"{self.out}/backup.db", "restore": f"{self.out}/new/member/snap/db"}
        if done.returncode == 0 and any(
            word.startswith("--") and word != "--prefix" for word in command
        ):
            return done, utl("export", written.get(command[2], db(self.member))).stdout
        return done, done.stdout

    def readers(self):
        """Returns a function for each tool and the server, which tries it on one change."""
        tools = zip(offline(self.member.data, self.out), self.right)
        return [
            *(functools.partial(self.try_tool, *each) for each in tools),
            self.try_rescue,
            self.try_server,
        ]

    def try_tool(self, command, right, at, data, about):
        done, result = self.run(command, at, data)
        assert done.returncode >= 0, f"{about}: {command} was killed by {-done.returncode}"
        if done.returncode == 0:
            expect(result, right, f"{about}: {command}")
        else:
            expect_in("member/snap/db", done.stdout + done.stderr, f"{about}: {command}")

    def try_rescue(self, at, data, about):
        self.reset(at, data)
        backup = f"{self.out}/rescued.db"
        source = f"--data-dir={self.member.data}"
        done = tool("etcd-utl", "snapshot", "save", backup, source, "--skip-damaged")
        assert done.returncode >= 0, f"{about}: a rescue was killed by {-done.returncode}"
        if done.returncode != 0:
            expect_in("member/snap/db", done.stderr, about)
        elif "left out" not in done.stderr:
            expect(utl("export", backup).stdout, self.right[1], about)
        else:
            utl("snapshot", "status", backup)

    def try_server(self, at, data, about):
        m = self.member
        self.reset(at, data)
        m.spawn()
        until(lambda: m.child.poll() is not None or "ready to serve client" in m.log(), "a start")
        if m.child.poll() is not None:
            expect(m.child.returncode, 1, f"{about}: {m.log()}")
            expect_in(db(m), m.log().splitlines()[-1], about)
            m.kill()
            return
        expect((get_all(m), m.hash_kv()), (self.pairs, self.hash), about)
        m.kill()
        self.restore()


def flipped(sweep):
    count = size(gate=60, release=12, search=60)
    places = random.Random(os.environ.get("SEED", 1)).sample(range(len(sweep.good)), count)
    return [(at, bytes([sweep.good[at] ^ 1 << at % 8])) for at in places]


def zeroed(sweep):
    return [(at, bytes(PAGE)) for at in range(0, len(sweep.good), PAGE)]


def stale(sweep):
    """An older meta page is left out: it only undoes the last commit, as a crash does."""
    return sorted(
        {
            (at, old[at : at + PAGE])
            for old in sweep.older
            for at in range(2 * PAGE, len(old), PAGE)
            if old[at : at + PAGE] != sweep.good[at : at + PAGE]
        }
    )


def every_outcome_is_right_or_named(folder, kind):
    sweep = Sweep(folder)
    changes = kind(sweep)
    assert len(changes) > 10, len(changes)
    for at, data in changes if LONG else changes[1:2]:
        for reader in sweep.readers():
            reader(at, data, f"{kind.__name__} at {at}")


def structure(store):
    """Yields the place of each byte that tells LMDB where to read: those of the meta pages, and of
    the headers of pages and nodes. No row's checksum covers them."""
    for page in range(0, len(store), PAGE):
        number, flags, lower = struct.unpack_from("<Q2xHH", store, page)
        if number != page // PAGE:  # the rest of a long value
            continue
        end = {BRANCH: lower, LEAF: lower, META: META_BYTES}.get(flags, PAGE_HEADER_BYTES)
        yield from range(page, page + end)
        if flags in (BRANCH, LEAF):
            for (node,) in struct.iter_unpack("<H", store[page + PAGE_HEADER_BYTES : page + lower]):
                yield from range(page + node, page + node + NODE_HEADER_BYTES)


def every_byte_of_the_structure(folder):
    """The readers take turns, since all of them need a second for one byte."""
    sweep = Sweep(folder)
    readers, places = sweep.readers(), list(structure(sweep.good))
    assert len(places) > 1000, len(places)
    for turn, at in enumerate(places, random.Random(os.environ.get("SEED", 1)).randrange(1000)):
        # With its second bit, a transaction's ID can become what a crash leaves.
        bit = 0 if at in (TXN_AT, PAGE + TXN_AT) else turn // len(readers) % 8
        readers[turn % len(readers)](at, bytes([sweep.good[at] ^ 1 << bit]), f"bit {bit} at {at}")


def register(tap):
    for case in (
        a_stopped_member_and_every_tool_name_the_row,
        a_running_member_serves_all_but_the_row,
        a_long_response_that_meets_the_row_names_the_damage,
        a_sole_member_refuses_writes_that_need_the_row,
        a_caller_without_permission_does_not_find_the_row,
        a_sole_member_starts_if_it_knows_the_damaged_key,
        a_rescue_saves_all_but_the_rows_that_it_lists,
        a_rescue_leaves_no_gap_in_the_history_of_a_key,
        a_rescue_takes_the_branches_that_the_member_took,
        a_rescue_refuses_to_compare_a_damaged_value,
        a_rescue_without_the_name_of_a_key_applies_only_plain_writes,
        a_compaction_deletes_superseded_damaged_rows,
        a_compaction_that_cannot_tell_the_row_names_the_rescue,
        doctor_reports_what_a_defragmentation_has_met,
        a_watch_does_not_start_after_a_damaged_key,
    ):
        tap.case("damage: " + case.__name__.replace("_", " "), case)
    for kind in (stale, flipped, zeroed):
        tap.sampled_case(
            f"damage: {kind.__name__}: every outcome is right or named",
            every_outcome_is_right_or_named,
            kind,
        )
    tap.long_case("damage: every byte of the structure", every_byte_of_the_structure)
