"""The recovery walkthrough of doc/backup.md, as it is written."""

import examples
from harness import ROOT, expect


def section():
    page = examples.read(f"{ROOT}/doc/backup.md")
    return page.split("\n## Point-in-time recovery\n")[1].split("\n## ")[0]


def the_walkthrough_undoes_a_deletion(folder):
    examples.run_blocks(folder, f'```sh\nPATH="$BIN:$PATH"\n```\n\n{section()}')


def the_walkthrough_finds_a_deletion_in_a_txn(folder):
    deletion = "etcd-ctl del --prefix /app/ &&\n"
    expect(section().count(deletion), 1)
    text = section().replace(deletion, "etcd-ctl del --prefix /app/ --expect 2 &&\n")
    examples.run_blocks(folder, f'```sh\nPATH="$BIN:$PATH"\n```\n\n{text}')


def add(tap):
    for case in (the_walkthrough_undoes_a_deletion, the_walkthrough_finds_a_deletion_in_a_txn):
        tap.case("documents: " + case.__name__.replace("_", " "), case)
