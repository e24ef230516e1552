"""Judges many stories side by side, prints TAP, and shrinks the first failures."""
import collections
import os
import shutil
from concurrent.futures import ThreadPoolExecutor, as_completed

import story
from harness import BIN
from judge import judge
from shrink import shrink

LOGS = os.environ.get("DRILL_LOGS") or os.path.join(os.path.dirname(BIN), "drills")
STORIES_PER_CPU = 5  # a story takes about a tenth of one


def width():
    return int(os.environ.get("AT_ONCE") or STORIES_PER_CPU * min(len(os.sched_getaffinity(0)), 4))


def comment(*lines):
    print(*(f"# {line}" for line in lines), sep="\n", flush=True)


def shorten(pool, name, steps, failed):
    def first_failing(stories):
        for first in range(0, len(stories), width()):
            batch = stories[first:first + width()]
            folders = [f"{LOGS}/{name}/shrinking/{n}" for n in range(len(batch))]
            for candidate, verdict in zip(batch, list(pool.map(judge, batch, folders))):
                if verdict.failed == failed:
                    return candidate
        return None

    for shorter in shrink(steps, first_failing):
        comment(f"{name} shrinks to: make drills STORY='{story.text(shorter)}'")
    shutil.rmtree(f"{LOGS}/{name}/shrinking", ignore_errors=True)


def run(stories):
    """Takes the steps of each story by its name; returns the exit status."""
    print(f"1..{len(stories)}", flush=True)
    failures, ends = [], collections.Counter()
    pool = ThreadPoolExecutor(width())
    try:
        names = {pool.submit(judge, stories[name], f"{LOGS}/{name}"): name for name in stories}
        for number, future in enumerate(as_completed(names), 1):
            name, verdict = names[future], future.result()
            text = story.text(stories[name])
            ends[f"failed: {verdict.failed}" if verdict.failed else verdict.summary] += 1
            if verdict.failed:
                failures.append((name, stories[name], verdict.failed))
                comment(f"{verdict.failed}: {verdict.summary}", *verdict.members,
                        f"logs: {LOGS}/{name}", f"replay: make drills STORY='{text}'")
                print(f"not ok {number} - {name}", flush=True)
            else:
                print(f"ok {number} - {name}: {text} ({verdict.summary})", flush=True)
        comment(*(f"{count} stories: {end}" for end, count in ends.most_common()))
        for failure in failures[:int(os.environ.get("SHRINK") or 1)]:
            shorten(pool, *failure)
    finally:
        pool.shutdown(cancel_futures=True)
    return 1 if failures else 0
