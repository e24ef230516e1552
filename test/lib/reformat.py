"""Changes the store of a stopped member as our programs never would, by programs/reformat.c."""
import os
import subprocess
from pathlib import Path

from harness import BIN

PROGRAM = os.path.join(os.environ.get("BUILD", os.path.dirname(BIN)), "test/lib/programs/reformat")
BBOLT_MAGIC = bytes.fromhex("edda0ced")


def set_format(data, number):
    """Rewrites the store of that data directory in a format, as an earlier release had it."""
    store = f"{data}/member/snap/db"
    subprocess.run([PROGRAM, str(number), store, f"{store}.new"], check=True)
    os.replace(f"{store}.new", store)


def change_unnoticed(data, old, new):
    """Replaces bytes in a store of either kind, so that only a comparison of members shows it."""
    store = Path(data, "member/snap/db")
    is_ours = store.read_bytes()[16:20] != BBOLT_MAGIC
    if is_ours:
        set_format(data, 1)  # which has no checksums
    content = store.read_bytes()
    assert old in content, f"{store} lacks {old}"
    store.write_bytes(content.replace(old, new))
    if is_ours:
        set_format(data, 3)
