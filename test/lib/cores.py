"""Gives a server the threads and the allocator arenas of a machine with 64 cores.

    Member(folder, env=many_cores(folder))

A CPU quota of the cgroup still lowers the number of threads.
"""
import os
import subprocess

SOURCE = "int sched_getaffinity(int pid, long bytes, long *set) { set[0] = -1; return 0; }"


def many_cores(folder):
    """Returns the variables for the server's environment."""
    library = os.path.join(folder, "cores.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", library], input=SOURCE,
                   text=True, check=True)
    return {"LD_PRELOAD": library, "MALLOC_ARENA_MAX": str(8 * 64)}
