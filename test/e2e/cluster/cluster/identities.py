"""An address is not an identity: commands with --cluster, and the tools behind a gRPC proxy."""
import json
import re
import subprocess

from cluster import QUICK_ELECTIONS, Cluster
from corrections import corrects, judge, program
from harness import PATIENCE, Member, Tap, expect, expect_in, until
from ports import free_port

COMMANDS = ("endpoint health", "endpoint status", "endpoint hashkv", "defrag")


def ctl(endpoints: str, *words: str) -> subprocess.CompletedProcess:
    return subprocess.run([program("etcd-ctl"), f"--endpoints={endpoints}", *PATIENCE, *words],
                          capture_output=True, text=True, check=False)


@corrects("`--cluster` takes an address for a member")
def all_advertise_one_address(folder: str) -> None:
    """As with 0.0.0.0, each member's URL leads to the one on this machine."""
    cluster = Cluster(folder, *QUICK_ELECTIONS)
    here, other, lost = cluster.members
    for member in cluster.members:
        member.flags = (f"--advertise-client-urls=http://{here.endpoint}",)
    cluster.start().make_leader(here)
    lost.kill()
    judge(ctl(here.endpoint, "endpoint", "health", "--cluster").returncode, 1, "the exit code")
    for command in COMMANDS:
        done = ctl(f"{here.endpoint},{other.endpoint}", *command.split(), "--cluster")
        visits = [done.stdout.count(m.endpoint) for m in cluster.members]
        expect((done.returncode, visits), (1, [1, 1, 0]), done)
        expect_in("member m3 was not reached", done.stderr)
        expect_in("that address leads to member m1, not to m3", done.stderr)
    lost.start()
    rows = json.loads(ctl(cluster.endpoints, "endpoint", "status", "--cluster", "-w=json").stdout)
    expect(sorted(row["Status"]["header"]["member_id"] for row in rows),
           sorted(m.id for m in cluster.members))


def a_member_is_down(folder: str) -> None:
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    cluster.make_leader(cluster[0])
    cluster[2].kill()
    for command in COMMANDS:
        def visits_the_others(command: str = command) -> subprocess.CompletedProcess | bool:
            done = ctl(cluster[0].endpoint, *command.split(), "--cluster", "--dial-timeout=200ms",
                       "--command-timeout=500ms")
            return done.stdout.count("\n") == 2 and done
        done = until(visits_the_others, f"{command} at two members")
        expect(done.returncode, 1)
        expect_in("member m3 was not reached", done.stderr)


def a_login_gets_no_answer(folder: str) -> None:
    """No client can be set up for the first member, whose advertised port is closed."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--bcrypt-cost=4", size=2)
    cluster[0].flags += (f"--advertise-client-urls=http://127.0.0.1:{free_port()}",)
    cluster.start()

    def defrag() -> subprocess.CompletedProcess | bool:
        done = ctl(cluster[1].endpoint, "defrag", "--cluster", "--user=root:secret",
                   "--dial-timeout=200ms")
        return "Finished" in done.stdout and done
    done = until(defrag, "the other member is defragmented")
    expect(done.returncode, 2, done)
    expect_in("member m1 was not reached", done.stderr)
    expect(re.findall(r"took [\d.]+[nµ]s", done.stderr), [], "the wait is counted")


def two_urls_and_an_added_member(folder: str) -> None:
    """The other URL and the other endpoint are dead, and must not be waited for."""
    m, dead = Member(folder), f"http://127.0.0.1:{free_port()}"
    m.flags = (f"--advertise-client-urls=http://{m.endpoint},http://localhost:{m.port}",)
    m.start()
    expect(ctl(m.endpoint, "endpoint", "health", "--cluster", "--strict-exit").returncode, 0)
    added = json.loads(m.ctl("member", "add", "new", "--learner", f"--peer-urls={dead}", "-w=json"))
    for command in COMMANDS:
        done = ctl(f"{dead},{m.endpoint}", *command.split(), "--cluster")
        expect((done.returncode, done.stdout.count("\n"), done.stderr),
               (0, 1, f"Warning: member {added['member']['ID']:x} has not started\n"))
    expect(ctl(m.endpoint, "endpoint", "health", "--cluster", "--strict-exit").returncode, 2)


class Proxy(Member):
    def command(self) -> list[str]:
        return [self.program, "grpc-proxy", "start", f"--listen-addr={self.endpoint}", *self.flags]


def tools_work_through_a_proxy(folder: str) -> None:
    """It uses the members in turn, and advertises another name than the endpoint has."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    cluster[0].insist("put", "a", "1")
    proxy = Proxy(folder, name="proxy")
    proxy.flags = (f"--endpoints={cluster.endpoints}",
                   f"--advertise-client-url=localhost:{proxy.port}")
    proxy.spawn()
    saved = proxy.ctl("backup", f"{folder}/backups")
    expect_in("1 key", saved)
    expect_in("through a gRPC proxy, not cross-checked", saved)
    both = f"{proxy.endpoint},{cluster.endpoints}"
    for endpoints, ok in ((proxy.endpoint, "alarms"), (both, "hashes")):
        done = ctl(endpoints, "doctor", "--max-sync-latency=1h", "--max-peer-latency=1h")
        expect(done.returncode, 0, done.stdout)
        expect_in(f"proxy at {proxy.endpoint}: is a gRPC proxy", done.stdout)
        expect_in(f"ok       {ok}", done.stdout)
    subprocess.run([program("etcd-utl"), "snapshot", "restore", f"{folder}/backups", "--all",
                    f"--initial-cluster={cluster.initial_cluster()}", f"--output-dir={folder}/out"],
                   check=True, capture_output=True)
    expect_in("is a gRPC proxy", ctl(both, "snapshot", "confirm", f"{folder}/out").stderr)
    expect_in("lists only proxies", ctl(proxy.endpoint, "endpoint", "health", "--cluster").stderr)
    expect(ctl(proxy.endpoint, "endpoint", "health", "--cluster", "--strict-exit").returncode, 2)


def register(tap: Tap) -> None:
    tap.case("identities: all advertise one address", all_advertise_one_address)
    tap.long_case("identities: a member is down", a_member_is_down)
    tap.long_case("identities: a login gets no answer", a_login_gets_no_answer)
    tap.case("identities: two URLs, and an added member", two_urls_and_an_added_member)
    tap.case("identities: tools work through a proxy", tools_work_through_a_proxy)
