"""--quota-reserve."""
import itertools

from auth_api import NO_USER
from cluster import Cluster
from harness import PATIENCE, Member, expect, expect_in, until
from kit import KIB, MIB, NO_SPACE, QUICK, STAGE, await_stage, flood, noise
from raw import KV, Raw, message, op_put, op_txn

OK, REFUSED = (0, ""), (8, NO_SPACE)
LARGE, SMALL = 20 * KIB, 12 * KIB
ALWAYS = [message((3, "absent"))]  # a comparison: its version is 0
IGNORE_VALUE, IGNORE_LEASE = (5, True), (6, True)


def sole_member(folder, *flags):
    return Cluster(folder, f"--quota-backend-bytes={6 * MIB}", "--quota-reserve=50", *QUICK, *flags,
                   size=1).start()[0]


def fill(member, raw, stage, size, keys):
    """Puts until that is refused with all rows committed, which Hash brings about."""
    def is_full():
        while (status := raw.put(next(keys), noise(size)).status) == OK:
            pass
        expect(status, REFUSED)
        expect(raw.call("/etcdserverpb.Maintenance/Hash").status, OK)
        return raw.put(next(keys), noise(size)).status == REFUSED

    until(is_full, f"stage {stage}")
    await_stage(member, stage)


def numbered(prefix):
    return (f"{prefix}{n}" for n in itertools.count())


def diagnosis(member):
    return member.ctl(*PATIENCE, "doctor", check=False).stdout


def each_stage_refuses_more_and_it_ends_by_itself(folder):
    m = sole_member(folder, "--auto-defrag=false")
    with Raw(m.endpoint) as raw:
        expect(raw.put("object", noise(LARGE)).status, OK)
        fill(m, raw, 1, 100 * KIB, numbered("junk/large"))
        expect(raw.put("lease", "1").status, OK)
        expect(raw.put("object", noise(LARGE)).status, REFUSED)
        expect(raw.put("object", "", IGNORE_VALUE).status, REFUSED)
        expect(raw.txn(ALWAYS, [op_put("object", noise(2 * LARGE))]).status, REFUSED)
        expect_in("large writes are refused", diagnosis(m))

        fill(m, raw, 2, SMALL, numbered("junk/small"))
        expect(raw.txn(failure=[op_txn(success=[op_put("new", "1")])]).status, REFUSED)
        marks = [raw.txn(ALWAYS, [op_put("object", noise(LARGE + 80))]).status for _ in range(5)]
        expect(marks, 4 * [OK] + [REFUSED], "a large object is marked, but not again and again")
        expect(raw.put("object", noise(LARGE + 79)).status, OK, "it loses a finalizer")
        expect_in("large writes and new keys are refused", diagnosis(m))

        fill(m, raw, 3, SMALL, itertools.repeat("junk/small0"))
        expect(raw.txn(ALWAYS, [op_put("compact_rev_key", "7")]).status, OK)
        m.ctl("lease", "grant", "600")
        expect(m.ctl("alarm", "list"), "")
        assert m.metric("etcd_server_quota_reserve_refused_total") > 0
        expect(raw.delete("junk/", "junk0").status, OK)
        expect(raw.compact(raw.delete("lease").header[3], True).status, OK)
    expect_in("the store is within the quota's reserve", m.log())
    m.insist("put", "new", input="v" * MIB)
    await_stage(m, 0)


def a_refusal_does_not_show_which_keys_exist(folder):
    m = sole_member(folder, "--bcrypt-cost=4", "--auto-defrag=false")
    with Raw(m.endpoint) as raw:
        fill(m, raw, 1, 100 * KIB, numbered("junk"))
    lease = m.ctl("lease", "grant", "600").split()[1]
    for command in ("user add root:r", "user add u:u", "role add r", "user grant-role u r",
                    "role grant-permission r write own", "auth enable"):
        m.ctl(*command.split())
    for key, error in (("junk0", "denied"), ("absent", "denied"), ("own", NO_SPACE)):
        done = m.ctl(*PATIENCE, "--user=u:u", "put", f"--lease={lease}", key, input="v" * LARGE,
                     check=False)
        expect_in(error, done.stderr, key)
    with Raw(m.endpoint) as raw:
        for key, size in itertools.product(("junk0", "absent"), (LARGE, 200 * KIB)):
            invalid = message((1, key), (2, noise(size)), (3, 7), IGNORE_LEASE)
            expect(raw.call(KV + "Put", invalid).status, NO_USER, f"{key}, {size}")
            expect(raw.txn(success=[message((2, invalid))]).status, NO_USER, f"{key}, {size}")


def a_long_txn_is_admitted_without_reading_its_rows(folder):
    """A sanitized member aborts if one step reads all these rows."""
    m = sole_member(folder, "--auto-defrag=false")

    def put_all(value):
        return [op_txn(success=[op_put(f"k/{level}/{n}", value) for n in range(50)])
                for level in range(40)]

    with Raw(m.endpoint) as raw:
        expect(raw.txn(success=put_all("old value")).status, OK)
        fill(m, raw, 1, 100 * KIB, numbered("junk"))
        expect(raw.txn(success=put_all("a longer value")).status, REFUSED)
        expect(raw.txn(success=put_all("shorter")).status, OK)


def kept_values_do_not_jump_over_the_reserve(folder):
    m = sole_member(folder, "--quota-reserve=25")
    keys = [f"k{n}" for n in range(18)]
    with Raw(m.endpoint) as raw:
        for key in keys:
            until(lambda key=key: raw.put(key, noise(200 * KIB)).status == OK, "a put")
        expect(raw.call("/etcdserverpb.Maintenance/Hash").status, OK)
        expect(m.metric(STAGE), 0)
        expect(raw.txn(success=[op_put(key, "", IGNORE_VALUE) for key in keys]).status, REFUSED)
    expect(m.ctl("alarm", "list"), "")


def a_bad_percentage_is_refused(folder):
    expect_in("give a percentage from 0 to 50", Member(folder, "--quota-reserve=51").fails()[1])


def floods_through_all_members_raise_no_alarm(folder):
    cluster = Cluster(folder, f"--quota-backend-bytes={96 * MIB}", "--quota-reserve=10").start()
    cluster[0].insist("put", "lease", "1")
    put = message((1, "junk"), (2, noise(MIB // 2)))

    def is_full():
        for each in [flood(m, KV + "Put", put, "-n128", "-c2", "-m32") for m in cluster.members]:
            each.wait_for("128 done")
        return any(m.metric(STAGE) > 0 for m in cluster.members)

    until(is_full, "the reserve")
    expect(cluster[0].ctl("alarm", "list"), "")
    for member in cluster.members:
        member.ctl("put", "lease", "2")


def register(tap):
    for add, case in ((tap.case, each_stage_refuses_more_and_it_ends_by_itself),
                      (tap.case, a_refusal_does_not_show_which_keys_exist),
                      (tap.case, kept_values_do_not_jump_over_the_reserve),
                      (tap.case, a_bad_percentage_is_refused),
                      (tap.long_case, a_long_txn_is_admitted_without_reading_its_rows),
                      (tap.long_case, floods_through_all_members_raise_no_alarm)):
        add(f"reserve: {case.__name__.replace('_', ' ')}", case)
