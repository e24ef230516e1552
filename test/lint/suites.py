#!/usr/bin/env python3
"""Checks the suites without running them, so that long cases are covered too.

Usage: suites.py [ROOT]. Output is TAP.

includes The C of a suite includes no file of another suite.
imports  A suite imports only itself and test/lib, and only names that exist there.
unused   Each function and module is used. A case that is not registered would never run.
"""
import ast
import collections
import gc
import os
import re
import sys

from harness import ROOT
from new import language, read, sources, suite_of

LIB = "test/lib"
HAS_CASES = r"^def (add|register)\(tap\b|^SHORT = "
RUNNER = "test/run.py"  # gives test/lib to the suites, so it must find that directory itself


def names_bound(nodes):
    for node in nodes:
        if isinstance(node, (ast.FunctionDef, ast.ClassDef)):
            yield node.name
        elif isinstance(node, ast.alias):
            yield node.asname or node.name
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id


def imports(nodes):
    """Yields (line, module, the names that are taken from it)."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name, []) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            yield node.lineno, node.module, [alias.name for alias in node.names]


def check_imports(files):
    modules = {os.path.basename(path)[:-3] for path in files if path.endswith(".py")}
    bound = {path: set(names_bound(nodes)) for path, nodes in files.items()}
    for path, nodes in files.items():
        folder, name = os.path.split(path)
        if folder == suite_of(path) != LIB and f"{LIB}/{name}" in files:
            yield f"{path}: hides {LIB}/{name}; rename it"
        for node in nodes:
            if (isinstance(node, ast.Attribute) and node.attr == "path" and path != RUNNER
                    and getattr(node.value, "id", "") == "sys"):
                yield f"{path}:{node.lineno}: uses sys.path; move what suites share to {LIB}"
        for line, module, names in imports(nodes):
            places = [f"{top}/{module.replace('.', '/')}.py" for top in (suite_of(path), LIB)]
            if source := next(filter(files.get, places), None):
                yield from (f"{path}:{line}: {source} has no {each}"
                            for each in names if each not in bound[source])
            elif module in modules - sys.stdlib_module_names:
                yield f"{path}:{line}: {module} belongs to another suite; move it to {LIB}"


def check_includes(paths):
    """Other suites are on no include path, so only a name with ".." can reach them."""
    for path in paths:
        for name in re.findall(r'^\s*#\s*include\s*["<](.*\.\./.*?)[">]', read(path), re.M):
            for base in (os.path.dirname(path), suite_of(path), LIB, "libcore"):
                found = os.path.normpath(f"{base}/{name}")
                if os.path.exists(found):
                    if found.startswith("test/") and suite_of(found) not in (suite_of(path), LIB):
                        yield f"{path}: {found} belongs to another suite; move it to {LIB}"
                    break


def check_unused(files):
    foreign = collections.defaultdict(set)  # suite -> the names that it takes from modules
    for path, nodes in files.items():
        names = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
        names.update(node.name for node in nodes if isinstance(node, ast.alias))
        foreign[suite_of(path)] |= names
        foreign[LIB] |= names
    for path, nodes in files.items():
        own = {node.id for node in nodes if isinstance(node, ast.Name)}
        if "globals" in own:  # the module registers its cases by looking for them
            continue
        seen = set()
        for node in nodes[0].body:
            if not isinstance(node, ast.FunctionDef) or node.decorator_list:
                continue
            if node.name in seen:
                yield f"{path}:{node.lineno}: {node.name} replaces an earlier function"
            elif node.name not in own and node.name not in foreign[suite_of(path)]:
                yield f"{path}:{node.lineno}: {node.name} is never used; register or delete it"
            seen.add(node.name)


def check_modules(files):
    """A module that registers cases must be named in its suite's `run`, or be found by that."""
    for path in filter(lambda path: path.endswith(".py"), files):
        run = f"{suite_of(path)}/run"
        if run not in files or not re.search(HAS_CASES, read(path), re.M):
            continue
        named = {word for node in files[run] for field in ("id", "attr", "value")
                 for word in str(getattr(node, field, "")).split()}
        if os.path.basename(path)[:-3] not in named and not {"listdir", "import_module"} <= named:
            yield f"{path}: {run} does not register its cases"


def main():
    gc.disable()  # it would spend half of the time on syntax trees that are all kept
    os.chdir(sys.argv[1] if sys.argv[1:] else ROOT)
    tests = [path for path in sources() if path.startswith("test/")]
    files = {path: list(ast.walk(ast.parse(read(path), path))) for path in tests
             if language(path) == "python"}
    findings = {"includes": list(check_includes(p for p in tests if p.endswith((".c", ".h")))),
                "imports": list(check_imports(files)),
                "unused": [*check_unused(files), *check_modules(files)]}
    print(f"1..{len(findings)}")
    for number, (name, found) in enumerate(findings.items(), 1):
        print(f"{'not ok' if found else 'ok'} {number} - {name}")
        print("".join(f"# {line}\n" for line in found), end="")
    return 1 if any(findings.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
