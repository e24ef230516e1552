"""What the operator's pages quote exists, and what points into them arrives."""
import glob
import json
import re
import subprocess
from pathlib import Path

from examples import read
from harness import BIN, ROOT, Member, expect
from manual import BLOCK, PAGES, text_of
from references import anchors, section

# A quotation that begins with one of these words is a command, and no text of our programs.
COMMANDS = re.compile(r"(etcd\S*|etcdutl|man|make|systemctl|journalctl|kubeadm|kubectl|ulimit|kill|"
                      r"helm|flux|prepare|configure|df|du|member|endpoint|snapshot|auth|user|alarm|"
                      r"compaction|defrag|get|del|watch|txn|import|rollback|lease|lock|-\S+|\.) ")
OTHERS_FLAGS = {"--force-confold", "--no-block", "--etcd-servers-overrides", "--now", "--config",
                "--skip-tests", "--reset-then-reuse-values", "--reset"}
OTHERS_TEXTS = {"Bearer, TOKEN", "privateKey.rotationPolicy: Never",
                "address already in use",  # from strerror()
                "parent must have at least 2 children"}  # a panic of upstream's
DELETES = re.compile(r"\b(rm|mv|del|compaction|member remove|FORCE_NEW_CLUSTER)\b")


def quotations(text):
    prose = re.sub(r"```.*?```", "", text, flags=re.S)
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", prose)]


def is_command(quotation):
    return COMMANDS.match(quotation) and not quotation.startswith("etcdserver:")


def untrue(text, programs, metrics):
    """Returns the error texts, flags and metrics in a page that the programs do not have."""
    missing = []
    for quotation in quotations(text):
        missing += [flag for flag in re.findall(r"(?<![\w-])--[a-z][a-z0-9-]*[a-z0-9]\b(?!-)",
                                                quotation)
                    if flag not in OTHERS_FLAGS and f"{flag[2:]}\0".encode() not in programs]
        if re.fullmatch(r"etcd_\w+", quotation) and quotation not in metrics:
            missing.append(quotation)
        if " " in quotation and not is_command(quotation) and quotation not in OTHERS_TEXTS:
            parts = [part.strip().encode() for part in quotation.split("...")]
            missing += [] if all(part in programs for part in parts) else [quotation]
    return missing


def listed_metrics():
    return set(quotations(text_of("reference/metrics").split("\n## A member's metrics\n")[1]))


def all_programs():
    return b"".join(Path(path).read_bytes() for path in glob.glob(f"{BIN}/etcd-*"))


def outdated_log_lines(text, programs):
    """Returns the fixed texts of a page's sample log lines that the programs do not have."""
    lines = map(json.loads, re.findall(r"```json\n(.*?)```", text, re.S))
    texts = [line[key] for line in lines for key in ("msg", "verdict", "cause") if key in line]
    return [text for text in texts if text.encode() not in programs]


def log_lines_exist(_folder):
    programs = all_programs()
    expect(text_of("recovery").count("```json\n") >= 5, True, "sample log lines")
    for page in ("recovery", "troubleshooting"):
        expect(outdated_log_lines(text_of(page), programs), [], f"log lines of {page}.md")
    expect(outdated_log_lines('```json\n{"msg": "no boss"}\n```\n', programs), ["no boss"])


def quotations_exist(_folder):
    programs = all_programs()
    found = {page: untrue(text_of(page), programs, listed_metrics()) for page in PAGES}
    expect({page: texts for page, texts in found.items() if texts}, {},
           "quoted, but not in the programs; write ... for the variable part of a text")
    wrong = "`etcdserver: no boss`, `etcd-ctl get --no-such`, `etcd_none`, `no ... leader`"
    expect(untrue(wrong, programs, set()), ["etcdserver: no boss", "--no-such", "etcd_none"])


def metrics_are_listed(folder):
    check = subprocess.run([f"{ROOT}/doc/gen/metrics", "--check"], capture_output=True, text=True)
    expect(check.returncode, 0, check.stderr)
    scraped = re.findall(r"^# TYPE (\w+)", Member(folder).start().http("/metrics")[2], re.M)
    expect(len(scraped) > 80, True, "metrics that a member serves")
    expect(sorted(set(scraped) - listed_metrics()), [], "metrics that doc/gen/metrics misses")


def verdicts_are_listed(_folder):
    check = subprocess.run([f"{ROOT}/doc/gen/verdicts", "--check"], capture_output=True, text=True)
    expect(check.returncode, 0, check.stderr)


def alerts_and_doctor_have_entries(_folder):
    entries = anchors(f"{ROOT}/doc/troubleshooting.md")
    rules = read(f"{ROOT}/doc/packaging/alerts.yml")
    runbooks = dict(re.findall(r"alert: (\w+)(?:(?!alert:).)*runbook: troubleshooting.md#(\S+)",
                               rules, re.S))
    expect(list(runbooks), re.findall(r"alert: (\w+)", rules), "alerts that have a runbook")
    listed = re.findall(r"\[`(Etcd\w+)`\]\(../troubleshooting.md#(.*?)\)",
                        text_of("reference/metrics"))
    expect(dict(listed), runbooks, "the alerts in doc/reference/metrics.md")

    linked = dict(re.findall(r'\{"([\w-]+)", "([\w-]+)",',
                             read(f"{ROOT}/libcore/diagnosis/diagnosis.c")))
    expect(len(linked) >= 10, True, "checks of doctor")
    expect({*runbooks.values(), *linked.values()} - entries, set(), "entries that do not exist")


def stops_at_an_error(script):
    """A block is pasted into a terminal, so it needs && or a subshell with `set -e`."""
    if re.fullmatch(r"\(\n +set -e\n.*\n\)\n", script, re.S):
        return True
    script = re.sub(r"<<'END'( &&)?\n.*?\nEND\n", r"\1\n", script, flags=re.S)
    lines = re.sub(r"'[^']*'|\\\n", "", script).splitlines()
    return all(line.endswith(("&&", "|")) for line in lines[:-1])


def deletions_stop_at_an_error(_folder):
    scripts = [script for page in (*PAGES, "migration", "installing")
               for _, script, _ in BLOCK.findall(text_of(page)) if DELETES.search(script)]
    expect(len(scripts) > 8, True, "blocks that delete")
    expect([script for script in scripts if not stops_at_an_error(script)], [])
    expect([script for script in scripts if re.search(r"member (add|remove)(?!.*--wait)", script)],
           [], "changes of members without --wait")
    expect(stops_at_an_error("etcd-ctl member remove c\nrm -r data\n"), False)


def corrected_faults_have_cases(_folder: str) -> None:
    """See test/lib/corrections.py. A function that its file names only once is not registered."""
    table = section(f"{ROOT}/doc/reference/differences.md", "upstreams-faults-that-we-correct")
    rows = re.findall(r"^\| (?!\*\*|upstream's fault )(.*?) \|", table, re.M)
    marks = {mark for source in map(Path.read_text, Path(ROOT, "test/e2e").rglob("*.py"))
             for mark, function in re.findall(r'^@corrects\("(.*)"\)\ndef (\w+)', source, re.M)
             if source.count(function) > 1}
    expect([row for row in rows if not row.startswith(tuple(marks))], [], "rows without a case")
    expect([mark for mark in sorted(marks) if sum(row.startswith(mark) for row in rows) != 1], [],
           "marks that do not begin exactly one row")


def add(tap):
    tap.case("each corrected fault of upstream has a case", corrected_faults_have_cases)
    tap.case("quoted error texts, flags and metrics exist", quotations_exist)
    tap.case("the programs have the sample log lines", log_lines_exist)
    tap.case("the manual lists every metric (if not, run doc/gen/metrics)", metrics_are_listed)
    tap.case("the manual lists every verdict (if not, run doc/gen/verdicts)", verdicts_are_listed)
    tap.case("each alert and check of doctor links to an entry", alerts_and_doctor_have_entries)
    tap.case("blocks that delete something stop at an error", deletions_stop_at_an_error)
