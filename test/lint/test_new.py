#!/usr/bin/env python3
"""Each linter of new.py catches a violation in a new file, and ignores it in an exempt one."""
import os
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "../lib"))
from harness import Skip, Tap, expect, expect_in, main

GO = 'package main\n\nimport "fmt"\n\nfunc main() {\n\tfmt.Printf("%d", 1)\n}\n'
GO_FILES = {"test/x/go.mod": "module x\n\ngo 1.19\n", "test/x/other.go": "package main\n"}
C = "int f(int *p, int a)\n{\n    if (a == 1) return *p;\n    return 0;\n}\n"
PYTHON = "#!/usr/bin/env python3\nprint(1)\n"
SHELL = '#!/bin/sh\ncd "$1" || exit\n'
BATS = '@test "a" {\n    cd "$BIN" || exit\n}\n'

# (check, file, its clean text, its text with a violation, what the finding says)
PLANTED = [
    ("columns", "libcore/x/x.h", f"/*{'x' * 96}*/\n", f"/*{'x' * 97}*/\n", "101 columns"),
    ("clang-tidy", "libcore/x/x.c", C, C.replace("a == 1", "p == 0"), "NullDereference"),
    ("clang-tidy", "test/x/x.c", C, C.replace("a == 1", "a == a"), "redundant-expression"),
    ("clang-tidy", "libcore/x/x.h", C, C.replace("a == 1", "a == a"), "redundant-expression"),
    ("ruff", "test/x/x.py", PYTHON, PYTHON + "import os\n", "`os` imported but unused"),
    ("ruff", "test/x/run", PYTHON, PYTHON + "print(missing)\n", "Undefined name"),
    ("mypy", "doc/packaging/x", PYTHON, PYTHON + 'size: int = "1"\n', "Incompatible types"),
    ("shellcheck", "test/x/run", SHELL, SHELL.replace(" || exit", ""), "SC2164"),
    ("ruff", "elsewhere/x.py", PYTHON, PYTHON + "import os\n", "`os` imported but unused"),
    ("shellcheck", "x.sh", SHELL, SHELL.replace('"$1"', "$1"), "SC2086"),
    ("shellcheck", "test/x/x.bats", BATS, BATS.replace("cd", "unused=1; cd"), "SC2034"),
    ("gofmt", "test/x/x.go", GO, GO.replace("\t", "  "), "gofmt -w"),
    ("go-vet", "test/x/x.go", GO, GO.replace("1)", '"one")'), "wrong type"),
]


def lint(folder, check, files, exempt="", moved=""):
    files = {**GO_FILES, **files, "test/lint/exempt": exempt, "test/lint/moved": moved}
    for name, text in files.items():
        os.makedirs(os.path.dirname(f"{folder}/{name}"), exist_ok=True)
        with open(f"{folder}/{name}", "w") as out:
            out.write(text)
    done = subprocess.run([sys.executable, f"{HERE}/new.py", "--root", folder, check],
                          capture_output=True, text=True)
    if "# SKIP " in done.stdout:
        raise Skip(done.stdout.partition("# SKIP ")[2].strip())
    return done.returncode, done.stdout + done.stderr


def catches(folder, check, path, clean, wrong, finding):
    code, said = lint(folder, check, {path: clean})
    expect(code, 0, said)
    code, said = lint(folder, check, {path: wrong})
    expect(code, 1, said)
    expect_in(finding, said)
    code, said = lint(folder, check, {path: wrong}, exempt=path)
    expect(code, 0, said)


def moved_code_is_exempt(folder):
    files = {"libcore/x/new.c": "x" * 200}
    expect(lint(folder, "columns", files, exempt="old.c")[0], 1)
    expect(lint(folder, "columns", files, exempt="old.c", moved="libcore/x/new.c old.c")[0], 0)


def moved_code_names_its_origin(folder):
    expect(lint(folder, "moved", {}, exempt="old.c", moved="new.c old.c")[0], 0)
    expect_in("new.c must be followed", lint(folder, "moved", {}, moved="new.c other.c")[1])


tap = Tap()
for planted in PLANTED:
    tap.case(f"{planted[0]} catches a violation in {planted[1]}", catches, *planted)
tap.case("code that was moved out of an exempt file is exempt", moved_code_is_exempt)
tap.case("a moved file must come from an exempt one", moved_code_names_its_origin)
main(tap)
