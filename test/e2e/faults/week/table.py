"""The manual's table of what each application may suffer in each event.

The rotation of certificates keeps the CA. The change of roles moves each user to another role with
the same permissions, and the rotation of passwords gives each application its new password at once.
A lease also counts as lost after a TTL without an answer. With a killed or cut-off leader and with
a bad disk, the rules hold while the fault lasts. At the memory limit, only the renewals go on until
the operator has deleted keys.
"""
import re

from builds import read
from events import ONLY_CONVERGENCE, name_of
from harness import ROOT


def cells():
    """Returns the text of each cell, by the names of its row and column."""
    section = read(f"{ROOT}/doc/reference/failures.md").split("\n## Real applications\n")[1]
    table = re.sub(r"\[(.*?)\]\(.*?\)|`", r"\1", re.search(r"(^\|.*\n)+", section, re.M)[0])
    head, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]]
                      for line in table.splitlines())
    return {(row[0].lower(), name): cell for row in rows for name, cell in zip(head[1:], row[1:])}


def surprises(event, broken):
    """Returns a line for each application that has broken a rule which its cell does not name."""
    plain = "converges" if event in ONLY_CONVERGENCE else "ok"
    found = []
    for application, rules in broken.items():
        cell = cells()[name_of(event), application]
        if rules - set(cell.split(", ")) or cell in {"ok", "converges"} - {plain}:
            found.append(f"{name_of(event)}, {application}: {', '.join(sorted(rules)) or plain}; "
                         f"the manual has: {cell}")
    return found
