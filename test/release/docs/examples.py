"""Runs the shell blocks of the README, the tutorial and the recipes, in a temporary directory.

A `text` block directly after an `sh` block is its expected standard output, in which "..." matches
anything. If that output ends with the line ^C, the command is interrupted once it has printed the
rest. A block after the comment <!-- server --> keeps running until the next such block.

Environment variables move the server to free ports. `make` runs in the checkout. Only `make check`
is left out, because it is what runs this suite.
"""
import os
import signal
import subprocess

from harness import BIN, DEADLINE_S, ROOT, expect, until
from manual import BLOCK, matches
from ports import free_ports

# Variables and the working directory carry over from block to block, as in one terminal.
PROLOGUE = r"""
set -aeo pipefail
. "$HOME/state"
make() {
    case "$*" in
    check) grep -q '^check:' "$ROOT/test/rules.mk" ;;
    run) ETCD_DATA_DIR="$PWD/default.etcd" exec make -s -C "$ROOT" run ;;
    *) command make -s -C "$ROOT" "$@" ;;
    esac
}
"""
EPILOGUE = r"""
{ export -p; printf 'cd %q\n' "$PWD"; } > "$HOME/state"
"""


class Terminal:
    """Runs blocks in `folder`, which is also the home directory."""

    def __init__(self, folder):
        self.folder, self.children, self.server = folder, [], None
        self.port, peer_port = free_ports(2)
        client, peer = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{peer_port}"
        self.env = {
            "PATH": os.environ["PATH"], "HOME": folder, "ROOT": ROOT, "BIN": BIN,
            "ETCD_LISTEN_CLIENT_URLS": client, "ETCD_ADVERTISE_CLIENT_URLS": client,
            "ETCD_LISTEN_PEER_URLS": peer, "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
            "ETCD_INITIAL_CLUSTER": f"default={peer}", "ETCDCTL_ENDPOINTS": client,
            "ETCDCTL_COMMAND_TIMEOUT": f"{DEADLINE_S}s", "ETCDCTL_DIAL_TIMEOUT": f"{DEADLINE_S}s",
        }
        os.makedirs(f"{folder}/build/gcc")
        os.symlink(BIN, f"{folder}/build/gcc/bin")
        open(f"{folder}/state", "w").close()

    def spawn(self, script):
        """Starts a block in its own process group; returns the process and its output's path."""
        path = f"{self.folder}/block{len(self.children)}"
        script = script.replace(":2379", f":{self.port}")
        with open(f"{path}.out", "w") as out, open(f"{path}.err", "w") as err:
            child = subprocess.Popen(["bash", "-c", PROLOGUE + script], cwd=self.folder,
                                     env=self.env, stdin=subprocess.DEVNULL, stdout=out, stderr=err,
                                     start_new_session=True)
        self.children.append(child)
        return child, path

    def start_server(self, script):
        if self.server is not None:
            stop(self.server, signal.SIGTERM)
        # With exec, waiting for the block means waiting for the server.
        self.server, path = self.spawn(script if script.startswith("make") else f"exec {script}")
        until(lambda: "ready to serve" in read(f"{path}.err") or self.server.poll() is not None,
              f"a server from: {script}")
        expect(self.server.poll(), None, script + read(f"{path}.err"))

    def run(self, script, expected):
        child, path = self.spawn(script + EPILOGUE)
        if expected.endswith("^C\n"):
            until(lambda: matches(expected[:-3], read(f"{path}.out")), f"the output of: {script}")
            stop(child, signal.SIGTERM)
            return
        expect(child.wait(4 * DEADLINE_S), 0, script + read(f"{path}.err"))
        if expected and not matches(expected, read(f"{path}.out")):
            expect(read(f"{path}.out"), expected, script)

    def close(self):
        for child in self.children:
            if child.poll() is None:
                stop(child, signal.SIGKILL)


def read(path):
    with open(path, errors="replace") as text:
        return text.read()


def stop(child, number):
    os.killpg(child.pid, number)
    child.wait(DEADLINE_S)


def run_blocks(folder, text):
    blocks = BLOCK.findall(text)
    expect(len(blocks) > 0, True, "the page has shell blocks")
    terminal = Terminal(folder)
    try:
        for server, script, expected in blocks:
            if server:
                terminal.start_server(script)
            else:
                terminal.run(script, expected)
    finally:
        terminal.close()


def run_page(folder, page):
    run_blocks(folder, read(os.path.join(ROOT, page)))


def run_recipes(folder, page):
    run_blocks(folder, '```sh\nPATH="$BIN:$PATH"\n```\n\n' + read(f"{ROOT}/doc/{page}.md"))


def wrong_examples_fail(folder):
    pages = ("```sh\nfalse\ntrue\n```\n", "```sh\necho a\n```\n```text\nb\n```\n",
             "```sh\nmake no-such-target\n```\n")
    for number, text in enumerate(pages):
        try:
            run_blocks(f"{folder}/{number}", text)
        except AssertionError:
            continue
        raise AssertionError(f"this page passed:\n{text}")


def add(tap):
    tap.case("the commands of the README work", run_page, "README.md")
    tap.case("the commands of the tutorial print what it shows", run_page, "doc/tutorial.md")
    tap.case("the recipes for scripts print what the page shows", run_recipes, "scripting")
    tap.case("the recipes for configuration print what the page shows", run_recipes,
             "configuration")
    tap.case("a failing command, wrong output or unknown target is noticed", wrong_examples_fail)
