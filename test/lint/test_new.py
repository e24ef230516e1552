#!/usr/bin/env python3
"""Each linter of new.py catches a violation in a new file or line, and ignores it in an old one."""
import os
import re
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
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


# (check, file, a text with a violation, a clean addition, an addition with a violation)
ADDED = [
    ("columns", "libcore/x/x.h", f"/*{'x' * 97}*/\n", "/* y */\n", f"/*{'y' * 97}*/\n"),
    ("clang-tidy", "libcore/x/x.c", C.replace("a == 1", "a == a"), "int b;\n",
     "int g(int b) { return b == b; }\n"),
    ("ruff", "test/x/x.py", PYTHON + "import os\n", "print(2)\n", "import sys\n"),
    ("shellcheck", "x.sh", SHELL + "ls $1\n", "true\n", "cat $2\n"),
    ("gofmt", "test/x/x.go", GO.replace("\t", "  "), "\nvar a = 1\n", "\nvar  a = 1\n"),
    ("go-vet", "test/x/x.go", GO.replace("1)", '"one")'), "\nvar a = 1\n",
     '\nfunc g() { fmt.Printf("%s", 2) }\n'),
]

CASES, CASE = "test/e2e/tools/a/cases.py", "def works(folder):\n    pass\n"
SUITES = {"test/lib/kit.py": "add = print\n", "test/e2e/tools/b/other.py": "x = 1\n",
          CASES: f"from kit import add\n{CASE}add(works)\n"}
ABSENCES = (
    ("a.py", 'expect("disk is full" in log, False)'),
    ("a.py", 'FULL = "disk is full"\nexpect((code, log.count(FULL)), (1, 0))'),
    ("a.py", 'for text in ("disk is full", "x"): assert text not in log'),
    ("a.py", 'expect(re.findall(r"\\d+: disk is full|x", log), [])'),
    ("a.bats", 'refute_output --partial "disk is full"'),
    ("a.c", 'assert_null(strstr(em.text, "disk is full"));'),
)
SUITE_FAULTS = [
    ({CASES: CASE}, "works is never used"),
    ({CASES: "def add(tap):\n    pass\n",
      "test/e2e/tools/a/run": "#!/usr/bin/env python3\n__import__('more').add(0)\n"},
     "does not register its cases"),
    ({CASES: CASE + SUITES[CASES]}, "works replaces an earlier function"),
    ({CASES: "import other\n"}, "other belongs to another suite"),
    ({"test/fuzz/a.c": '#include "../unit/b.h"\n', "test/unit/b.h": ""}, "b.h belongs to another"),
    ({CASES: "from kit import gone\n"}, "kit.py has no gone"),
    ({CASES: "import sys\nsys.path += ['..']\n"}, "uses sys.path"),
    ({"test/e2e/tools/b/kit.py": ""}, "hides test/lib/kit.py"),
]


def write(folder, files, exempt="", moved=""):
    files = {**GO_FILES, **files, "test/lint/exempt": exempt, "test/lint/moved": moved}
    for name, text in files.items():
        os.makedirs(os.path.dirname(f"{folder}/{name}"), exist_ok=True)
        with open(f"{folder}/{name}", "w") as out:
            out.write(text)


def lint(folder, check, files, *flags, **lists):
    write(folder, files, **lists)
    done = subprocess.run([sys.executable, f"{HERE}/new.py", "--root", folder, *flags, check],
                          capture_output=True, text=True)
    if "# SKIP needs Go" in done.stdout:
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


def commit(folder, files):
    write(folder, files)
    env = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    for command in ("init", "add .", "-c user.name=test -c user.email=test commit -m base"):
        subprocess.run(["git", *command.split()], cwd=folder, env=env, check=True,
                       capture_output=True)


def lint_added(folder, check, files, **lists):
    return lint(folder, check, files, "--added", "--base=HEAD", **lists)


def catches_on_added_lines(folder, check, path, old, clean, wrong):
    commit(folder, {path: old})
    code, said = lint_added(folder, check, {path: old + clean}, exempt=path)
    expect(code, 0, said)
    code, said = lint_added(folder, check, {path: old + wrong}, exempt=path)
    lines = set(re.findall(re.escape(os.path.basename(path)) + r":(\d+):", said))
    expect((code, lines), (1, {str((old + wrong).count("\n"))}), said)


def a_moved_line_is_not_added(folder):
    old, new = "x" * 200 + "\n", "y" * 200 + "\n"
    commit(folder, {"a.c": old, "b.c": ""})
    lists = {"exempt": "a.c\nb.c", "moved": "c.c a.c"}
    expect(lint_added(folder, "columns", {"a.c": "", "b.c": old, "c.c": old}, **lists)[0], 0)
    expect_in("c.c:2: 200", lint_added(folder, "columns", {"c.c": old + new}, **lists)[1])


def clang_tidy_can_leave_out_unchanged_files(folder):
    def reported(files, since="HEAD"):
        said = lint(folder, "clang-tidy", files, f"--since={since}")[1]
        return "".join(sorted(set(re.findall(r"(\w)\.c:\d+:", said))))

    wrong = C.replace("a == 1", "a == a")
    commit(folder, {"a.c": wrong, "b.c": C})
    expect(reported({"b.c": wrong, "c.c": wrong}), "bc")
    expect(reported({}, since="unknown"), "abc")
    commit(folder, {".clang-tidy": ""})
    expect(reported({".clang-tidy": "# Other checks."}), "abc")


def without_go_its_checks_are_skipped(folder):
    os.mkdir(f"{folder}/empty")
    write(folder, {"test/x/x.go": "package x\n", "test/x/go.mod": "module x\n\ngo 1.19\n"})
    said = subprocess.check_output(
        [sys.executable, f"{HERE}/new.py", "--root", folder, "gofmt", "go-vet"], text=True,
        env={**os.environ, "PATH": f"{folder}/empty", "KINDS": ""})
    expect(said.count("# SKIP needs Go"), 2, said)


def an_unparsed_file_is_reported(folder):
    commit(folder, {"a.c": '#include "missing.h"\n'})
    files = {"a.c": '#include "missing.h"\nint a;\n'}
    expect_in("file not found", lint_added(folder, "clang-tidy", files, exempt="a.c")[1])


def without_history_it_reports_what_it_left_out(folder):
    for kind in ("a source archive", "a shallow clone"):
        said = lint(folder, "columns", {"a.c": "x" * 200}, "--added", exempt="a.c")[1]
        expect_in("# SKIP needs commit e2fd876 of the git history, so no file in", said)
        commit(folder, {"kind": kind})


def moved_code_is_exempt(folder):
    files = {"libcore/x/new.c": "x" * 200}
    expect(lint(folder, "columns", files, exempt="old.c")[0], 1)
    expect(lint(folder, "columns", files, exempt="old.c", moved="libcore/x/new.c old.c")[0], 0)


def moved_code_names_its_origin(folder):
    expect(lint(folder, "moved", {}, exempt="old.c", moved="new.c old.c")[0], 0)
    expect_in("new.c must be followed", lint(folder, "moved", {}, moved="new.c other.c")[1])


def suites_catch(folder, files, finding):
    def check():
        return subprocess.run([sys.executable, f"{HERE}/suites.py", folder], capture_output=True,
                              text=True)

    write(folder, SUITES)
    expect(check().returncode, 0)
    write(folder, files)
    done = check()
    expect(done.returncode, 1)
    expect_in(finding, done.stdout)


def a_reworded_sentence_is_caught(folder, name, check):
    for wording, code in (('"the disk "\n    "is full"', 0), ('"no space" /* disk is full */', 1)):
        write(folder, {"libcore/x/x.c": f"puts({wording});\n", f"test/e2e/g/s/{name}": check})
        done = subprocess.run([sys.executable, f"{HERE}/sentences.py", folder],
                              capture_output=True, text=True)
        expect(done.returncode, code, done.stdout + done.stderr)
    expect_in('nothing has the text "disk is full"', done.stdout)


tap = Tap()
for name, check in ABSENCES:
    tap.case(f"sentences.py notices a rewording for: {check.splitlines()[-1]}",
             a_reworded_sentence_is_caught, name, check)
for files, finding in SUITE_FAULTS:
    tap.case(f"suites.py reports: {finding}", suites_catch, files, finding)
for planted in PLANTED:
    tap.case(f"{planted[0]} catches a violation in {planted[1]}", catches, *planted)
for added in ADDED:
    add = tap.long_case if added[0] in ("clang-tidy", "gofmt", "go-vet") else tap.case
    add(f"{added[0]} checks only the added lines of an exempt file", catches_on_added_lines, *added)
for case in (a_moved_line_is_not_added, an_unparsed_file_is_reported,
             clang_tidy_can_leave_out_unchanged_files,
             without_history_it_reports_what_it_left_out, without_go_its_checks_are_skipped):
    tap.case(case.__name__.replace("_", " "), case)
tap.case("code that was moved out of an exempt file is exempt", moved_code_is_exempt)
tap.case("a moved file must come from an exempt one", moved_code_names_its_origin)
main(tap)
