"""What /proc says about the threads of a process."""
import contextlib
import glob
from pathlib import Path


def of_each_thread(process, name):
    """Returns the file `name` of each thread, but for threads that end meanwhile."""
    found = []
    for path in glob.glob(f"/proc/{process.child.pid}/task/*/{name}"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found.append(Path(path).read_text())
    return found


def io_threads(member):
    return of_each_thread(member, "comm").count("io\n")
