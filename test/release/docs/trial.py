"""doc/trial.md as it is written, beside a cluster of upstream's that is loaded and compacts."""
import json
import os
import re
import subprocess
import threading

from cluster import Cluster, upstream
from harness import BIN, DEADLINE_S, RUNNING, Member, expect, expect_in, tree, until
from manual import Page
from workload import Workload

CHECK, SAVE = "1. Check the settings", "2. Save a snapshot"
COMPARE, SIZES = "3. Replay the WAL, and compare the hashes", "4. Compare the sizes"
UPSTREAMS = "a member of upstream etcd; a start converts its store"
COMPACTION_PAUSE_S = 1
# A call that changes a file, or opens one so that it could.
CHANGES = re.compile(r"O_WRONLY|O_RDWR|O_CREAT|F_(OFD_)?SETLK|^\d+ +(flock|mkdir|unlink|rename|"
                     r"rmdir|f?truncate|f?chmod|[fl]?chown|utime|link|symlink)")


class Reader:
    """Runs the page's blocks beside `member`."""

    def __init__(self, folder, member):
        self.page, self.member, self.folder = Page("trial"), member, f"{folder}/trial"
        os.mkdir(self.folder)
        self.env = {"PATH": f"{BIN}:{os.environ['PATH']}", "PID": str(member.child.pid),
                    "DATA_DIR": member.data, "ETCDCTL_ENDPOINTS": member.endpoint,
                    "ETCDCTL_DIAL_TIMEOUT": f"{DEADLINE_S}s"}
        self.wrap = ()

    def run(self, heading, before=""):
        return subprocess.run([*self.wrap, "bash", "-c", before + self.page.block(heading)],
                              cwd=self.folder, env=self.env, capture_output=True, text=True,
                              timeout=4 * DEADLINE_S, check=False)

    def passes(self, heading):
        done = self.run(heading)
        expect(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def verdict(self, before=""):
        """Returns the first word of the comparison's result, by the page's table."""
        done = self.run(COMPARE, before)
        if "required revision has been compacted" in done.stderr:
            return "repeat"
        word = done.stdout.partition(" ")[0].strip()
        expect(done.returncode, {"same": 0, "differs": 1, "repeat": 2}.get(word),
               done.stdout + done.stderr)
        return word

    def settled(self):
        return until(lambda: (word := self.verdict()) != "repeat" and word, "a verdict")


def compact(member, behind):
    header = json.loads(member.ctl("get", "no-key", "-w", "json"))["header"]
    return member.ctl("compaction", str(header["revision"] - behind), check=False)


class Compactor:
    """Keeps compacting all but the newest revisions, until it is killed."""

    def __init__(self, member):
        self.member, self.count, self.ended = member, 0, threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()
        RUNNING.append(self)

    def run(self):
        while not self.ended.wait(COMPACTION_PAUSE_S):
            self.count += compact(self.member, behind=10).returncode == 0

    def await_next(self):
        goal = self.count + 2  # the first may have begun already
        until(lambda: self.count >= goal, "a compaction")

    def kill(self):
        self.ended.set()
        self.thread.join()
        RUNNING.remove(self)


def before_restore(command):
    """Returns a function for the shell that runs `command` when upstream's hash has been taken."""
    return (f'etcd-utl() {{ if [ $2 = restore ]; then {command}; fi >/dev/null; '
            'command etcd-utl "$@"; }\n')


def write(member, *keys):
    for key in keys:
        member.ctl("put", key, "value")


def started(folder, program):
    """Returns a member and its reader, who has saved a snapshot before the last writes."""
    member = Member(folder, "--snapshot-count=10000", program=program).start()
    reader = Reader(folder, member)
    write(member, "a")
    reader.passes(SAVE)
    write(member, "b", "c", "d")
    return member, reader


def the_page_works(folder, program=None):
    """Without `program`, a member of ours stands in for upstream's."""
    _, reader = started(folder, program)
    with reader.page as page:
        checked = re.sub(r"warning: unrecognized environment.*\n", "", reader.passes(CHECK))
        if not program:
            checked = checked.replace("a member\n", f"{UPSTREAMS}\n")
        page.expect_output(CHECK, checked)
        verdict = until(lambda: reader.run(COMPARE).stdout.replace("repeat\n", ""), "a verdict")
        page.expect_output(COMPARE, verdict)
        page.expect_output(SIZES, reader.passes(SIZES))


def nothing_compared_is_never_the_same(folder):
    """Bash ignores `set -e` in a block to which the reader has chained a command."""
    _, reader = started(folder, None)
    reader.passes(SAVE)
    expect(reader.verdict(), "repeat")
    reader.env["DATA_DIR"] = f"{folder}/none"
    chained = f"{reader.page.block(COMPARE).rstrip()} && echo OK"
    done = subprocess.run(["bash", "-c", chained], cwd=reader.folder, env=reader.env,
                          capture_output=True, text=True, check=False)
    expect((done.returncode, done.stdout), (3, ""), done.stderr)


def a_compaction_means_repeat(folder):
    member, reader = started(folder, upstream())
    for compacted in ("$((revision - 1))", "$((revision + 1))"):
        late = f"etcd-ctl compaction {compacted}; etcd-ctl put h 1; etcd-ctl put h 2"
        expect(reader.verdict(before_restore(late)), "repeat", f"a compaction at {compacted}")
        expect(reader.verdict(), "same")
        write(member, "e", "f")


def a_wrong_write_differs(folder):
    """Two members with one ID get the same writes but one, and the WAL is the wrong one's."""
    wrong = Member(folder, program=upstream())
    wrong.data = f"{folder}/wrong"
    right = Member(folder, program=upstream(), ports=(wrong.port, wrong.peer_port))
    write(wrong.start(), "a")
    reader = Reader(folder, wrong)
    reader.passes(SAVE)
    wrong.ctl("put", "b", "valuf")
    write(wrong, "c", "d")
    expect(reader.settled(), "same")
    wrong.stop()
    write(right.start(), "a", "b", "c", "d")
    expect(reader.settled(), "differs")


def beside_a_loaded_cluster(folder, variable):
    cluster = Cluster(folder, "--snapshot-count=200", programs=[upstream(variable)] * 3).start()
    member, load = cluster.followers()[0], Workload(cluster)
    load.wait_for_progress(writes=200)
    reader, calls, verdicts = Reader(folder, member), f"{folder}/calls", []
    reader.wrap = ("strace", "-fyA", "--seccomp-bpf", "-e", "trace=%file,fcntl,flock", "-o", calls)
    expect_in(UPSTREAMS, reader.passes(CHECK))
    for _ in range(2):
        compactor = Compactor(cluster.leader())
        compactor.await_next()
        reader.passes(SAVE)
        compactor.await_next()
        verdicts.append(reader.verdict())
        compactor.kill()  # or a busy machine might never finish between two compactions
        verdicts.append(reader.settled())
    expect(set(verdicts) - {"repeat"}, {"same"})
    print("# verdicts:", *verdicts, "\n#", reader.passes(SIZES).replace("\n", "; "))
    with open(calls, errors="replace") as lines:
        touched = [line for line in lines if member.data in line]
    expect(any(".wal" in line for line in touched), True, "the WAL was read")
    expect(list(filter(CHANGES.search, touched)), [], "calls that could change the member's files")
    load.kill()
    cluster.expect_equal_hashes()


def the_files_stay_unchanged(folder):
    """The member is paused once it has given its hash, so that it changes nothing itself."""
    member, reader = started(folder, upstream())
    pause = f'kill -STOP $PID; cp -a "$DATA_DIR" {folder}/before'
    expect(reader.verdict(before_restore(pause)), "same")
    reader.passes(CHECK)
    expect(tree(member.data), tree(f"{folder}/before"))


def add(tap):
    tap.case("trial: every block works", the_page_works)
    tap.case("trial: nothing compared is never the same", nothing_compared_is_never_the_same)
    tap.long_case("trial: every block works beside upstream",
                  lambda folder: the_page_works(folder, upstream()))
    tap.long_case("trial: a compaction means repeat", a_compaction_means_repeat)
    tap.long_case("trial: a planted wrong write differs", a_wrong_write_differs)
    tap.long_case("trial: upstream's files stay unchanged", the_files_stay_unchanged)
    for release, variable in (("3.7", "ETCD_PEER"), ("3.6", "ETCD_36")):
        tap.long_case(f"trial: beside a loaded cluster of {release} that compacts",
                      beside_a_loaded_cluster, variable)
