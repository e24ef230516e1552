"""A point of `shapes`, which its name describes: "get 1MB json 10x10 stalled".

After the operation come any of these words:

    16B, 4.5kB, 1MB       the size of a value (256B)
    json, base64, random  its content (json, which compresses about 4 to 1)
    CxM                   C connections with M calls or streams each (1x1)
    stalled               beside 20 lists and two watchers whose clients have stopped reading
    aged                  a random quarter of the keys was rewritten before each of 20 compactions
    uncached              the store is not in the page cache
    cluster               three members; clients use the leader
    follower              three members; clients use a follower
    gzip, tls             on the clients' connections
    growth                also run with a tenth of the keys, requests, watchers or users
"""
import base64
import functools
import random
import re

CONTENTS = ("json", "base64", "random")
OPTIONS = ("stalled", "aged", "uncached", "cluster", "follower", "gzip", "tls", "growth")
UNITS = {"B": 1, "kB": 1000, "MB": 1000_000}
VALUE_BYTES_MAX = 1500_000
POOL_BYTES = 4000_000
STORE_BYTES, KEYS_MAX = 24_000_000, 10_000
DOCUMENT = b'{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"namespace":"production",'


class Shape:
    """`scale` multiplies the number of keys and of everything else that the work is done on."""

    def __init__(self, name, scale=1):
        self.name, self.scale = name, scale
        self.operation, *words = name.split()
        self.size, self.content, self.conns, self.inflight = 256, "json", 1, 1
        self.options = {word for word in words if word in OPTIONS}
        for word in words:
            if found := re.fullmatch(r"(\d+(?:\.\d+)?)(B|kB|MB)", word):
                self.size = round(float(found[1]) * UNITS[found[2]])
            elif found := re.fullmatch(r"([1-9]\d*)x([1-9]\d*)", word):
                self.conns, self.inflight = map(int, found.groups())
            elif word in CONTENTS:
                self.content = word
            elif word not in OPTIONS:
                raise ValueError(f"{name!r}: unknown word {word!r}; see test/bench/lib/shape.py")
        if not 0 < self.size <= VALUE_BYTES_MAX:
            raise ValueError(f"{name!r}: a value has 1B to 1.5MB")
        self.members = 3 if self.options & {"cluster", "follower"} else 1
        self.width = self.conns * self.inflight
        self.keys = self.scaled(min(KEYS_MAX, STORE_BYTES // self.size))

    def __contains__(self, option):
        return option in self.options

    def scaled(self, count):
        return max(2, round(count * self.scale))

    def requests(self, megabytes, most=3000):
        """Returns how many values make up the megabytes. Single calls cost more, and are fewer."""
        most //= 3 if self.width == 1 else 1
        return self.scaled(min(most, megabytes * 1000_000 // self.size))

    def value(self, number):
        start = number * 2654435761 % (POOL_BYTES - self.size)
        head = DOCUMENT if self.content == "json" and self.size > 2 * len(DOCUMENT) else b""
        return head + pool(self.content)[start:start + self.size - len(head)]


@functools.cache
def pool(content):
    """Returns the bytes from which values are cut."""
    draw = random.Random(1)
    if content != "json":
        noise = draw.randbytes(POOL_BYTES)
        return base64.b64encode(noise) if content == "base64" else noise
    words = "api auth batch cache edge index ledger mail proxy queue search store web".split()
    return "".join(
        f'{{"name":"{draw.choice(words)}-{draw.choice(words)}","uid":"{draw.getrandbits(80):x}",'
        f'"port":{draw.randrange(65536)},"ready":{draw.choice(("true", "false"))},'
        f'"labels":{{"tier":"{draw.choice(words)}"}},"restarts":{draw.randrange(9)}}},'
        for _ in range(POOL_BYTES // 100)).encode()
