"""The steps in which an operator restores, forces a new cluster, or changes the program."""
import os

import access
import founding
import programs
from copies import WAL, usable
from fleet import Violation
from mishaps import changing_files
from volume import delete, read_tree

BACKUP, STAGE = "volumes/backup.db", "volumes/stage"
FORCE_LIMIT_S = 5
BUMP = 100000
KILL_AT_RENAME = ("strace", "-f", "-o", "/dev/null", "-e", "inject=/^rename:signal=KILL")


def save_backup(machine):
    return programs.run(programs.ours("etcd-ctl"), f"--endpoints={machine.url}",
                        *access.ctl_flags(machine.options),
                        "--command-timeout=20s", "snapshot", "save", BACKUP)


def restore_command(machine, options, top=None, backup=BACKUP):
    theirs = "etcdutl" in options or machine.version == "upstream"
    return [programs.ETCDUTL if theirs else programs.ours("etcd-utl"), "snapshot", "restore",
            "--bump-revision=0",
            backup, *machine.places(top), *machine.identity(),
            *([f"--bump-revision={BUMP}", "--mark-compacted"] if "bump" in options else [])]


def interrupt_restore(fleet, machines):
    """Kills our tool, lets the members start on what it has left, and repeats the job."""
    with changing_files(fleet, machines):
        for machine in machines:
            machine.volume.replace({})
            programs.run(*KILL_AT_RENAME, *restore_command(machine, ()))
            assert read_tree(machine.volume.path), "the restore was killed before it began"
        began = fleet.clock.now
    fleet.rest()
    fleet.stop(machines)
    for machine in machines:
        if fleet.clients[machine].empty_at > began:
            raise Violation("empty", f"{machine} serves an empty store beside a killed restore")
        if not os.path.exists(f"{machine.data}/member/snap/db") \
                and not programs.run(*restore_command(machine, ())):
            raise Violation("tool", f"the killed restore of {machine} cannot be repeated")


def restore(fleet, machines, options):
    """With "apart", the restored members list only each other."""
    if "fresh" in options and (source := fleet.serving()):
        save_backup(source)
    for machine in machines:
        machine.peers = machines if "apart" in options else fleet.members()
        machine.token = f"drill{len(fleet.done)}" if "token" in options else machines[0].token
    if "killed" in options:
        interrupt_restore(fleet, [machine for machine in machines if machine.ours])
    restored = {}
    for machine in machines:
        if not programs.run(*restore_command(machine, options, STAGE)):
            raise Violation("tool", f"the backup cannot be restored for {machine}")
        restored[machine] = read_tree(STAGE)
        delete(STAGE)
    with changing_files(fleet, machines, "live" in options):
        for machine in machines:
            machine.volume.replace(restored[machine])
            machine.restored_in, machine.restored_keys = len(fleet.done), usable(restored[machine])


def force(fleet, machines, _options):
    """Restarts the members with --force-new-cluster, and takes the flag away again."""
    fleet.stop(machines)
    if survivors := [m for m in machines if any(map(WAL.search, read_tree(m.volume.path)))]:
        fleet.ledger.force(survivors)  # an empty member removes nobody
    start_forced(fleet, machines)


def start_forced(fleet, machines):
    for machine in machines:
        machine.forced = True
    began = fleet.clock.now
    founding.start(fleet, machines)
    fleet.clock.wait(lambda: all(fleet.clients[m].served_at > began for m in machines),
                     FORCE_LIMIT_S)
    for machine in machines:
        machine.forced = False


def switch(fleet, machines, version):
    """Restarts one member after the other with another program."""
    for machine in machines:
        fleet.stop([machine])
        fleet.ledger.take_stock()
        if version != "upstream" or machine.convert_for_upstream():
            fleet.ledger.take_stock()  # what the conversion has lost is not upstream's fault
            machine.version = version
            machine.suffered.add(version)
        elif not fleet.may_advise and founding.has_data(machine):
            raise Violation("tool", f"the store of {machine} cannot be converted for upstream")
        machine.start()
        if machine is not machines[-1]:
            fleet.rest()


def upgrade(fleet, machines, _options):
    switch(fleet, machines, "current")


def rollback(fleet, machines, options):
    switch(fleet, machines, next((option for option in options if option != "hasty"), "current"))


def end_rollbacks(fleet):
    """Gives all members the program under test, since only that logs advice.

    Returns the versions that they had. After correct steps, those must serve first.
    """
    earlier = {machine: machine.version for machine in fleet.members() if not machine.ours}
    began = fleet.clock.now

    def idle():
        return [m for m in earlier if "rollback" in m.suffered
                and fleet.clients[m].served_at <= began]

    if not fleet.may_advise and not any(machine.unfinished for machine in fleet.machines) \
            and not fleet.clock.wait(lambda: not idle(), fleet.patience_s):
        raise Violation("stuck", f"the wanted data is not served at {idle()} after the rollback")
    upgrade(fleet, list(earlier), ())
    fleet.rest(1)
    return earlier
