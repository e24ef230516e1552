"""Reads the rows of a running member's store from its snapshot, which is a bbolt file for both
servers (test/spec/bbolt-format.md)."""
import os
import struct

PAGE_HEADER_BYTES = ELEMENT_BYTES = BUCKET_HEADER_BYTES = 16
BRANCH = 1


class Bolt:
    def __init__(self, data):
        self.data = memoryview(data)
        self.page_bytes, = struct.unpack_from("<I", data, PAGE_HEADER_BYTES + 8)
        metas = [struct.unpack_from("<16xQ24xQ", self.page(n), PAGE_HEADER_BYTES) for n in (0, 1)]
        self.root = max(metas, key=lambda meta: meta[1])[0]

    def page(self, number):
        return self.data[number * self.page_bytes:]

    def pairs(self, page):
        flags, count = struct.unpack_from("<8xHH", page)
        for index in range(count):
            at = PAGE_HEADER_BYTES + index * ELEMENT_BYTES
            if flags & BRANCH:
                yield from self.pairs(self.page(struct.unpack_from("<8xQ", page, at)[0]))
            else:
                offset, key_bytes, value_bytes = struct.unpack_from("<4xIII", page, at)
                row = bytes(page[at + offset:][:key_bytes + value_bytes])
                yield row[:key_bytes], row[key_bytes:]

    def bucket(self, value):
        root, = struct.unpack_from("<Q", value)
        return dict(self.pairs(self.page(root) if root else value[BUCKET_HEADER_BYTES:]))

    def buckets(self):
        return {name.decode(): self.bucket(v) for name, v in self.pairs(self.page(self.root))}


def rows_of(member):
    """Returns {bucket: {key: value}}."""
    path = os.path.join(member.folder, "rows.db")
    getattr(member, "insist", member.ctl)("snapshot", "save", path)
    with open(path, "rb") as snapshot:
        return Bolt(snapshot.read()).buckets()
