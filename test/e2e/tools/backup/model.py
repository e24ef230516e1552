"""Stories of writes, backups and mishaps. After each, restores must give the state that the model
has for their request, or fail for a reason that the story has given.

A search draws STORIES of them from SEED, and a quarter as many disasters.
"""
import datetime
import os
import random
import re
import shutil
import subprocess

import sizes
from cluster import upstream
from disaster import STEPS, Plan, survives_each_stop
from handover import go_on
from harness import BIN, DEADLINE_S, expect
from tool_runs import pairs, run
from world import World, intact, real_ms

# A story is a sequence of these episodes.
ORDINARY = ["write", "write backup", "write prune", "write backup write backup", "prune_offsite",
            "reboot", "accept", "start_member", "start_archiver", "register_again prune prune",
            "restore_by_the_manual", "restore_by_the_manual write backup", "save_twice"]
MISHAPS = ["stop_member write", "stop_member write start_member", "freeze_member write",
           "kill_archiver write", "kill_archiver write backup", "delete_all prune",
           "delete_all prune register_again prune", "wipe", "restore_with_same_ids",
           "restore_with_same_ids new_archive register_again", "step_clock", "repeat_time write",
           "lose_a_file", "write replace_machine", "restore_in_vain write",
           "restore_and_undo write", "restore_after_disaster write"]
# The stories of the release check, which together have every episode.
RELEASE_SEEDS = (3, 6, 17, 19, 22, 27, 30)
RELEASE_DISASTERS = (3, 9, 29)  # of three members, five and one

# (name, members, actions)
FIXED = [
    ("no mishap", 1, "write prune write prune write restore_by_the_manual write prune write"),
    ("the archived member is down", 3, "stop_member write write start_member"),
    ("the archiver dies", 1, "kill_archiver write prune"),
    ("the old archive stays", 1, "kill_archiver restore_by_the_manual write backup"),
    ("a new archive under the same IDs", 1, "restore_with_same_ids new_archive write write"),
    ("the backup machine is replaced", 1,
     "write backup write backup write replace_machine write prune_offsite"),
    ("some keys return", 1, "delete_all prune register_again prune prune"),
]
FIXED_LONG = [
    ("restores go wrong", 3, "restore_in_vain write restore_and_undo write restore_by_the_manual "
                             "write restore_by_the_manual write"),
    ("the clock repeats a time", 1, "write repeat_time write write"),
    ("the archived member is frozen", 3, "freeze_member write write start_member"),
    ("the new machine's clock is wrong", 1, "write backup write step_clock replace_machine"),
]
# (name, members of the backup, what has become of them)
DISASTERS = [
    ("two of three machines have new addresses", 3, Plan(3, replaced=(0, 1))),
    ("every step fails for a single member", 1, Plan(1, failures=STEPS)),
]
DISASTERS_LONG = [
    ("one machine has a new address", 3, Plan(3, replaced=(2,))),
    ("all machines have new addresses", 3, Plan(3, replaced=(0, 1, 2))),
    ("three of five machines are left", 5, Plan(3)),
    ("one of three machines is left", 3, Plan(1)),
    ("three machines with new names follow one", 1, Plan(3, renamed=(0, 1, 2))),
    ("every step fails", 3, Plan(3, failures=STEPS)),
]


class Request:
    """One restore, and what the model allows for it."""

    def __init__(self, world, directory, replays=False, moment=None, by_time=False):
        self.world, self.directory, self.replays = world, directory, replays
        self.moment, self.by_time = moment, by_time
        self.good = [backup for backup in intact(world, directory) if not backup.suspect]
        self.target = f"{world.folder}/it's restored"
        self.flags = ["--replay", world.archive] if replays else []
        if by_time:
            epoch = datetime.datetime.fromtimestamp(0, datetime.timezone.utc)
            time = epoch + datetime.timedelta(milliseconds=moment.time_ms)
            self.flags += ["--to-time", time.isoformat()]
        elif moment:
            self.flags += ["--to-revision", str(moment.state.revision)]
        self.log = ""

    def fault(self, text):
        wanted = f" for state {self.moment.state.number}" if self.moment else ""
        self.world.faults.append(f"{text}: {self.directory} {self.flags}{wanted}\n{self.log}")

    def restore(self, command):
        """Returns the exit status, standard error, and the state that was restored, if any."""
        shutil.rmtree(self.target, ignore_errors=True)
        env = self.world.env | {"PATH": f"{BIN}:{os.environ['PATH']}"}
        done = subprocess.run(command, shell=isinstance(command, str), env=env, text=True,
                              capture_output=True, timeout=DEADLINE_S, check=False)
        if done.returncode:
            expect(os.path.exists(self.target), False, "a failed restore has left its output")
            return done.returncode, done.stderr, None
        keys = {p["key"]: p["value"] for p in pairs(run("etcd-utl", "export", self.target).stdout)}
        return 0, done.stderr, next((s for s in self.world.states if s.keys == keys), None)

    def check(self):
        status, self.log, state = self.restore(["etcd-utl", "snapshot", "restore",
                                                "--bump-revision=0", self.directory,
                                                "--data-dir", self.target, *self.flags])
        if status:
            self.check_reason()
            self.check_offers()
        elif not state:
            self.fault("a state that never existed")
        elif self.moment:
            self.check_moment(state)
        else:
            self.check_newest(state)

    def check_newest(self, state):
        world, newest = self.world, self.good[-1]
        # Nothing orders two histories if both the numbers and the clock are wrong.
        unordered = {"clock", "machine"} <= world.mishaps and newest.state.history != state.history
        if state.number < newest.state.number and not (unordered and newest.file in self.log):
            same = state.history == newest.state.history
            self.fault("older than a good backup" if same else "an abandoned history")
        elif self.replays and state is not world.archived:
            self.fault(f"state {state.number} is not the archive's last")
        for backup in world.backups:
            there = any(os.path.exists(f"{self.directory}/{name}")
                        for name in (backup.file, backup.manifest))
            if there and backup.state.number > state.number and backup.file not in self.log and (
                    not {"clock", "machine"} <= world.mishaps):
                self.fault(f"{backup.file} was skipped silently")

    def was_current_at_the_time(self, state):
        """A clock that was set may have shown the time in another state too."""
        later = self.world.states[state.number + 2:]
        end_ms = later[0].began_ms if later else real_ms()
        lacks = re.search(r"may lack those of the ([\d.]+) s", self.log)
        end_ms += float(lacks[1]) * 1000 if lacks else 0
        return "clock" in self.world.mishaps and any(
            state.began_ms <= self.moment.time_ms - offset <= end_ms
            for offset in self.world.offsets)

    def check_moment(self, state):
        wanted = self.moment.state
        if state is wanted:
            return
        if self.by_time and not self.was_current_at_the_time(state):
            self.fault(f"state {state.number} is not that of the time")
        if not self.by_time and wanted.history == self.world.archived.history:
            self.fault(f"state {state.number} is not that of the revision")

    def check_reason(self):
        world, mishaps = self.world, self.world.mishaps
        wanted = self.moment.state if self.moment else world.state
        last = min(wanted.number, world.archived.number)
        bases = [b for b in self.good if not self.replays or
                 (b.state.history == world.archived.history and b.state.number <= last)]
        other = self.replays and wanted.history != world.archived.history
        # A backup of the same keys can be a few entries later than the time or the archive's end.
        no_base = not bases or (self.replays and bases[0].state.number == last and
                                (self.by_time or "outage" in mishaps))
        histories = {b.state.history for b in self.good} | {world.archived.history}
        reasons = {
            "no intact backup|without backups": no_base or other or
            (self.by_time and "clock" in mishaps),
            "different lineages|lineages differ": len(histories) > 1 and
            (mishaps or self.directory == world.offsite),
            "not known to be current": mishaps & {"outage", "clock"},
            "clock ran backwards|in the future": "clock" in mishaps,
            "times of .* begin at": other or mishaps & {"outage", "clock"},
            "gets only to index": "outage" in mishaps,
            "out of reach": other or wanted.number > world.archived.number,
        }
        error = self.log.splitlines()[-1]
        if not any(holds and re.search(text, error) for text, holds in reasons.items()):
            self.fault("a failure without a true reason")

    def check_offers(self):
        for text, command in re.findall(r"^(To restore .*):\n  (.*)", self.log, re.M):
            status, log, state = self.restore(command)
            backup = next(b for b in self.good if b.file in command)
            if status and self.moment and "out of reach" in log and not self.by_time:
                continue
            right = state is backup.state if "without a replay" in text else bool(state)
            if right and "clock" not in self.world.mishaps and "that time" in text:
                ahead = state.number - self.moment.state.number
                right = ahead <= 0 if "before" in text else ahead >= 0
            if not right:
                self.fault(f"an offered command is wrong: {command}\n{log}")


def check_verdict(world):
    """`verify` judges the archive by the newest backup, even if a restore would skip that one."""
    if world.mishaps & {"loss", "clock"} or any(backup.suspect for backup in world.backups):
        return
    os.symlink(world.archive, f"{world.local}/wal")
    verdicts = subprocess.run([f"{BIN}/etcd-snap", "verify", world.local], capture_output=True,
                              text=True, check=False).stdout
    request = Request(world, world.local, replays=True)
    status, request.log, _ = request.restore(["etcd-utl", "snapshot", "restore",
                                              "--bump-revision=0", world.local,
                                              "--data-dir", request.target, *request.flags])
    if ("/wal: ok\n" if status else "/wal: corrupt") in verdicts:
        request.fault(f"verify and the replay disagree: {verdicts}")


def tell(folder, seed, size, actions, variable=None):
    world = World(folder, random.Random(seed), size, variable and upstream(variable))
    for action in actions.split():
        getattr(world, action)()
    for directory in (world.local, world.offsite):
        Request(world, directory).check()
        Request(world, directory, replays=True).check()
    for moment in world.moments[1:]:
        directory = world.random.choice([world.local, world.offsite])
        Request(world, directory, True, moment, by_time=True).check()
    Request(world, world.local, True, world.random.choice(world.moments)).check()
    check_verdict(world)
    if world.faults:
        raise AssertionError("\nfault: ".join([f"{size} members: {actions}", *world.faults]))
    if "restore" in actions:
        world.start_member()
        survives_each_stop(world.cluster)
    if variable and "restore" in actions:
        go_on(world.cluster)


def recover(folder, size, plan):
    world = World(folder, random.Random(1), size)
    world.write()
    world.restore_after_disaster(plan)
    keys = {pair["key"]: pair["value"] for pair in pairs(world.cluster[0].insist("export"))}
    expect((keys, world.faults), (world.state.keys, []))


def draw_disaster(folder, seed):
    tell(folder, seed, random.Random(seed).choice([1, 3, 3, 5]),
         "write restore_after_disaster write")


def episodes_of(seed):
    dice = random.Random(seed)
    episodes = dice.choices(ORDINARY, k=dice.randint(2, 6))
    episodes += dice.choices(MISHAPS, k=dice.randint(0, 5))
    dice.shuffle(episodes)
    return episodes


def draw(folder, seed):
    actions = " ".join(episodes_of(seed))
    tell(folder, seed, 3 if "_member" in actions else 1, actions)


def the_release_has_every_episode(_):
    expect({*ORDINARY, *MISHAPS}.difference(*map(episodes_of, RELEASE_SEEDS)), set())


def add(tap):
    for add_case, stories in ((tap.case, FIXED), (tap.long_case, FIXED_LONG)):
        for name, size, actions in stories:
            add_case(f"model: {name}", tell, 1, size, actions)
    for add_case, disasters in ((tap.case, DISASTERS), (tap.long_case, DISASTERS_LONG)):
        for name, size, plan in disasters:
            add_case(f"model: disaster: {name}", recover, size, plan)
    for name, size, actions in FIXED[:4]:
        tap.long_case(f"model: with upstream, {name}", tell, 1, size, actions, "ETCD_PEER")
    first = int(os.environ.get("SEED", "1"))
    drawn = range(first, first + int(os.environ.get("STORIES", "40")))
    seeds, disasters = drawn, drawn[::4]
    if "STORIES" not in os.environ:
        seeds = sizes.size(release=RELEASE_SEEDS, search=seeds)
        disasters = sizes.size(release=RELEASE_DISASTERS, search=disasters)
    tap.case("model: the stories of the release check have every episode",
             the_release_has_every_episode)
    for seed in seeds:
        tap.long_case(f"model: the story of seed {seed}", draw, seed)
    for seed in disasters:
        tap.long_case(f"model: the disaster of seed {seed}", draw_disaster, seed)
