#!/usr/bin/env python3
"""Linters for new files: clang-tidy, the column limit, ruff, mypy, shellcheck, gofmt and go vet.

Usage: new.py [--root DIR] [CHECK...] [--only FILE...]
       new.py --record-moves

A file is new unless test/lint/exempt lists it (it is older than these linters) or test/lint/moved
does (its code was moved out of such a file). Only --record-moves, which updates the second list,
needs git. $RUFF names ruff, with mypy beside it, and $TIDY_FLAGS holds the compiler flags.
Output is TAP.
"""
import argparse
import collections
import concurrent.futures
import os
import re
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "../lib"))
from harness import GO_ENV, ROOT, Skip, needs_go

BASE_COMMIT = "e2fd876"
COLUMNS_MAX = 100
RUFF = os.environ.get("RUFF", f"{ROOT}/build/tools/bin/ruff")
NOT_SOURCE = {".git", "build", "corpus", "node_modules", "__pycache__"}
LANGUAGES = {".c": "c", ".h": "c", ".py": "python", ".go": "go",
             ".sh": "shell", ".bash": "shell", ".bats": "shell"}
TELLING_LINE_LENGTH = 16  # shorter lines are too common to show where code came from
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


def rows(name):
    lines = read(f"test/lint/{name}").splitlines()
    return [line.split() for line in lines if line.strip() and not line.startswith("#")]


def new_files():
    old = {row[0] for row in rows("exempt") + rows("moved")}
    return [path for path in sources() if path not in old]


def complaints(command, **options):
    """What a tool printed, if it failed."""
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", **options)
    if done.returncode == 0:
        return []
    return (done.stdout + done.stderr).splitlines() or [f"{command[0]}: exit {done.returncode}"]


def check_columns(paths):
    return [f"{path}:{number}: {len(line)} columns, the limit is {COLUMNS_MAX}"
            for path in paths for number, line in enumerate(read(path).split("\n"), 1)
            if len(line) > COLUMNS_MAX]


def tidy(path):
    command = ["clang-tidy", "--quiet", "--warnings-as-errors=*",
               f"--config-file={ROOT}/.clang-tidy", path]
    flags = ["-x", "c", "-w", *os.environ.get("TIDY_FLAGS", "").split(), *SHALLOW]
    if path.startswith("test/"):
        # The analyzer does not know that a failed cmocka assertion leaves the test.
        command.append("--checks=-clang-analyzer-*")
        suite = "/".join(path.split("/")[:2])
        flags += ["-Itest/lib", f"-I{suite}", f"-I{suite}/lib", f"-I{os.path.dirname(path)}"]
        if path.endswith(".h"):
            flags += [f"-include{name}.h" for name in ("setjmp", "stdarg", "stddef", "stdint")]
    return complaints([*command, "--", *flags])


def check_tidy(paths):
    with_code = [path for path in paths if path.endswith(".c") or "\n{\n" in read(path)]
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        return [line for lines in pool.map(tidy, with_code) for line in lines]


def check_ruff(paths):
    return complaints([RUFF, "check", "--no-cache", "--output-format=concise",
                       f"--config={HERE}/ruff.toml", *paths])


def check_mypy(paths):
    """Python outside test/ is shipped, or builds something that is."""
    tools = os.path.dirname(RUFF)
    shipped = [path for path in paths if not path.startswith("test/")]
    return shipped and complaints([os.path.join(tools, "mypy"), "--strict", "--config-file=",
                                   "--scripts-are-modules", "--python-version=3.11",
                                   "--cache-dir=build/mypy", *shipped])


def check_shellcheck(paths):
    # bats sets variables that shellcheck does not know, such as $stderr (SC2154).
    bats = [path for path in paths if path.endswith((".bats", ".bash"))]
    plain = [path for path in paths if path not in bats]
    command = ["shellcheck", "--norc", "--format=gcc"]
    return ((complaints([*command, "--severity=info", "--exclude=SC1091", *plain]) if plain else [])
            + (complaints([*command, "--severity=warning", "--exclude=SC2154", *bats])
               if bats else []))


def check_gofmt(paths):
    done = subprocess.run(["gofmt", "-l", *paths], capture_output=True, text=True)
    return [f"{path}: run gofmt -w" for path in done.stdout.split()] + done.stderr.splitlines()


def go_module(folder):
    while folder and not os.path.exists(os.path.join(folder, "go.mod")):
        folder = os.path.dirname(folder)
    return folder


def check_vet(paths):
    """go vet works on packages; findings in the exempt files of a package are dropped."""
    found = []
    for folder in sorted({os.path.dirname(path) for path in paths}):
        if not go_module(folder):
            found.append(f"{folder}: has Go files but no go.mod")
            continue
        needs_go(go_module(folder))
        for line in complaints(["go", "vet", "."], cwd=folder, env=GO_ENV):
            place = re.match(r"(?:\./)?([\w.-]+\.go):\d+", line)
            exempt = place and os.path.join(folder, place.group(1)) not in paths
            if not exempt and not line.startswith(("#", "\t")):
                found.append(f"{folder}: {line}")
    return found


def check_moved(_):
    exempt = {row[0] for row in rows("exempt")}
    return [f"test/lint/moved: {row[0]} must be followed by the exempt file that it came from"
            for row in rows("moved") if len(row) != 2 or row[1] not in exempt]


# name: (language, check); a check takes paths and returns its findings
CHECKS = {"columns": ("c", check_columns), "clang-tidy": ("c", check_tidy),
          "ruff": ("python", check_ruff), "mypy": ("python", check_mypy),
          "shellcheck": ("shell", check_shellcheck),
          "gofmt": ("go", check_gofmt), "go-vet": ("go", check_vet), "moved": (None, check_moved)}


def telling_lines(text):
    return {line.strip() for line in text.splitlines() if len(line.strip()) >= TELLING_LINE_LENGTH}


def record_moves():
    """Lists each new file as moved if more than half of its lines stood in the exempt files."""
    origins = collections.defaultdict(list)
    found = subprocess.run(["git", "grep", "-Iz", "", BASE_COMMIT, "--",
                            *(row[0] for row in rows("exempt"))],
                           capture_output=True, text=True, errors="replace", check=True)
    for row in found.stdout.split("\n"):
        name, _, line = row.removeprefix(BASE_COMMIT + ":").partition("\0")
        origins[line.strip()].append(name)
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
    parser.add_argument("--record-moves", action="store_true")
    parser.add_argument("checks", nargs="*")
    args = parser.parse_args()
    os.chdir(args.root)
    if args.record_moves:
        return record_moves()
    paths = [path for path in new_files() if args.only is None or path in args.only]
    names, failed = args.checks or list(CHECKS), False
    print(f"1..{len(names)}")
    for number, name in enumerate(names, 1):
        wanted, check = CHECKS[name]
        chosen = [path for path in paths if language(path) == wanted]
        try:
            found = check(chosen) if chosen or wanted is None else []
        except Skip as skip:
            print(f"ok {number} - {name} # SKIP {skip}")
            continue
        failed |= bool(found)
        print(f"{'not ok' if found else 'ok'} {number} - {name}")
        print("".join(f"# {name}: {line}\n" for line in found), end="", flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
