"""Checks that links, and files that pages and sources cite, exist."""
import glob
import os
import re

from harness import ROOT, expect

LINK = re.compile(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]*))?\)")
# A path in backquotes, unless it has a placeholder such as NAME.
CITED_PATH = re.compile(
    r"`((?:libcore|cmd|test|doc|proto)/[a-z0-9_./-]*(?:LAYERS|README\.md)?)[` ]")
CITED_PAGE = re.compile(r"(?<![\w./*-])((?:[a-z]+/)*[a-z][a-z0-9-]*\.md)\b")


def read(path):
    with open(path, errors="replace") as text:
        return text.read()


def files(root, *patterns):
    return sorted(path for p in patterns for path in glob.glob(f"{root}/{p}", recursive=True))


def anchors(page):
    """The fragment names that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.*)", read(page), re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken_in_pages(root):
    broken = []
    for page in files(root, "*.md", "doc/**/*.md", "completion/*.md", "test/bench/*.md"):
        text, name = read(page), os.path.relpath(page, root)
        for target, anchor in LINK.findall(re.sub(r"```.*?```|`[^`\n]*`", "", text, flags=re.S)):
            path = os.path.join(os.path.dirname(page), target) if target else page
            if not os.path.exists(path) or (anchor and anchor not in anchors(path)):
                broken.append(f"{name}: {target}#{anchor}".rstrip("#"))
        broken += [f"{name}: {path}" for path in CITED_PATH.findall(text)
                   if not os.path.exists(os.path.join(root, path))]
    return broken


def broken_in_sources(root):
    """Comments cite a page by its path, or by its name below doc/, doc/spec/ or doc/reference/."""
    sources = files(root, "libcore/**/*.[ch]", "libcore/**/*.def", "cmd/**/*.[ch]", "doc/spec/*")
    bases = (root, f"{root}/doc", f"{root}/doc/spec", f"{root}/doc/reference")
    return [f"{os.path.relpath(source, root)}: {page}" for source in sources
            for page in CITED_PAGE.findall(read(source))
            if not any(os.path.exists(f"{base}/{page}") for base in bases)]


def pages_are_linked(_folder):
    expect(broken_in_pages(ROOT), [], "links and cited paths that do not exist")


def sources_cite_pages(_folder):
    expect(broken_in_sources(ROOT), [], "cited pages that do not exist")


def readme_lists_pages(_folder):
    linked = {target for target, _ in LINK.findall(read(f"{ROOT}/README.md"))}
    pages = {os.path.relpath(page, ROOT) for page in files(ROOT, "doc/*.md")}
    expect(sorted(pages - linked), [], "pages that README.md does not link")


def broken_references_are_found(folder):
    os.makedirs(f"{folder}/libcore")
    with open(f"{folder}/a.md", "w") as page:
        page.write("# One two\n[x](a.md#one-two) [x](#three) [x](b.md)\n")
        page.write("`libcore/a.c` `libcore/b.c`\n")
    with open(f"{folder}/libcore/a.c", "w") as source:
        source.write("/* See a.md and gone.md 3. */\n")
    expect(broken_in_pages(folder), ["a.md: #three", "a.md: b.md", "a.md: libcore/b.c"])
    expect(broken_in_sources(folder), ["libcore/a.c: gone.md"])


def add(tap):
    tap.case("links and cited paths in the pages exist", pages_are_linked)
    tap.case("pages that the sources cite exist", sources_cite_pages)
    tap.case("the README links every page", readme_lists_pages)
    tap.case("a broken link, anchor or citation is noticed", broken_references_are_found)
