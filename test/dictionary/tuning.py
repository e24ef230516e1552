"""Gives the dictionary an end that suits LZ4, by trial and error with liblz4 itself.

LZ4 remembers only the last place of each hash, in a table of 4,096 entries. So it finds mostly the
dictionary's last 16 KiB, and gains from long passages there, in their most common form. Each trial
inserts, replaces, shortens or moves one excerpt of a sample in that end, and is kept if the samples
then compress better. Excerpts consist of common grams, and push out the dictionary's start.
"""
import collections
import ctypes
import random

from passages import SIZE, WEIGHTS, kind_of, stretches

TRIALS, JUDGES, FIRST_JUDGES = 24000, 360, 36
BYTE_COST = 0.5  # an excerpt must save the judges together so much for each of its bytes
STRIDE = 3  # LZ4 indexes every third position, so other lengths would shift all of them
STREAM_BYTES = 16416  # sizeof(LZ4_stream_t)


class Lz4:
    """Compresses as libcore/backend/row_lz4.c does."""

    def __init__(self):
        self.library = ctypes.CDLL("liblz4.so.1")
        self.loaded, self.working, self.out = (
            ctypes.create_string_buffer(n) for n in (STREAM_BYTES, STREAM_BYTES, 2 * SIZE))

    def cost(self, start, end, values):
        dictionary = b"".join([start, *end])[-SIZE:]
        self.library.LZ4_loadDict(self.loaded, dictionary, SIZE)
        total = BYTE_COST * sum(map(len, end)) * len(values) / JUDGES
        for value in values:
            ctypes.memmove(self.working, self.loaded, STREAM_BYTES)
            total += self.library.LZ4_compress_fast_continue(self.working, value, self.out,
                                                             len(value), len(self.out), 1)
        return total


def common_part(value, worth):
    kept, done = b"", 0
    for start, end in stretches(value, worth):
        kept, done = kept + value[max(start, done):end], end
    return kept


def changed(dice, end, sources):
    end, source = list(end), dice.choice(sources)
    text = source[dice.randrange(len(source)):][:int(2 ** dice.uniform(5, 10.5))]
    how = dice.choice(("insert",) * 3 + ("replace", "shorten", "move")) if end else "insert"
    at = dice.randint(0, len(end) - (how != "insert"))
    old = b"" if how == "insert" else end.pop(at)
    if how == "shorten":
        cut = dice.randrange(0, len(old) + 1, STRIDE)
        text = dice.choice((old[:cut], old[cut:]))
    elif how == "move":
        text, at = old, dice.randint(0, len(end))
    end.insert(at, text[len(text) % STRIDE:])
    return [text for text in end if text]


def tuned(start, samples, worth):
    """Returns SIZE bytes. A few judges reject most trials, which saves time."""
    dice, lz4, end = random.Random(0), Lz4(), []
    kinds = [kind_of(resource) for resource, _, _ in samples]
    counts = collections.Counter(kinds)
    judges = dice.choices([value for _, _, value in samples],
                          [WEIGHTS.get(kind, 1) / counts[kind] for kind in kinds], k=JUDGES)
    sources = [common_part(value, worth) for value in judges]
    first = judges[:FIRST_JUDGES]
    first_best, best = lz4.cost(start, end, first), lz4.cost(start, end, judges)
    for _ in range(TRIALS):
        trial = changed(dice, end, sources)
        if lz4.cost(start, trial, first) >= first_best:
            continue
        if (cost := lz4.cost(start, trial, judges)) < best:
            end, best, first = trial, cost, dice.sample(judges, FIRST_JUDGES)
            first_best = lz4.cost(start, end, first)
    return b"".join([start, *end])[-SIZE:]
