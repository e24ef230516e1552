"""What the cases of this suite share."""

import json
import os
import subprocess

from harness import BIN, Member, expect, expect_in

PATIENT = ("--command-timeout=60s", "--dial-timeout=60s")


def run(program, *arguments, data=b"", **options):
    """Runs one of the five programs; input and output are bytes."""
    if "stdin" not in options:
        options["input"] = data
    command = [os.path.join(BIN, program), *arguments]
    return subprocess.run(command, capture_output=True, timeout=120, check=False, **options)


def ctl(member, *arguments, **options):
    return run("etcd-ctl", "--endpoints", member.endpoint, *PATIENT, *arguments, **options)


def succeeds(done):
    """Returns the standard output of a program that exited with 0."""
    expect(done.returncode, 0, done.stderr)
    return done.stdout


def fails(done, status, *parts):
    """Checks the exit status, and that standard error contains each of `parts`."""
    expect(done.returncode, status, done.stderr)
    for part in parts:
        expect_in(part, done.stderr.decode())


def write(folder, name, content):
    path = os.path.join(folder, name)
    with open(path, "wb") as file:
        file.write(content.encode() if isinstance(content, str) else content)
    return path


class Server(Member):
    """A member that runs in `folder` and gets only the arguments that the case gives it."""

    def __init__(self, folder, program=None):
        super().__init__(folder, program=program)
        self.client = f"http://127.0.0.1:{self.port}"
        self.peer = f"http://127.0.0.1:{self.peer_port}"

    def command(self):
        return ["env", "-C", self.folder, self.program, *self.flags]

    def urls(self):
        """The four URL settings, as lines of YAML."""
        return (
            f"listen-client-urls: {self.client}\nadvertise-client-urls: {self.client}\n"
            f"listen-peer-urls: {self.peer}\ninitial-advertise-peer-urls: {self.peer}\n"
        )

    def with_file(self, text, *flags, encoding="utf-8"):
        """Uses a settings file of `text`, in which URLS stands for the four URL settings."""
        write(self.folder, "etcd.yml", text.replace("URLS\n", self.urls()).encode(encoding))
        self.flags = ("--config-file", "etcd.yml", *flags)
        return self

    def events(self):
        return [json.loads(line) for line in self.log().splitlines() if line.startswith("{")]

    def settings(self):
        """The fields of the log line that lists the settings in effect."""
        return next(e for e in self.events() if e["msg"] == "starting an etcd server")

    def warnings(self):
        return "\n".join(e["msg"] for e in self.events() if e["level"] == "warn")

    def members(self):
        return json.loads(succeeds(ctl(self, "member", "list", "-w", "json")))
