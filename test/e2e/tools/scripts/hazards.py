"""Every command that changes or follows many keys, crossed with every hazard.

A row of hazards.txt is a function of a module in MODULES, and a column a command of COLUMNS. The
function gets a directory and the column's name, checks the data, and returns the command's result.

    0, 9, ...   the exit code, without a warning; a negative one is the signal that ends it
    0w, 9w      the same with a warning
    ok          the function returns nothing, as for a command that keeps running
    .           the hazard cannot meet this command; the function's text says which ones it can
    *           after one cell of each row: the short form runs this cell, and the long form all

Give the star to a cheap cell in which the hazard does the most harm. The gate fails if a cell or a
star is missing, if a hazard has no row, or if a command of etcd-ctl is in neither COLUMNS nor
OTHERS.
"""
import re
from pathlib import Path

import hazards_change
import hazards_client
import hazards_read
from harness import ROOT, expect

MODULES = (hazards_change, hazards_read, hazards_client)

COLUMNS = {
    "import": "import",
    "put": "put --jsonl",
    "del": "del --jsonl",
    "sync": "import --sync",
    "atomic": "import --sync --atomic",
    "dir": "import --dir --sync",
    "back": "rollback",
    "once": "make-mirror --once --delete-extra",
    "files": "export --dir --sync",
    "export": "export",
    "env": "export --env",
    "get": "get --prefix",
    "mirror": "make-mirror --checkpoint-file",
    "follow": "export --dir --sync --follow",
    "watch": "watch --resume-file",
    "wait": "wait",
}

# These neither change, copy nor follow many keys. `txn` sends one request, as it was typed.
OTHERS = {"alarm", "auth", "backup", "check", "compaction", "complete", "complete_bare",
          "completion", "defrag", "diff", "doctor", "downgrade", "du", "edit", "elect", "endpoint",
          "help", "history", "lease", "lock", "ls", "manual", "member", "move_leader", "options",
          "register", "role", "snapshot", "top", "txn", "update", "user", "version"}

CELL = re.compile(r"(-?\d+w?|ok)\*?|\.")


def rows():
    text = Path(__file__).with_suffix(".txt").read_text()
    head, *lines = (line.split() for line in text.splitlines() if line and line[0] != "#")
    return head, {line[0]: line[1:] for line in lines}


def hazards():
    return {hazard.__name__: hazard for module in MODULES for hazard in module.HAZARDS}


def gaps(commands, names, head, table):
    """Yields what the table lacks for these commands and hazards."""
    crossed = {words.split()[0].replace("-", "_") for words in COLUMNS.values()}
    for command in sorted(set(commands) - crossed - OTHERS):
        yield f"{command} is in neither COLUMNS nor OTHERS"
    for name in sorted((set(COLUMNS) ^ set(head)) | (set(names) ^ set(table))):
        yield f"{name} needs both a definition and its cells"
    for name, cells in table.items():
        if len(cells) != len(head) or not all(map(CELL.fullmatch, cells)):
            yield f"{name} needs a cell for each column"
        if "".join(cells).count("*") != 1:
            yield f"{name} needs exactly one star"
    for column, *cells in zip(head, *table.values(), strict=False):
        if "*" not in "".join(cells):
            yield f"the column {column} needs a star"


def the_table_is_complete(_folder):
    commands = re.findall(r"^COMMAND\((\w+)\)", Path(ROOT, "cmd/etcd-ctl/commands.def").read_text(),
                          re.M)
    names, (head, table) = list(hazards()), rows()
    expect(list(gaps(commands, names, head, table)), [])
    short = {**table, names[0]: table[names[0]][1:]}
    starless = {**table, names[0]: [cell.rstrip("*") for cell in table[names[0]]]}
    for planted in (([*commands, "new"], names, head, table), (commands, names, head, short),
                    (commands, names, head, starless),
                    (commands, [*names, "new"], head, table), (commands, names, head[1:], table)):
        expect(any(gaps(*planted)), True, "a planted gap is found")


def run_cell(folder, hazard, column, cell):
    done = hazard(folder, column)
    if done is None:
        expect("ok", cell)
    else:
        expect(f"{done.returncode}{'w' * ('Warning' in done.stderr)}", cell, done.stderr)


def add(tap):
    tap.case("hazards: the table is complete", the_table_is_complete)
    tap.long_case("hazards: an import crosses a link of 8 Mbit/s",
                  hazards_change.an_import_crosses_8_mbit)
    head, table = rows()
    for name, hazard in hazards().items():
        for column, cell in zip(head, table.get(name, ()), strict=False):
            if cell != ".":
                add_case = tap.case if cell.endswith("*") else tap.long_case
                add_case(f"hazards: {name.replace('_', ' ')}: {COLUMNS[column]}", run_cell, hazard,
                         column, cell.rstrip("*"))
