"""Crashes, power cuts and a failing disk while a member defragments and writes go on."""
import os
import subprocess
import tempfile

from fault import Node, in_parallel, load_command, run_load, shim
from harness import expect, expect_in, until
from history import History, Journal, check_crash
from power_loss import World, read_trace

COPY = "db.tmp.defrag"
FLAGS = ("--backend-batch-limit", "9", "--compaction-batch-limit", "10")
LOAD = ("--writers", 4, "--connections", 2, "--mix")
FILES = ("db", "db-lock")


def left_over(member):
    folder = os.path.join(member.data, "member/snap")
    return sorted(name for name in os.listdir(folder) if name.startswith("db") and name not in FILES)


def life(folder, flags=FLAGS, **settings):
    """(records, World, Journal) of a member that defragments three times under load."""
    member = Node(folder, *flags)
    trace = shim(folder, member, SOCKETS="1", **settings)
    member.start()
    journal = folder + "/journal"
    load = subprocess.Popen(load_command(member, journal, *LOAD, "--ops", 120))
    for _ in range(3):
        expect_in("Finished defragmenting", member.ctl("defrag"))
    expect(load.wait(60), 0)
    member.stop()
    records = read_trace(trace)
    return records, World(records, None, member.data), Journal(journal)


def cuts_while_it_defragments(cuts):
    """Those from the first byte of a copy until a while after it became the store."""
    near, begun = set(), None
    for r in cuts.records:
        if begun is None and r.path.endswith(COPY):
            begun = r.seq
        elif begun is not None and r.kind == "RENAME" and r.path.endswith(COPY):
            near.update(range(begun, r.seq + 24))
            begun = None
    return [cut for cut in cuts.all() if cut[0] in near]


def look_at_store(member):
    """A damaged store would be built anew from the log, which hides that it was."""
    if "rebuilding it from the WAL" in member.log():
        raise AssertionError("the store was damaged")
    expect(left_over(member), [])


# --- killed, or failing, at each operation --------------------------------------------------------------------------


def filled(folder, **settings):
    """A member with rows in its store, started under the shim."""
    member = Node(folder, *FLAGS)
    member.start()
    journal = run_load(member, folder + "/journal", *LOAD, "--ops", 20)
    member.stop()
    trace = shim(folder, member, FAIL_PATH=COPY, **settings)
    member.start()
    # A commit of what the start has applied would add operations if it came during the copy.
    member.ctl("snapshot", "save", folder + "/flushed.db")
    return member, trace, journal


def try_it(member):
    return member.ctl("defrag", check=False)


def count_operations(_=None):
    """How many writes, syncs and reservations a defragmentation makes for its copy."""
    with tempfile.TemporaryDirectory() as folder:
        member, trace, _ = filled(folder)
        expect(try_it(member).returncode, 0)
        member.stop()
        return sum(r.kind in ("WRITE", "SYNC", "FSYNC", "ALLOCATE") and r.path.endswith(COPY) for r in read_trace(trace))


def check_goes_on(member, before):
    """The rows are those of before, nothing is left behind, and the next one succeeds."""
    expect(member.state(), before)
    expect(left_over(member), [])
    done = try_it(member)
    expect(done.returncode, 0, done.stderr)
    expect(member.state(), before)
    member.look("put", "after", "all")
    expect(member.state().revision, before.revision + 1)


def killed_at(n):
    """With writers beside it, so that there is something to catch up with."""
    with tempfile.TemporaryDirectory() as folder:
        member, _, journal = filled(folder, FAIL=str(n), FAIL_SIGNAL="KILL")
        try:
            rows, beside = member.state().rows, folder + "/beside"
            load = subprocess.Popen(load_command(member, beside, *LOAD, "--ops", 0, "--first", 1000, "--tell", 1),
                                    stdout=subprocess.PIPE, text=True)
            expect(load.stdout.readline(), "told\n", member.log()[-2000:])
            done = try_it(member)
            if done.returncode == 0:  # it had fewer
                member.kill()
            member.child.wait(20)
            expect(load.wait(60), 0)
            member.env = {}
            member.start()
            now = member.state()
            check_crash(Journal(beside), rows, now)
            check_goes_on(member, now)
            return done.returncode != 0
        except AssertionError as error:
            raise AssertionError(f"killed at operation {n}: {error}\n{member.log()[-1500:]}") from None
        finally:
            if member.child is not None and member.child.poll() is None:
                member.kill()


def fails_at(job):
    n, errno = job
    about = f"operation {n} fails with {errno}"
    with tempfile.TemporaryDirectory() as folder:
        member, _, _ = filled(folder, FAIL=str(n), FAIL_ERRNO=errno)
        try:
            before = member.state()
            done = try_it(member)
            expect(done.returncode, 1, about)
            until(lambda: "failed to defragment" in member.log(), "a line that says so")
            expect(member.look("alarms").strip(), "")
            check_goes_on(member, before)
            expect(member.stop(), -15)
        except AssertionError as error:
            raise AssertionError(f"{about}: {error}\n{member.log()[-1500:]}") from None
        finally:
            if member.child is not None and member.child.poll() is None:
                member.kill()


def killed_at_each_operation(_):
    count = count_operations()
    killed = in_parallel(killed_at, range(1, count + 13))
    expect(sum(killed) >= count, True)
    print(f"# killed at {sum(killed)} operations")


def each_operation_fails_once(_, errno):
    count = count_operations()
    in_parallel(fails_at, [(n, errno) for n in range(1, count + 1)])
    print(f"# {count} operations")


def power_cuts_lose_nothing(power_cuts, choose):
    def case(folder):
        records, world, journal = life(folder)
        cuts = power_cuts(folder, FLAGS, records, world, History(journal))
        cuts.look = look_at_store
        near = cuts_while_it_defragments(cuts)
        chosen = choose(near)
        print(f"# {len(chosen)} cuts of {len(near)}, {len(records)} records, {cuts.history.last} revisions")
        print(f"# {cuts.restart_each(chosen)} images")
    return case


def planted_exchange_before_its_sync_is_found(power_cuts):
    """The syncs of the copy are struck out of a good trace: a cut behind an exchange leaves a store that is torn."""
    def case(folder):
        records, world, journal = life(folder)
        lie = [r for r in records if r.kind != "SYNC" or not r.path.endswith(COPY)]
        cuts = power_cuts(folder, FLAGS, records, World(lie, None, world.top), History(journal))
        cuts.look = look_at_store
        last = max(r.seq for r in records if r.kind == "RENAME" and r.path.endswith(COPY))
        folder_synced = min(r.seq for r in records if r.kind == "FSYNC" and r.seq > last)
        for seed in range(12):
            cut = (folder_synced + 1, "torn", seed, False)
            try:
                cuts.restart(cut)
            except AssertionError:
                # The symptom depends on which pages were torn. With the syncs, there is none.
                honest = power_cuts(folder, FLAGS, records, world, History(journal))
                honest.look = look_at_store
                honest.restart(cut)
                return
        raise AssertionError("a copy that was not synced was not found")
    return case


def add(tap, power_cuts, choose):
    tap.case("power cuts while it defragments lose nothing", power_cuts_lose_nothing(power_cuts, choose))
    tap.case("planted: an exchange before its sync is found", planted_exchange_before_its_sync_is_found(power_cuts))
    tap.long_case("killed at each operation of a defragmentation", killed_at_each_operation)
    for errno in ("EIO", "ENOSPC"):
        tap.long_case(f"each operation of a defragmentation once fails: {errno}",
                      each_operation_fails_once, errno)
