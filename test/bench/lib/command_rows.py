"""The rows of test/bench/commands.

In a command, {i} is the directory of command_inputs.py, {o} an empty one, {stopped} a stopped
member and {copy} a snapshot with those keys, and {n} the number of tiny keys. The rows of one round
share a server, so those that change it come last. Commands whose work does not depend on the amount
of data have no row.
"""
import re
from typing import NamedTuple


class Row(NamedTuple):
    command: str
    upstream: bool = False  # its tools have the command too
    at_peer: bool = False  # the server is the peer, whichever side the tool is of

    @property
    def name(self) -> str:
        short = re.sub(r"\{[io]\}/|[{}]", "", self.command)
        return short + (", peer's server" if self.at_peer else "")


def both(*commands: str) -> list[Row]:
    return [Row(command, upstream=True) for command in commands]


def own(*commands: str) -> list[Row]:
    return [Row(command) for command in commands]


RESTORE = "utl snapshot restore --bump-revision=0 --data-dir {o}/new"
ROWS = [
    *both("utl snapshot status {i}/full.db", "utl hashkv {copy}", "utl defrag --data-dir {stopped}",
          f"{RESTORE} {{i}}/full.db"),
    *own(f"{RESTORE} {{i}}/full-start.db --replay {{i}}/full-archive",
         f"{RESTORE} {{i}}/access-start.db --replay {{i}}/access-archive",
         "utl snapshot save {o}/saved.db --data-dir {i}/full/data",
         "utl snapshot hashkv {i}/full.db",
         "utl check {i}/full.db", "utl check {i}/full/data", "utl du {i}/full.db",
         "utl export {i}/full.db", "utl export {i}/full/data", "utl get {i}/full.db /t/ --prefix",
         "utl diff {i}/full.db {i}/full/data", "utl compact {copy} --rev {n}",
         "utl migrate --data-dir {stopped} --to-storage bbolt",
         "snap dump {i}/full.db", "snap verify {i}/full.db", "snap status {i}/full.db",
         "snap hashkv {i}/full.db", "snap list {i}/backups", "snap export {i}/full.db",
         "snap extract {i}/full.db -o {o}/db", "snap get {i}/full.db /b/ --prefix -w fields",
         "snap diff {i}/full.db {i}/full.db",
         "wal verify {i}/full/data", "wal stat {i}/full/data", "wal repair --dry-run {i}/full/data",
         "wal dump --start-index 0 {i}/full/data", "wal dump --start-index 0 -w json {i}/full/data",
         "wal tail -n -1 {i}/full/data", "wal archive {i}/full/data {o}/archive"),
    *both("ctl get /t/ --prefix", "ctl get /t/ --prefix -w json", "ctl get /t/ --prefix -w fields",
          "ctl get /t/ --prefix --sort-by MODIFY", "ctl get /b/ --prefix -w fields",
          "ctl get /b/ --prefix --hex", "ctl get /b/ --prefix -w json", "ctl lease list",
          "ctl lease timetolive 1 --keys", "ctl role get large", "ctl role list", "ctl user list",
          "ctl endpoint hashkv", "ctl endpoint status", "ctl endpoint health --cluster",
          "ctl snapshot save {o}/saved.db"),
    *own("ctl get /b/ --prefix --escape", "ctl get --lines < {i}/keys", "ctl ls /t/", "ctl du",
         "ctl export --prefix /", "ctl diff {i}/full.db {endpoint}", "ctl auth export",
         "ctl auth apply --dry-run {i}/access.jsonl", "ctl backup {o}/backups",
         "ctl import --dry-run {i}/leased.jsonl", "ctl top --count 1",
         "ctl import --dry-run --sync --prefix /t/ {i}/tiny.jsonl",
         "ctl del --lines --dry-run < {i}/keys", "ctl watch /t/ --prefix --rev 1 --count {n}"),
    Row("ctl du", at_peer=True), Row("ctl get /t/ --prefix", at_peer=True),
    *own("ctl import {i}/tiny.jsonl", "ctl rollback --prefix /l/ --rev {n}",
         "ctl make-mirror {endpoint} --once --prefix /t/ --dest-prefix /m/"),
    *both("ctl del /t/ --prefix", "ctl compaction --physical {n}", "ctl defrag"),
]
