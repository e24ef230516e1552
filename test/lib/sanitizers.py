"""Fails a case in which a server under ASan or UBSan has reported something.

A suite runs in this way when $SANITIZED_SERVER names that server. A case that measures memory
passes `program=` for the ordinary one.
"""
import contextlib
import glob
import os
import re
import signal

REPORT = re.compile(rb"ERROR: (Address|Leak)Sanitizer|: runtime error: ")
TOLD_BYTES = 8000


def stop_in_order(server, running):
    """Leaks are reported at an orderly exit only."""
    ours = [each for each in running
            if getattr(each, "program", None) == server and each.child.poll() is None]
    for member in ours:
        member.child.send_signal(signal.SIGCONT)
        member.child.terminate()
    for member in ours:
        member.child.wait(60)


def first_report(folder):
    for path in glob.glob(os.path.join(folder, "**/*.log"), recursive=True):
        with open(path, "rb") as log:
            text = log.read()
        if found := REPORT.search(text):
            line = text.rfind(b"\n", 0, found.start()) + 1
            return f"{path}:\n" + text[line:line + TOLD_BYTES].decode(errors="replace")
    return None


@contextlib.contextmanager
def watching(server, folder, running):
    """Around a case whose members log into `folder`. Does nothing if `server` is None."""
    try:
        yield
        if server:
            stop_in_order(server, running)
    finally:
        if server and (report := first_report(folder)):
            raise AssertionError(report)
