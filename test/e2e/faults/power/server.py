"""A member loses power at each kind of work. It must start, and have every acknowledged write."""

import contextlib
import glob
import random
import signal

from clients import LARGE, History, connect, content
from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster
from disks import member_on, utl
from emulated import P10, UNLIMITED, Volume, formatted
from harness import until
from images import KINDS, SEED, LossError, check_images

# The smallest file system in which the WAL's segments have their usual size.
MEGABYTES = 2048
FLAGS = (*EARLY_SNAPSHOTS, "--max-wals=1", "--max-snapshots=2", "--quota-backend-bytes=200000000")


def commits(member):
    lines = member.http("/metrics")[2].splitlines()
    return next(line for line in lines if "backend_commit_duration_seconds_count " in line)


class Run:
    """A member on a slow volume that records, and the phases of its life."""

    def __init__(self, folder, image, *flags):
        self.volume = Volume(folder, P10, image, record=True)
        self.member = member_on(folder, self.volume.path, *FLAGS, *flags)
        self.history, self.phases = History(self.volume.position), []
        self.compacted = []  # (position, revision)

    @contextlib.contextmanager
    def phase(self, name):
        start = self.volume.position()
        yield
        self.phases.append((name, start, self.volume.position()))

    def load(self, count, **options):
        """Writes until a commit of the store has followed the first of these writes."""
        before = commits(self.member)
        self.history.load(self.member, count, **options)
        self.history.load(self.member, 0, job=lambda: until(
            lambda: commits(self.member) != before, "a commit", pause_s=0.05))

    def compact(self):
        revision = self.history.revision
        self.member.ctl("compaction", "--physical", str(revision))
        self.compacted.append((self.volume.position(), revision))

    def check(self, position):
        self.member.start()
        self.history.check(self.member, position)
        for revision in (revision for at, revision in self.compacted if at <= position):
            done = self.member.ctl("get", "k", f"--rev={revision - 1}", check=False)
            assert "has been compacted" in done.stderr, f"the compaction to {revision} is lost"
        self.member.ctl("put", "after", "the power loss")
        self.member.stop()
        utl("check", self.member.data)

    def check_all(self):
        for name, start, end in self.phases:
            check_images(self.volume, name, start, end, self.check)


def its_daily_work(folder, kind):
    run = Run(folder, formatted(kind, MEGABYTES))
    with run.volume:
        with run.phase("first start"):
            run.member.start()
        with run.phase("small writes and raft snapshots"):
            run.load(300)
        with run.phase("growth"):
            run.load(100, sizes=LARGE)
        with run.phase("compaction"):
            run.load(40, job=run.compact)
        with run.phase("writes into free pages"):
            run.load(40, sizes=LARGE)
        with run.phase("defragmentation"):
            run.load(40, job=lambda: run.member.ctl("defrag"))
        for signum in (signal.SIGKILL, signal.SIGTERM):
            with run.phase(f"{signum.name} and a start"):
                run.member.stop(signum)
                run.member.start()
                run.history.load(run.member, 20)
    run.check_all()


def a_new_wal_segment(folder, kind):
    def segments():
        return sorted(glob.glob(f"{run.member.data}/member/wal/*.wal"))
    run = Run(folder, formatted(kind, MEGABYTES))
    with run.volume:
        run.volume.limit(UNLIMITED)
        run.member.start()
        first = segments()
        with connect(run.member) as connection:
            for _ in range(62):
                run.history.write(connection, b"filler", bytes(10**6))
            run.history.write(connection, b"filler", None)
        run.compact()
        with run.phase("rotation"):
            while segments() == first:
                run.history.load(run.member, 8, sizes=LARGE)
            run.history.load(run.member, 8)
        with run.phase("purge"):
            run.load(100)
            run.member.stop()
            run.member.start()
            until(lambda: first[0] not in segments(), "the purge of the first segment")
    run.check_all()


def a_second_loss_during_the_recovery(folder, kind):
    rng, run = random.Random(SEED), Run(folder, formatted(kind, MEGABYTES))
    with run.volume:
        run.member.start()
        run.load(60, sizes=LARGE)
    for turn in range(3):
        position = rng.choice(run.volume.flushes()[-10:])
        history, run = run.history, Run(folder, run.volume.crash_image(position, rng))
        with run.volume, run.phase(f"recovery {turn}"):
            revision = history.check(run.member.start(), position)
            served = run.volume.position()
            history.continue_from(revision, position, served, run.volume.position)
            run.history = history
            history.load(run.member, 20, sizes=LARGE)
        run.check_all()


def a_snapshot_from_the_leader(folder, kind):
    """The others know more than the follower's images, so each of those is started alone."""
    def check(position):
        keys = content(follower.start())[1]  # its revision is raised
        owed = served if position >= end else first
        assert keys in map(history.at, range(owed, history.revision + 1)), \
            f"the keys are not those of revision {owed}, or of a later one"
    with Volume(folder, P10, formatted(kind, MEGABYTES), record=True) as volume:
        cluster, history = Cluster(folder, *FLAGS), History()
        leader, follower = cluster[0], cluster[2]
        follower.data = f"{volume.path}/data"
        cluster.start().make_leader(leader)
        history.load(leader, 20)
        first = content(follower)[0]
        follower.stop()
        history.load(leader, 2 * SNAPSHOT_LAG)
        start = volume.position()
        served = content(follower.start())[0]
        end = volume.position()
        assert follower.metric("etcd_network_snapshot_receive_success") > 0, "no snapshot"
    follower.flags += ("--force-new-cluster",)
    check_images(volume, "snapshot", start, end, check)


def without_syncs_writes_are_lost(folder, kind):
    run = Run(folder, formatted(kind, MEGABYTES))
    with run.volume:
        run.member.start().stop()
        run.member.flags += ("--unsafe-no-fsync",)
        run.member.start()
        with run.phase("--unsafe-no-fsync"):
            run.history.load(run.member, 20)
    try:
        run.check_all()
    except LossError as error:
        print(f"# as expected: {str(error).splitlines()[0]}")
        return
    raise AssertionError("the images have every write")


CASES = [(case, kind) for case in (its_daily_work, a_new_wal_segment,
                                   a_second_loss_during_the_recovery, a_snapshot_from_the_leader,
                                   without_syncs_writes_are_lost) for kind in KINDS]
