"""Checks that links, and files that pages and sources cite, exist."""
import glob
import os
import re
import subprocess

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


def anchor_of(heading):
    """The fragment name that GitHub gives to a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def anchors(page):
    return set(map(anchor_of, re.findall(r"^#+ (.*)", read(page), re.M)))


def dead_links(root, page):
    """Returns the links of a page that lead to no file below `root`, or to no heading."""
    dead = []
    for target, anchor in LINK.findall(re.sub(r"```.*?```|`[^`\n]*`", "", read(page), flags=re.S)):
        path = os.path.join(os.path.dirname(page), target) if target else page
        if (os.path.relpath(path, root).startswith("..") or not os.path.exists(path)
                or (anchor and anchor not in anchors(path))):
            dead.append(f"{os.path.relpath(page, root)}: {target}#{anchor}".rstrip("#"))
    return dead


def broken_in_pages(root):
    broken = []
    for page in files(root, "*.md", "doc/**/*.md", "completion/*.md",
                      "test/spec/*.md", "test/*/README.md", "test/e2e/*/*/README.md"):
        broken += dead_links(root, page)
        broken += [f"{os.path.relpath(page, root)}: {path}"
                   for path in CITED_PATH.findall(read(page))
                   if not os.path.exists(os.path.join(root, path))]
    return broken


def broken_in_sources(root):
    """Comments cite a page by its path, or by its name below one of the bases."""
    sources = files(root, "libcore/**/*.[ch]", "libcore/**/*.def", "cmd/**/*.[ch]", "test/spec/*")
    bases = (root, f"{root}/doc", f"{root}/test/spec", f"{root}/doc/reference")
    return [f"{os.path.relpath(source, root)}: {page}" for source in sources
            for page in CITED_PAGE.findall(read(source))
            if not any(os.path.exists(f"{base}/{page}") for base in bases)]


def pages_are_linked(_folder):
    expect(broken_in_pages(ROOT), [], "links and cited paths that do not exist")


def sources_cite_pages(_folder):
    expect(broken_in_sources(ROOT), [], "cited pages that do not exist")


def index_lists_pages(_folder):
    linked = {target for target, _ in LINK.findall(read(f"{ROOT}/doc/README.md"))}
    pages = {os.path.relpath(page, f"{ROOT}/doc") for page in
             files(f"{ROOT}/doc", "*.md", "reference/*.md", "dev/*.md", "formats/*.md")}
    expect(sorted(pages - linked), ["README.md"], "pages that doc/README.md does not link")


def installed_pages_are_linked(folder):
    """`make install` and the static archive take their pages from the target `manual`."""
    subprocess.run(["make", "-s", "-C", ROOT, "manual", f"SHARE={folder}"], check=True)
    manual = f"{folder}/manual"
    pages = files(manual, "**/*.md")
    expect(f"{manual}/CHANGELOG.md" in pages and f"{manual}/reference/limits.md" in pages, True)
    expect([link for page in pages for link in dead_links(manual, page)], [],
           "dead links; cite a file that is not installed by its path, in backquotes")


def section(page, anchor):
    """Returns the text below a heading, or without an anchor the page; "" if there is none."""
    text = read(page) if os.path.exists(page) else ""
    parts = re.split(r"^#+ (.*)\n", text, flags=re.M)
    return dict(zip(map(anchor_of, parts[1::2]), parts[2::2])).get(anchor, "") if anchor else text


def printed_by_sources():
    """Returns the places that today's messages name, as in: see "A heading" in page.md."""
    paths = files(ROOT, "libcore/**/*.[ch]", "libcore/**/*.def", "cmd/**/*.[ch]")
    sources = "".join(map(read, paths))
    texts = re.sub(r'"\s*\\?\n\s*"', "", sources)
    return [f"{page}#{anchor_of(heading)}"
            for heading, page in re.findall(r'\\"([^"]+)\\" in ([\w/-]+\.md)', texts)]


def printed_places_have_answers(_folder):
    current = printed_by_sources()
    expect(len(current) >= 4, True, "places that the sources print")
    released = re.findall(r"^[^#\n].*", read(f"{ROOT}/test/release/docs/printed"), re.M)
    lost = []
    for line in released + current:
        place, _, answer = line.partition("  ")
        page, _, anchor = place.partition("#")
        text = section(f"{ROOT}/doc/{page}", anchor)
        if not text.strip() or answer not in text:
            lost.append(line)
    expect(lost, [], "places that programs print, and that the manual lacks")


def broken_references_are_found(folder):
    os.makedirs(f"{folder}/libcore")
    with open(f"{folder}/a.md", "w") as page:
        page.write("# One two\n[x](a.md#one-two) [x](#three) [x](b.md) [x](..)\n")
        page.write("`libcore/a.c` `libcore/b.c`\n")
    with open(f"{folder}/libcore/a.c", "w") as source:
        source.write("/* See a.md and gone.md 3. */\n")
    expect(broken_in_pages(folder), ["a.md: #three", "a.md: b.md", "a.md: ..", "a.md: libcore/b.c"])
    expect(broken_in_sources(folder), ["libcore/a.c: gone.md"])


def add(tap):
    tap.case("links and cited paths in the pages exist", pages_are_linked)
    tap.case("pages that the sources cite exist", sources_cite_pages)
    tap.case("the index links every page", index_lists_pages)
    tap.case("the installed manual has no dead link", installed_pages_are_linked)
    tap.case("the places that programs and alerts print have answers", printed_places_have_answers)
    tap.case("a broken link, anchor or citation is noticed", broken_references_are_found)
