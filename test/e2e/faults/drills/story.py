"""A story and its text: `found a b c +rejoin; stop c; wipe a b +live; start c`.

Each step has a verb, the machines that it acts on, and options. The first step sets the cluster up.
"""
from typing import NamedTuple

NAMES = "abcdef"
SETUP = ("rejoin", "existing", "listed", "careful", "initial-check", "periodic-check", "snapshots",
         "compaction", "scrub", "wal-dir", "lax", "no-pre-vote", "tls", "auth", "names",
         "release", "upstream")
# After a story with one of these, the cluster must pass go_on(), which knows no names.
HANDED_OVER = {"upstream", "etcdutl"}
OPTIONS = {
    "found": SETUP, "grow": SETUP,
    "stop": (), "kill": (), "start": (),
    "wipe": ("live", "existing"),
    "unmount": (), "mount": ("live",),
    "rewind": (),
    "copy": ("no-wal", "no-snap", "no-db", "old-snap", "old-wal"),
    "restore": ("etcdutl", "fresh", "token", "bump", "apart", "live", "killed"),
    "force": (),
    "add": ("voter",), "remove": (),
    "upgrade": (), "rollback": ("release", "upstream"),
    "fill": (), "free": (),
    "mute": (), "stale": (), "skew": (),
    "damage": ("live", "overwritten", "same", "wide"),
}


class Step(NamedTuple):
    verb: str
    names: tuple
    options: tuple = ()  # with "hasty", the next step follows at once

    def __str__(self):
        return " ".join([self.verb, *self.names, *(f"+{option}" for option in self.options)])


def text(steps):
    return "; ".join(map(str, steps))


def options_of(steps):
    return {option for step in steps for option in step.options}


def parse_step(source):
    verb, *words = source.split() or [""]
    if verb not in OPTIONS:
        raise ValueError(f"unknown verb in {source!r}; use one of {', '.join(OPTIONS)}")
    known = [*NAMES, *(f"+{option}" for option in (*OPTIONS[verb], "hasty"))]
    names = tuple(word for word in words if not word.startswith("+"))
    if not names or set(words) - set(known):
        raise ValueError(f"{source!r} needs a machine, and takes only {' '.join(known)}")
    return Step(verb, names, tuple(word[1:] for word in words if word.startswith("+")))


def parse(source):
    steps = [parse_step(part) for part in source.split(";")]
    if [n for n, step in enumerate(steps) if step.verb in ("found", "grow")] != [0]:
        raise ValueError("the first step of a story, and no other, must be `found` or `grow`")
    if "names" in steps[0].options and HANDED_OVER & options_of(steps):
        raise ValueError("+names cannot be combined with +upstream or +etcdutl")
    return steps
