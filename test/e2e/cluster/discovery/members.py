"""Members that are started without --initial-cluster."""
import json
import os

from cluster import READY
from harness import Member, expect, expect_in, until


class Seeker(Member):
    def __init__(self, folder, name, *flags, program=None):
        os.makedirs(os.path.join(folder, name), exist_ok=True)
        super().__init__(os.path.join(folder, name), *flags, name=name, program=program)

    def command(self):
        words = super().command()
        at = words.index("--initial-cluster")
        return words[:at] + words[at + 2:]

    def await_log(self, text):
        until(lambda: text in self.log() or self.child.poll() is not None, f"{self.name}: {text}")
        expect_in(text, self.log())
        return self

    def expect_refusal(self, message):
        status, log = self.fails()
        expect(status, 1, log)
        expect_in(message, log)
        expect(os.path.exists(self.data), False, "nothing on disk may change")


def expect_one_cluster(members):
    """Waits until the spawned members serve, and checks that they share their data and names."""
    def names():
        listed = json.loads(members[0].ctl("member", "list", "-w", "json"))["members"]
        return sorted(m.get("name") for m in listed)

    for member in members:
        member.await_log(READY)
    until(lambda: members[0].ctl("put", "key", "value", check=False).returncode == 0, "a put")
    until(lambda: members[-1].ctl("get", "key", check=False).stdout == "key\nvalue\n", "a get")
    until(lambda: names() == sorted(m.name for m in members), "the members' own names")
