"""A cluster with TLS on both ports."""
import signal

from cluster import Cluster, ClusterMember
from harness import until
from pki import Identity, read, write
from ports import free_port
from tls_members import (LOOPBACK, Observed, authority, ctl_flags, file_flags, identity)


class SecureMember(Observed, ClusterMember):
    """A member with mutual TLS for clients and peers, and files of its own."""

    def __init__(self, cluster, name, program, flags):
        super().__init__(cluster, name, program, flags)
        self.own = Identity(f"{self.folder}/tls.crt", f"{self.folder}/tls.key", 0)
        self.ca = write(f"{self.folder}/ca.crt", read(authority().cert))
        self.peer_flags = file_flags(self.own, self.ca, "peer-")
        self.peer_scheme, self.peer_host = "https", LOOPBACK
        self.metrics_port = free_port()
        self.credentials = ctl_flags(identity())
        self.install(identity(name))

    def install(self, who):
        write(self.own.key, read(who.key))
        write(self.own.cert, read(who.cert))

    @property
    def peer_url(self):
        return f"{self.peer_scheme}://{self.peer_host}:{self.peer_port}"

    def command(self):
        client = f"https://{self.endpoint}"
        return [*super().command(), f"--listen-client-urls={client}",
                f"--advertise-client-urls={client}", *file_flags(self.own, self.ca),
                f"--listen-peer-urls={self.peer_scheme}://{LOOPBACK}:{self.peer_port}",
                f"--listen-metrics-urls=http://{LOOPBACK}:{self.metrics_port}", *self.peer_flags]

    def has_cluster_version(self):
        return 'cluster_version="3' in self.http("/metrics", port=self.metrics_port)[2]

    def reload(self):
        """Sends SIGHUP, and waits until all three contexts have read the present files."""
        def counts():
            events = self.logged("reloaded files")
            return [sum(event["files"] == name for event in events)
                    for name in ("client TLS", "peer TLS", "peer client TLS")]
        for _ in range(2):  # the first lines may be those of a poll that was in flight
            before = counts()
            self.child.send_signal(signal.SIGHUP)
            until(lambda old=before: all(n > o for n, o in zip(counts(), old)), f"{self} reloads")


class SecureCluster(Cluster):
    def __init__(self, folder, *flags, **options):
        super().__init__(folder, "--unsafe-no-fsync", *flags, **options)

    def new_member(self, *flags, program=None):
        self.made += 1
        self.members.append(SecureMember(self, f"m{self.made}", program, flags))
        return self.members[-1]
