"""A tool loses power. Until it has ended, the old state or the new one must be usable, and a second
run must complete the work. Once it has ended, all that it has written must be there."""

import contextlib
import glob
import os
import re
import shutil
import signal

from clients import History
from disks import member_on, tool
from emulated import Volume, copy_sparse, formatted
from harness import Member, content_hash, expect
from images import KINDS, check_images
from v2_api import Client, start_34

# LMDB's table of readers, and the times of an archive (doc/formats/backup.md).
UNSYNCED = ("db-lock", ".times")


def copy_file(source, target):
    with open(source, "rb") as original, open(target, "wb") as twin:
        copy_sparse(original.fileno(), twin.fileno())
    shutil.copymode(source, target)


def copy(source, target):
    if os.path.isdir(source):
        shutil.copytree(source, target, copy_function=copy_file)
    else:
        copy_file(source, target)


def tree(folder):
    return {os.path.relpath(f"{base}/{name}", folder): content_hash(f"{base}/{name}")
            for base, _, names in os.walk(folder) for name in names if not name.endswith(UNSYNCED)}


class Scene:
    """A volume, and beside it a running member, its snapshots EARLY and LATE, and STOPPED, which is
    its directory as a kill has left it. DATA and OUT are on the volume."""

    def __init__(self, folder, kind):
        self.folder, self.history = folder, History()
        self.volume = Volume(folder, image=formatted(kind), record=True)
        self.source = Member(folder, name="source").start()
        self.member = member_on(folder, self.volume.path, name="source")
        self.names = {name: f"{folder}/{name.lower()}" for name in ("EARLY", "LATE", "STOPPED")}
        self.names |= {"DATA": self.member.data, "OUT": f"{self.volume.path}/out",
                       "SOURCE": self.source.endpoint, "FOLDER": folder}
        self.history.load(self.source, 60)
        self.run("ctl snapshot save EARLY --endpoints=SOURCE")
        self.history.load(self.source, 60)
        self.source.stop(signal.SIGKILL)
        copy(self.source.data, self.names["STOPPED"])
        self.source.start()
        self.run("ctl snapshot save LATE --endpoints=SOURCE")

    def run(self, command, **options):
        words = re.sub("|".join(self.names), lambda name: self.names[name[0]], command).split()
        return tool(f"etcd-{words[0]}", *words[1:], **options)

    def copy(self, source, target):
        copy(self.names[source], self.names[target])

    @contextlib.contextmanager
    def crashing(self, command, check):
        """The block prepares the volume. Then check(ended) is called with each image mounted."""
        def checked(position):
            if position == end:
                seen = tree(self.volume.path)
                expect([name for name in self.after if seen.get(name) != self.after[name]], [],
                       "files that are missing or differ")
            check(position == end)
        with self.volume:
            yield
            self.volume.remount()
            self.before, start = tree(self.volume.path), self.volume.position()
            self.run(command)
            end, self.after = self.volume.position(), tree(self.volume.path)
        assert self.after != self.before, "the command has changed nothing"
        check_images(self.volume, command, start, end, checked)

    def expect_all_keys(self):
        self.history.check(self.member.start(), 0)
        self.member.stop()

    def expect_old_or_new(self, names):
        seen = tree(self.volume.path)
        expect([name for name in names
                if seen.get(name) not in (self.before.get(name), self.after.get(name))], [],
               "files that are neither old nor new")


def changes_a_directory(folder, kind, command):
    scene = Scene(folder, kind)
    with scene.crashing(f"{command} DATA", lambda _: scene.expect_all_keys()):
        scene.copy("STOPPED", "DATA")
        if "lmdb" in command:
            scene.run("utl migrate --to-storage=bbolt DATA")


def replaces_a_file(folder, kind, command):
    def check(ended):
        scene.expect_old_or_new(["out"])
        if not ended and "compact" not in command:
            scene.run(command)
    scene = Scene(folder, kind)
    with scene.crashing(command, check):
        scene.copy("EARLY", "OUT")


def restores(folder, kind, source):
    def check(ended):
        if not os.path.exists(f"{scene.member.data}/member"):
            scene.run(command)
        scene.expect_all_keys()
    scene = Scene(folder, kind)
    command = f"utl snapshot restore {source} --bump-revision=0 --data-dir=DATA"
    with scene.crashing(command, check):
        pass


def installs(folder, kind):
    """The old member has other keys, so it must not serve once the command has been repeated."""
    def check(ended):
        if not ended:
            scene.run(command, status=None)
        scene.expect_all_keys()
    scene = Scene(folder, kind)
    command = "utl snapshot install FOLDER/all/source --name=source --data-dir=DATA"
    scene.run("utl snapshot restore LATE --bump-revision=0 --all --output-dir=FOLDER/all "
              "--initial-cluster=source=http://127.0.0.1:2380")
    with scene.crashing(command, check):
        scene.member.start().ctl("put", "old", "1")
        scene.member.stop()


def repairs_a_wal(folder, kind):
    def check(ended):
        scene.run("wal verify DATA" if ended else "wal repair DATA")
        scene.expect_all_keys()
    scene = Scene(folder, kind)
    with scene.crashing("wal repair DATA", check):
        scene.copy("STOPPED", "DATA")
        with open(glob.glob(f"{scene.member.data}/member/wal/*.wal")[0], "r+b") as segment:
            while length := int.from_bytes(segment.read(8), "little"):
                segment.seek((length & (1 << 56) - 1) + (length >> 56 & 7), os.SEEK_CUR)
            segment.seek(-8, os.SEEK_CUR)
            segment.write((4000).to_bytes(8, "little"))


def archives(folder, kind, when):
    def check(ended):
        if not ended:
            scene.run(command)
        scene.run("utl snapshot restore EARLY --replay=OUT --bump-revision=0 --data-dir=DATA")
        scene.expect_all_keys()
    scene, command = Scene(folder, kind), "wal archive FOLDER/data OUT"
    with scene.crashing(command, check):
        if when == "again":
            scene.run(command)
            scene.history.load(scene.source, 60)


def backs_up_and_prunes(folder, kind):
    def check(ended):
        scene.run("utl snapshot restore OUT --bump-revision=0 --data-dir=DATA")
        revision = scene.history.check(scene.member.start(), -1)
        assert revision in ([scene.history.revision] if ended else [old, scene.history.revision])
        scene.run(command)
    scene, command = Scene(folder, kind), "ctl backup OUT --keep=1 --endpoints=SOURCE"
    with scene.crashing(command, check):
        scene.run(command)
        old = scene.history.revision
        scene.history.load(scene.source, 20)


def exports_files(folder, kind):
    def check(ended):
        scene.expect_old_or_new(name for name in scene.after if ".etcd-export" not in name)
        scene.run(command)
        expect({name for name in tree(scene.volume.path) if ".etcd-export" not in name},
               {name for name in scene.after if ".etcd-export" not in name})
    scene, command = Scene(folder, kind), "ctl export k/ --dir=OUT --sync --endpoints=SOURCE"
    with scene.crashing(command, check):
        scene.run(command)
        scene.history.load(scene.source, 60)


def records_a_mirrors_checkpoint(folder, kind):
    scene = Scene(folder, kind)
    os.mkdir(f"{folder}/mirror")
    mirror = Member(f"{folder}/mirror").start()
    command = f"ctl make-mirror {mirror.endpoint} --once --checkpoint-file=OUT --endpoints=SOURCE"
    with scene.crashing(command, lambda _: scene.expect_old_or_new(["out"])):
        scene.run(command)
        scene.history.load(scene.source, 20)


def records_a_watchs_revision(folder, kind):
    scene = Scene(folder, kind)
    command = "ctl watch watched --rev=1 --count=1 --resume-file=OUT --endpoints=SOURCE -- true"
    with scene.crashing(command, lambda _: scene.expect_old_or_new(["out"])):
        scene.run("ctl put watched old --endpoints=SOURCE")
        scene.run(command)
        scene.run("ctl put watched new --endpoints=SOURCE")


def imports_v2_keys(folder, kind):
    def check(ended):
        if not ended:
            scene.run("utl import-v2 DATA")
        expect(Client(scene.member.start()).get("/old")["value"], "1")
    scene = Scene(folder, kind)
    os.mkdir(f"{folder}/old")
    old = start_34(f"{folder}/old")
    Client(old).put("/old", "1")
    old.stop()
    scene.member.flags = ("--enable-v2",)
    with scene.crashing("utl import-v2 DATA", check):
        copy(old.data, scene.member.data)


CASES = [(case, kind, *arguments) for case, *arguments in (
    *((changes_a_directory, f"utl {command}") for command in (
        "defrag", "compact --rev=30", "migrate --to-storage=bbolt",
        "migrate --to-storage=bbolt --target-version=3.6", "migrate --to-storage=lmdb")),
    *((replaces_a_file, command) for command in (
        "ctl snapshot save OUT --endpoints=SOURCE", "utl snapshot save OUT --data-dir=STOPPED",
        "utl compact OUT --rev=30", "snap extract --force -o OUT LATE")),
    (restores, "LATE"), (restores, "EARLY --replay=STOPPED"), (installs,), (repairs_a_wal,),
    (archives, "first"), (archives, "again"), (backs_up_and_prunes,), (exports_files,),
    (records_a_mirrors_checkpoint,), (records_a_watchs_revision,), (imports_v2_keys,))
    for kind in KINDS]
