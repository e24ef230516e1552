"""Disks that hang, are slow or are full, through programs/baddisk.c."""
import contextlib
import os

from harness import BIN


SHIM = os.path.join(os.environ.get("BUILD", os.path.dirname(BIN)), "test/lib/programs/baddisk.so")


def with_shim(member):
    member.env.update(LD_PRELOAD=SHIM, BADDISK=member.folder)
    return member


@contextlib.contextmanager
def fault(name, *members):
    """The members' disks have this fault of baddisk.c."""
    paths = [os.path.join(member.folder, name) for member in members]
    for path in paths:
        open(path, "w").close()
    yield
    for path in paths:
        os.unlink(path)
