"""The etcd-ctl under test, which has the sanitizers. Member.ctl() prepares and inspects."""
import os
import shutil

CTL = shutil.which("etcd-ctl")


def tested(member, *words, **options):
    return member.ctl(*words, programs=os.path.dirname(CTL), **options)
