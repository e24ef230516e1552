"""gVisor's /proc/self/statm counts mapped files as resident, and reports no shared pages.
Debian's gVisor also lacks open-file-description locks."""
import subprocess
from pathlib import Path

import foreign
import namespace
from harness import BIN, DEADLINE_S, PATIENCE, Member, expect, expect_in

MIB = 1 << 20


def the_limit_counts_allocations(folder):
    Path(folder, "statm").write_text("2000000 1500000 0 0 0 0 0\n")
    wrap = ("sh", "-c", 'mount --bind "$0" /proc/$$/statm && exec "$@"', f"{folder}/statm")
    with namespace.own():
        m = Member(folder, "--memory-limit=2GiB", wrap=wrap).start()
        expect(m.ctl("put", "a", input="v" * MIB), "OK\n")
        metrics = dict(line.rsplit(" ", 1) for line in m.http("/metrics")[2].splitlines())
        used = float(metrics["etcd_server_memory_resident_bytes"])
        expect(0 < used < 64 * MIB, True, f"{used} bytes")


def in_runsc(folder):
    """The sandbox has a loopback and file locks of its own, so the tools run in it too."""
    script = f"""PATH={BIN}
        ETCD_MEMORY_LIMIT=2GiB etcd-server --data-dir {folder}/data &
        etcd-ctl {' '.join(PATIENCE)} put a b
        etcd-utl defrag --data-dir {folder}/data --timeout 1ms || echo refused
        kill $!; wait
        etcd-utl defrag --data-dir {folder}/data && echo done"""
    command = [f"{foreign.unpacked('runsc')}/usr/bin/runsc", f"--root={folder}/runsc",
               "--network=none", "--ignore-cgroups", "do", "/bin/sh", "-c", script]
    with namespace.own():
        done = subprocess.run(command, capture_output=True, text=True, timeout=2 * DEADLINE_S,
                              check=False)
    expect(done.stdout.split(), ["OK", "refused", "done"], done.stderr)
    expect_in("in use by a running server", done.stderr)


def register(tap):
    tap.case("gVisor: with its statm, the memory limit counts allocations",
             the_limit_counts_allocations)
    tap.long_case("gVisor: in runsc, puts work under a memory limit, and the store is locked",
                  in_runsc)
