"""Stories after which every member must serve the right data, however their steps are timed."""
import namespace
import programs
import story
from harness import Skip, expect
from judge import FIXED_PATIENCE_S, judge

SHORT = [
    "found a; kill a; start a; fill a; free a",
    "found a b c; kill a; damage b; start a",
    "found a b c +rejoin +lax +auth; copy a b; wipe c",
    "found a b c +wal-dir; wipe a b c +live; restore a b c +token",
]
LONG = [
    "found a; fill a; kill a; start a; free a",
    "found a b c; fill a b c; free a b c",
    "found a b c +names; mute a b c",
    "found a b c +names +tls; stale b; skew c",
    "found a b c +rejoin; unmount b; mount b",
    "found a b c +rejoin +existing; unmount a b; mount a b +live",
    "found a b c +rejoin; unmount a; unmount b; mount a b",
    "found a b c d e +rejoin; unmount a; unmount b; unmount c; mount a b c +live",
    "found a b c; stop c; unmount a b; mount a b",
    "found a b c; restore a b c +killed",
    "grow a b c; kill b c; force a; add b c",
    "found a b c; restore a b c; damage a b c +overwritten",
    "found a b c +scrub; damage a b c +overwritten +same +live",
    "grow a b +careful; unmount a; mount a",
    "found a +scrub; restore a; damage a +overwritten; add b",
    "found a b c +snapshots; rollback a b c +upstream",
    "found a b c +wal-dir; kill b; rollback b +upstream; restore a b c +etcdutl +bump",
    "found a b c +tls +auth; rollback a b c +upstream",
]
# With the advice that each needs.
ADVISED = {
    "grow a b c +rejoin; rewind a": "list-peers",
    "found a b c +tls +auth; wipe b": "replace",
    "found a b c +existing; wipe b c": "force",
    "found a b c +existing; wipe a b c": "found",
    "grow a b +listed; wipe a b": "found",
    # Between its exits, c may tell the others that they have run.
    "found a b c; remove c; wipe a b": "found or restore",
    "found a b +rejoin; remove a; wipe b": "restore",
    "found a; restore a; damage a": "compact",
    "found a; restore a; damage a +wide": "rescue",
    "found a; copy a +no-wal": "restore-store",
    "found a +existing; copy a +no-wal": "restore-store",
    "found a b c +existing; copy a b c +no-wal": "restore-store",
    "found a b c; restore a +apart": "replace-peer",
    # b applies the whole log of a on top of the backup, and so has its keys at other revisions.
    "found a b; stop b; copy a; restore b": "replace-peer",
    "found a b c +careful; add d; stop d; rewind a b c; start d": "replace",
    # The starts give b and c the time to write so much that a is sent a snapshot.
    "found a b c +snapshots; stop a; rewind b c; " + "start b c; " * 6 + "start a": "replace",
}


def ends_well(folder, text, advice=""):
    namespace.require()
    steps = story.parse(text)
    for option in programs.lacking():
        if option in story.options_of(steps):
            raise Skip(f"{programs.VARIABLES[option]} does not name the program for +{option}")
    verdict = judge(steps, f"{folder}/story", unadvised=not advice, patience_s=FIXED_PATIENCE_S)
    expect(verdict.failed, "", "\n".join([verdict.summary, *verdict.members]))
    endings = [f"all serve after the advice {code}" for code in advice.split(" or ") if code]
    expect(verdict.summary in (endings or ["all serve"]), True, verdict.summary)


def add(tap):
    for text in SHORT:
        tap.case(text, ends_well, text)
    for text in LONG:
        tap.long_case(text, ends_well, text)
    for text, advice in ADVISED.items():
        tap.long_case(text, ends_well, text, advice)
