#!/usr/bin/env python3
"""Linters for new code: clang-tidy, the column limit, ruff, mypy, shellcheck, gofmt and go vet.

Usage: new.py [--root DIR] [--added [--base COMMIT]] [--since COMMIT] [CHECK...] [--only FILE...]
       new.py --record-moves

A file is new unless test/lint/exempt lists it (it is older than these linters) or test/lint/moved
does (its code was moved out of such a file). --added checks those other files instead, and reports
only the findings on lines that were added since the base commit. It needs that commit, and so does
--record-moves, which updates the second list. --since leaves out the files that are
the same as in that commit, unless .clang-tidy has changed.
$RUFF names ruff, with mypy beside it, and $TIDY_FLAGS holds the compiler flags.
Output is TAP.

The gate checks only what has changed since the last release, so only the part `tidy` notices a
header that no longer compiles alone because another has dropped an include.
"""
import argparse
import collections
import concurrent.futures
import difflib
import os
import re
import shutil
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
import kinds
from harness import ROOT, Skip, builds_with_debians_go, needs_go

BASE_COMMIT = "e2fd876"
COLUMNS_MAX = 100
RUFF = os.environ.get("RUFF", f"{ROOT}/build/tools/bin/ruff")
NOT_SOURCE = {".git", "build", "corpus", "node_modules", "__pycache__"}
LANGUAGES = {".c": "c", ".h": "c", ".py": "python", ".go": "go",
             ".sh": "shell", ".bash": "shell", ".bats": "shell"}
TELLING_LINE_LENGTH = 16  # shorter lines are too common to show where code came from
FINDING = re.compile(r"([^\s:]+):(\d+):(?:\d+:)? (?!note: (?!.*\[SC\d+\]$))")
UNPARSED = re.compile(r"\[clang-diagnostic-error|invalid-syntax|SyntaxError|\[SC107[23]\]")
# The analyzer follows no calls and gives up early, which keeps a file below a second or so.
SHALLOW = ["-Xclang", "-analyzer-config", "-Xclang", "mode=shallow,max-nodes=10000"]


def read(path):
    with open(path, errors="replace") as file:
        return file.read()


def language(path):
    ending = os.path.splitext(path)[1]
    if ending:
        return LANGUAGES.get(ending)
    first = read(path).partition("\n")[0]
    if re.match(r"#!.*\bpython", first):
        return "python"
    return "shell" if re.match(r"#!.*\b(sh|bash|bats)\b", first) else None


def sources():
    """Every file in a language that has a linter."""
    for base, folders, names in os.walk("."):
        folders[:] = sorted(name for name in set(folders) - NOT_SOURCE if ".etcd" not in name)
        yield from filter(language, (os.path.relpath(f"{base}/{name}") for name in sorted(names)))


def suite_of(path):
    return re.match(r"test/(e2e/\w+/|upstream/|release/)?\w+", path)[0]


def rows(name):
    lines = read(f"test/lint/{name}").splitlines()
    return [line.split() for line in lines if line.strip() and not line.startswith("#")]


def new_files():
    old = {row[0] for row in rows("exempt") + rows("moved")}
    return [path for path in sources() if path not in old]


def git(*arguments):
    return subprocess.run(["git", *arguments], capture_output=True, text=True, errors="replace",
                          check=True).stdout


def has_commit(commit):
    """A source archive may be unpacked inside another repository, so git must not search."""
    command = ["git", "--git-dir=.git", "cat-file", "-e", commit + "^{commit}"]
    return os.path.exists(".git") and subprocess.run(command, capture_output=True).returncode == 0


def old_lines(base):
    """Returns the text of each line of the exempt files at `base` -> the files that had it."""
    origins = collections.defaultdict(list)
    for row in git("grep", "-Iz", "", base, "--", *(row[0] for row in rows("exempt"))).split("\n"):
        name, _, line = row.removeprefix(base + ":").partition("\0")
        origins[line.strip()].append(name)
    return origins


def changed_lines(base, paths):
    """Returns path -> the numbers of the lines that git shows as added since `base`."""
    changed, path = collections.defaultdict(set), None
    for line in git("diff-index", "--patch", "--unified=0", base, "--", *paths).split("\n"):
        if line.startswith("diff --git "):
            path = line.rpartition(" b/")[2]
        elif hunk := re.match(r"@@ \S+ \+(\d+)(?:,(\d+))? @@", line):
            changed[path].update(range(int(hunk[1]), int(hunk[1]) + int(hunk[2] or 1)))
    return changed


def added_lines(base, only):
    """Returns exempt or moved file -> the numbers of its new lines. A moved line is not new."""
    exempt, moved = ([row[0] for row in rows(name) if os.path.exists(row[0])
                      and (only is None or row[0] in only)] for name in ("exempt", "moved"))
    if not exempt and not moved:
        return {}
    changed, old, added = changed_lines(base, exempt + moved), old_lines(base), {}
    for path in [*filter(changed.get, exempt), *moved]:
        lines = enumerate(map(str.strip, read(path).split("\n")), 1)
        if path in moved:
            added[path] = {number for number, line in lines if line not in old}
        else:
            added[path] = {number for number, line in lines if number in changed[path]
                           and (line not in old or len(line) < TELLING_LINE_LENGTH)}
    return {path: numbers for path, numbers in added.items() if numbers}


def unchanged_files(commit):
    if not has_commit(commit):
        return set()
    changed = set(git("diff", "--name-only", "--no-renames", commit).split("\n"))
    old = set(git("ls-tree", "-r", "--name-only", commit).split("\n"))
    return set() if ".clang-tidy" in changed else old - changed


def is_checked(paths, path, number):
    """`paths` maps each file to the numbers of the lines to check, or to None for all."""
    return path in paths and (paths[path] is None or number in paths[path])


def complaints(command, paths=None, **options):
    """What a tool printed, if it failed, less its findings on the old lines of `paths`."""
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", **options)
    if done.returncode == 0:
        return []
    lines = (done.stdout + done.stderr).splitlines() or [f"{command[0]}: exit {done.returncode}"]
    places = list(filter(None, map(FINDING.match, lines)))
    # A tool that has crashed, or that could not parse a file, has not checked the new lines.
    if not any((paths or {}).values()) or not places or any(map(UNPARSED.search, lines)):
        return lines
    return [place.string for place in places
            if is_checked(paths, os.path.relpath(place[1]), int(place[2]))]


def check_columns(paths):
    return [f"{path}:{number}: {len(line)} columns, the limit is {COLUMNS_MAX}"
            for path in paths for number, line in enumerate(read(path).split("\n"), 1)
            if len(line) > COLUMNS_MAX and is_checked(paths, path, number)]


def tidy(batch, paths):
    """The files of `batch` have one directory and ending, and so need the same flags."""
    path = batch[0]
    command = ["clang-tidy", "--quiet", "--warnings-as-errors=*",
               f"--config-file={ROOT}/.clang-tidy", *batch]
    flags = ["-x", "c", "-w", *os.environ.get("TIDY_FLAGS", "").split(), *SHALLOW]
    if path.startswith("test/"):
        # The analyzer does not know that a failed cmocka assertion leaves the test.
        command.append("--checks=-clang-analyzer-*")
        suite = suite_of(path)
        flags += ["-Itest/lib", f"-I{suite}", f"-I{suite}/lib", f"-I{os.path.dirname(path)}"]
        if path.endswith(".h"):
            flags += [f"-include{name}.h" for name in ("setjmp", "stdarg", "stddef", "stdint")]
    return complaints([*command, "--", *flags], {each: paths[each] for each in batch})


def check_tidy(paths):
    batches = collections.defaultdict(list)  # starting clang-tidy costs as much as a small file
    for path in paths:
        if path.endswith(".c") or "\n{\n" in read(path):
            batches[os.path.dirname(path), os.path.splitext(path)[1]].append(path)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        found = pool.map(lambda batch: tidy(batch, paths), batches.values())
        return [line for lines in found for line in lines]


def check_ruff(paths):
    return complaints([RUFF, "check", "--no-cache", "--output-format=concise",
                       f"--config={HERE}/ruff.toml", *paths], paths)


def check_mypy(paths):
    """Python outside test/ is shipped, or builds something that is."""
    tools = os.path.dirname(RUFF)
    shipped = [path for path in paths if not path.startswith("test/")]
    return shipped and complaints([os.path.join(tools, "mypy"), "--strict", "--config-file=",
                                   "--scripts-are-modules", "--python-version=3.11",
                                   "--cache-dir=build/mypy", *shipped], paths)


def check_shellcheck(paths):
    # bats sets variables that shellcheck does not know, such as $stderr (SC2154).
    bats = [path for path in paths if path.endswith((".bats", ".bash"))]
    plain = [path for path in paths if path not in bats]
    command = ["shellcheck", "--norc", "--format=gcc"]
    runs = (("info", "SC1091", plain), ("warning", "SC2154", bats))
    return [line for severity, excluded, files in runs if files for line in complaints(
        [*command, f"--severity={severity}", f"--exclude={excluded}", *files], paths)]


def check_gofmt(paths):
    if shutil.which("gofmt") is None:
        raise Skip("needs Go")
    done = subprocess.run(["gofmt", "-l", *paths], capture_output=True, text=True)
    found = done.stderr.splitlines()
    for path in done.stdout.split():
        wanted = subprocess.run(["gofmt", path], capture_output=True, text=True).stdout
        edits = difflib.SequenceMatcher(None, read(path).split("\n"), wanted.split("\n"))
        found += [f"{path}:{number}: run gofmt -w" for kind, first, last, _, _ in
                  edits.get_opcodes() for number in range(first + 1, max(first + 1, last) + 1)
                  if kind != "equal" and is_checked(paths, path, number)][:1]
    return found


def go_module(folder):
    while folder and not os.path.exists(os.path.join(folder, "go.mod")):
        folder = os.path.dirname(folder)
    return folder


def check_vet(paths):
    """go vet works on packages; findings outside the checked lines are dropped."""
    found = []
    for folder in sorted({os.path.dirname(path) for path in paths}):
        if not go_module(folder):
            found.append(f"{folder}: has Go files but no go.mod")
            continue
        if not kinds.is_wanted("plain" if builds_with_debians_go(go_module(folder)) else "golden"):
            continue
        env = needs_go(go_module(folder))
        for line in complaints(["go", "vet", "."], cwd=folder, env=env):
            place = re.match(r"(?:\./)?([\w.-]+\.go):(\d+)", line)
            exempt = place and not is_checked(paths, os.path.join(folder, place[1]), int(place[2]))
            if not exempt and not line.startswith(("#", "\t")):
                found.append(f"{folder}: {line}")
    return found


def check_moved(_):
    exempt = {row[0] for row in rows("exempt")}
    return [f"test/lint/moved: {row[0]} must be followed by the exempt file that it came from"
            for row in rows("moved") if len(row) != 2 or row[1] not in exempt]


# name: (language, check); a check takes the `paths` of is_checked() and returns its findings
CHECKS = {"columns": ("c", check_columns), "clang-tidy": ("c", check_tidy),
          "ruff": ("python", check_ruff), "mypy": ("python", check_mypy),
          "shellcheck": ("shell", check_shellcheck),
          "gofmt": ("go", check_gofmt), "go-vet": ("go", check_vet), "moved": (None, check_moved)}


def telling_lines(text):
    return {line.strip() for line in text.splitlines() if len(line.strip()) >= TELLING_LINE_LENGTH}


def record_moves():
    """Lists each new file as moved if more than half of its lines stood in the exempt files."""
    origins = old_lines(BASE_COMMIT)
    moved = {row[0]: row[1] for row in rows("moved") if os.path.exists(row[0])}
    for path in new_files():
        lines = {line for line in telling_lines(read(path)) if not line.startswith("#include")}
        old = [line for line in lines if 0 < len(set(origins.get(line, ()))) <= 3]
        if 2 * len(old) > len(lines):
            counts = collections.Counter(name for line in old for name in set(origins[line]))
            moved[path] = counts.most_common(1)[0][0]
            print(f"{path} comes from {moved[path]}")
    comments = [line for line in read("test/lint/moved").splitlines() if line.startswith("#")]
    with open("test/lint/moved", "w") as out:
        out.writelines(f"{line}\n" for line in comments + sorted(map(" ".join, moved.items())))


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--root", default=ROOT)
    parser.add_argument("--only", nargs="*")
    parser.add_argument("--added", action="store_true")
    parser.add_argument("--base", default=BASE_COMMIT)
    parser.add_argument("--since")
    parser.add_argument("--record-moves", action="store_true")
    parser.add_argument("checks", nargs="*")
    args = parser.parse_args()
    os.chdir(args.root)
    if args.record_moves:
        return record_moves()
    names, failed = args.checks or list(CHECKS), False
    if not args.added:
        paths = {path: None for path in new_files() if args.only is None or path in args.only}
    elif has_commit(args.base):
        paths = added_lines(args.base, args.only)
    else:
        print(f"1..1\nok 1 - added lines # SKIP needs commit {args.base} of the git history, so no"
              " file in test/lint/exempt or test/lint/moved was checked")
        return 0
    for path in unchanged_files(args.since) if args.since else ():
        paths.pop(path, None)
    where = " on added lines" if args.added else ""
    print(f"1..{len(names)}")
    for number, name in enumerate(names, 1):
        wanted, check = CHECKS[name]
        chosen = {path: lines for path, lines in paths.items() if language(path) == wanted}
        try:
            found = check(chosen) if chosen or wanted is None else []
        except Skip as skip:
            print(f"ok {number} - {name}{where} # SKIP {skip}")
            continue
        failed |= bool(found)
        print(f"{'not ok' if found else 'ok'} {number} - {name}{where}")
        print("".join(f"# {name}: {line}\n" for line in found), end="", flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
