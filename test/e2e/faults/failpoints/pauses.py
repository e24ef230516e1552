"""Failpoints whose sleep delays one request, as a sleeping goroutine does in upstream."""
import os

from background import Background, watch_key
from harness import BIN, DEADLINE_S, expect, expect_in, until

# With one I/O thread, a sleep that blocked it would block every client.
ONE_THREAD = "--io-threads=1"
PATIENT = f"--command-timeout={DEADLINE_S}s"


def writes_pass_a_paused_watch(folder, failing):
    member = failing(folder, ONE_THREAD).start()
    member.set("beforeSendWatchResponse", '1*sleep("1h")')
    member.ctl("put", "k", "first")
    paused = watch_key(member, "k", resumes=False)
    until(lambda: member.hits("beforeSendWatchResponse") > 0, "the watch reaches the failpoint")
    member.ctl("put", PATIENT, "k", "second")
    watch_key(member, "k", resumes=False).wait_for("second")
    expect(paused.output(), "")


def a_paused_watch_loses_nothing(folder, failing):
    member = failing(folder, ONE_THREAD).start()
    member.ctl("put", "k", "v0")
    watch = watch_key(member, "k", resumes=False)
    watch.wait_for("v0")
    member.set("beforeSendWatchResponse", "sleep(200)")
    for number in range(1, 6):
        member.ctl("put", "k", f"v{number}")
    expect(watch.wait_for("v5\n").split()[2::3], [f"v{number}" for number in range(6)])


def a_revocation_passes_a_paused_renewal(folder, failing):
    member = failing(folder, ONE_THREAD).start()
    lease = member.ctl("lease", "grant", "600").split()[1]
    member.set("beforeCheckpointInLeaseRenew", 'sleep("5s")')
    renewal = Background(folder, [os.path.join(BIN, "etcd-ctl"), "--endpoints", member.endpoint,
                                  PATIENT, "lease", "keep-alive", "--once", lease])
    until(lambda: member.hits("beforeCheckpointInLeaseRenew") > 0, "the renewal is paused")
    member.ctl("lease", "revoke", lease)
    renewal.child.wait(DEADLINE_S)
    expect_in("lease not found", renewal.output())


def register(tap, failing):
    """`failing` is the class of a member with failpoints."""
    tap.case("pauses: writes and other watches pass a watch", writes_pass_a_paused_watch, failing)
    tap.case("pauses: a watch loses nothing", a_paused_watch_loses_nothing, failing)
    tap.case("pauses: a revocation passes a renewal", a_revocation_passes_a_paused_renewal, failing)
