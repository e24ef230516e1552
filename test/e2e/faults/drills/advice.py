"""An operator who does what the members' logs advise, and nothing else.

The operator reads only the field `advice-code` (doc/reference/messages.md). Each code is a method
of Round, which returns false if the step is not possible now.
"""
import json

import membership
import programs
import recoveries
from clients import ORIGIN, ROWS
from copies import held, visible
from fleet import Violation, note
from volume import delete, read_tree

RESCUED = "volumes/rescued.db"


def advice_of(machine):
    """Returns the different lists of codes in its last two runs, the latest first.

    A verdict replaces the earlier ones.
    """
    events = [json.loads(line) for line in machine.log(runs=2).splitlines()
              if ('"advice-code"' in line or '"verdict"' in line) and line.endswith("}")]
    verdicts = [event for event in events if "verdict" in event]
    codes = dict.fromkeys(event.get("advice-code") for event in reversed(events)
                          if "verdict" not in event or event is verdicts[-1])
    return [code.split(",") for code in codes if code]


def compact(machine):
    """Returns true if the whole store can be read afterwards, as a backup would."""
    api = machine.api(10)
    if written := api.put("compacted", "here"):
        api.call("kv/compaction", revision=written["header"]["revision"], physical=True)
    return api.call("maintenance/hash")


def is_sound(view):
    return view.serves and view.rows is not None and \
        (not view.machine.suffered & {"damage", "upstream"} or compact(view.machine))


class Round:
    """What the operator does about one survey. `tried` has the steps that are not repeated.

    `keepers` are the views of the cluster that serves the wanted data. Without one, `best` is the
    machine with the best copy, or None if no copy is left.
    """

    def __init__(self, fleet, survey, tried):
        self.fleet, self.survey, self.tried = fleet, survey, tried
        self.keeps = self.may_restore = False
        sound = [view for view in survey.views if not view.machine.removed and is_sound(view)]
        first = max(sound, default=None, key=lambda view: (
            ORIGIN in view.data, view.rows == ROWS, len(survey.owed & view.data.keys()),
            sum(survey.agree(view, other) for other in sound)))
        self.best = None
        if not first or ORIGIN not in first.data:
            self.best = self.best_copy(fleet.members() if first else fleet.machines)
        self.keepers = [] if self.best else [view for view in sound if survey.agree(view, first)]

    def best_copy(self, machines):
        stores = {m: visible(m) for m in machines if ORIGIN in held(m)}
        return max(stores, default=None, key=lambda m: (
            len(stores[m] & self.survey.owed), len(stores[m]), not m.removed))

    def others(self):
        """Returns the members that do not serve the wanted data."""
        return [m for m in self.fleet.members() if m not in [v.machine for v in self.keepers]]

    def guide(self, machine):
        return next((view.machine for view in self.keepers if view.machine is not machine), None)

    def follow(self):
        """Returns the steps taken. The best copy's advice comes first, and may be for all."""
        taken = []
        for machine in sorted(self.fleet.members(), key=lambda m: m is not self.best):
            if not machine.removed and (code := self.follow_member(machine)):
                note("advice:", code, "at", machine)
                taken.append(f"{code} {machine}")
                if not self.keepers:
                    break
        return taken

    def follow_member(self, machine):
        for codes in advice_of(machine):
            if "rejoin" in codes and "rejoin" in self.fleet.options:
                raise Violation("advice", f"{machine} advises --auto-rejoin, which it has")
            self.keeps, self.may_restore = "keep" in codes, "restore" in codes
            for code in codes:
                if code == "wait":
                    return None
                if code not in STEPS:
                    raise Violation("advice", f"{machine} advises {code!r}, which is unknown")
                if STEPS[code] and STEPS[code](self, machine):
                    return code
        return None

    def once(self, machine, step):
        fresh = machine in self.others() and (machine, step) not in self.tried
        self.tried.add((machine, step) if fresh else None)
        return fresh

    def check_deletion(self, machine, surviving):
        """Its data is about to go. `surviving` has the writes that have another copy."""
        ledger = self.fleet.ledger
        last = (held(machine) & ledger.acknowledged) - ledger.kept - surviving
        if last and not self.keeps:
            raise Violation("destroyed", f"the advice deletes the last copy of {sorted(last)[:6]}, "
                            f"which {machine} has")

    def discard(self, machine):
        """Empties the volume of a stopped member."""
        others = [held(other) for other in self.fleet.machines if other is not machine]
        self.check_deletion(machine, set().union(*others))
        self.fleet.ledger.set_aside(machine, self.keepers[0].data if self.keepers else ())
        machine.volume.replace({})

    # --- steps for one member ---

    def restart(self, machine):
        self.fleet.stop([machine])
        machine.start()
        return True

    def restart_once(self, machine):
        return self.once(machine, "restart") and self.restart(machine)

    def list_peers(self, machine):
        if set(machine.peers) == set(self.fleet.members()) or not self.once(machine, "list"):
            return False
        machine.peers = self.fleet.members()
        return self.restart(machine)

    def join(self, machine):
        listed = self.keepers[0].listed if self.keepers else {}
        if machine.peer_url not in listed or not self.once(machine, "join"):
            return False
        machine.peers = [m for m in self.fleet.machines if m.peer_url in listed]
        machine.state = "existing"
        return self.restart(machine)

    def empty(self, machine):
        if (machine is self.best and self.keeps) or not self.once(machine, "empty"):
            return False
        self.fleet.stop([machine])
        self.discard(machine)
        return self.restart(machine)

    def promote(self, _machine):
        return any(view.machine.api().call("cluster/member/promote", ID=row["ID"])
                   for view in self.keepers[:1] for row in view.listed.values()
                   if row.get("isLearner"))

    def replace(self, machine):
        """Removes it. The addition is a change of its own, since others may have to go first."""
        if machine not in self.others() or not self.take_out(machine):
            return False
        machine.unfinished = "add"
        return True

    def take_out(self, machine):
        guide = self.guide(machine)
        if not guide or not membership.change(self.fleet, guide, machine, "remove"):
            return False
        self.fleet.stop([machine])
        self.discard(machine)
        machine.removed = True
        return True

    def replace_peers(self, machine):
        """A peer that does not serve has advice of its own."""
        peers = [view.machine for view in self.survey.serving if view.machine in self.others()]
        return machine not in self.others() and [peer for peer in peers if self.replace(peer)]

    def compact(self, machine):
        if not self.once(machine, "compact"):
            return False
        return all(machine.api().put(key, ROWS[key]) for key in self.fleet.damaged_rows) and \
            compact(machine)

    def disarm(self, machine):
        api = machine.api()
        alarms = (api.call("maintenance/alarm", action="GET") or {}).get("alarms", [])
        return [alarm for alarm in alarms
                if api.call("maintenance/alarm", action="DEACTIVATE", **alarm)]

    # --- steps for the whole cluster ---

    def begin_again(self, keys, but=None):
        """Stops all machines and moves their data away; the cluster must come back with `keys`."""
        self.fleet.stop(self.fleet.machines)
        for machine in self.fleet.machines:
            if machine is not but:
                self.fleet.ledger.set_aside(machine, ())
                machine.volume.replace({})
        self.fleet.ledger.continue_from(keys)

    def found(self, machine):
        """The directory of a removed member is kept, and counts no more than a backup does."""
        if self.keepers or self.best_copy(self.fleet.members()) or not self.once(machine, "found"):
            return False
        self.begin_again(set())
        for member in self.fleet.members():
            member.peers, member.state, member.token = self.fleet.members(), "new", "again"
        self.fleet.start(self.fleet.members())
        return True

    def could_elect(self, survivor):
        """Returns true if a majority runs on the survivor's lineage, and reports no trouble."""
        fit = [view for view in self.survey.views if view.status and ORIGIN in held(view.machine)
               and "condition:" not in str(view.status.get("errors"))
               and not view.machine.is_foreign_to(survivor)]
        listed = next((view.listed for view in fit if view.machine is survivor), None)
        return listed and 2 * sum(view.listed == listed for view in fit) > len(listed)

    def force(self, _machine):
        """A member that has applied its own removal cannot be forced, so a backup comes first."""
        survivor = self.best
        if not survivor or (survivor, "force") in self.tried or self.could_elect(survivor) \
                or (survivor.removed and self.may_restore):
            return False
        self.tried.add((survivor, "force"))
        self.begin_again(visible(survivor), but=survivor)
        for member in self.fleet.members():
            member.removed, member.unfinished = True, "add"
        survivor.removed, survivor.unfinished = False, None
        recoveries.start_forced(self.fleet, [survivor])
        return True

    def restore_from(self, backup, keys, *flags):
        members, restored = self.fleet.members(), {}
        for member in members:
            self.check_deletion(member, keys)
            member.peers, member.token = members, f"advised{len(self.tried)}"
            command = recoveries.restore_command(member, (), recoveries.STAGE, backup)
            if not programs.run(*command, *flags):
                raise Violation("advice", f"the advised restore of {backup} fails")
            restored[member] = read_tree(recoveries.STAGE)
            delete(recoveries.STAGE)
        self.begin_again(keys)
        for member in members:
            member.volume.replace(restored[member])
        self.fleet.start(members)
        return True

    def stops_for_restore(self, machine, step):
        if self.keepers or not self.once(machine, step):
            return False
        self.fleet.stop(self.fleet.machines)
        return True

    def save(self, machine, *flags):
        delete(RESCUED)
        return programs.run(programs.ours("etcd-utl"), "snapshot", "save", RESCUED, *flags,
                            *machine.places())

    def is_most_recent(self, machine):
        return self.best and visible(self.best) & self.survey.owed <= visible(machine)

    def rescue(self, machine):
        """Without its damaged row, a key may have its former value."""
        if not self.is_most_recent(machine) or not self.stops_for_restore(machine, "rescue"):
            return False
        if not self.save(machine, "--skip-damaged"):
            raise Violation("advice", f"the advised rescue of {machine} fails")
        self.fleet.unchecked_rows |= self.fleet.damaged_rows
        return self.restore_from(RESCUED, visible(machine))

    def restore_store(self, machine):
        return self.is_most_recent(machine) and \
            self.stops_for_restore(machine, "restore-store") and \
            self.save(machine, "--store-only") and self.restore_from(RESCUED, visible(machine))

    def restore(self, machine):
        """With `keep`, it prefers a new backup of the best copy to the story's own."""
        if not self.stops_for_restore(machine, "restore"):
            return False
        if self.keeps and self.best and self.save(self.best):
            return self.restore_from(RESCUED, visible(self.best))
        return self.restore_from(recoveries.BACKUP, {ORIGIN})

    # --- what needs no advice ---

    def finish_changes(self):
        """Repeats the changes of members that have failed so far; returns whether one is done."""
        self.keeps, done = True, False
        for machine in sorted(self.fleet.machines, key=lambda m: m.unfinished != "remove"):
            if machine.unfinished and self.keepers and self.finish(machine):
                done = True
        return done

    def finish(self, machine):
        guide = self.guide(machine)
        if not guide:
            machine.unfinished = None  # the only member is neither removed nor replaced
            return False
        if machine.unfinished == "promote":
            return membership.promote(self.fleet, guide, machine)
        if not self.take_out(machine):
            return False
        self.keepers = [view for view in self.keepers if view.machine is not machine]
        if machine.unfinished == "remove":
            machine.unfinished = None
            return True
        return membership.join(self.fleet, guide, machine, voter=False)

    def add_again(self):
        """A rollback of the others can undo an addition. The member then logs its isolation."""
        listed = self.keepers[0].listed if self.keepers and "rewind" in self.fleet.done else None
        self.keeps = True
        return [machine for machine in self.others() if listed and machine.peer_url not in listed
                and any("add-again" in codes for codes in advice_of(machine))
                and self.replace(machine)]

    def leave_strays(self):
        """Members that the operator has restored or forced apart are none of this cluster's."""
        listed = self.keepers[0].listed if self.keepers else None
        strays = [view.machine for view in self.survey.serving if listed
                  and view.machine in self.others() and view.machine.peer_url not in listed
                  and not any(keeper.machine.peer_url in view.listed for keeper in self.keepers)]
        self.keeps = True
        return [machine for machine in strays if self.take_out(machine)]


# The causes have ended by now, so every volume is mounted and every member is started. The flag
# --auto-rejoin is always offered beside a replacement, which does the same. A member is added again
# only when no other step is left (ending.py). No story leaves --force-new-cluster set.
STEPS = {
    "keep": None, "mount": None, "start-peers": None, "rejoin": None, "add-again": None,
    "unforce": None,
    "restart": Round.restart_once, "list-peers": Round.list_peers, "join": Round.join,
    "empty": Round.empty, "promote": Round.promote, "replace": Round.replace,
    "replace-peer": Round.replace_peers, "compact": Round.compact, "disarm": Round.disarm,
    "found": Round.found, "force": Round.force, "rescue": Round.rescue,
    "restore-store": Round.restore_store, "restore": Round.restore,
}
