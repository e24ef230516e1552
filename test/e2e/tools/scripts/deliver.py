"""export --dir and --env on bad days, and beside the programs that read their results."""
import ctypes
import glob
import os
import re
import shutil
import signal
import struct
import subprocess
import urllib.request

import foreign
from background import Background
from cluster import QUICK_ELECTIONS, Cluster, last_release, upstream
from disks import needs_root, revision, utl, volume
from harness import DEADLINE_S, Member, Skip, expect, expect_in, until
from ports import free_port
from relay import Relay
from tested import CTL, tested

ACL = "system.posix_acl_access"
NOBODY = 65534


def fill(member, pairs, *flags):
    member.ctl(*flags, "import", "--escape",
               input="".join(f"{key}\t{value}\n" for key, value in pairs.items()))


def files(folder):
    """Returns name -> content of the files that are not hidden, or None while they change."""
    found = {}
    try:
        for path in filter(os.path.isfile, glob.glob(f"{folder}/**", recursive=True)):
            with open(path) as file:
                found[os.path.relpath(path, folder)] = file.read()
    except FileNotFoundError:
        return None
    return found


def export_command(member, *arguments):
    return [CTL, f"--endpoints={member.endpoint}", f"--command-timeout={DEADLINE_S}s", "export",
            *arguments]


def follow(member, *flags):
    """The short timeout only makes it try again."""
    return Background(member.folder, [CTL, f"--endpoints={member.endpoint}", "--command-timeout=1s",
                                      "--dial-timeout=1s", *flags, "export", "p/", "--dir=out",
                                      "--sync", "--follow"])


def await_files(member, expected):
    until(lambda: files(f"{member.folder}/out") == expected, f"the files {expected}")


# --- a failing export -----------------------------------------------------------------------------

def a_cut_export_deletes_nothing(folder, importer):
    m = Member(folder).start()
    fill(m, {f"p/{n}": "v" for n in range(100)})
    ranges = []

    def on_request(data):
        ranges.extend([data] if b"p/" in data else [])
        if len(ranges) == 2:  # the rest, after the first keys
            m.ctl("put", "other", str(len(ranges)))
            m.ctl("compaction", str(revision(m)))
        return data
    for words in (["export", "p/"], ["get", "p/", "--prefix", "-w", "jsonl"]):
        ranges.clear()
        cut = subprocess.run([CTL, f"--endpoints={Relay(m, on_request).endpoint}",
                              f"--command-timeout={DEADLINE_S}s", *words],
                             capture_output=True, text=True, check=False)
        expect((cut.returncode, cut.stdout.count('"key"')), (1, 16 * (words[0] == "get")),
               cut.stderr)
        done = subprocess.run([importer(), f"--endpoints={m.endpoint}", "import", "--sync",
                               f"--command-timeout={DEADLINE_S}s", "--prefix=p/"],
                              input=cut.stdout, capture_output=True, text=True, check=False)
        expect((done.returncode, m.ctl("get", "p/", "--prefix", "--count-only")), (3, "100\n"))


# --- durability -----------------------------------------------------------------------------------

def needs_strace():
    if subprocess.run(["strace", "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("strace may not trace here")


def traced(folder, command, *options):
    """Returns the exit code, and the calls that change, close or sync files as (name, paths)."""
    needs_strace()
    calls = "trace=/^(fsync|fdatasync|syncfs|close|renameat2?|mkdir(at)?|unlinkat)$"
    done = subprocess.run(["strace", "-fyz", "-o", "trace", "-e", calls, *options, *command],
                          cwd=folder, capture_output=True, check=False)
    with open(f"{folder}/trace") as trace:
        found = re.findall(r"^\d+ +(\w+)\((.*)\) += 0", trace.read(), re.M)
    path = r'(?:<([^>]*)>)?(?:(?:, )?"([^"]*)")?'
    return done.returncode, [(name, [os.path.join(folder, *parts).rstrip("/")
                                     for parts in re.findall(path, arguments) if any(parts)])
                             for name, arguments in found]


def expect_durable(calls, renames):
    """Every file is synced before it gets its name, and every changed directory afterwards."""
    closed, synced, changed = set(), set(), set()
    for name, paths in calls:
        if name == "close":
            closed.update(paths)
        elif name == "syncfs":
            synced |= closed
            changed.clear()
        elif name.endswith("sync"):
            synced.add(paths[0])
            changed.discard(paths[0])
        else:
            changed.add(os.path.dirname(paths[-1]))
        if name.startswith("rename"):
            expect_in(paths[0], synced, "renamed before its sync")
            renames -= 1
    expect(({path for path in changed if os.path.isdir(path)}, renames), (set(), 0))


def exit_0_means_durable(folder):
    m = Member(folder).start()
    fill(m, {f"p/{n % 40}/deep/{n}": "v" for n in range(70)})
    status, calls = traced(folder, export_command(m, "p/", "--dir=new/out"))
    expect(status, 0)
    expect_durable(calls, 70)
    tested(m, "export", "p/", f"--dir={folder}/new/out", "--sync")
    m.ctl("del", "p/1/deep/1")
    m.ctl("put", "p/2/deep/2", "changed")
    status, calls = traced(folder, export_command(m, "p/", "--dir=new/out", "--sync"))
    first = next(call for call in calls if call[0] != "close")
    expect((status, first), (0, ("fdatasync", [f"{folder}/new/out/.etcd-export.list"])))
    expect_durable(calls, 1)
    expect("syncfs" in dict(calls), False, "a small change waits for other programs' data")


def many_files_share_a_sync(folder, count, descriptors):
    m = Member(folder).start()
    fill(m, {f"p/{n}/file": "v" for n in range(count)})
    command = ["prlimit", f"--nofile={descriptors}:", *export_command(m, "p/", "--dir=out")]
    for renames, syncs in ((count, ["fsync", "syncfs", "syncfs"]), (0, ["syncfs"])):
        status, calls = traced(folder, command)
        expect((status, [name for name, _ in calls if "sync" in name]), (0, syncs))
        expect_durable(calls, renames)


def room_for_one_more_file_is_enough(folder):
    m = Member(folder).start()
    with volume(folder, "tmpfs", 1) as path:
        for letter in "ab":
            keys = {str(n): letter * 65536 for n in range(15)}
            fill(m, {f"p/{name}": value for name, value in keys.items()})
            tested(m, "export", "p/", f"--dir={path}")
            expect(files(path) == keys, True, "the files are new")
        fill(m, {f"p/more{n}": "c" * 65536 for n in range(3)})
        expect_in("no space", tested(m, "export", "p/", f"--dir={path}", check=False).stderr)
        expect(glob.glob(f"{path}/.*"), [], "temporary files")


def a_killed_sync_is_finished_by_the_next(folder):
    m = Member(folder).start()
    fill(m, {"p/a": "1", "p/sub/b": "1", "p/sub/c": "1"})
    command = export_command(m, "p/", "--dir=out", "--sync", "--", "touch", "ran")
    status, _ = traced(folder, command, "-e", "inject=/^renameat:signal=KILL:when=4")
    expect((status, files(f"{folder}/out")), (-signal.SIGKILL, {"a": "1", "sub/b": "1"}))
    m.ctl("del", "p/sub/", "--prefix")
    subprocess.run(command, cwd=folder, capture_output=True, check=True)
    expect(sorted(os.listdir(f"{folder}/out")), [".etcd-export.list", "a"])
    expect(os.path.exists(f"{folder}/ran"), True, "the command has run")


def files_survive_a_power_loss(folder):
    """A copy of a mounted image has only what has reached the device."""
    m = Member(folder).start()
    keys = {f"{n % 3}/{n}": f"value {n}" for n in range(2500)}
    fill(m, {f"p/{name}": value for name, value in keys.items()})
    with volume(folder, "ext4", 32) as path:
        tested(m, "export", "p/", f"--dir={path}/out")
        shutil.copy(f"{path}.image", f"{folder}/after.image")
    subprocess.run(["mount", "-o", "loop", f"{folder}/after.image", path], check=True)
    try:
        expect(files(f"{path}/out"), keys)
        expect(glob.glob(f"{path}/out/*/.*"), [], "temporary files")
    finally:
        subprocess.run(["umount", path], check=True)


# --- permissions ----------------------------------------------------------------------------------

def acl_for(user):
    """Returns user::rw-, user:USER:r--, group::---, mask::r--, other::--- as Linux stores it."""
    entries = ((1, 6, -1), (2, 4, user), (4, 0, -1), (16, 4, -1), (32, 0, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def access_to(path):
    status = os.stat(path)
    return (status.st_uid, status.st_gid, status.st_mode,
            {name: os.getxattr(path, name) for name in os.listxattr(path)})


def a_replaced_file_keeps_its_access(folder):
    m, out = Member(folder).start(), f"{folder}/out"
    fill(m, {"p/acl": "old", "p/plain": "old"})
    tested(m, "export", "p/", f"--dir={out}")
    try:
        os.setxattr(f"{out}/acl", "user.note", b"kept")
        os.setxattr(f"{out}/acl", ACL, acl_for(1234))
    except OSError as error:
        raise Skip("the file system has no ACLs") from error
    os.setxattr(out, "system.posix_acl_default", acl_for(4321))
    if os.geteuid() == 0:
        os.chown(f"{out}/acl", NOBODY, NOBODY)
    before = [access_to(f"{out}/{name}") for name in ("acl", "plain")]
    fill(m, {"p/acl": "new", "p/plain": "new"})
    tested(m, "export", "p/", f"--dir={out}")
    expect(files(out), {"acl": "new", "plain": "new"})
    expect([access_to(f"{out}/{name}") for name in ("acl", "plain")], before)


def a_lost_owner_is_reported(folder):
    needs_root()
    m, out = Member(folder).start(), f"{folder}/out"
    m.ctl("put", "p/a", "old")
    tested(m, "export", "p/", f"--dir={out}")
    m.ctl("put", "p/a", "new")
    for path, mode in ((folder, 0o755), (out, 0o777), (f"{out}/a", 0o660)):
        os.chmod(path, mode)
    done = subprocess.run([shutil.copy(CTL, folder), *export_command(m, "p/", f"--dir={out}")[1:]],
                          user=NOBODY, group=NOBODY, extra_groups=[],
                          capture_output=True, text=True, check=True)
    expect_in("cannot keep the owner and group of", done.stderr)
    expect((files(out), os.stat(f"{out}/a").st_mode & 0o777), ({"a": "new"}, 0o600))


# --- following ------------------------------------------------------------------------------------

def follows_through_outages(folder, server):
    """Each restart forgets the tokens. The user may only read the prefix."""
    m = Member(folder, "--bcrypt-cost=4", *QUICK_ELECTIONS, program=server()).start()
    fill(m, {"p/a": "1", "p/b": "1"})
    for words in ("user add root:root", "user add reader:secret", "role add r",
                  "role grant-permission r read p/ --prefix", "user grant-role reader r",
                  "auth enable"):
        m.ctl(*words.split())
    m.kill()
    follower = follow(m, "--user=reader:secret")
    follower.wait_for("the files are not updated")
    m.start()
    await_files(m, {"a": "1", "b": "1"})
    os.killpg(follower.child.pid, signal.SIGSTOP)
    m.kill()
    m.start()
    for words in ("del p/a", "put p/c 1", "put p/c 2", "compaction 5"):
        m.ctl("--user=root:root", *words.split())
    os.killpg(follower.child.pid, signal.SIGCONT)
    await_files(m, {"b": "1", "c": "2"})
    fill(m, {"p/b": "3"}, "--user=root:root")
    await_files(m, {"b": "3", "c": "2"})


def follows_a_restored_cluster(folder, later_writes):
    m = Member(folder, *QUICK_ELECTIONS).start()
    m.ctl("put", "p/a", "saved")
    m.ctl("snapshot", "save", f"{folder}/backup.db")
    follower = follow(m)
    for name in "abc":
        m.ctl("put", f"p/{name}", "lost")
    await_files(m, dict.fromkeys("abc", "lost"))
    os.killpg(follower.child.pid, signal.SIGSTOP)
    m.kill()
    shutil.rmtree(m.data)
    peer = f"http://127.0.0.1:{m.peer_port}"
    utl("snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db", f"--data-dir={m.data}",
        f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}")
    m.start()
    for n in range(later_writes):
        m.ctl("put", "other", str(n))
    os.killpg(follower.child.pid, signal.SIGCONT)
    await_files(m, {"a": "saved"})
    m.ctl("put", "p/d", "new")
    await_files(m, {"a": "saved", "d": "new"})


NGINX_CONF = """daemon off; pid nginx.pid; error_log stderr; events {}
http {
    access_log off; client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp;
    uwsgi_temp_path temp; scgi_temp_path temp;
    server { listen 127.0.0.1:%d; include conf.d/*.conf; location / { return 200 none; } }
}
"""


def nginx_follows_through_a_failover(folder, server):
    root, port = foreign.unpacked("nginx"), free_port()
    with open(f"{folder}/nginx.conf", "w") as file:
        file.write(NGINX_CONF % port)
    nginx = [f"{root}/usr/sbin/nginx", "-e", "stderr", "-p", folder, "-c", "nginx.conf"]
    web = Background(folder, nginx, foreign.environment(root))
    cluster = Cluster(folder, programs=[server()] * 3).start()

    def page(name):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/{name}", timeout=5) as response:
                return response.read().decode()
        except OSError:
            return None

    def publish(name, text):
        cluster.leader().insist("put", f"/nginx/{name}.conf",
                                f"location /{name} {{ return 200 {text}; }}")

    def await_page(name, text):
        until(lambda: page(name) == text, f"/{name} is {text}", pause_s=0.1)

    await_page("a", "none")
    publish("a", "first")
    follower = Background(folder, cluster.ctl_command(
        "export", "/nginx/", "--dir=conf.d", "--sync", "--follow", "--", *nginx, "-s", "reload"),
        foreign.environment(root))
    await_page("a", "first")
    # The leader is killed until the member with the follower's watch has been among the victims.
    for turn, member in enumerate(cluster.members):
        cluster.make_leader(member)
        member.kill()
        expect(page("a"), "first", "during the election")
        publish("b", f"turn{turn}")
        await_page("b", f"turn{turn}")
        cluster.start()
    publish("a", "broken }")
    follower.wait_for("the command will run again")
    expect(page("a"), "first", "after a configuration that nginx refuses")
    cluster.leader().insist("del", "/nginx/a.conf")
    await_page("a", "none")
    expect((page("b"), follower.child.poll(), web.child.poll()), ("turn2", None, None))


# --- variables ------------------------------------------------------------------------------------

def read_as_systemd(path):
    """Calls what systemd calls for EnvironmentFile=."""
    libraries = glob.glob("/usr/lib*/**/systemd/libsystemd-shared-*.so") + glob.glob(
        "/usr/lib*/systemd/libsystemd-shared-*.so")
    library, found = ctypes.CDLL(libraries[0]), ctypes.POINTER(ctypes.c_char_p)()
    if library.load_env_file(None, path.encode(), ctypes.byref(found)) < 0:
        return None
    variables = []
    while found[len(variables)] is not None:
        variables.append(found[len(variables)])
    return dict(each.split(b"=", 1) for each in variables if library.env_assignment_is_valid(each))


def systemd_reads_back_every_value(folder):
    m, path = Member(folder).start(), f"{folder}/variables"
    marks = [chr(code) for code in range(1, 128)] + ["\\\n", "\r\n", "é\U0001f600\ufffd", "${A}%n"]
    values = {f"V{n}_{i}".encode(): form.format(mark).encode() for n, mark in enumerate(marks)
              for i, form in enumerate(("{0}", "a{0}b", "\\{0}", "{0}{0}\n#"))} | {b"EMPTY": b""}
    subprocess.run([*export_command(m)[:-1], "import", "--null"], capture_output=True, check=True,
                   input=b"".join(b"p/%s\0%s\0" % pair for pair in values.items()))
    with open(path, "wb") as file:
        subprocess.run(export_command(m, "p/", "--env-format=systemd"), stdout=file, check=True)
    expect(read_as_systemd(path), values)
    for value in (b"\xff", b"\xed\xa0\x80", *(mark.encode() for mark in "\ufdd0\uffff\ufeff"),
                  b"x" * 131070):
        subprocess.run([*export_command(m)[:-1], "put", "bad/A"], input=value, check=True,
                       capture_output=True)
        done = subprocess.run(export_command(m, "bad/", "--env-format=systemd"),
                              capture_output=True, check=False)
        expect((done.returncode, done.stdout), (1, b"false the export is incomplete\n"),
               repr(value[:9]))


def ours():
    return None


def add(tap):
    tap.case("deliver: an export that is cut short deletes nothing", a_cut_export_deletes_nothing,
             lambda: CTL)
    tap.long_case("deliver: the last release rejects an export that is cut short",
                  a_cut_export_deletes_nothing,
                  lambda: f"{os.path.dirname(last_release())}/etcd-ctl")
    tap.case("deliver: exit 0 of export --dir means durable", exit_0_means_durable)
    tap.case("deliver: many files share a sync", many_files_share_a_sync, 300, 1024)
    tap.case("deliver: a few descriptors are enough", many_files_share_a_sync, 40, 32)
    tap.long_case("deliver: room for one more file is enough", room_for_one_more_file_is_enough)
    tap.case("deliver: a killed sync is finished by the next",
             a_killed_sync_is_finished_by_the_next)
    tap.long_case("deliver: the files survive a power loss on ext4", files_survive_a_power_loss)
    tap.case("deliver: a replaced file keeps owner, ACL and attributes",
             a_replaced_file_keeps_its_access)
    tap.long_case("deliver: an owner that cannot be kept is reported", a_lost_owner_is_reported)
    tap.case("deliver: --follow outlasts outages, tokens and compactions", follows_through_outages,
             ours)
    tap.long_case("deliver: --follow outlasts them with upstream", follows_through_outages,
                  upstream)
    tap.case("deliver: --follow notices a restore to a lower revision",
             follows_a_restored_cluster, 0)
    tap.case("deliver: --follow notices a restored cluster that has passed its old revision",
             follows_a_restored_cluster, 5)
    tap.case("deliver: systemd reads back every value", systemd_reads_back_every_value)
    for name, server in (("our cluster", ours), ("upstream's cluster", upstream)):
        tap.long_case(f"deliver: nginx follows {name} through a failover",
                      nginx_follows_through_a_failover, server)
