"""What this machine's kernel offers to a sandbox."""

import ctypes
import resource
from pathlib import Path

PR_SET_SECCOMP, SECCOMP_MODE_FILTER, EFAULT = 22, 2, 14
LANDLOCK_CREATE_RULESET = 444  # the same number on every architecture but alpha


def has_seccomp():
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, None, 0, 0)
    return ctypes.get_errno() == EFAULT


def has_landlock():
    """Returns whether both seccomp and Landlock are there."""
    return has_seccomp() and ctypes.CDLL(None).syscall(LANDLOCK_CREATE_RULESET, None, 0, 1) >= 1


def writes_core_files():
    """Returns whether a crash may leave a file `core...` in the working directory."""
    unlimited = resource.getrlimit(resource.RLIMIT_CORE)[1] == resource.RLIM_INFINITY
    return unlimited and Path("/proc/sys/kernel/core_pattern").read_text().startswith("core")
