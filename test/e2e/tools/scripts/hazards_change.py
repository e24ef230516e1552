"""The rows of hazards.py for the commands that change many keys.

They check that each command gives the plan its facts, and obeys it. The plan's own decisions are
tested in test/unit/plan.
"""
import contextlib
import itertools
import json
import os
import pty
import re
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path

import kinds
from change_job import LIMIT, Job, lines_of
from deliver import expect_durable, traced
from harness import DEADLINE_S, PATIENCE, Member, expect, expect_in
from relay import Relay
from tested import tested

WANTED = {"added": "new", "changed": "new", "same": "old"}
STORED = {"changed": "old", "extra": "old", "same": "old"}
MANY = {f"{n:03}": "new" for n in range(300)}
INCOMPLETE = '{"incomplete":true}\n'


def ends_at(expected, job, *flags, **options):
    """Runs the job, and checks the destination."""
    done = job.run(*flags, **options)
    expect(job.result(), expected, done.stderr)
    return done


def succeeds(job, *flags, **options):
    return ends_at(job.goal(), job, *flags, **options)


def no_hazard(folder, column):
    """For every command that changes something."""
    return succeeds(Job(folder, column, WANTED, STORED))


def dry_run(folder, column):
    """For the commands with that flag."""
    done = ends_at(STORED, Job(folder, column, WANTED, STORED), "--dry-run")
    listed = {"import": "d/added\nd/changed\nd/same\n", "del": "d/extra\n",
              "files": "- extra\n+ added\n! changed\n"}
    expect(done.stdout, listed.get(column, "+ d/added\n! d/changed\n- d/extra\n"))
    expect(list(Path(folder).glob("checkpoint*")), [])
    return done


def too_many_deletions(folder, column):
    """For the commands with --max-deletes."""
    job = Job(folder, column, WANTED, STORED)
    job.words = [word for word in job.words if word != LIMIT]
    return ends_at(STORED, job, "--max-deletes=0")


def filter_drops_a_line(folder, column):
    """For the commands that delete what their input lacks. Nothing marks the pipe as incomplete."""
    job = Job(folder, column, WANTED, STORED)
    text = job.input.read_text()
    done = ends_at(STORED, job, input=text)
    for part in ("1 of 3 key(s) would be deleted", "import a file", "--max-deletes"):
        expect_in(part, done.stderr)
    expect(ends_at(STORED, job, "--dry-run", input=text).returncode, 9)
    expect(ends_at(STORED, job, "/dev/stdin", input=text).returncode, 9)
    expect(ends_at(STORED, job, "--allow-empty", input="").returncode, 9)
    expect(succeeds(job, "--max-deletes=1", input=text).returncode, 0)
    job.fill({"changed": "old"})
    expect(succeeds(job, input=text).returncode, 0, "nothing is to be deleted")
    return done


def key_is_unmapped(folder, column):
    """A mistyped --prefix-map would write the old names. For the commands with that flag."""
    job = Job(folder, column, WANTED, STORED)
    done = ends_at(STORED, job, "--prefix-map=typo/=d/copy/")
    expect_in('key "d/added": no --prefix-map matches it', done.stderr)
    expect(succeeds(job, "--prefix-map=typo/=d/copy/", "--keep-unmapped").stderr, "")
    return done


def directory_is_a_clone(folder, column):
    """It has no list, and the file of a deleted key. For the commands that remove files."""
    job = Job(folder, column, WANTED, STORED)
    (job.directory / ".etcd-export.list").unlink()
    for _ in range(2):
        done = ends_at(STORED, job)
        expect_in('1 file(s) without a key that export has not written there, such as "extra"',
                  done.stderr)
    expect(ends_at({**WANTED, "extra": "old"}, job, "--exclude=extra").stderr, "")
    expect_in(f"Warning: {job.directory} has 1 file(s)", job.run().stderr)
    return done


# --- leases and locks -----------------------------------------------------------------------------

def lease(job, key, value):
    """Gives the key a new lease, and returns that."""
    granted = json.loads(job.member.ctl("lease", "grant", "3600", "-w", "jsonl"))["lease"]
    job.member.ctl("put", key, value, f"--lease={granted}")
    return granted


def own_lock(folder, column):
    """The command runs under a lock in the prefix that it changes."""
    job = Job(folder, column, WANTED, STORED)
    ctl = f"etcd-ctl --endpoints={job.member.endpoint} {' '.join(PATIENCE)}"
    lock = [*ctl.split(), "lock", "d/lock", "--ttl=3600", "--stdin", "--"]
    if job.follows:
        return succeeds(job, under=lock, meanwhile=lambda: job.member.ctl(
            "get", "d/lock/", "--prefix", "--must-exist"))
    return succeeds(job, under=[*lock, "sh", "-c",
                                f'"$@" && {ctl} get "$ETCD_LOCK_KEY" --must-exist', "sh"])


def keep_leased(folder, column):
    """For the commands with that flag that end."""
    job = Job(folder, column, WANTED, STORED)
    leases = {name: lease(job, f"d/{name}", "old") for name in STORED}
    done = ends_at({**STORED, **WANTED}, job, "--keep-leased")
    if column == "once":
        del leases["changed"]  # a copy never has a lease
    expect((job.keys("lease"), done.stdout), (leases, "2\n"))
    return done


def lease_has_ended(folder, column):
    """For the commands that copy leases."""
    job = Job(folder, column, {}, {})
    ended = lease(job, "d/key", "v")
    job.input.write_text(job.member.ctl("export", "d/"))
    flags = [f"--rev={job.revision()}"] * (column == "back")
    job.member.ctl("lease", "revoke", ended)
    done = ends_at({}, job, *flags)
    expect_in("--no-leases", done.stderr)
    return done


def with_two_locks(folder, column):
    """The source has two keys with a lease that the destination does not know, and one without."""
    job = Job(folder, column, {"a": "v", "lock1": "v", "lock2": "v"}, {"a": "v"})
    prefix = "s/" if job.column == "once" else "d/"
    leases = [lease(job, prefix + name, "v") for name in ("lock1", "lock2")]
    job.input.write_text(job.member.ctl("export", "d/"))
    if column == "back":
        job.words.append(f"--rev={job.revision()}")
    for granted in leases if prefix == "d/" else ():
        job.member.ctl("lease", "revoke", granted)
    return job


def lease_is_unknown(folder, column):
    """The dry run of import finds that, and the filter in its error works."""
    job = with_two_locks(folder, column)
    job.fill({})
    done = ends_at({}, job, "--dry-run")
    expect_in('2 key(s) would fail, such as key "d/lock1"', done.stderr)
    expect_in("permanent with --no-leases", done.stderr)
    advised = re.search("`jq -c '(.*)'`", done.stderr)[1]
    kept = subprocess.check_output(["jq", "-c", advised, job.input], text=True)
    expect(ends_at({"a": "v"}, job, input=kept).stderr, "")
    return done


def warns_of_two(done):
    expect((done.stderr.count("Warning"), "are 2 such" in done.stderr), (1, True), done.stderr)
    return done


def locks_become_permanent(folder, column):
    """For the commands whose source has leases."""
    job = with_two_locks(folder, column)
    if column == "sync":  # a key that has a lease on both sides counts once
        lease(job, "d/lock1", "v")
    done = succeeds(job, *["--no-leases"] * (job.column != "once"))
    expect(job.keys("lease"), {})
    return warns_of_two(done)


def locks_arrive_later(folder, column):
    """For the mirror that keeps running. It warns only of the first."""
    job = Job(folder, column, {}, {})

    def take_locks():
        for pairs in ({"a": "v", "b": "v"}, {"c": "v"}, {"d": "v"}):
            job.member.ctl("put", "--jsonl", "--ttl=1h", input=lines_of(pairs, "s/"))
            job.member.ctl("wait", f"d/{max(pairs)}")
    return warns_of_two(job.run(meanwhile=take_locks))


def copy_of_a_lock(folder, column, *permissions, auth=True):
    """The user `app` has a lock in p/, of which the job's input is an export."""
    job = Job(folder, column, {"lock": "v"}, {}, "--bcrypt-cost=4")
    held = lease(job, "p/lock", "v")
    job.input.write_text(job.member.ctl("export", "p/"))
    job.words += ["--prefix-map=p/=d/", "--user=root:secret"]
    for words in ("user add root:secret", "user add app:secret", "user add idle:secret",
                  *(f"role {verb}" for n, permission in enumerate(permissions)
                    for verb in (f"add {n}", f"grant-permission {n} {permission}")),
                  *(f"user grant-role app {n}" for n in range(len(permissions))),
                  *["auth enable"] * auth):
        job.member.ctl(*words.split())
    job.login = ["--user=root:secret"] * auth
    return job, held


def renamed_lease(folder, column):
    """The holder may not write the new name. For the commands with --prefix-map."""
    job, held = copy_of_a_lock(folder, column, "readwrite p/ --prefix", "read d/ --prefix")
    done = ends_at({}, job)
    rehearsal = job.run("--dry-run")
    expect(rehearsal.returncode, 3, rehearsal.stderr)
    expect_in('which user "app"', rehearsal.stderr)
    expect_in('key "p/lock": it has a lease, which user "app"', done.stderr)
    expect_in("--no-leases", done.stderr)
    expect(succeeds(job, "--no-leases").returncode, 0)
    job.member.ctl("lease", "keep-alive", "--once", held, "--user=app:secret")
    return done


def renamed_lease_no_auth(folder, column):
    """As above, with roles that are not in force."""
    return succeeds(copy_of_a_lock(folder, column, "readwrite p/ --prefix", auth=False)[0])


def roles_are_unreadable(folder, column):
    """As above, by a user other than root."""
    job, _ = copy_of_a_lock(folder, column, "readwrite a z")
    done = succeeds(job, "--user=app:secret")
    expect_in("--no-leases", done.stderr)
    if column == "import":  # its dry run needs no server
        job.member.stop()
        rehearsal = job.run("--dry-run", "--dial-timeout=50ms", "--command-timeout=50ms")
        expect((rehearsal.returncode, "cannot read the roles" in rehearsal.stderr), (0, True))
        expect_in("cannot check that the leases exist", rehearsal.stderr)
    return done


# --- the source -----------------------------------------------------------------------------------

def source_is_empty(folder, column):
    """For the commands that delete what the source lacks."""
    job = Job(folder, column, {}, STORED)
    done = ends_at({} if column == "back" else STORED, job)
    if column != "back":
        expect_in("--allow-empty", done.stderr)
    if job.column == "once":
        ends_at({}, job, "--allow-empty")
    return done


def source_lost_its_data(folder, column):
    """For mirrors. A client has written one key since. Neither a checkpoint nor its absence, nor a
    refusal before, lets a run delete without a limit."""
    job = Job(folder, column, WANTED, {})
    job.words[1] = job.member.endpoint
    job.words.remove(LIMIT)
    os.mkdir(f"{folder}/source")
    source = Member(f"{folder}/source").start()
    source.ctl("import", "--batch=1", input=lines_of(WANTED, "s/"))
    succeeds(job, endpoint=source.endpoint)
    saved = job.checkpoint.read_text()
    source.kill()
    shutil.rmtree(source.data)
    source.start().ctl("put", "s/same", "registered")
    job.checkpoint.unlink()
    expect(ends_at(WANTED, job, endpoint=source.endpoint).returncode, 9, "without a checkpoint")
    job.checkpoint.write_text(saved)
    for flag in ("--max-deletes=50%", "--dry-run"):
        expect(ends_at(WANTED, job, flag, endpoint=source.endpoint).returncode, 9, flag)
    source.ctl("import", "--batch=1", input=lines_of(WANTED, "other/"))
    done = ends_at(WANTED, job, endpoint=source.endpoint)
    expect_in("2 of 3 key(s) would be deleted", done.stderr)
    expect(job.checkpoint.read_text(), saved)
    ends_at({"same": "registered"}, job, "--max-deletes=2", endpoint=source.endpoint)
    return done


def with_an_ending(folder, column, ending, *flags):
    """For the commands that read records. A stream applies those before the failure."""
    job = Job(folder, column, WANTED, STORED)
    job.input.write_text(job.input.read_text() + ending)
    return ends_at(STORED if flags or column in ("sync", "atomic") else job.goal(), job, *flags)


def producer_has_failed(folder, column):
    return with_an_ending(folder, column, INCOMPLETE)


def producer_was_killed(folder, column):
    return with_an_ending(folder, column, '{"key":"d/same","value":"ne')


def escaped(job, text):
    job.words = [word for word in job.words if word != "--jsonl"] + ["--escape"]
    job.input.write_text(text)
    return job


def escaped_input_is_cut(folder, column):
    """A failed `get --escape` ends with a backslash. For the commands that read that format."""
    return ends_at(STORED, escaped(Job(folder, column, WANTED, STORED), "d/same\\"))


def cut_at_each_write(job, *words):
    """Yields what a command has printed before each of its writes but the first."""
    command = ["etcd-ctl", f"--endpoints={job.member.endpoint}", *PATIENCE, *words]
    reader, writer = os.pipe2(os.O_DIRECT)  # each read returns one write
    with subprocess.Popen(command, stdout=writer), open(reader, "rb", buffering=0) as pipe:
        os.close(writer)
        writes = list(iter(lambda: pipe.read(1 << 16), b""))
    yield from itertools.accumulate(write.decode() for write in writes[:-1])


def with_each_cut(job, cuts):
    """Each is refused, from a pipe and from a file. Returns the last result."""
    for cut in cuts:
        job.input.write_text(cut)
        for done in (job.run(input=cut), job.run()):
            expect((done.returncode, job.result()), (3, job.stored), f"a cut at {len(cut)} bytes")
    return done


def long_value_is_cut(folder, column):
    """`export --escape` is killed. The value of b ends where a write of PIPE_BUF would. For the
    commands that write that format's values."""
    job = Job(folder, column, {}, {"a": "v" * 5000, "b": "v" * 4094, "c": "v" * 4092})
    return with_each_cut(escaped(job, ""), cut_at_each_write(job, "export", "d/", "--escape"))


def long_key_is_cut(folder, column):
    """For the command that reads keys alone. A cut may leave whole keys, but no part of one."""
    stored = {"a": "v" * 4090, "b" * 5000: "v" * 2040, "c" * 9000: "v"}
    job = Job(folder, column, {}, stored)
    job.words = ["del", "--dry-run"]
    for form, producer in (("--escape", ["export", "d/", "--escape"]), ("--lines", ["ls", "d/"]),
                           ("--lines", ["get", "d/", "--prefix", "--keys-only"])):
        for cut in cut_at_each_write(job, *producer):
            done = job.run(form, input=cut)
            last = cut.rpartition("\n")[2].partition("\t")[0]
            expect(done.returncode == 3 or last[2:] in ("", *stored), True,
                   f"{producer}: a cut at {len(cut)} bytes")
    return job.run("--lines", input="d/" + "c" * 4094)


def env_value_is_cut(folder, column):
    """The same for a format without quotes, whose values may contain "=", and for one whose quotes
    close inside a value. For import, from a pipe."""
    stored = {"A": "v" * 5000, "B": "v=" * 3500, "C": "v" * 4093 + "=", "D": "v=v",
              "E": "v" * 4093 + "'v", "F": "v" * 4093, "G": "v"}
    job = Job(folder, column, {}, stored)
    words = job.words
    for form in ("--env-format=shell", "--env-format=systemd", "--env-format=docker"):
        job.words = [*words, form, "--prefix=d/"]
        for cut in cut_at_each_write(job, "export", "d/", form):
            done = job.run(input=cut)
            expect((done.returncode, job.result()), (3, job.stored), f"a cut at {len(cut)} bytes")
    return done


def file_is_cut_at_a_page(folder, column):
    """As by a kill during a write, or by a full disk. For the commands with --escape."""
    job = escaped(Job(folder, column, {}, {"k": "value"}), "")
    return with_each_cut(job, [("\n" * 4090 + "d/k\tvalue\n")[:4096]])


def whole_value_looks_cut(folder, column):
    """A long last line needs its newline. For the commands that write with --escape."""
    job = escaped(Job(folder, column, {"k": "v" * 2043}, {}), "d/k\t" + "v" * 2043)
    expect(succeeds(job).returncode, 0)
    done = succeeds(job, input="d/k\t" + "w" * 2044)
    expect_in("end it with a newline", done.stderr)
    return done


def whole_env_looks_cut(folder, column):
    """The same for import --env, unless double quotes show the end, or it reads a file that a full
    disk cannot have left."""
    job = Job(folder, column, {"A": "v" * 3000}, {})
    job.words += ["--env", "--prefix=d/"]
    with_each_cut(job, [f"#{' ' * 1092}\nA={'v' * 5000}\n"[:4096]])
    expect(ends_at({}, job, input="A=" + "v" * 3000).returncode, 3)
    expect(succeeds(job, input=f'A="{"v" * 3000}"').returncode, 0)
    job.input.write_text("A=" + "v" * 3000)
    return succeeds(job)


def env_flag_is_missing(folder, column):
    """For import. The error names the flag, and no position to continue at."""
    job = Job(folder, column, {}, STORED)
    job.input.write_text("# settings\nA=1\n")
    done = ends_at(STORED, job, str(job.input))
    expect((done.stderr.count("\n"), "--env" in done.stderr), (1, True), done.stderr)
    return done


def last_newline_is_absent(folder, column):
    """As from printf. For the commands with --escape."""
    job = Job(folder, column, WANTED, STORED)
    pairs = {"extra": ""} if column == "del" else WANTED
    return succeeds(escaped(job, "\n".join(f"d/{name}\t{value}" for name, value in pairs.items())))


def first_key_has_a_bom(folder, column):
    """Its byte order mark is not that of the input. For the commands that need no prefix."""
    job = Job(folder, column, {}, STORED)
    job.member.ctl("put", "\ufeffd/same", "marked")
    text = tested(job.member, "get", "\ufeff", "--prefix", "--escape",
                  f"--keys-only={column == 'del'}")
    done = ends_at(STORED, escaped(job, text))
    expect(done.stdout, "1\n")
    return done


def keys_are_renamed(folder, column):
    """The new names cannot be created. For the commands that write with --if-unchanged."""
    job = Job(folder, column, {}, STORED)
    job.input.write_text(job.member.ctl("export", "d/").replace('"d/', '"d/new-'))
    if column == "sync":
        warnings = job.run("--if-unchanged", "--dry-run").stderr
        expect_in("nothing is deleted", warnings)
        expect_in(f'the input gives "d/new-{min(STORED)}" mod_revision', warnings)
    return ends_at(STORED, job, "--if-unchanged")


def renames_form_a_chain(folder, column):
    """Each key gets the name of the next, and the last one cannot be created. For the commands as
    above."""
    job = chain(folder, column, {"a": "first", "b": "second", "c": "third"}, "abcd")
    shifted = {"a": "first", "b": "first", "c": "second"}
    return keeps_old_values(job.stored if "--sync" in job.words else shifted, job, "--batch=1")


def keeps_old_values(expected, job, *flags, **options):
    """Unless nothing was changed, the error names a revision at which b has its old value."""
    done = ends_at(expected, job, "--if-unchanged", *flags, **options)
    if job.column != "atomic":
        revision = re.search(r"revision (\d+) has the old values", done.stderr)[1]
        expect(job.member.ctl("get", "d/b", "--raw", f"--rev={revision}"), job.stored["b"])
    return done


def chain(folder, column, stored, names):
    """The input gives the keys of `names` the next name each, and lacks the last one."""
    job = Job(folder, column, {}, stored)
    job.input.write_text("".join(job.member.ctl("get", f"d/{old}", "-w", "jsonl")
                                 .replace(f'"d/{old}"', f'"d/{new}"')
                                 for old, new in itertools.pairwise(names)))
    return job


def last_name_is_written(folder, column):
    """As above, but the last line rightly has no revision, and another client takes its name just
    before the first write."""
    job = chain(folder, column, {"a": "first", "b": "second"}, ["a", "b"])
    job.input.write_text(job.input.read_text()
                         + '{"key":"d/added","value":"second","mod_revision":0}\n')
    relay = at_first_write(job, lambda: job.member.ctl("put", "d/added", "theirs"))
    expected = {"a": "first", "b": "second" if column == "atomic" else "first", "added": "theirs"}
    return keeps_old_values(expected, job, endpoint=relay.endpoint)


def key_is_repeated(folder, column):
    """For the commands with --if-unchanged. Those that stream apply its first line, and warn."""
    job = Job(folder, column, {}, {"key": "old"})
    job.input.write_text(job.member.ctl("export", "d/").replace("old", "new") * 3)
    done = ends_at({"key": "new"}, job, "--if-unchanged")
    expect(done.stderr.count("repeats a key"), int("--sync" not in job.words), done.stderr)
    return done


def after_their_deletion(folder, column):
    """The input edits one key, lacks one, and has one that another client has deleted since."""
    job = Job(folder, column, {}, {"edited": "old", "removed": "old", "theirs": "old"})
    job.input.write_text(job.member.ctl("export", "d/edited").replace("old", "new")
                         + job.member.ctl("export", "d/theirs"))
    job.member.ctl("del", "d/theirs")
    return job


def deletion_is_compacted(folder, column):
    """Nothing tells that deletion from a rename any more. For the commands with --sync."""
    job = after_their_deletion(folder, column)
    job.member.ctl("compaction", str(job.revision()))
    return ends_at({"edited": "old" if column == "atomic" else "new", "removed": "old"}, job,
                   "--if-unchanged")


def conflict_is_unreadable(folder, column):
    """As above, but the read of the history fails, which proves nothing."""
    job = after_their_deletion(folder, column)
    read, without_key = b"\x0a\x08d/theirs\x20", b"\x12\x08d/theirs\x20"
    relay = Relay(job.member, lambda data: data.replace(read, without_key))
    return ends_at({"edited": "old", "removed": "old"}, job, "--if-unchanged",
                   endpoint=relay.endpoint)


# --- --skip, which the streaming commands have ----------------------------------------------------

def failure_in_a_file(folder, column):
    job = Job(folder, column, WANTED, STORED)
    good = job.input.read_text()
    job.input.write_text(good.splitlines()[0] + "\nbad\n" + good)
    done = job.run()
    expect_in("continue with --skip 1\n", done.stderr)
    expect(succeeds(job, "--skip=2").stderr, "")
    return done


def failure_in_a_pipe(folder, column):
    job = Job(folder, column, WANTED, STORED)
    done = succeeds(job, input=job.input.read_text() + "bad\n")
    expect(("--skip" in done.stderr, "including all before" in done.stderr), (False, True))
    return done


def skip_in_a_pipe(folder, column):
    job = Job(folder, column, WANTED, STORED)
    return succeeds(job, "--skip=1", input="bad\n" + job.input.read_text())


def skip_over_a_failure(folder, column):
    job = Job(folder, column, WANTED, STORED)
    first = job.input.read_text().splitlines()[0]
    for ending in (INCOMPLETE, first[:-1]):
        job.input.write_text(f"{first}\n{ending}")
        expect(ends_at(STORED, job, "--skip=2").returncode, 3, ending)
    return ends_at(STORED, escaped(job, "d/same\tnew\n\\"), "--skip=2")


def skip_past_the_end(folder, column):
    job = Job(folder, column, WANTED, STORED)
    count = len(job.input.read_text().splitlines())
    expect(ends_at(STORED, job, f"--skip={count}").returncode, 0)
    done = ends_at(STORED, job, f"--skip={count + 1}")
    expect(("the input ends here" in done.stderr, "continue" in done.stderr), (True, False))
    return done


# --- other clients, the server and the network ----------------------------------------------------

def at_first_write(job, act):
    """Returns a relay that calls `act` before the member gets the first change of WANTED."""
    needles = [b"d/extra" if job.column == "del" else b"d/added"]

    def on_request(data):
        if needles and needles[0] in data:
            needles.clear()
            act()
        return data
    return Relay(job.member, on_request)


def extra_key_is_written(folder, column):
    """Another client writes a key after the comparison. For the commands that guard deletions."""
    job = Job(folder, column, WANTED, STORED)
    relay = at_first_write(job, lambda: job.member.ctl("put", "d/extra", "theirs"))
    whole = column in ("atomic", "back")  # one transaction
    return ends_at({**(STORED if whole else WANTED), "extra": "theirs"}, job,
                   endpoint=relay.endpoint)


def equal_key_is_deleted(folder, column):
    """Another client deletes a key that needs no change, after the comparison. For --atomic."""
    job = Job(folder, column, WANTED, STORED)
    relay = at_first_write(job, lambda: job.member.ctl("del", "d/same"))
    return ends_at({"changed": "old", "extra": "old"}, job, endpoint=relay.endpoint)


def many_keys_are_equal(folder, column):
    """A txn cannot compare them all. For --atomic, which succeeds all the same."""
    equal = {str(n): "old" for n in range(200)}
    job = Job(folder, column, {**WANTED, **equal}, {**STORED, **equal})
    return ends_at(job.goal(), job)


def new_name_is_written(folder, column):
    """As keys_are_renamed, but another client takes the name after the comparison."""
    job = Job(folder, column, {"added": "old"}, {"extra": "old"})
    relay = at_first_write(job, lambda: job.member.ctl("put", "d/added", "theirs"))
    return ends_at({"added": "theirs", "extra": "old"}, job, "--if-unchanged",
                   f"--rev={job.revision()}", endpoint=relay.endpoint)


def response_is_lost(folder, column):
    """For the commands that write keys. The write must not be repeated."""
    job = Job(folder, column, WANTED, STORED)
    before = job.revision()

    def on_response(data):
        if job.revision() > before and not cut:
            cut.append(True)
            for client in relay.clients:
                client.shutdown(socket.SHUT_RDWR)
        return data
    cut, relay = [], Relay(job.member, on_response=on_response)
    done = job.run(endpoint=relay.endpoint)
    expect(job.revision(), before + 1, done.stderr)
    expect("may or may not" in done.stderr, job.column != "once", done.stderr)  # upstream's text
    return done


def server_limits_txns(folder, column):
    """For the commands that write keys."""
    job = Job(folder, column, dict(list(MANY.items())[:30]), {f"x{n}": "old" for n in range(30)},
              "--max-txn-ops=8")
    return ends_at(job.stored if column == "atomic" else job.goal(), job)


def dry_run_meets_a_limit(folder, column):
    """It warns of what the real run then fails at. For the dry runs of import."""
    wanted = {str(n): "v" for n in range(129)} if column == "atomic" else {"big": "v" * 1_600_000}
    job = Job(folder, column, wanted, {})
    done = ends_at({}, job, "--dry-run")
    expect_in("--max-txn-ops of 128" if column == "atomic" else '"d/big": a server', done.stderr)
    expect(ends_at({}, job).returncode, 1)
    return done


def link_is_slow(folder, column):
    """Calls that share a slow link would all time out, so only two may start before one ends. For
    the commands that write many values."""
    job = Job(folder, column, {str(n): "v" * 400_000 for n in range(8)}, {})
    unread, sent, started, ended = bytearray(), [0], [], []

    def on_request(data):
        sent[0] += len(data)
        unread.extend(data.removeprefix(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
        while len(unread) >= 9 + (size := int.from_bytes(unread[:3], "big")):
            if unread[3] == 0 and size > 1000 and not ended:  # a DATA frame of a write
                started.append(bytes(unread[5:9]))
            del unread[:9 + size]
        return data

    def on_response(data):
        if sent[0] > 400_000 and job.revision() > before:
            ended.append(True)
        return data
    before = job.revision()
    if job.column == "once":  # the frames are those of one connection
        job.words[1] = Relay(job.member, on_request, on_response).endpoint
    done = succeeds(job, endpoint=None if job.column == "once"
                    else Relay(job.member, on_request, on_response).endpoint)
    expect(len(set(started)) in (1, 2), True, f"calls before the first response: {set(started)}")
    return done


@kinds.timing
def an_import_crosses_8_mbit(folder):
    """With the default timeout."""
    job = Job(folder, "import", {str(n): "v" * 10_000 for n in range(1200)}, {})

    def throttle(data):
        time.sleep(len(data) * 8 / 8e6)
        return data
    done = succeeds(job, "--command-timeout=5s", endpoint=Relay(job.member, throttle).endpoint)
    expect(done.returncode, 0)


# --- the process ----------------------------------------------------------------------------------

def reader_has_left(folder, column):
    """As after `2>&1 | head`, with more output than one write. A command that prints only a count
    may die of that."""
    names = list(MANY)[:100 if column == "atomic" else None]
    job = Job(folder, column, {name + "x" * 240: "new" for name in names}, STORED)
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w") as closed:
        done = succeeds(job, stdout=closed, stderr=closed)
    done.stderr = ""
    return done


def signal_arrives(folder, column):
    """For the commands that write keys. All but upstream's say how far they have come."""
    job = Job(folder, column, WANTED, STORED)
    started, ended = threading.Event(), threading.Event()

    def interrupt():
        started.wait(DEADLINE_S)
        child.terminate()
        ended.wait(DEADLINE_S)
    command = job.command(endpoint=at_first_write(job, interrupt).endpoint)
    with job.input.open() as file, subprocess.Popen(command, stdin=file, stderr=subprocess.PIPE,
                                                    text=True) as child:
        started.set()
        errors = child.communicate(timeout=DEADLINE_S)[1]
    ended.set()
    expect_in({"back": "undoes that", "sync": "run the import again", "dir": "run the import again",
               "atomic": "", "once": ""}.get(column, "from the beginning"), errors)
    return subprocess.CompletedProcess(command, child.returncode, "", errors)


def screen_of(output):
    """Returns the lines that a terminal shows in the end."""
    lines = []
    for line in output.split("\n"):
        shown = ""
        for part in line.split("\r"):
            text, erases, after = part.partition("\033[K")
            shown = text + after if erases else text + shown[len(text):]
        lines.append(shown)
    return lines


def on_a_terminal(folder, column):
    """A long run shows its progress, and leaves only its result. The relay makes the run long by
    holding each response for a while, until progress is shown."""
    others = {f"{name}x": "old" for name in MANY}
    job = Job(folder, column, MANY, others if column in ("del", "back") else {**MANY, "000": "old"})
    output, shown = bytearray(), threading.Event()
    ours, theirs = pty.openpty()

    def read():
        with contextlib.suppress(OSError):
            while data := os.read(ours, 1 << 16):
                output.extend(data)
                if re.search(rb"\d (%|keys)", output):
                    shown.set()

    def on_response(data):
        shown.wait(0.6)
        return data
    reader = threading.Thread(target=read)
    reader.start()
    flags = ["--batch=1"] * (column in ("import", "put", "del"))
    done = succeeds(job, *flags, endpoint=Relay(job.member, on_response=on_response).endpoint,
                    stdout=subprocess.PIPE if column == "back" else theirs, stderr=theirs)
    os.close(theirs)
    reader.join()
    os.close(ours)
    result = [] if column == "back" else ["300" if flags else "1"]
    expect((shown.is_set(), screen_of(output.decode())), (True, [*result, ""]), output)
    done.stderr = ""
    return done


def power_is_lost(folder, column):
    """For the command that writes files: exit 0 means that they are on disk."""
    job = Job(folder, column, WANTED, STORED)
    status, calls = traced(folder, job.command())
    expect_durable(calls, 2)
    return subprocess.CompletedProcess([], status, "", "")


HAZARDS = (no_hazard, dry_run, too_many_deletions, filter_drops_a_line, key_is_unmapped,
           directory_is_a_clone, long_key_is_cut, file_is_cut_at_a_page, own_lock, keep_leased,
           lease_has_ended, lease_is_unknown, locks_become_permanent, locks_arrive_later,
           renamed_lease, renamed_lease_no_auth, roles_are_unreadable, source_is_empty,
           source_lost_its_data, producer_has_failed, producer_was_killed, escaped_input_is_cut,
           long_value_is_cut, env_value_is_cut, whole_value_looks_cut, whole_env_looks_cut,
           env_flag_is_missing, last_newline_is_absent, first_key_has_a_bom, keys_are_renamed,
           renames_form_a_chain, last_name_is_written, key_is_repeated, deletion_is_compacted,
           conflict_is_unreadable, failure_in_a_file, failure_in_a_pipe, skip_in_a_pipe,
           skip_over_a_failure, skip_past_the_end, extra_key_is_written, new_name_is_written,
           equal_key_is_deleted, many_keys_are_equal, response_is_lost, server_limits_txns,
           dry_run_meets_a_limit, link_is_slow, reader_has_left, signal_arrives, on_a_terminal,
           power_is_lost)
