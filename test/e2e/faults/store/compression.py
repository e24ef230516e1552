"""Compression is invisible in responses, and visible in sizes."""

import json
import os

from harness import Member, expect, expect_in
from sample import db, fill, get_all, metric, noise, put_all, text, tool, utl

IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes"
PLAIN = "etcd_mvcc_db_total_size_uncompressed_in_bytes"
QUOTA = 1 << 20


def restarted(member, *flags):
    """Afterwards every row comes from the file."""
    member.stop()
    member.flags = flags
    return member.start()


def responses(member):
    def ask(*arguments, **options):
        response = json.loads(member.ctl(*arguments, "-w", "json", **options))
        del response["header"]
        return response

    return [
        ask("get", "--prefix", "/", *flags)
        for flags in (
            [],
            ["--keys-only"],
            ["--sort-by=VALUE"],
            ["--sort-by=VALUE", "--keys-only"],
            ["--sort-by=VALUE", "--order=DESCEND", "--limit=3"],
            ["--rev=2"],
        )
    ] + [ask("txn", input='value("/long/1") > "a"\n\nget --prefix /\n\n\n'), member.hash_kv()]


def every_encoding_gives_the_same_responses(folder):
    m = Member(folder).start()
    pairs = fill(m)
    # These agree in more bytes than a sort keeps of each, and the largest is sent in many frames.
    more = {f"/same/{n}": text(40000) + bytes([n * 7 % 31]) for n in range(31)}
    more["/huge"] = text(900000)
    put_all(m, more, "--batch=1")
    restarted(m, f"--quota-backend-bytes={8 * QUOTA}").ctl("defrag")  # compresses the long ones
    expect(get_all(m), pairs | more)
    compressed = responses(m)
    m.ctl("snapshot", "save", f"{folder}/compressed.db")
    assert metric(m, IN_USE) < 0.4 * metric(m, PLAIN), (metric(m, IN_USE), metric(m, PLAIN))
    backup = os.path.getsize(f"{folder}/compressed.db")
    assert 0.9 * backup < metric(m, PLAIN) < 1.1 * backup, (metric(m, PLAIN), backup)
    restarted(m, "--store-compression=none").ctl("defrag")
    assert metric(m, IN_USE) > 0.9 * metric(m, PLAIN), (metric(m, IN_USE), metric(m, PLAIN))
    expect(responses(m), compressed)
    m.ctl("snapshot", "save", f"{folder}/plain.db")
    expect(
        utl("hashkv", f"{folder}/plain.db").stdout, utl("hashkv", f"{folder}/compressed.db").stdout
    )


def a_store_of_one_value_is_backed_up_and_converted(folder):
    """Up to a quarter of a page, bbolt keeps a table inside the root page."""
    for size in (10, 700, 1100):
        os.mkdir(here := f"{folder}/{size}")
        m = Member(here).start()
        pairs = {"/only": b"x" * size}
        put_all(m, pairs)
        m.stop()
        utl("defrag", f"--data-dir={m.data}")  # compresses short values too
        m.start().ctl("snapshot", "save", f"{here}/backup.db")
        expect(metric(m, "etcd_mvcc_db_decompressed_bytes_total") > 0, size > 10, size)
        m.stop()
        utl("migrate", f"--data-dir={m.data}", "--to-storage=bbolt")
        expect(get_all(m.start()), pairs)
        m.stop()
        m.data = f"{here}/restored"
        utl("snapshot", "restore", "--bump-revision=0", f"{here}/backup.db", f"--data-dir={m.data}")
        expect(get_all(m.start()), pairs)


def a_compaction_has_the_same_hash(folder):
    """It takes the checksums of compressed values instead of their bytes."""
    hashes = []
    for name in ("auto", "zstd", "none"):
        os.mkdir(f"{folder}/{name}")
        m = Member(f"{folder}/{name}", f"--store-compression={name}").start()
        for turn in range(2):
            put_all(m, {"/a": text(3000, turn), "/b": noise(9000, turn), "/c": b"small"})
        before = m.hash_kv(3)[0]
        m.ctl("compaction", "--physical", "3")
        expect(m.hash_kv(3)[0], before)
        hashes.append(before)
    expect(hashes, hashes[:1] * 3)


def more_than_the_quota_is_stored_and_reported(folder):
    m = Member(folder).start()
    put_all(m, {f"/pod/{n}": text(8000, n) for n in range(200)})
    expect("uncompressed" in m.ctl("doctor", check=False).stdout, False)
    restarted(m, f"--quota-backend-bytes={QUOTA}").ctl("put", "/still", "writable")
    m.ctl("snapshot", "save", f"{folder}/backup.db")
    plain = metric(m, PLAIN)
    assert plain > QUOTA
    status = json.loads(m.ctl("endpoint", "status", "-w", "json"))[0]["Status"]
    expect(status["dbSizeUncompressed"], plain)
    expect_in("UNCOMPRESSED", m.ctl("endpoint", "status", "-w", "table"))
    expect_in("uncompressed", m.ctl("doctor", check=False).stdout)
    m.stop()
    utl("snapshot", "restore", f"{folder}/backup.db", f"--data-dir={folder}/restored")
    assert os.path.getsize(f"{folder}/restored/member/snap/db") < QUOTA
    back = ("migrate", f"--data-dir={m.data}", "--to-storage=bbolt")
    expect(utl(*back, "--dry-run").stderr, "")
    expect_in("--quota-backend-bytes", utl(*back, f"--quota-backend-bytes={QUOTA}").stderr)


def an_offline_defragmentation_applies_the_compression(folder):
    m = Member(folder).start()
    pairs = fill(m, 5)
    m.stop()
    sizes = []
    for flags in (["--store-compression=none"], []):
        utl("defrag", f"--data-dir={m.data}", *flags)
        sizes.append(os.path.getsize(db(m)))
    assert sizes[1] < 0.7 * sizes[0], sizes
    expect(get_all(m.start()), pairs)


def a_wrong_value_of_the_flag_is_refused(folder):
    flag, choices = "--store-compression=lz4", "auto, zstd or none"
    expect_in(choices, Member(folder, flag).fails()[1])
    expect_in(choices, tool("etcd-utl", "defrag", f"--data-dir={folder}", flag).stderr)


def register(tap):
    for case in (
        every_encoding_gives_the_same_responses,
        a_store_of_one_value_is_backed_up_and_converted,
        a_compaction_has_the_same_hash,
        more_than_the_quota_is_stored_and_reported,
        a_wrong_value_of_the_flag_is_refused,
        an_offline_defragmentation_applies_the_compression,
    ):
        tap.case("compression: " + case.__name__.replace("_", " "), case)
