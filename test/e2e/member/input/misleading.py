"""Commands with which upstream's programs mislead. These cases use only what upstream has too."""

import shutil
import ssl
import subprocess
import urllib.request
from pathlib import Path

from background import Background
from cluster import QUICK_ELECTIONS, READY, Cluster
from corrections import corrects, judge, program
from harness import DEADLINE_S, PATIENCE, Member, Tap, expect, expect_in, until
from invocations import succeeds


def tool(name: str, *words: str) -> subprocess.CompletedProcess:
    return subprocess.run([program(name), *words], capture_output=True, timeout=2 * DEADLINE_S,
                          check=False)


def ctl(member: Member, *words: str) -> subprocess.CompletedProcess:
    return tool("etcd-ctl", f"--endpoints={member.endpoint}", *PATIENCE, *words)


def beside(member: Member, *words: str) -> Background:
    command = [program("etcd-ctl"), f"--endpoints={member.endpoint}", *words]
    return Background(member.folder, command)


def await_end_or(text: str, command: Background) -> str:
    until(lambda: command.child.poll() is not None or text in command.output(), text)
    return command.output()


def saved(member: Member) -> Path:
    member.ctl("put", "k", "saved")
    member.ctl("snapshot", "save", path := f"{member.folder}/backup.db")
    return Path(path)


@corrects("`put k two words`")
def put_stores_no_part_of_a_value(folder: str) -> None:
    m = Member(folder).start()
    done = ctl(m, "put", "k", "two", "words")
    judge((done.returncode, m.ctl("get", "k")), (128, ""))


@corrects("With `-w table`")
def a_put_that_is_stored_succeeds(folder: str) -> None:
    m = Member(folder).start()
    done = ctl(m, "put", "k", "v", "-w", "table")
    expect(m.ctl("get", "k"), "k\nv\n")
    judge(done.returncode, 0, done.stderr)


@corrects("`lease keep-alive`")
def a_stall_expires_no_lease(folder: str) -> None:
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    lease = cluster[0].insist("lease", "grant", "3600").split()[1]
    leader = cluster.leader()
    leader.pause()
    keeper = beside(*cluster.others(leader), "lease", "keep-alive", lease)
    output = await_end_or("trying again", keeper)
    judge("expired or revoked" in output, False, output)
    leader.resume()
    keeper.wait_for("keepalived with TTL(3600)")


@corrects("`ETCD_WATCH_REVISION`")
def a_command_gets_the_revision_of_its_event(folder: str) -> None:
    m = Member(folder).start()
    for value in ("first", "last"):
        m.ctl("put", "k", value)
    watch = beside(m, *PATIENCE, "watch", "k", "--rev=1", "--", "sh", "-c",
                   "echo $ETCD_WATCH_VALUE at $ETCD_WATCH_REVISION")
    lines = watch.wait_for('"last" at').splitlines()
    judge(next(line for line in lines if " at " in line), '"first" at 2')


@corrects("`snapshot status`")
def status_checks_the_hash(folder: str) -> None:
    backup = saved(Member(folder).start())
    succeeds(tool("etcd-utl", "snapshot", "status", str(backup)))
    backup.write_bytes(backup.read_bytes()[:-32] + bytes(32))
    judge(tool("etcd-utl", "snapshot", "status", str(backup)).returncode, 1)


@corrects("A restore of `member/snap/db`")
def a_restored_store_has_the_writes_of_its_wal(folder: str) -> None:
    m = Member(folder).start()
    m.stop()
    store = Path(m.data, "member/snap/db")
    before_the_crash = store.read_bytes()
    m.start().ctl("put", "k", "acknowledged")
    m.kill()
    store.write_bytes(before_the_crash)
    m.data = f"{folder}/restored"
    succeeds(tool("etcd-utl", "snapshot", "restore", str(store), "--skip-hash-check",
                  f"--data-dir={m.data}"))
    judge(m.start().ctl("get", "k"), "k\nacknowledged\n")


@corrects("After a restore with default flags")
def a_resumed_watch_notices_a_restore(folder: str) -> None:
    """The watcher had seen revision 4, which the restored member reaches again."""
    m = Member(folder).start()
    backup, peer = saved(m), f"http://127.0.0.1:{m.peer_port}"
    m.kill()
    shutil.rmtree(m.data)
    succeeds(tool("etcd-utl", "snapshot", "restore", str(backup), f"--data-dir={m.data}",
                  f"--initial-cluster={m.name}={peer}", f"--initial-advertise-peer-urls={peer}"))
    m.start()
    for value in ("missed", "missed", "later"):
        m.ctl("put", "k", value)
    output = await_end_or("later", beside(m, *PATIENCE, "watch", "k", "--rev=5"))
    judge("later" in output, False, output)
    expect_in("required revision has been compacted", output)


@corrects("With `--auto-tls`")
def auto_tls_admits_no_stranger(folder: str) -> None:
    m = Member(folder)
    url = f"https://{m.endpoint}"
    m.flags = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--auto-tls",
               "--client-cert-auth")
    m.spawn()
    until(lambda: m.child.poll() is not None or READY in m.log(), "the start's outcome")
    if m.child.poll() is None:
        anonymous = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        anonymous.load_verify_locations(f"{m.data}/fixtures/client/cert.pem")
        with urllib.request.urlopen(f"{url}/v3/kv/put", b'{"key": "aw=="}', DEADLINE_S,
                                    context=anonymous) as response:
            judge(response.read(), b"", "the response to a put without a certificate")
    expect_in("--auto-tls verifies no certificate", m.log())


def register(tap: Tap) -> None:
    for case in (put_stores_no_part_of_a_value, a_put_that_is_stored_succeeds,
                 a_stall_expires_no_lease, a_command_gets_the_revision_of_its_event,
                 status_checks_the_hash, a_resumed_watch_notices_a_restore,
                 a_restored_store_has_the_writes_of_its_wal, auto_tls_admits_no_stranger):
        tap.long_case("misleading: " + case.__name__.replace("_", " "), case)
