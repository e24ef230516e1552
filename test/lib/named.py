"""Upstream's programs: where each lies below $UPSTREAM, and the variable that suites read."""
import os

LAYOUT = {"ETCD_PEER": "etcd", "ETCDCTL_PEER": "etcdctl", "UPSTREAM_SOURCE": "src",
          "GOFAIL_37": "gofail/etcd", "ETCD_36": "3.6/etcd", "GOFAIL_36": "3.6/gofail/etcd",
          "ETCD_35": "3.5/etcd", "ETCD_34": "3.4/etcd", "UPSTREAM_TESTS": "tests",
          "ROBUSTNESS_TESTS": "robustness.test"}


def derived(environment):
    """Returns the variables for what exists below $UPSTREAM, except those that are set already."""
    if not environment.get("UPSTREAM"):
        return {}
    top = os.path.abspath(environment["UPSTREAM"])
    return {"UPSTREAM": top, **{name: f"{top}/{path}" for name, path in LAYOUT.items()
                                if not environment.get(name) and os.path.exists(f"{top}/{path}")}}


def missing(environment):
    """Returns what a complete long run needs and these variables do not name."""
    wanted = {**{name: f"$UPSTREAM/{path}" for name, path in LAYOUT.items()},
              "KUBERNETES": "$KUBERNETES", "S3_PROGRAMS": "$S3_PROGRAMS", "GITOPS": "$GITOPS",
              "LAZYFS": "$LAZYFS"}
    return [place for name, place in wanted.items() if not environment.get(name)]
