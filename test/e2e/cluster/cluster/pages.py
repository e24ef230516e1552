"""A serializable read in pages, whose later pages reach a member that lags."""
import json
import os

from cluster import Cluster
from harness import expect, until

FUTURE = 'grpc_server_handled_total{grpc_code="OutOfRange"'


def a_member_lacks_the_revision(folder):
    """Two unrelated members with the same keys stand for a cluster with a lasting lag."""
    current, lagging = (Cluster(os.path.join(folder, name), size=1).start()[0] for name in "ab")
    keys = "".join(json.dumps({"key": f"k/K{i:03}", "value": "v"}) + "\n" for i in range(200))
    for member in (current, lagging):
        member.ctl("import", input=keys)
    current.ctl("put", "other", "")
    for words in (["get", "--prefix"], ["export", "-0"], ["export", "--env"]):
        wanted, before = current.ctl(*words, "k/"), lagging.metric(FUTURE)

        def met_the_lag(words=words, wanted=wanted, before=before):
            expect(current.ctl(f"--endpoints={lagging.endpoint}", *words, "k/", "--consistency=s"),
                   wanted)
            return lagging.metric(FUTURE) > before

        until(met_the_lag, f"a page of {words} at the member that lags")
    done = current.ctl("get", "--prefix", "k/", "--consistency=s", "--rev=99", check=False)
    expect((done.returncode, current.metric(FUTURE)), (1, 1), "a user's revision is tried once")


def register(tap):
    tap.case("pages: a member lacks the revision of the first page", a_member_lacks_the_revision)
