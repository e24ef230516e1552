#!/usr/bin/env -S python3 -S
"""Unpacks the archives of golden and released data directories, each only once.

Many tests use the same archive, and each holds 64 MB or more of preallocated zeros. The unpacked
files are sparse, and are kept in build/unpacked under the archive's checksum.

Usage: archives.py ARCHIVE    prints that directory, and then each file's path below it

Unit tests run it over a hundred times, so it starts without site-packages (-S).
"""
import hashlib
import os
import subprocess
import sys
import tempfile

CACHE = os.path.normpath(os.path.join(os.path.abspath(__file__), "../../../build/unpacked"))
BLOCK_BYTES = 1 << 16


def write_sparse(source, path):
    zeros = bytes(BLOCK_BYTES)
    with open(path, "wb") as file:
        while block := source.read(BLOCK_BYTES):
            if block == zeros:
                file.seek(BLOCK_BYTES, os.SEEK_CUR)
            else:
                file.write(block)
        file.truncate()


def extract(archive, directory):
    import tarfile  # slow to import, and most calls find the archive unpacked
    with tarfile.open(archive) as tar:
        for member in tar:
            path = os.path.join(directory, member.name)
            os.makedirs(path if member.isdir() else os.path.dirname(path), exist_ok=True)
            if not member.isdir():
                write_sparse(tar.extractfile(member), path)
                os.utime(path, (member.mtime, member.mtime))
            os.chmod(path, member.mode)


def unpacked(archive):
    """Returns a directory with the archive's content. The caller must not change it."""
    with open(archive, "rb") as file:
        directory = os.path.join(CACHE, hashlib.sha256(file.read()).hexdigest())
    if not os.path.isdir(directory):
        os.makedirs(CACHE, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            extract(archive, f"{scratch}/content")
            try:
                os.rename(f"{scratch}/content", directory)
            except OSError:
                if not os.path.isdir(directory):  # if it is there, another test was faster
                    raise
    return directory


def unpack(archive, directory):
    """Puts a copy of the archive's data directory at DIRECTORY/data."""
    subprocess.run(["cp", "-a", f"{unpacked(archive)}/data", directory], check=True)


if __name__ == "__main__":
    top = unpacked(sys.argv[1])
    print(top, *sorted(os.path.relpath(f"{base}/{name}", top)
                       for base, _, names in os.walk(top) for name in names), sep="\n")
