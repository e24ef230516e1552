"""What etcd-ctl reads from standard input."""

import base64
import json
import os
import re
import signal
import subprocess

from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from invocations import PATIENT, ctl, fails, run, succeeds, write

PAIRS = {b"/a": b"1", b"/empty": b"", b"/bin\xff\n": b"\x00\t\\\r", "/\u00e9".encode(): b"???>"}


def b64(data):
    return base64.b64encode(data).decode()


def lines_of(pairs):
    rows = ({"key_b64": b64(k), "value_b64": b64(v)} for k, v in pairs)
    return "".join(json.dumps(row) + "\n" for row in rows).encode()


def filled(folder, pairs=PAIRS):
    m = Member(folder).start()
    succeeds(ctl(m, "import", data=lines_of(pairs.items())))
    return m


def everything(m, *flags):
    return succeeds(ctl(m, "get", "", "--prefix", *flags))


def stored(m):
    kvs = json.loads(everything(m, "-w", "json")).get("kvs", [])
    return {base64.b64decode(kv["key"]): base64.b64decode(kv.get("value", "")) for kv in kvs}


def restores(m, data, *command):
    """Checks that `command` makes PAIRS of `data` in an empty store, without a warning."""
    succeeds(ctl(m, "del", "", "--prefix"))
    done = ctl(m, *command, data=data)
    expect((done.stderr, done.returncode, done.stdout), (b"", 0, b"4\n"))
    expect(stored(m), PAIRS)


def spawn(m, *arguments):
    command = [os.path.join(BIN, "etcd-ctl"), "--endpoints", m.endpoint, *PATIENT, *arguments]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    return subprocess.Popen(["env", "--default-signal", *command], bufsize=0, **pipes)


def offline_exports_are_imported(folder):
    m = filled(folder)
    succeeds(ctl(m, "snapshot", "save", f"{folder}/db"))
    for program in ("etcd-utl", "etcd-snap"):
        restores(m, succeeds(run(program, "export", f"{folder}/db")), "import")


def the_json_of_get_is_imported(folder):
    m = filled(folder)
    lease = json.loads(succeeds(ctl(m, "lease", "grant", "9999", "-w", "json")))["ID"]
    succeeds(ctl(m, "put", "/a", "1", f"--lease={lease:x}"))
    document = everything(m, "-w", "json")
    restores(m, document, "import")
    restores(m, document.replace(b"Pz8/", b"Pz8\\/"), "import")
    expect_in(f'"lease":{lease}'.encode(), everything(m, "-w", "json"))
    expect(succeeds(ctl(m, "import", "--skip=3", data=document)), b"1\n")
    expect(succeeds(ctl(m, "import", data=succeeds(ctl(m, "get", "x", "-w", "json")))), b"0\n")
    fails(ctl(m, "import", data=everything(m, "-w", "json", "--keys-only")), 3, "--keys-only")
    fails(ctl(m, "import", data=json.dumps(json.loads(document), indent=2).encode()), 3, "jq -c")
    expect(stored(m), PAIRS)
    expect(succeeds(ctl(m, "del", "--jsonl", data=document)), b"4\n")


def a_bad_pair_of_a_list_can_be_skipped(folder):
    m = Member(folder).start()
    kvs = [{"key": k, "value": "MQ=="} for k in ("YQ==", "!", "Yw==")]
    document = json.dumps({"kvs": kvs}).encode()
    file = write(folder, "in", document)
    fails(ctl(m, "import", file), 3, "record 2: bad base64", "--skip 1")
    succeeds(ctl(m, "import", "--skip=2", file))
    expect(stored(m), {b"a": b"1", b"c": b"1"})


def elements_of_that_json_need_base64(folder):
    m = filled(folder)
    kvs = json.loads(everything(m, "-w", "json"))["kvs"]
    elements = "".join(json.dumps(kv) + "\n" for kv in kvs).encode()
    restores(m, elements, "import", "--base64")
    expect_in(b"add --base64", ctl(m, "del", "--jsonl", data=elements).stderr)
    expect_in(b"add --base64", ctl(m, "import", data=elements.splitlines()[0]).stderr)
    expect(ctl(m, "import", data=b'{"key":"test","value":"abcd"}').stderr, b"")
    expect(succeeds(ctl(m, "del", "--base64", data=elements)), b"4\n")


def utf16_is_refused_everywhere(folder):
    pairs = {b"a": b"1", b"b": b"2", b"/lab/one": b"3"}
    m = filled(folder, pairs)
    for command, text in (
        ("del --null", "/lab/one"),
        ("del --null", "/lab/one\r\n"),
        ("del --null", "/lab/one\0"),
        ("put --null", "/lab/one\0v\0"),
        ("del --lines", "a\n"),
        ("get --lines", "a\n"),
        ("put --escape", "a\tx\n"),
        ("del --jsonl", '{"key":"a"}\n'),
        ("import", '{"key":"a","value":"x"}\n'),
        ("txn", "\ndel a\n\n\n"),
        ("watch -i", "watch a\n"),
    ):
        for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
            fails(ctl(m, *command.split(), data=text.encode(encoding)), 3, "UTF-16")
    expect(stored(m), pairs)
    expect(succeeds(ctl(m, "del", "--null", data=b"a\0b\0c\0d\0e\0")), b"2\n")


def a_byte_order_mark_is_skipped(folder):
    m = Member(folder).start()
    mark = "\ufeff".encode()
    restores(m, mark + lines_of(PAIRS.items()).replace(b"\n", b"\r\n"), "import")
    fails(ctl(m, "del", "--null", data=mark + b"/a\0"), 3, "byte order mark")
    expect(succeeds(ctl(m, "del", "--jsonl", data=mark + b'{"key":"/a"}')), b"1\n")
    expect(succeeds(ctl(m, "txn", data=mark + b"\ndel /empty\n\n\n")), b"SUCCESS\n\n1\n")
    succeeds(ctl(m, "put", "raw", data=mark))
    expect(stored(m)[b"raw"], mark)


def keys_come_one_per_line(folder):
    m = filled(folder, {b"a": b"1", b"b c": b"2", b"d": b"3", b"keep": b"4"})
    keys = b"\xef\xbb\xbfa\r\n\r\nb c\nabsent\nd"
    expect(succeeds(ctl(m, "get", "--lines", data=keys)), b"a\n1\nb c\n2\nd\n3\n")
    fails(ctl(m, "get", "--lines", "--must-exist", data=keys), 6, "line 4: key not found")
    fails(ctl(m, "del", "--null", data=b"a\nd\n"), 3, "--lines")
    fails(ctl(m, "del", "--lines", data=b"a\rd\r"), 3, "end with CR alone")
    fails(ctl(m, "del", "--lines", data=b"keep\0more\0"), 3, "--null")
    expect_in(b"line 1: white space", ctl(m, "del", "--lines", data=b"keep \n").stderr)
    expect(succeeds(ctl(m, "del", "--lines", data=keys)), b"3\n")
    expect(stored(m), {b"keep": b"4"})


def escaped_output_is_read_back(folder):
    m = filled(folder)
    text = everything(m, "--escape")
    restores(m, text, "put", "--escape")
    restores(m, text.replace(b"\n", b"\r\n"), "import", "--escape")
    for line, cause in ((b"k v", "no tab"), (b"k\tC:\\dir", "escape"), (b"k\ta\tb", "one tab")):
        fails(ctl(m, "put", "--escape", data=line), 3, "line 1: ", cause)
    keys = everything(m, "--escape", "--keys-only")
    expect(succeeds(ctl(m, "del", "--escape", data=keys)), b"4\n")


def mistakes_in_a_txn_are_named(folder):
    m = Member(folder).start()
    for text, *parts in (
        ('\nput j {"size": 1}\n\n\n', "line 2", "put quotes around"),
        ('\nput j {"color": "#fff"} # white\n\n\n', "line 2", "put quotes around"),
        ("\nput j # no value\n\n\n", "line 2", "put quotes around"),
        ('\nput j "open\n\n\n', "line 2", "quote is not closed"),
        ('\nput j "item # 1\n\n\n', "line 2", "quote is not closed"),
        ('\ndel "a z\n\n\n', "line 2", "quote is not closed"),
        ('\nput k v\nget "k\n\n\n', "line 3", "quote is not closed"),
        ("\nput k v\nget a b c\n\n\n", "line 3: get has 3 arguments"),
        ("\n\nput k v\n\n", "line 3 is a failure request", "remove the empty line 2"),
        ('ver("k") = "0"\n\n\nput k v\n\n#\nput k w\n\n', "line 7 follows the third empty line"),
        ('\nver("k") = "0"\n\nput k v\n\n\n', "line 2 is a comparison, so remove"),
        ("put k v\n\n\n", "line 1 is a request, so an empty line"),
        ("\nput k v\n\n", "EOF after line 3", "add 1 more"),
        ("\nput k v", "EOF inside line 2", "add 2 empty"),
    ):
        fails(ctl(m, "txn", data=text.encode()), 3, *parts)
    expect(stored(m), {})
    succeeds(ctl(m, "txn", data=b"\nput j '{\"size\": 1}'\n\n\n\n \n\n"))
    expect(stored(m), {b"j": b'{"size": 1}'})


def a_txn_warns_of_text_that_upstream_drops(folder):
    m = Member(folder).start()
    for text, value, warning in (
        (b"\nput k 1 # a comment\nget k\n\n\n# the end\n", b"1", "line 2: the words from # on"),
        (b"\nput k #2 #of the '90s\n\n\n", b"#2", "line 2: the words from # on"),
        (b'\nput k "3 # 4" # five\n\n\n', b"3 # 4", "line 2: the words from # on"),
    ):
        done = ctl(m, "txn", data=text)
        expect_in(b"SUCCESS", succeeds(done))
        expect_in(warning, done.stderr.decode())
        expect((stored(m), done.stderr.count(b"\n")), ({b"k": value}, 1))
    fails(ctl(m, "txn", data=b"\ndel a --from-key\nput k v\n\n\n"), 1, "duplicate key",
          "delete only the ranges around")


def a_timeout_of_zero_in_the_environment_is_ignored(folder):
    m = Member(folder).start()
    for value in ("0", "0s", "-1s"):
        done = run("etcd-ctl", "--endpoints", m.endpoint, "txn", data=b"\nput k v\n\n\n",
                   env={**os.environ, "ETCDCTL_COMMAND_TIMEOUT": value})
        expect((succeeds(done), done.stderr), (b"SUCCESS\n\nOK\n", b""))


def a_complete_txn_does_not_wait(folder):
    with spawn(Member(folder).start(), "txn") as child:
        child.stdin.write(b"\nput k v\n\n\n")
        expect(child.wait(DEADLINE_S), 0)


def endless_input_is_refused(folder):
    m = Member(folder).start()
    for command, status, text in (
        ("put k", 1, "longer than 64 MiB, the limit"),
        ("txn", 3, "line 1: longer than 64 MiB, the limit"),
        ("watch -i", 3, "line 1: longer than 8 MiB, the limit"),
    ):
        with open("/dev/zero", "rb") as zeros:
            fails(ctl(m, *command.split(), stdin=zeros), status, text)
    fails(ctl(m, "txn", data=b"\n" + b"get k\n" * 100000), 3, "line 100001", "100000 lines")
    with open(write(folder, "in", lines_of(PAIRS.items())), "r+b") as sparse:
        sparse.truncate(300 << 20)
        done = ctl(m, "import", stdin=sparse)
    fails(done, 3, "line 5: longer than 256 MiB", "4 keys were written", "--skip 4")


def a_repeated_key_shares_batches(folder):
    """The rate follows from the number of revisions: each one is a sync of the WAL."""
    m = Member(folder).start()
    for period in (1, 7, 150, 700):
        pairs = [(b"k%d" % (i % period), b"%d" % i) for i in range(20000)]
        with open(write(folder, "in", lines_of(pairs)), "rb") as data:
            before = json.loads(everything(m, "-w", "json"))["header"]["revision"]
            result = json.loads(succeeds(ctl(m, "import", "-w", "json", stdin=data)))
        expect((result["written"], stored(m)), (20000, dict(pairs)))
        expect(result["revision"] - before <= 50, True, f"{before} to {result}")


def a_refused_batch_with_repeats_is_written_up_to_the_bad_line(folder):
    m = Member(folder).start()
    data = lines_of([(b"k", b"1"), (b"k", b"2"), (b"", b"bad"), (b"k", b"3")])
    fails(ctl(m, "import", write(folder, "in", data)), 1, "2 keys were written", "--skip 2")
    expect(stored(m), {b"k": b"2"})


def a_cycle_of_keys_continues_after_a_bad_line(folder):
    m = Member(folder).start()
    pairs = [(b"k%d" % (i % 5), b"%d" % i) for i in range(40)]
    file = write(folder, "in", lines_of([*pairs[:23], (b"", b"bad"), *pairs[23:]]))
    fails(ctl(m, "import", "--batch=2", file), 1, "line 24", "--skip 23")
    succeeds(ctl(m, "import", "--batch=2", "--skip=24", file))
    expect(stored(m), dict(pairs))


def a_signal_reports_how_to_continue(folder):
    m = Member(folder).start()
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        succeeds(ctl(m, "del", "", "--prefix"))
        with spawn(m, "import") as child:
            child.stdin.write(lines_of(PAIRS.items()) + b'{"key":')
            until(lambda: stored(m) == PAIRS, "the first four keys")
            child.send_signal(signum)
            expect(child.wait(DEADLINE_S), -signum)
            told = re.search(rb"(\d) keys were written.* line (\d); a pipe", child.stderr.read())
        # On a stalled machine the responses may miss the grace period; 0 is then the safe answer.
        expect_in(told.groups(), ((b"4", b"5"), (b"0", b"1")))


def register(tap):
    for case in (
        offline_exports_are_imported,
        the_json_of_get_is_imported,
        a_bad_pair_of_a_list_can_be_skipped,
        elements_of_that_json_need_base64,
        utf16_is_refused_everywhere,
        a_byte_order_mark_is_skipped,
        keys_come_one_per_line,
        escaped_output_is_read_back,
        mistakes_in_a_txn_are_named,
        a_txn_warns_of_text_that_upstream_drops,
        a_timeout_of_zero_in_the_environment_is_ignored,
        a_complete_txn_does_not_wait,
        endless_input_is_refused,
        a_repeated_key_shares_batches,
        a_refused_batch_with_repeats_is_written_up_to_the_bad_line,
        a_cycle_of_keys_continues_after_a_bad_line,
        a_signal_reports_how_to_continue,
    ):
        tap.case("stdin: " + case.__name__.replace("_", " "), case)
