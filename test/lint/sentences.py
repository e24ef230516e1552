#!/usr/bin/env python3
"""Checks that each text whose absence a test expects still exists somewhere.

Usage: sentences.py [ROOT]. Output is TAP.

A test that expects a text fails when the text is reworded. One that expects its absence would go on
passing, and check nothing. So each run of words in such a text must stand in a string of the
programs, in a packaged file, or elsewhere in the test's own suite or test/lib. For the suites in
test/release, the manual counts too. A text of another program needs the comment "foreign text" on
its line.
"""
import ast
import glob
import os
import re
import sys

from harness import ROOT
from new import language, read, sources, suite_of

FOREIGN = "foreign text"
WORDS = re.compile(r"[A-Za-z][A-Za-z'-]*(?: [A-Za-z][A-Za-z'-]*)+")
# An escape or a class of a regular expression, an optional letter, or a variable of the shell.
NOT_LITERAL = re.compile(r"\\.|\[[^]]*\]|\w[?*]|\$\w+")
PROGRAMS = ("libcore/", "cmd/", "doc/packaging/", "Makefile", ".ci/", "test/lib/", "test/run.py")
NOT_LINTED = ("libcore/**/*.def", "doc/packaging/*.*", "doc/**/*.md", "README.md", "Makefile")
SEARCHES = {"count", "findall", "search", "match", "fullmatch", "find", "startswith", "endswith"}
C_TEXT = r'((?:"(?:[^"\\\n]|\\.)*"\s*)+)'
C_ABSENCE = re.compile(rf"(?:assert_null\(strstr|assert_false\(\w+)\([^;\"]*{C_TEXT}")
SHELL_ABSENCE = re.compile(r"""(?:refute_\w+|! grep| != \*)[^"'\n]*(?:"([^"\n]*)"|'([^'\n]*)')""")


def is_nothing(node):
    """Whether the node is False, None, 0 or an empty list."""
    return (isinstance(node, ast.Constant) and node.value in (False, None)
            or isinstance(node, ast.List) and not node.elts)


def denied(node):
    """Returns the parts of the node in which a search is meant to find nothing."""
    match node:
        case ast.Call(func=ast.Name(id="expect"),
                      args=[ast.Tuple(elts=seen), ast.Tuple(elts=wanted), *_]):
            return [part for part, value in zip(seen, wanted, strict=False) if is_nothing(value)]
        case ast.Call(func=ast.Name(id="expect"), args=[seen, wanted, *_]) if is_nothing(wanted):
            return [seen]
        case (ast.UnaryOp(op=ast.Not()) | ast.Compare(ops=[ast.NotIn()])
              | ast.Compare(ops=[ast.Is() | ast.Eq()], comparators=[ast.Constant(None | 0)])):
            return [node]
        case ast.If(body=[ast.Raise(), *_]):
            return [node.test]
    return []


def sought(node):
    """Returns the expression that the node searches for, or None."""
    match node:
        case ast.Compare(ops=[ast.In() | ast.NotIn()]):
            return node.left
        case ast.Call(func=ast.Attribute(attr=method), args=[first, *_]) if method in SEARCHES:
            return first
        case ast.Call(func=ast.Name(id="logged") | ast.Attribute(attr="logged"), args=[*_, last]):
            return last
    return None


def absences_in_python(text):
    """Yields (line, text). A name stands for the literals that a loop or an assignment gives it."""
    tree = ast.parse(text)
    denials = {part for node in ast.walk(tree) for part in denied(node)}
    constants = {target.id: node.value for node in tree.body if isinstance(node, ast.Assign)
                 for target in node.targets if isinstance(target, ast.Name)}

    def literals(node, names):
        match node:
            case ast.Constant(value=str() | bytes() as value):
                yield node.lineno, value if isinstance(value, str) else value.decode("latin-1")
            case ast.Name(id=name) if name in names:
                yield from literals(names[name], {k: v for k, v in names.items() if k != name})
            case ast.Tuple(elts=parts) | ast.List(elts=parts) | ast.JoinedStr(values=parts):
                for part in parts:
                    yield from literals(part, names)

    def visit(node, names, is_denied):
        for loop in [node] if isinstance(node, ast.For) else getattr(node, "generators", []):
            if isinstance(loop.target, ast.Name):
                names = {**names, loop.target.id: loop.iter}
        is_denied |= node in denials
        if is_denied and (wanted := sought(node)):
            yield from literals(wanted, names)
        for child in ast.iter_child_nodes(node):
            yield from visit(child, names, is_denied)

    return set(visit(tree, constants, False))


def absences(path, text):
    if language(path) == "python":
        return absences_in_python(text)
    pattern = C_ABSENCE if path.endswith((".c", ".h")) else SHELL_ABSENCE
    return {(text.count("\n", 0, found.start(found.lastindex)) + 1, joined(found[found.lastindex]))
            for found in pattern.finditer(text)}


def joined(text):
    """Joins the adjacent string literals of C and Python, and the lines of a paragraph."""
    return " ".join(re.sub(r'"[\s\\]*\n\s*f?"', "", text).split())


def without_comments(path, text):
    is_c = path.endswith((".c", ".h", ".def"))
    return re.sub(r"(?s)(?<=\s)/\* .*?\*/", "", f" {text}") if is_c else text


def findings(texts):
    looked_for = {path: absences(path, text) for path, text in texts.items()
                  if path.startswith("test/") and language(path)}

    def corpus(prefixes):
        parts = []
        for path in filter(lambda path: path.startswith(prefixes), texts):
            own = {line for line, _ in looked_for.get(path, ())}
            lines = [text for n, text in enumerate(texts[path].split("\n"), 1) if n not in own]
            parts.append(joined(without_comments(path, "\n".join(lines))))
        return "\n".join(parts)

    programs = corpus(PROGRAMS)
    for path, found in looked_for.items():
        near = (suite_of(path) + "/", *(("doc/", "README.md") * path.startswith("test/release/")))
        for line, text in sorted(found):
            lost = [run for run in WORDS.findall(NOT_LITERAL.sub("|", text)) if run not in programs]
            if lost and FOREIGN not in texts[path].split("\n")[line - 1]:
                elsewhere = corpus(near)
                yield from (f'{path}:{line}: nothing has the text "{run}"; look for today\'s text'
                            for run in lost if run not in elsewhere)


def main():
    os.chdir(sys.argv[1] if sys.argv[1:] else ROOT)
    others = (path for pattern in NOT_LINTED for path in glob.glob(pattern, recursive=True))
    found = list(findings({path: read(path) for path in (*sources(), *others)}))
    print(f"1..1\n{'not ok' if found else 'ok'} 1 - texts whose absence a test expects exist")
    print("".join(f"# {line}\n" for line in found), end="")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
