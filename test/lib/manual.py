"""The operator's pages, and their blocks of commands."""
import re

from builds import read
from harness import ROOT, expect

BLOCK = re.compile(r"(<!-- server -->\n)?```sh\n(.*?)```\n(?:```text\n(.*?)```\n)?", re.S)
EXAMPLE = "Three members with TLS"  # the heading of the example cluster
RESTORE = "Restoring a cluster"
PAGES = ("running", "kubernetes", "kubeadm", "security", "backup", "recovery", "monitoring",
         "troubleshooting", "upgrading", "concepts", "sizing", "trial",
         *(f"reference/{name}" for name in ("access", "backups", "commands", "failures", "limits",
                                            "messages", "offline-tools", "older-releases",
                                            "resources", "settings")))

def text_of(name):
    return read(f"{ROOT}/doc/{name}.md")

def matches(expected, seen):
    return re.fullmatch(".*".join(map(re.escape, expected.split("..."))), seen, re.S) is not None

def unattended_settings():
    return re.search(r"## Unattended operation\n.*?```ini\n(.*?)```", text_of("running"), re.S)[1]

def checked(block):
    """A failure inside a chain of && does not end a script."""
    return f"{{\n{block}}} || exit 1\n"

class Page:
    """Hands out the blocks of a page by their heading. As a context, it requires that all were."""

    def __init__(self, name):
        self.name, self.blocks, self.taken = name, {}, set()
        heading = None
        for piece in re.finditer(rf"^#+ (?P<heading>[^\n]*)|{BLOCK.pattern}|```.*?```",
                                 text_of(name), re.M | re.S):
            heading = piece["heading"] or heading
            if piece[3]:
                self.blocks.setdefault(heading, []).append(piece)

    def block(self, heading, number=0):
        """Returns the commands of a block."""
        self.taken.add((heading, number))
        return self.blocks[heading][number][3]

    def steps(self, heading, count=None):
        """Returns the commands of the first `count` blocks, or of all, for one terminal."""
        return "".join(checked(self.block(heading, number))
                       for number in range(count or len(self.blocks[heading])))

    def section(self, heading):
        """Returns all blocks under a heading, in the form that examples.run_blocks() takes."""
        self.taken |= {(heading, number) for number in range(len(self.blocks[heading]))}
        return "\n".join(piece[0] for piece in self.blocks[heading])

    def expect_output(self, heading, seen):
        expected = self.blocks[heading][0][4]
        expect(matches(expected, seen), True, f"{expected}is not\n{seen}")

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        left = [f"{heading} ({number + 1})" for heading, blocks in self.blocks.items()
                for number in range(len(blocks)) if (heading, number) not in self.taken]
        if kind is None:
            expect(left, [], f"blocks of doc/{self.name}.md that no case in test/release runs")

def restore_steps(backs_up=True):
    """Returns a cluster's restore for one terminal: the reference's script does steps 2 to 4."""
    page = Page("backup")
    prepare, *_, confirm, back_up = (checked(page.block(RESTORE, number)) for number in range(6))
    # A subshell ignores its `set -e` before ||.
    install = Page("reference/backups").block("Restoring from one terminal")
    return prepare + install + confirm + back_up * backs_up
