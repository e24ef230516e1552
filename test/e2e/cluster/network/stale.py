"""Stale names: a peer's name leads to another member, whose answer must not count as the peer's."""
import shutil

import resolver
from cluster import READY, upstream
from harness import expect, until
from hosts import await_cluster, members
from resolver import DOMAIN

MISDIRECTED = "another member responds there"
CAMPAIGNS = "is starting a new election"


def resolve(*places):
    """Makes the name of each member lead to the address of the member with that index."""
    resolver.configure(hosts="".join(f"127.0.0.{10 + place} m{i}.{DOMAIN}\n"
                                     for i, place in enumerate(places)))


def pods(folder, count, *flags):
    """Returns members that have one peer port and an address each."""
    cluster = members(folder, [f"m{i}.{DOMAIN}" for i in range(count)])
    urls = [f"http://m{i}.{DOMAIN}:2380" for i in range(count)]
    listed = ",".join(f"m{i}={url}" for i, url in enumerate(urls))
    for i, m in enumerate(cluster):
        m.flags = (f"--initial-cluster={listed}", f"--initial-advertise-peer-urls={urls[i]}",
                   f"--listen-peer-urls=http://127.0.0.{10 + i}:2380", "--unsafe-no-fsync", *flags)
    resolve(*range(count))
    return cluster


def has_logged(m, *texts):
    return any(all(text in line for text in texts) for line in m.log().splitlines())


def wiped_member_asks_itself(folder):
    """Its own list says that it has never run, after which it would vote."""
    wiped, peer = cluster = pods(folder, 2, "--heartbeat-interval=50", "--election-timeout=500")
    await_cluster([m.spawn() for m in cluster])
    for m in cluster:
        m.kill()
    shutil.rmtree(wiped.data)
    resolve(0, 0)
    wiped.spawn()
    until(lambda: "serving peer traffic" in wiped.log(), "a member that runs")
    peer.spawn()
    until(lambda: peer.log().count(CAMPAIGNS) > 3 or "became leader" in peer.log(), "campaigns")
    resolve(0, 1)
    until(lambda: '"verdict":"emptied"' in wiped.log() or READY in wiped.log(), "a verdict")
    expect("became leader" in peer.log(), False, wiped.log())


def founder_is_missing(folder):
    """With --auto-rejoin, a founding needs the answer of every member."""
    cluster = pods(folder, 3, "--auto-rejoin")
    resolve(0, 1, 1)
    first, second, missing = cluster
    second.spawn()
    until(lambda: "auto-rejoin: waiting" in second.log(), "a member that waits")
    first.spawn()
    until(lambda: has_logged(first, "auto-rejoin: waiting", MISDIRECTED) or READY in first.log(),
          "a decision")
    expect(READY in first.log(), False, first.log())
    resolve(0, 1, 2)
    missing.spawn()
    await_cluster(cluster)


def version_and_hash_of_a_missing_member(folder):
    cluster = pods(folder, 3, "--corrupt-check-time=1s", "--bootstrap-with-majority")[:2]
    resolve(0, 1, 1)
    await_cluster([m.spawn() for m in cluster])
    for failure in ("failed to get version", "failed hash kv request"):
        until(lambda f=failure: any(has_logged(m, f, MISDIRECTED) for m in cluster), failure)


def late_founder_beside_upstream(folder):
    """Its members ignore the addressee. They answer queries, also for versions and hashes."""
    *others, late = cluster = pods(folder, 3, "--feature-gates=InitialCorruptCheck=true")
    for m in others:
        m.program = upstream()
    await_cluster([m.spawn() for m in others])
    late.start().stop()
    late.start()
    await_cluster(cluster)
    expect(has_logged(late, "failed to get version") or has_logged(late, MISDIRECTED), False)


def add(tap):
    tap.case("a wiped member does not answer its own query in its peer's name",
             wiped_member_asks_itself)
    tap.case("a waiting founder does not answer for a missing one", founder_is_missing)
    tap.case("a member gives no version or hash for another", version_and_hash_of_a_missing_member)
    tap.long_case("upstream's members answer requests that name them", late_founder_beside_upstream)
