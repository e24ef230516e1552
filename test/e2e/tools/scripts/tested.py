"""The etcd-ctl under test, which has the sanitizers. Member.ctl() prepares and inspects."""
import shutil
import subprocess

from harness import DEADLINE_S, PATIENCE, expect

CTL = shutil.which("etcd-ctl")


def tested(member, *words, check=True, **options):
    """As Member.ctl()."""
    done = subprocess.run([CTL, f"--endpoints={member.endpoint}", *PATIENCE * check, *words],
                          capture_output=True, text=True, timeout=2 * DEADLINE_S, check=False,
                          **options)
    if not check:
        return done
    expect(done.returncode, 0, f"{words}: {done.stderr}")
    return done.stdout
