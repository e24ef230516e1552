"""The ways in which an application can suffer, in the words of the manual's table."""
import time

from harness import DEADLINE_S

NO_WRITES = "no writes"
NO_RENEWALS = "no renewals"
STALE_VIEW = "stale view"
WRONG_VIEW = "wrong view"
WRONG_EVENTS = "wrong events"
REFUSED_WRITE = "refused write"
LOST_WRITE = "lost write"
LOST_LEASE = "lost lease"
DEMOTION = "demotion"
SECOND_PRIMARY = "second primary"
NO_FAILOVER = "no failover"
NEEDS_A_RESTART = "needs a restart"
NO_RECOVERY = "no recovery"


def broken(findings):
    return {rule for rule, finding in findings.items() if finding}


def within_patience(*conditions):
    """Returns the first true answer of each condition, or a false one after the deadline."""
    answers, end = [None] * len(conditions), time.monotonic() + DEADLINE_S
    while True:
        answers = [answer or condition() for answer, condition in zip(answers, conditions)]
        if all(answers) or time.monotonic() > end:
            return answers
        time.sleep(0.5)
