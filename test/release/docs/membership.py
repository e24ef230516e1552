"""Changes the members of the example cluster by the steps of running.md, on each machine."""
import re

from harness import expect, expect_in
from manual import Page, checked
from sites import A, B, C, paste

ADDRESSES = {"a": A, "b": B, "c": C}
SETTINGS = re.compile(r"(?:^ETCD_.*\n)+", re.M)
VARYING = re.compile(r"\b[0-9a-f]{12,16}\b|took = \S+|\S+T[\d:.]+Z")
ISSUING = "Issuing a member's certificates"


def expect_shown(page, heading, number, seen):
    """Compares with the page's output, apart from IDs, times and the order of members."""
    def words(text):
        return sorted(re.split(r'[\s,"]+', VARYING.sub("", text)))
    shown = page.blocks[heading][number][4]
    expect(words(seen), words(shown), f"the output in '{heading}':\n{shown}and in fact:\n{seen}")


def on_workstation(site, page, heading, number, before=""):
    """Runs a block, and requires the output that the page shows; returns that output."""
    seen = paste(site, before + checked(page.block(heading, number)))
    expect_shown(page, heading, number, seen)
    return seen


def for_member(name, block):
    return re.sub(r"(?<= )c\b", name, block).replace(C, ADDRESSES[name])


def start_with(site, block, added, host):
    """The reader puts the lines that `member add` has printed in place of the page's."""
    site.run(checked(SETTINGS.sub(SETTINGS.search(added)[0], block)), host)


def prepare_machine(site, name, page):
    heading, host = "Preparing a new machine", ADDRESSES[name]
    site.run(for_member(name, page.block(heading)))
    urls = site.run(checked(for_member(name, page.block(heading, 1))), host)
    expect_shown(page, heading, 1, urls.replace(host, C))
    paste(site, Page("security").steps(ISSUING)
          .replace(f"name=a address={A}", f"name={name} address={host}"))


def add_member(site, name, page):
    """The machine has settings, certificates and an empty directory, and `a` is a voter."""
    heading = "Adding a member"
    announce, start, promote = (for_member(name, page.block(heading, n)) for n in range(3))
    at_a = f"export ETCDCTL_ENDPOINTS=https://{A}:2379\n"
    added = paste(site, at_a + announce)
    start_with(site, start, added, ADDRESSES[name])
    promoted = paste(site, at_a + promote)
    if name == "c":
        expect_shown(page, heading, 0, added)
        expect_shown(page, heading, 2, promoted)
        on_workstation(site, page, heading, 3)


def replace_c(site, page, has_files=True):
    """Returns what `set-aside` has printed."""
    heading = "Replacing a member"
    on_workstation(site, page, heading, 0)
    at_others = page.block(heading).splitlines(keepends=True)[0]
    on_workstation(site, page, heading, 1, at_others)
    empty = page.block(heading, 2)
    if not has_files:
        expect_in("has no member", site.attempt(empty, C).stderr)
        empty = empty.rstrip() + " --empty\n"
    set_aside = site.run(checked(empty), C)
    add_member(site, "c", page)
    return set_aside


def remove_c(site, page):
    heading = "Removing a member"
    on_workstation(site, page, heading, 0)
    on_workstation(site, page, heading, 1, page.block(heading).splitlines(keepends=True)[0])
    site.run(page.block(heading, 2), C)
