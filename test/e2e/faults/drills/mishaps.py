"""The steps that happen to processes and volumes. Each takes the fleet, machines and options."""
import contextlib
import os
import re
import signal

import founding
import wallclock
from clients import OVERWRITTEN, ROWS
from fleet import note
from copies import WAL
from volume import read_tree, written

NOTICE_S = 2.5  # for a member to notice a full disk, or for a scrub to find damage
PARTS = {"wal": r"(^|member/)wal/", "snap": r"member/snap/", "db": r"member/snap/db$"}


@contextlib.contextmanager
def changing_files(fleet, machines, live=False):
    """Surrounds the replacement of the members' files, and starts the members afterwards."""
    if not live:
        fleet.stop(machines)
    with contextlib.ExitStack() as stack:
        for machine in machines:
            stack.enter_context(machine.lock)  # no restart on half of the files
            if machine.child and any(map(WAL.search, read_tree(machine.volume.path))):
                machine.displaced = machine.displaced or machine.child
                if "serving peer traffic" in machine.log():
                    machine.robbed = machine.child
        with fleet.ledger.destroying(machines, unseen=any(m.displaced for m in machines)):
            yield
    founding.start(fleet, machines)


def stop(fleet, machines, _options):
    fleet.stop(machines)


def kill(fleet, machines, _options):
    fleet.stop(machines, signal.SIGKILL)


def start(fleet, machines, _options):
    fleet.start(machines)


def wipe(fleet, machines, options):
    with changing_files(fleet, machines, "live" in options):
        for machine in machines:
            machine.volume.replace({})
            if "existing" in options:
                machine.state = "existing"


def unmount(fleet, machines, _options):
    """Restarts the members before their volumes are there."""
    machines = [machine for machine in machines if machine.volume.mounted]
    fleet.stop(machines)
    for machine in machines:
        machine.volume.unmount()
    founding.start(fleet, machines)


def mount(fleet, machines, options):
    machines = [machine for machine in machines if not machine.volume.mounted]
    with changing_files(fleet, machines, "live" in options):
        for machine in machines:
            machine.volume.mount()


def rewind(fleet, machines, _options):
    """Rolls volumes back to their state soon after the setup."""
    with changing_files(fleet, machines):
        for machine in machines:
            machine.volume.replace(machine.image)
    fleet.ledger.leave_ahead(machines)


def copy(fleet, machines, options):
    """Keeps only `snap` and `wal`. One part may be missing, or be older as after a slow `cp -r`."""
    def part(files, name):
        return {path: file for path, file in files.items() if re.search(PARTS[name], path)}

    with changing_files(fleet, machines):
        fleet.ledger.forget_lineages(machines)
        for machine in machines:
            files = read_tree(machine.volume.path)
            files = part(files, "snap") | part(files, "wal")
            for how, name in (option.split("-") for option in options if option != "hasty"):
                for path in part(files, name):
                    del files[path]
                files |= part(machine.image, name) if how == "old" else {}
            machine.volume.replace(files)


def fill(fleet, machines, _options):
    for machine in machines:
        machine.volume.fill()
    fleet.clock.let_pass(NOTICE_S)


def free(_fleet, machines, _options):
    for machine in machines:
        machine.volume.free()


def skew(fleet, machines, _options):
    """Restarts the members with a clock that is a minute ahead, until the end of the story."""
    running = [machine for machine in machines if machine.enabled]
    fleet.stop(running)
    for machine in machines:
        machine.env |= wallclock.shifted(60)
    fleet.start(running)


def flip(path, value, width):
    """Changes a bit in each of `width` bytes, wherever a file has `value`. Returns how often."""
    with contextlib.suppress(FileNotFoundError), open(path, "r+b", buffering=0) as file:
        places = [found.start() for found in re.finditer(value, written(file))]
        for place in places:
            os.pwrite(file.fileno(), bytes(byte ^ 1 for byte in value[:width]), place)
        return len(places)
    return 0


def damage(fleet, machines, options):
    if "live" not in options:
        fleet.stop(machines)
    for machine in machines:
        key = "row/a" if "same" in options else f"row/{machine}"
        value = (OVERWRITTEN if "overwritten" in options else ROWS)[key].encode()
        with machine.frozen():
            count = flip(f"{machine.data}/member/snap/db", value, 2 if "wide" in options else 1)
        note(f"damaged {key} of {machine} in {count} places")
        if count and "overwritten" not in options:
            fleet.damaged_rows.add(key)
        if count and not has_checksums(machine):
            fleet.unchecked_rows.add(key)
    fleet.start(machines)
    if "live" in options:
        fleet.clock.let_pass(NOTICE_S)


def has_checksums(machine):
    """Looks for the record of format 3 (doc/formats/lmdb.md)."""
    content, _ = read_tree(f"{machine.data}/member/snap").get("db", (b"", 0))
    return b"format\3\0\0\0" in content
