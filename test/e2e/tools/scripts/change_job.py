"""One job for every command that changes many keys: to turn what is stored into what is wanted."""
import json
import subprocess
from pathlib import Path

from harness import DEADLINE_S, PATIENCE, Member, until

# The commands that keep running begin as these do.
BEGINS_AS = {"mirror": "once", "follow": "files"}
LIMIT = "--max-deletes=100%"  # of a mirror


def lines_of(pairs, prefix="d/"):
    return "".join(json.dumps({"key": prefix + name, "value": value}) + "\n"
                   for name, value in pairs.items())


class Job:
    """The destination is the prefix d/, or for `files` a directory. Both sides map names to values.

    `column` is one of hazards.COLUMNS. A command that reads standard input gets the file `input`.
    One that keeps running gets SIGTERM after its first copy.
    """

    def __init__(self, folder, column, wanted, stored, *server_flags):
        self.follows, column = column in BEGINS_AS, BEGINS_AS.get(column, column)
        self.column, self.wanted, self.stored = column, wanted, stored
        self.checkpoint = Path(folder, "checkpoint")
        self.member = Member(folder, *server_flags).start()
        self.login = []  # flags for reading the result
        self.input, self.directory = Path(folder, "input"), Path(folder, "files")
        self.directory.mkdir()
        self.input.write_text(lines_of({name: "" for name in stored if name not in wanted}
                                       if column == "del" else wanted))
        self.words = self.prepare()
        self.fill(wanted if column == "files" else stored)

    def fill(self, pairs, prefix="d/"):
        """Returns the revision."""
        self.member.ctl("del", prefix, "--prefix")
        self.member.ctl("import", input=lines_of(pairs, prefix))
        return self.revision()

    def revision(self):
        return json.loads(self.member.ctl("get", "none", "-w", "json"))["header"]["revision"]

    def prepare(self):
        """Makes the source, and returns the command."""
        sync = ["import", "--prefix=d/", "--sync"]
        if self.column == "back":
            return ["rollback", "--prefix=d/", f"--rev={self.fill(self.wanted)}"]
        if self.column == "once":
            self.fill(self.wanted, "s/")
            return ["make-mirror", "ENDPOINT", "--prefix=s/", "--dest-prefix=d/",
                    "--delete-extra", f"--checkpoint-file={self.checkpoint}",
                    LIMIT, f"--once={not self.follows}"]
        if self.column == "files":
            words = ["export", "d/", f"--dir={self.directory}", "--sync"]
            self.fill(self.stored)
            self.member.ctl(*words)
            return [*words, f"--follow={self.follows}"]
        if self.column == "dir":
            for name, value in self.wanted.items():
                (self.directory / name).write_text(value)
            return [*sync, f"--dir={self.directory}"]
        return {"import": ["import"], "put": ["put", "--jsonl"], "del": ["del", "--jsonl"],
                "sync": sync, "atomic": [*sync, "--atomic"]}[self.column]

    def command(self, *flags, endpoint=None):
        endpoint = endpoint or self.member.endpoint
        return ["etcd-ctl", f"--endpoints={endpoint}", *PATIENCE,
                *(endpoint if word == "ENDPOINT" else word for word in self.words), *flags]

    def run(self, *flags, endpoint=None, under=(), **options):
        """With the option `input`, standard input is a pipe."""
        if self.follows:
            return self.follow([*under, *self.command(*flags, endpoint=endpoint)], **options)
        with self.input.open() as file:
            streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE,
                       **({} if "input" in options else {"stdin": file})}
            return subprocess.run([*under, *self.command(*flags, endpoint=endpoint)], text=True,
                                  timeout=2 * DEADLINE_S, check=False, **{**streams, **options})

    def follow(self, command, meanwhile=lambda: None):
        out, err = self.input.with_name("out"), self.input.with_name("err")

        def has_copied():
            if self.column == "files":
                return out.read_text() or "Warning" in err.read_text()
            text = self.checkpoint.exists() and self.checkpoint.read_text()
            saved = json.loads(text) if text and text != before else {"copying": True}
            return not saved["copying"]
        before = self.checkpoint.exists() and self.checkpoint.read_text()
        with out.open("w") as stdout, err.open("w") as stderr, subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr) as child:
            try:
                until(lambda: child.poll() is not None or has_copied(), "the first copy")
                meanwhile()
            finally:
                child.terminate()
        return subprocess.CompletedProcess(command, child.returncode, out.read_text(),
                                           err.read_text())

    def keys(self, field="value"):
        pairs = map(json.loads, self.member.ctl("export", "d/", *self.login).splitlines())
        return {pair["key"][2:]: pair[field] for pair in pairs if field in pair}

    def result(self):
        if self.column != "files":
            return self.keys()
        return {path.name: path.read_text() for path in self.directory.iterdir()
                if path.is_file() and not path.name.startswith(".")}

    def goal(self):
        """Returns the result of a run that meets no hazard."""
        if self.column == "del":
            return {name: value for name, value in self.stored.items() if name in self.wanted}
        return {**self.stored, **self.wanted} if self.column in ("import", "put") else self.wanted
