"""Tokens that must end: those of an earlier password, and expired ones at a member that lagged.
The suite `proxy` has the matrix of watches and renewals."""
import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from auth_api import (BAD_TOKEN, CHEAP, DENIED, NO_USER, OK, OLD_REVISION, READWRITE, ROOT, Api,
                      Background, run, secured)
from cluster import Cluster, upstream
from corrections import corrects, judge
from harness import expect, until
from jwts import key_flag, write
from lagging import (PADDING, sent_while_it_lags, stall_large_packets, started_calls,
                     with_follower)
from passwords import encoded
from raw import CLUSTER, KV, MAINTENANCE, message
from replicated import UNAVAILABLE, Patient
from tool import KNOWN_HASH

TAKE_BACK = ("/etcdserverpb.Auth/UserChangePassword", message((1, "root"), (2, "stolen")))
GRANT = ("/etcdserverpb.Lease/LeaseGrant", message((1, 600)))
REVOKE = ("/etcdserverpb.Lease/LeaseRevoke", message((1, 1)))
COMPACT = (KV + "Compact", message((1, 2)))
DISARM = (MAINTENANCE + "Alarm", message((1, 2), (2, 1), (3, 1)))
RENEW = ("/etcdserverpb.Lease/LeaseKeepAlive", message((1, 1)))


@corrects("An old JWT of root")
def an_old_jwt_does_nothing(folder):
    with secured(folder, key_flag(folder, "HS256")) as (member, api):
        old, deleted = api.token, api.login("alice")
        api.must("UserDelete", (1, "alice"))  # which leaves root's token valid for the next line
        api.must("UserChangePassword", (1, "root"), (2, "new"))
        new = api.login("root", "new")
    for restarted in (False, True):
        if restarted:
            member.stop()
            member.start()
        with Api(member) as api:
            for request in (TAKE_BACK, REVOKE, COMPACT, DISARM, (MAINTENANCE + "Snapshot",)):
                judge(api.call(*request, token=old).status, OLD_REVISION, request[0])
            expect(api.lease("Grant", (1, 60), token=deleted).status, OLD_REVISION)
            expect(api.auth("UserList", token=new).status, OK)


def a_watch_resumes_with_the_new_password(folder):
    with secured(folder) as (member, api):
        file = write(f"{folder}/password", b"alice-secret")
        expect(api.put("a", "before").status, OK)
        with Background(member, "--user=alice", f"--password-file={file}", "watch", "a",
                        "--rev=1") as watch:
            watch.wait_for("before")
            write(file, b"new")
            api.must("UserChangePassword", (1, "alice"), (2, "new"))
            expect(api.put("a", "after").status, OK)
            watch.wait_for("after")
            expect(watch.output(), "PUT\na\nbefore\nPUT\na\nafter\n")


@corrects("A watch gets new data after its user has been deleted")
def a_watch_ends_with_its_user(folder: str) -> None:
    with secured(folder) as (member, api):
        expect(api.put("a", "before").status, OK)
        with Background(member, "--user=alice:alice-secret", "watch", "a", "--rev=1") as watch:
            watch.wait_for("before")
            api.must("UserDelete", (1, "alice"))
            expect(api.put("a", "after").status, OK)
            until(lambda: watch.child.poll() is not None or "after" in watch.output(), "its end")
            judge("a\nafter" in watch.output(), False, watch.output())


def a_lagging_member_refuses_an_old_root(folder, jwt):
    with with_follower(folder, *([key_flag(folder, "HS256")] if jwt else [])) as \
            (cluster, api, follower), Patient(follower) as thief, Api(follower) as once:
        expect(api.lease("Grant", (1, 600), (2, 1)).status, OK)
        expect(api.put("k", "v", (3, 1)).status, OK)

        def change():
            api.must("UserChangePassword", (1, "root"), (2, "root-secret"))
            api.token = api.login("root")

        def outcome(request):
            once.token = thief.token = api.token
            expect(thief.range("k").status, OK)
            answer = sent_while_it_lags(cluster, follower, change, lambda _: once.call(*request))
            return answer.code != UNAVAILABLE and answer.status
        for request in (TAKE_BACK, REVOKE, COMPACT, DISARM):
            expect(until(lambda r=request: outcome(r), "a response in time"),
                   OLD_REVISION if jwt else BAD_TOKEN, request[0])


@corrects("A delayed request with root's old token")
def a_delayed_request_ends_with_its_password(folder: str, committed: bool,
                                             programs: list | None = None) -> None:
    """The old token's entry reaches the leader after the change, which may not be `committed`."""
    with with_follower(folder, programs=programs) as (cluster, api, follower), \
            Patient(follower) as patient, Api(follower) as thief, ThreadPoolExecutor() as pool:
        leader = cluster[0]
        appends = [] if committed else [(leader, member) for member in cluster.others(leader)]

        def proposed(member, *call, **metadata):
            answer = pool.submit(*call, **metadata)
            until(lambda: answer.done() or member.metric("etcd_server_proposals_pending"),
                  "an entry")
            return answer

        expect(patient.range("k", token=api.token).status, OK)
        stall_large_packets(cluster, (follower, leader), *appends)
        theft = proposed(follower, thief.auth, "RoleAdd", (1, "stolen" + PADDING), token=api.token)
        change = proposed(leader, api.must, "UserChangePassword", (1, "root"),
                          (3, encoded(KNOWN_HASH + PADDING)))
        if committed:
            change.result()
        else:
            before = leader.metric("etcd_network_peer_received_bytes_total")
            stall_large_packets(cluster, *appends)
            until(lambda: leader.metric("etcd_network_peer_received_bytes_total") >
                  before + len(PADDING), "the old token's entry")
        stall_large_packets(cluster)
        change.result()
        status = theft.result().status
        judge(status == OK, False, "the old token's request")
        expect(status, NO_USER if programs else BAD_TOKEN)
        expect(api.auth("RoleGet", (1, "stolen" + PADDING), token=api.login("root", "U*U")).text,
               "etcdserver: role name not found")


def a_delayed_request_of_upstreams_follower_ends(folder: str) -> None:
    a_delayed_request_ends_with_its_password(folder, True, [None, upstream(), None])


def a_renewal_needs_the_keys_that_the_leader_knows(folder: str) -> None:
    with with_follower(folder) as (cluster, api, follower), Patient(follower) as patient, \
            Api(follower) as once, ThreadPoolExecutor() as pool:
        def renewals() -> float:
            return cluster[0].metric("etcd_debugging_lease_renewed_total")

        api.add_user("alice", (READWRITE, "a", "b"))
        expect(api.lease("Grant", (1, 600), (2, 1)).status, OK)
        once.token = patient.token = api.login("alice")
        expect(patient.range("a").status, OK)
        cluster.network.block([(cluster[0], follower)])
        expect(api.put("a", "hers", (3, 1)).status, OK)
        answer = pool.submit(once.call, *RENEW)
        until(renewals, "a renewal for which the follower does not catch up")
        cluster.heal()
        expect(answer.result().status, OK)
        before = renewals()
        answer = sent_while_it_lags(cluster, follower, lambda: api.put("z", "root's", (3, 1)),
                                    lambda _: once.call(*RENEW))
        expect((answer.status, renewals()), (DENIED, before))


@corrects("A lagging member grants a lease")
def a_lagging_member_changes_no_lease(folder: str) -> None:
    """Apply checks nothing about a lease without keys."""
    with with_follower(folder) as (cluster, api, follower), Patient(follower) as patient, \
            Api(follower) as once:
        api.add_user("bob")
        expect(api.lease("Grant", (1, 600), (2, 1)).status, OK)

        def outcome(request, anonymous):
            if anonymous:
                api.token = api.login("root")
                api.must("AuthDisable")
            once.token = patient.token = None if anonymous else api.login("bob")
            until(lambda: patient.lease("Leases").status == OK, "the follower has caught up")
            change = ("AuthEnable",) if anonymous else \
                ("UserChangePassword", (1, "bob"), (2, "bob-secret"))
            answer = sent_while_it_lags(cluster, follower, lambda: api.must(*change),
                                        lambda _: once.call(*request))
            return answer.code != UNAVAILABLE and answer.status
        for anonymous, denial in ((False, BAD_TOKEN), (True, NO_USER)):
            for request in (GRANT, REVOKE):
                judge(until(partial(outcome, request, anonymous), "a response in time"), denial,
                      request[0])


def a_waiting_grant_outlasts_an_election(folder: str) -> None:
    with with_follower(folder) as (cluster, api, follower), Patient(follower) as patient, \
            Api(follower) as once, ThreadPoolExecutor() as pool:
        expect(patient.range("k", token=api.token).status, OK)
        status = json.loads(cluster[2].insist(ROOT, "get", "k", "-w", "json"))
        cluster.network.block([(cluster[0], follower)])
        before = started_calls(follower)
        answer = pool.submit(once.call, *GRANT, token=api.token)
        until(lambda: started_calls(follower) > before, "the call")
        cluster[0].insist(ROOT, "move-leader", f"{status['header']['member_id']:x}")
        expect(answer.result().status, OK)


def a_jwt_ends_with_a_restore(folder: str) -> None:
    """The restored cluster changes the password at a revision that is below the token's."""
    with secured(folder, key_flag(folder, "HS256")) as (member, api):
        member.ctl(ROOT, "snapshot", "save", f"{folder}/backup.db")
        for role in "ab":
            api.must("RoleAdd", (1, role))
        old = api.login("root")
    member.stop()
    shutil.rmtree(member.data)
    run("etcd-utl", "snapshot", "restore", f"{folder}/backup.db", f"--data-dir={member.data}")
    with Api(member.start()) as api:
        api.token = api.login("root")
        api.must("UserChangePassword", (1, "root"), (2, "new"))
        api.token = api.login("root", "new")
        api.must("RoleAdd", (1, "a"))
        expect([api.range("a", token=old).status, api.call(*TAKE_BACK, token=old).status,
                api.call(CLUSTER + "MemberList", token=old).status],
               [BAD_TOKEN, BAD_TOKEN, OK])


@corrects("An expired simple token")
def an_expired_token_stays_expired(folder, how):
    cluster = Cluster(folder, CHEAP, "--auth-token-ttl=2").start()
    leader, absent = cluster.leader(), cluster.followers()[0]
    with Patient(leader) as api:
        api.enable()
        absent.insist("--user=root:root-secret", "get", "a")
        (absent.pause if how == "paused" else absent.kill)()
        token = api.login("root")
        until(lambda: api.range("a", token=token).status == BAD_TOKEN, "its end", pause_s=2.1)
        (absent.resume if how == "paused" else absent.start)()
        with Patient(absent) as there:
            judge(there.range("a", token=token).status, BAD_TOKEN)
            until(lambda: there.range("a", token=api.login("root")).status == OK, "a new token")


def upstreams_tokens_work(folder, jwt):
    flags = [key_flag(folder, "HS256")] if jwt else []
    cluster = Cluster(folder, CHEAP, *flags, programs=[upstream(), None, None]).start()
    with Patient(cluster[0]) as theirs, Patient(cluster[1]) as ours:
        old = theirs.enable().token
        ours.token = old
        ours.must("UserChangePassword", (1, "root"), (2, "new"))
        expect(ours.call(*TAKE_BACK).status, OLD_REVISION if jwt else BAD_TOKEN)
        ours.token = theirs.login("root", "new")
        for role in "ab":
            ours.must("RoleAdd", (1, role))


def register(tap):
    tap.case("ending: an old JWT does nothing", an_old_jwt_does_nothing)
    tap.case("ending: a watch resumes with the new password", a_watch_resumes_with_the_new_password)
    tap.long_case("ending: a watch ends with its user", a_watch_ends_with_its_user)
    tap.case("ending: a JWT ends with a restore", a_jwt_ends_with_a_restore)
    tap.case("ending: a lagging member changes no lease", a_lagging_member_changes_no_lease)
    tap.case("ending: a renewal needs the keys that the leader knows",
             a_renewal_needs_the_keys_that_the_leader_knows)
    for register_case, committed in ((tap.case, True), (tap.long_case, False)):
        register_case("ending: a delayed request ends with a password whose change is "
                      f"{'committed' if committed else 'in flight'}",
                      a_delayed_request_ends_with_its_password, committed)
    tap.long_case("ending: a delayed request of upstream's follower ends",
                  a_delayed_request_of_upstreams_follower_ends)
    tap.case("ending: a waiting grant outlasts an election", a_waiting_grant_outlasts_an_election)
    for jwt, kind in ((False, "simple tokens"), (True, "JWTs")):
        (tap.long_case if jwt else tap.case)(
            f"ending: a lagging member refuses an old root, {kind}",
            a_lagging_member_refuses_an_old_root, jwt)
        tap.long_case(f"ending: upstream's {kind} work", upstreams_tokens_work, jwt)
    for how in ("restarted", "paused"):
        tap.long_case(f"ending: an expired token stays expired at a member that was {how}",
                      an_expired_token_stays_expired, how)
