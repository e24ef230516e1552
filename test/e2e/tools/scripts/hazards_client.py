"""The rows of hazards.py that come from logins, settings and the choice of a member."""
import functools
import os
import subprocess
from pathlib import Path

from change_job import Job
from cluster import QUICK_ELECTIONS
from deliver import fill
from harness import Member, expect, expect_in, until
from hazards_change import STORED, WANTED, ends_at, succeeds
from hazards_read import READERS, Following, await_watchers, ctl

PROMPTS = "--user=root"
FUTURE = 'grpc_server_handled_total{grpc_code="OutOfRange"'


def bound(job):
    """Returns the flag with which a pipe may delete the extra key."""
    return ["--max-deletes=1"] * (job.column in ("sync", "atomic"))


def prompt_meets_output(folder, column):
    """For the commands whose output is not upstream's. The password is the first line."""
    if column in READERS:
        m = Member(folder).start()
        fill(m, {"p/A": "1"})
        done = ctl(m.endpoint, *READERS[column], PROMPTS, input="secret\n")
        expect(done.stdout, m.ctl(*READERS[column]))
    else:
        job = Job(folder, column, WANTED, STORED)
        done = succeeds(job, PROMPTS, *bound(job), input="secret\n" + job.input.read_text())
    expect(("Password" in done.stdout, done.stderr), (False, "Password: \n"))
    return done


def prompt_meets_input(folder, column):
    """The first line is a record, in each format. For the commands that read records or keys."""
    job = Job(folder, column if column != "get" else "del", WANTED, STORED)
    job.words = ["get"] if column == "get" else [word for word in job.words if word != "--jsonl"]
    inputs = {} if column == "get" else {"--jsonl": job.input.read_text(),
                                         "--escape": "d/same\tnew\nd/extra\tnew\n",
                                         "--null": "d/same\0new\n\0d/extra\0new\0"}
    if column in ("del", "get"):
        inputs["--lines"] = "d/same\nd/extra\n"
        expect(ends_at(STORED, job, PROMPTS, "--lines", input="secret\nd/none\n").returncode, 0)
    for flag, text in inputs.items():
        done = ends_at(STORED, job, PROMPTS, flag, input=text)
        expect_in("that line is a record", done.stderr)
        expect(done.returncode, 128, flag)
    return done


def password_is_base64(folder, column):
    """It ends with =, and authentication is off. For the commands with --env."""
    job = Job(folder, column, WANTED, STORED)
    text = "c2VjcmV0cw==\n" + "".join(f"{name}={value}\n" for name, value in WANTED.items())
    flags = (PROMPTS, "--env" if column == "import" else "--env-format=docker", "--prefix=d/")
    if "--sync" in job.words:
        refused = ends_at(STORED, job, *flags, input=text)
        expect((refused.returncode, "might be deleted" in refused.stderr), (128, True))
        job.member.ctl("del", "d/extra")
    done = succeeds(job, *flags, input=text)
    expect("c2VjcmV0" in done.stderr, False)
    return done


def password_has_braces(folder, column):
    """That does not make it a record. For the commands that read JSON."""
    job = Job(folder, column, WANTED, STORED)
    return succeeds(job, PROMPTS, *bound(job), input="{secret}\n" + job.input.read_text())


def password_is_rotated(folder, column):
    """For those that follow, and so log in again."""
    os.mkdir(f"{folder}/source")
    source = Member(f"{folder}/source", *QUICK_ELECTIONS, "--bcrypt-cost=4").start()
    f, file = Following(folder, column, source), Path(folder, "password")
    f.command.kill()
    await_watchers(source, 0)
    for words in ("user add root:root", "user add app:old", "user grant-role app root",
                  "auth enable"):
        source.ctl(*words.split())
    source.ctl = functools.partial(source.ctl, "--user=root:root")
    file.write_text("old\n")
    f.start("--user=app", f"--password-file={file}")
    await_watchers(source, 1)
    with f.away():
        file.write_text("new\n")
        source.ctl("user", "passwd", "app", f"--new-password-file={file}")
        source.ctl("put", "p/goal", "new")
    return f.result() if column == "wait" else f.await_source()


def member_lags(folder, column):
    """A later page reaches a member that lacks the revision of the first. Two unrelated members
    with the same keys stand for a lasting lag. For the commands with --consistency."""
    words = READERS.get(column, ["export", "p/", f"--dir={folder}/files"])
    for name in "ab":
        os.mkdir(f"{folder}/{name}")
    current, lagging = members = [Member(f"{folder}/{name}").start() for name in "ab"]
    for member in members:
        fill(member, {f"p/K{n:03}": "v" for n in range(40)})
    current.ctl("put", "other", "")
    wanted, runs = current.ctl(*words), []

    def has_met_the_lag():
        runs.append(ctl(f"{current.endpoint},{lagging.endpoint}", *words, "--consistency=s"))
        expect((runs[-1].returncode, runs[-1].stdout), (0, wanted), runs[-1].stderr)
        return any(line.startswith(FUTURE) and not line.endswith(" 0")
                   for line in lagging.http("/metrics")[2].splitlines())
    until(has_met_the_lag, "a page at the member that lags")
    return runs[-1]


def context_is_blank(folder, column):
    """For all. Even without the refusal, the empty --cacert keeps it from the default endpoint."""
    Path(folder, "blank").write_text("ETCDCTL_ENDPOINTS=\nETCDCTL_HEX=true\n")
    sync = "import --prefix=d/ --sync"
    words = {**{name: " ".join(words) for name, words in READERS.items()},
             "import": "import", "put": "put --jsonl", "del": "del --jsonl", "sync": sync,
             "atomic": f"{sync} --atomic", "dir": f"{sync} --dir=.",
             "back": "rollback --prefix=d/ --rev=1", "once": "make-mirror unix:none --once",
             "mirror": "make-mirror unix:none", "files": "export d/ --dir=files",
             "follow": "export d/ --dir=files --follow", "watch": "watch key",
             "wait": "wait key"}[column]
    done = subprocess.run(["etcd-ctl", "--context=./blank", "--cacert=", *words.split()], input="",
                          cwd=folder, capture_output=True, text=True, check=False)
    expect_in("ETCDCTL_ENDPOINTS is empty in context ./blank", done.stderr)
    return done


HAZARDS = (prompt_meets_output, prompt_meets_input, password_is_base64, password_has_braces,
           password_is_rotated, member_lags, context_is_blank)
