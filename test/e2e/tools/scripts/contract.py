"""The contract of pipes in doc/scripting.md as a model, and a seeded generator that checks it.

Each round fills a prefix with few distinct values and revisions, exports it, and edits, renames,
adds and drops lines. Another client writes, deletes and compacts after the export, and writes again
just before the command's first write, which a relay holds back. The model predicts the conflicts
and the changes. The versions of the keys show a write that was undone.
"""
import base64
import http.client
import json
import random
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

from cluster import upstream
from harness import DEADLINE_S, LONG, PATIENCE, Member, expect
from relay import Relay

NAMES = [f"d/{letter}" for letter in "abcdefgh"]
VALUES = "012"
NUMBERS = ("create_revision", "mod_revision", "version")
ABSENT = {"value": None, **dict.fromkeys(NUMBERS, 0)}
GUARD = b"\x10\x02\x1a"  # the start of a comparison of mod_revision
SYNC = ("import", "--prefix=d/", "--sync", "--max-deletes=100%")
COMMANDS = (("put", "--jsonl"), SYNC, ("import", "--batch=2"), (*SYNC, "--batch=1"),
            ("del", "--jsonl"), SYNC, (*SYNC, "--atomic"))


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Store:
    """The other client. It uses the JSON gateway, and so shares no code with etcd-ctl."""

    def __init__(self, member):
        self.link = http.client.HTTPConnection(member.endpoint, timeout=DEADLINE_S)
        self.revision = self.compacted = 0

    def call(self, method, **request):
        self.link.request("POST", f"/v3/kv/{method}", json.dumps(request))
        response = json.load(self.link.getresponse())
        self.revision = int(response["header"]["revision"])
        return response

    def read(self, revision=0):
        """Returns None for a compacted revision."""
        if 0 < revision < self.compacted:
            return None
        response = self.call("range", key=encoded("d/"), range_end=encoded("d0"), revision=revision)
        return {base64.b64decode(kv["key"]).decode():
                {"value": base64.b64decode(kv["value"]).decode(),
                 **{name: int(kv[name]) for name in NUMBERS}} for kv in response.get("kvs", ())}

    def write(self, changes):
        """Makes one revision. The value None deletes its key."""
        self.call("txn", success=[
            {"request_delete_range": {"key": encoded(key)}} if value is None
            else {"request_put": {"key": encoded(key), "value": encoded(value)}}
            for key, value in changes.items()])

    def compact(self):
        self.call("compaction", revision=self.revision)
        self.compacted = self.revision


# --- the model ------------------------------------------------------------------------------------
# Each rule quotes the manual: "What a pipe promises" in doc/scripting.md, or
# doc/reference/import-and-export.md. Change the manual before a rule.

def failing(lines, state):
    # "Each line's mod_revision is its condition, and 0 means that the key must be absent."
    return {key for key, line in lines.items()
            if line["mod_revision"] != state.get(key, ABSENT)["mod_revision"]}


def predict_stream(lines, stored, deletes):
    """Returns the changes and the conflicts."""
    # "Whether a line is written depends only on its own key."
    conflicts = failing(lines, stored)
    return {key: None if deletes else lines[key]["value"]
            for key in lines.keys() - conflicts}, conflicts


def had_its_revision(key, line, state):
    """Returns None if the line has no revision, or a compaction hides the state."""
    if line["mod_revision"] == 0 or state is None:
        return None
    return not failing({key: line}, state)


def predict_sync(lines, compared, stored, history, atomic):
    """As above. `history` is the export's revision, and Store.read()."""
    revision, read = history
    # "The line is not written. The command lists the key", "even if its value is equal".
    failed = failing(lines, compared)
    # "A key that the input lacks is deleted only if it has not changed since the export."
    extra = compared.keys() - lines.keys()
    newer = {key for key in extra if compared[key]["mod_revision"] > revision}
    # --atomic "makes all changes or none".
    if atomic and failed | newer:
        return {}, failed | newer
    # --sync "skips keys whose value and lease are already right".
    edits = {key: line for key, line in lines.items()
             if key not in failed and line["value"] != compared.get(key, ABSENT)["value"]}
    overtaken = failing(edits, stored)
    # "A conflicting line whose value is already stored under its name prevents nothing."
    unwritten = {key for key in failed if lines[key]["value"] != compared.get(key, ABSENT)["value"]}
    # "It was renamed: it has the revision of another key." The other lines "are written, unless
    # their key has that revision too".
    renamed = {line["mod_revision"] for key, line in lines.items() if key in unwritten
               and had_its_revision(key, line, read(line["mod_revision"])) is False}
    spared = {key for key, line in edits.items() if line["mod_revision"] in renamed}
    changes = {key: edits[key]["value"] for key in edits.keys() - overtaken - spared}
    conflicts = failed | newer | overtaken | spared
    # "It may have been renamed": of the deletions, "none is made".
    if (not all(had_its_revision(key, lines[key], read(revision)) for key in unwritten)
            or any(lines[key]["mod_revision"] == 0 for key in overtaken)):
        return changes, conflicts
    # "A key that another client writes after the start is not deleted. It is listed."
    written = {key for key in extra & stored.keys() if stored[key] != compared[key]}
    return {**changes, **dict.fromkeys(extra - newer - written)}, conflicts | written


# --- the generator --------------------------------------------------------------------------------

def draw_changes(rng, count, values=(*VALUES, None)):
    return {key: rng.choice(values) for key in rng.sample(NAMES, count)}


def draw_lines(rng, exported):
    lines = {key: {**kv, "value": rng.choice(VALUES)} for key, kv in exported.items()}
    for old in rng.sample(sorted(lines), rng.choice((0, 0, 1, 3))):
        del lines[old]
        lines[rng.choice(NAMES)] = {**exported[old], **rng.choice(({}, {"mod_revision": 0}))}
    del lines[rng.choice(sorted(lines))]
    lines.setdefault(rng.choice(NAMES), {**ABSENT, "value": rng.choice(VALUES)})
    return lines


def run_guarded(endpoint, words, lines):
    return subprocess.run(
        ["etcd-ctl", f"--endpoints={endpoint}", *PATIENCE, *words, "--if-unchanged"],
        input="".join(json.dumps({"key": key, **line}) + "\n" for key, line in lines.items()),
        capture_output=True, text=True, timeout=2 * DEADLINE_S, check=False)


def pipe(endpoint, words, lines):
    """Returns the command's result, and the keys that it lists as conflicts."""
    done = run_guarded(endpoint, words, lines)
    conflicts = sorted(re.findall(r"^conflict: (.*)", done.stderr, re.M))
    expect(done.returncode, 9 if conflicts else 0, done.stderr)
    return done, conflicts


def after(stored, changes):
    """Returns the value and the version of each key."""
    keys = {key: (kv["value"], kv["version"]) for key, kv in stored.items()}
    keys.update({key: (value, stored.get(key, ABSENT)["version"] + 1)
                 for key, value in changes.items()})
    return {key: pair for key, pair in keys.items() if pair[0] is not None}


def play_round(member, store, seed):
    rng, words = random.Random(seed), COMMANDS[seed % len(COMMANDS)]
    atomic = "--atomic" in words
    store.write(dict.fromkeys(NAMES))
    for count in (6, rng.choice((0, 2)), rng.choice((0, 2))):
        store.write(draw_changes(rng, count, VALUES))
    lines = draw_lines(rng, store.read())
    revision = max(line["mod_revision"] for line in lines.values())
    if "--sync" in words and (revision == 0 or rng.random() < 0.5):
        revision, words = store.revision, (*words, f"--rev={store.revision}")
    store.write(draw_changes(rng, rng.randrange(3)))
    if rng.random() < 0.3:
        store.compact()
    history = revision, store.read
    states, late = [store.read()], draw_changes(rng, 0 if atomic else rng.randrange(3))

    def on_request(data):
        if GUARD in data and len(states) == 1:
            store.write(late)
            states.append(store.read())
        return data
    relay = Relay(member, on_request)
    done, listed = pipe(relay.endpoint, words, lines)
    relay.kill()
    stored = states[-1]
    changes, conflicts = (predict_sync(lines, states[0], stored, history, atomic)
                          if "--sync" in words else predict_stream(lines, stored, "del" in words))
    story = f"seed {seed}: {words}\n{lines}\n{states}\n{done.stderr}"
    expect((after(store.read(), {}), listed), (after(stored, changes), sorted(conflicts)), story)
    if conflicts and not atomic:
        named = re.findall(r"revision (\d+) has the old values", done.stderr)
        expect([store.read(int(number)) for number in named], [stored], story)


def edits_follow_the_model(folder, seeds, program=lambda: None):
    member = Member(folder, "--unsafe-no-fsync", program=program()).start()
    store = Store(member)
    for seed in seeds:
        play_round(member, store, seed)


def a_rerun_finishes_an_edit_that_adds_a_key(folder):
    member = Member(folder).start()
    store = Store(member)
    store.write({"d/edited": "0", "d/gone": "0"})
    lines = {"d/added": {**ABSENT, "value": "1"},
             "d/edited": {**store.read()["d/edited"], "value": "1"}}
    store.write({"d/added": "1", "d/edited": "1"})  # as far as the first run has come
    expect(pipe(member.endpoint, SYNC, lines)[1], sorted(lines))
    expect(sorted(store.read()), sorted(lines))


def counters_are_exact(folder):
    """Three clients raise 100 counters at once, and each repeats its conflicts. They begin with the
    same export, of which one key is out of date."""
    member = Member(folder).start()
    store, counters = Store(member), {f"d/{n:02}": n % 5 for n in range(100)}
    store.write({key: str(value) for key, value in counters.items()})
    exported = store.read()
    store.write({"d/00": "10"})
    counters["d/00"] = 10

    def raise_all(batch):
        stored, keys = exported, list(counters)
        while keys:
            lines = {key: {**stored[key], "value": str(int(stored[key]["value"]) + 1)}
                     for key in keys}
            keys = pipe(member.endpoint, ("put", "--jsonl", f"--batch={batch}"), lines)[1]
            stored = Store(member).read()
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(raise_all, (1, 7, 100)))
    expect(after(store.read(), {}),
           {key: (str(value + 3), 4 + (key == "d/00")) for key, value in counters.items()})


def transfers_are_exact(folder):
    """Clients follow "Export, edit, import" to move 10 from a to b: first one, and then three at
    once. All begin with the same export, and start over after a conflict."""
    member = Member(folder).start()
    store = Store(member)
    store.write({"d/a": "100", "d/b": "0"})
    first = store.read(), store.revision

    def transfer(left):
        own, (stored, revision) = Store(member), first
        while left > 0:
            lines = {key: {**stored[key], "value": str(int(stored[key]["value"]) + amount)}
                     for key, amount in (("d/a", -10), ("d/b", 10))}
            done = run_guarded(member.endpoint, (*SYNC, "--atomic", f"--rev={revision}"), lines)
            expect(done.returncode in (0, 9), True, done.stderr)
            left -= done.returncode == 0
            stored, revision = own.read(), own.revision
    transfer(1)
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(transfer, (2, 2, 2)))
    expect(after(store.read(), {}), {"d/a": ("30", 8), "d/b": ("70", 8)})


def add(tap):
    tap.case("contract: transfers are exact", transfers_are_exact)
    tap.case("contract: a rerun finishes an edit that adds a key",
             a_rerun_finishes_an_edit_that_adds_a_key)
    tap.case("contract: counters are exact", counters_are_exact)
    rounds = len(COMMANDS) * (4 if LONG else 2)
    tap.case("contract: edits follow the model", edits_follow_the_model, range(rounds))
    tap.long_case("contract: many edits follow the model", edits_follow_the_model, range(28, 700))
    tap.long_case("contract: edits at upstream's server follow the model", edits_follow_the_model,
                  range(140), upstream)
