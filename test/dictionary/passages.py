"""Selects the passages of the samples that make the dictionary.

A gram is a short string of bytes. Its worth is the share of the applications whose objects contain
it, and nothing if fewer than three do, which excludes their names and IDs. The candidates are
the stretches of the samples that consist of such grams. The candidate whose unused grams are worth
most for its length is taken, until the dictionary is full.

The best passage goes last, where its distances are shortest. zstd uses all of them; tuning.py adds
an end that suits LZ4.
"""
import collections
import heapq
import re

SIZE = 64 * 1024
SHORT, LONG = 8, 24  # long grams reward passages that keep the fields in their usual order
ORIGINS_MIN = 3
PASSAGE_MAX, PASSAGE_COST = 256, 32  # the cost favours few long passages over many short ones
# About how much each resource matters to a store. Any other has the weight 1.
WEIGHTS = {"pods": 40, "replicasets": 6, "events": 6, "custom": 6, "minions": 4, "leases": 4,
           "deployments": 3}
TIME = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d")


def kind_of(resource):
    return "custom" if "." in resource and not resource.endswith(".k8s.io") else resource


def grams(text):
    return {text[i:i + n] for n in (SHORT, LONG) for i in range(len(text) - n + 1)}


def worth_of_grams(samples):
    seen = collections.defaultdict(lambda: collections.defaultdict(set))
    for resource, origin, value in samples:
        # All samples have nearly the same time, which later objects will not have.
        seen[kind_of(resource)][origin].update(*map(grams, TIME.split(value)))
    worth = collections.Counter()
    for resource, origins in seen.items():
        counts = collections.Counter(gram for found in origins.values() for gram in found)
        for gram, count in counts.items():
            if count >= ORIGINS_MIN:
                worth[gram] += 1000 * WEIGHTS.get(resource, 1) * count // len(origins)
    return dict(worth)


def stretches(value, worth):
    common = bytes(value[i:i + SHORT] in worth for i in range(len(value)))
    for stretch in re.finditer(b"\1+", common):
        yield stretch.start(), stretch.end() + SHORT - 1


def candidates(value, worth):
    for start, end in stretches(value, worth):
        text = value[start:end]
        for at in range(0, max(len(text) - PASSAGE_MAX // 2, 1), PASSAGE_MAX // 2):
            yield text[at:at + PASSAGE_MAX]


def rated(text, worth):
    """Returns the negative score of `text`, and the text without its worthless ends."""
    useful = [(i, i + n) for n in (SHORT, LONG) for i in range(len(text) - n + 1)
              if text[i:i + n] in worth]
    if not useful:
        return 0, b""
    start, end = min(useful)[0], max(j for _, j in useful)
    total = sum(worth[gram] for gram in {text[i:j] for i, j in useful})
    return -total / (end - start + PASSAGE_COST), text[start:end]


def select(samples, worth):
    """Returns SIZE bytes."""
    worth = dict(worth)
    queue = sorted({rated(text, worth) for text in
                    {text for _, _, value in samples for text in candidates(value, worth)}})
    chosen, left = [], SIZE
    while left > 0:
        score, text = rated(heapq.heappop(queue)[1], worth)
        if score > 0.95 * queue[0][0]:  # it has lost grams to passages that were chosen since
            heapq.heappush(queue, (score, text))
            continue
        chosen.append(text[:left])
        left -= len(text)
        for gram in grams(text):
            worth.pop(gram, None)
    return b"".join(reversed(chosen))
