"""Takes a member's store out of the page cache, also while the member runs."""
import ctypes
import os

SYS_PROCESS_MADVISE, MADV_PAGEOUT = 440, 21


class Unavailable(Exception):
    """This process may not do that."""


def page_out(pid, path):
    """Takes a file's pages out of a process; the page cache keeps those that are mapped."""
    with open(f"/proc/{pid}/maps") as maps:
        spans = [line.split()[0] for line in maps if line.rstrip().endswith(path)]
    for span in spans:
        start, end = (int(address, 16) for address in span.split("-"))
        vector = (ctypes.c_size_t * 2)(start, min(end - start, os.path.getsize(path)))
        process = os.pidfd_open(pid)
        done = ctypes.CDLL(None).syscall(SYS_PROCESS_MADVISE, process, vector, ctypes.c_size_t(1),
                                         MADV_PAGEOUT, 0)
        os.close(process)
        if done < 0:
            raise Unavailable("dropping a running member's pages needs CAP_SYS_NICE")


def drop_store(member):
    path = os.path.realpath(os.path.join(member.data, "member/snap/db"))
    with open(path) as file:
        os.fsync(file)
        if member.child and member.child.poll() is None:
            page_out(member.child.pid, path)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
