"""Members that do not know the same users and tokens."""
import contextlib
import json
from concurrent.futures import ThreadPoolExecutor

import v2_api
from auth_api import BAD_TOKEN, CHEAP, DENIED, NO_USER, OK, Api
from cluster import Cluster
from corrections import corrects, judge
from harness import expect, until
from jwts import key_flag
from raw import CLUSTER, KV, MAINTENANCE, message
from replicated import UNAVAILABLE, Patient

PADDING = " " * 8000  # makes an entry too large for stall_large_packets()


def calm_cluster(folder, *flags, **options):
    """Returns a cluster that its first member leads, and whose followers seek no election."""
    cluster = Cluster(folder, CHEAP, *flags, env={"ETCD_IO_THREADS": "1"}, proxied=True, **options)
    leader, *followers = cluster.members
    for member in followers:
        member.flags += ("--election-timeout=40000",)
    cluster.start().make_leader(leader)
    return cluster


@contextlib.contextmanager
def with_follower(folder, *flags, **options):
    """Gives the cluster, root's Api at its leader, and a follower that seeks no election."""
    cluster = calm_cluster(folder, *flags, **options)
    with Api(cluster[0]) as api:
        yield cluster, api.enable(), cluster[1]


def started_calls(member):
    return member.metric("grpc_server_started_total")


def stall_large_packets(cluster: Cluster, *directions: tuple) -> None:
    """Holds large entries back in exactly these directions, where reads still pass."""
    cluster.network.limit(directions, len(PADDING) // 2)


def sent_while_it_lags(cluster, follower, change, request):
    """Returns the outcome of `request`, which gets the result of `change`."""
    cluster.network.block([(cluster[0], follower)])
    changed, before = change(), started_calls(follower)
    with ThreadPoolExecutor() as pool:
        outcome = pool.submit(request, changed)
        until(lambda: outcome.done() or started_calls(follower) > before, "the call")
        cluster.heal()
        return outcome.result()


def v2_refuses_the_old_password(folder):
    url = json.dumps({"peerURLs": ["http://127.0.0.1:1"]})
    requests = (lambda c: c.keys("PUT", "/k", value="stolen"),
                lambda c: c.keys("PUT", "/k", value="stolen", prevExist="true"),
                lambda c: c.keys("GET", "/k", quorum="true"),
                lambda c: c.request("PUT", "/v2/members/1", url,
                                    {"Content-Type": "application/json"}))
    with with_follower(folder, "--enable-v2") as (cluster, api, follower):
        password = "root-secret"
        for number, request in enumerate(requests):
            follower.insist(f"--user=root:{password}", "get", "a")
            client = v2_api.Client(follower, f"root:{password}")
            expect(client.keys("PUT", "/k", value="mine").status in (200, 201), True)
            api.token = api.login("root", password)
            password = f"new{number}"
            response = sent_while_it_lags(
                cluster, follower,
                lambda new=password: api.must("UserChangePassword", (1, "root"), (2, new)),
                lambda _, send=request, to=client: send(to))
            expect(response.status, 401, f"request {number}: {response.body}")


def a_former_root_cannot_change_the_cluster(folder):
    with with_follower(folder) as (cluster, api, follower), Api(follower) as bob:
        api.add_user("bob")
        bob.token = api.login("bob")
        update = message((1, cluster[0].id), (2, cluster[0].peer_url))
        for request in ((CLUSTER + "MemberUpdate", update),
                        ("/etcdserverpb.Maintenance/Downgrade", message((1, 1), (2, "3.6")))):
            def outcome(request=request):
                api.must("UserGrantRole", (1, "bob"), (2, "root"))
                until(lambda: bob.range("a").status == OK, "the follower knows the role")
                status = sent_while_it_lags(
                    cluster, follower, lambda: api.must("UserRevokeRole", (1, "bob"), (2, "root")),
                    lambda _: bob.call(*request)).status
                return status[0] != UNAVAILABLE and status
            expect(until(outcome, "a response in time"), DENIED, request[0])


def a_member_without_users_lets_no_stranger_compact(folder):
    cluster = calm_cluster(folder)
    with Api(cluster[0]) as api, Patient(cluster[1]) as patient, Api(cluster[1]) as stranger:
        cluster[0].insist("put", "a", "1")
        for request in ((KV + "Compact", message((1, 2))),
                        (MAINTENANCE + "Alarm", message((1, 2), (2, 1), (3, 1)))):
            def outcome(request=request):
                until(lambda: patient.range("a").status == OK, "the follower has caught up")
                status = sent_while_it_lags(cluster, cluster[1], api.enable,
                                            lambda _: stranger.call(*request)).status
                api.must("AuthDisable")
                api.token = None
                api.must("UserDelete", (1, "root"))
                return status[0] != UNAVAILABLE and status
            expect(until(outcome, "a response in time"), NO_USER, request[0])


def a_fresh_jwt_reads(folder):
    with with_follower(folder, key_flag(folder, "HS256")) as (cluster, api, follower):
        def change():
            api.must("RoleAdd", (1, "any"))
            return api.login("root")
        follower.insist("--user=root:root-secret", "get", "a")
        with Api(follower) as reader:
            answer = sent_while_it_lags(cluster, follower, change,
                                        lambda new: reader.range("a", b"", (7, True), token=new))
        expect(answer.status, OK)


@corrects("A lagging member refuses a new simple token")
def a_fresh_simple_token_reads(folder: str) -> None:
    with with_follower(folder) as (cluster, api, follower), Api(follower) as reader:
        follower.insist("--user=root:root-secret", "get", "a")
        answer = sent_while_it_lags(cluster, follower, lambda: api.login("root"),
                                    lambda new: reader.range("a", b"", (7, True), token=new))
        judge(answer.status == BAD_TOKEN, False, answer.status)
        expect(answer.status, OK)


def a_leader_names_the_token_that_it_has_forgotten(folder):
    cluster = Cluster(folder, CHEAP).start()
    follower, restarted = cluster.followers()
    with Patient(follower) as api:
        api.enable()
        restarted.insist("--user=root:root-secret", "endpoint", "hashkv")
        restarted.stop()
        restarted.start()

        def refused():
            for member in cluster.others(restarted):
                member.ctl("--user=root:root-secret", "move-leader", restarted.name,
                           check=False)
            return api.call(CLUSTER + "MemberPromote", message((1, 1))).status == BAD_TOKEN
        until(refused, "the leader's reason")


def register(tap):
    tap.case("lagging: a leader names the token that it has forgotten",
             a_leader_names_the_token_that_it_has_forgotten)
    tap.case("lagging: v2 refuses the old password", v2_refuses_the_old_password)
    tap.case("lagging: a former root cannot change the cluster",
             a_former_root_cannot_change_the_cluster)
    tap.case("lagging: a member without users lets no stranger compact",
             a_member_without_users_lets_no_stranger_compact)
    tap.long_case("lagging: a fresh simple token reads", a_fresh_simple_token_reads)
    tap.case("lagging: a fresh JWT reads", a_fresh_jwt_reads)
