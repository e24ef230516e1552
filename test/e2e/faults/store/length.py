"""The hole at the end of a store's file (libcore/backend/backend_length.c)."""

import os

from cluster import last_release
from disks import status
from harness import Member, expect
from sample import db, fill, get_all, patch, read, tool, utl

PAGE = 4096
HOLE_MIN = 64 * PAGE
LAST_PAGE_AT = 136  # in a meta page


def filled(folder):
    """Returns a member that has committed all its writes, and its pairs. A backup commits."""
    member = Member(folder, "--scrub-interval=0").start()
    pairs = fill(member)
    member.ctl("snapshot", "save", f"{folder}/backup.db")
    return member, pairs


def the_hole_is_not_counted_and_a_stop_removes_it(folder):
    member, pairs = filled(folder)
    member.kill()
    crashed = os.path.getsize(db(member))
    utl("check", member.data)
    expect(get_all(member.start()), pairs)
    expect(status(member)["dbSize"] < crashed - HOLE_MIN, True, "the size leaves out the hole")
    member.ctl("put", "a", "1")
    member.stop()
    stopped = os.path.getsize(db(member))
    expect(stopped < crashed - HOLE_MIN, True, "the hole is gone")
    utl("check", member.data)


def a_stop_cuts_nothing_off_a_store_with_damaged_meta_pages(folder):
    """They are where LMDB reads the number of pages."""
    member, pairs = filled(folder)
    for page in (0, 1):
        patch(db(member), page * PAGE + LAST_PAGE_AT, (1).to_bytes(8, "little"))
    member.stop()
    expect(pairs["/noise/1"][:100] in read(db(member)), True, "the rows are still there")


def the_last_release_opens_what_a_kill_has_left(folder):
    programs = os.path.dirname(last_release())
    member, pairs = filled(folder)
    member.kill()
    crashed, ours = os.path.getsize(db(member)), member.program
    expect(tool("etcd-utl", "check", member.data, programs=programs).returncode, 0)
    member.program = f"{programs}/etcd-server"
    expect(get_all(member.start()), pairs)
    expect(status(member)["dbSize"] < crashed - HOLE_MIN, True, "the size leaves out the hole")
    member.ctl("put", "a", "1")
    member.ctl("snapshot", "save", f"{folder}/theirs.db")
    member.ctl("defrag")
    member.stop()
    member.program = ours
    expect(get_all(member.start()), pairs)
    member.stop()


def register(tap):
    for case in (the_hole_is_not_counted_and_a_stop_removes_it,
                 a_stop_cuts_nothing_off_a_store_with_damaged_meta_pages):
        tap.case("length: " + case.__name__.replace("_", " "), case)
    tap.long_case("length: the last release opens what a kill has left",
                  the_last_release_opens_what_a_kill_has_left)
