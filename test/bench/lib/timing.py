"""Times a tool, and the plain copy of a file that it is compared with."""
import os
import subprocess
import time

from lib.figures import Figures
from lib.server import MIB, Fault, MemoryWatch


def timed(figures: Figures, row: str, side: str, *command: str) -> None:
    """Runs a tool, and notes its wall time, CPU time and peak memory. A shell holds its place
    until its memory is watched."""
    os.sync()
    child = subprocess.Popen(["sh", "-c", 'read go; exec "$@"', "sh", *command],
                             stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                             stderr=subprocess.PIPE)
    watch = MemoryWatch(child.pid)  # wait4() would include the memory of this process
    begin = time.monotonic()
    child.stdin.write(b"\n")
    child.stdin.close()
    words = child.stderr.read()
    _, status, used = os.wait4(child.pid, 0)
    if status != 0:
        raise Fault(f"{' '.join(command)}: {words.decode()}")
    figures.add(row, "seconds", side, time.monotonic() - begin)
    figures.add(row, "cpu_s", side, used.ru_utime + used.ru_stime)
    watch.growth()
    figures.add(row, "mib", side, watch.most["VmRSS"])


def copied(figures: Figures, row: str, path: str, to: str) -> None:
    os.sync()
    begin = time.monotonic()
    with open(path, "rb") as source, open(to, "wb") as copy:
        while os.sendfile(copy.fileno(), source.fileno(), None, 64 * MIB) > 0:
            pass
        os.fsync(copy.fileno())
    figures.add(row, "seconds", "ours", time.monotonic() - begin)
    os.unlink(to)
