"""Keep-alives."""
from harness import expect, until
from proxied import NO_LEADER, Proxy, Stream, client, metric, paused, setup, three
from raw import message, one

RECEIVED = 'grpc_server_msg_received_total{grpc_method="LeaseKeepAlive"'


class KeepAlive(Stream):
    def __init__(self, server, **metadata):
        super().__init__(server, "/etcdserverpb.Lease/LeaseKeepAlive", **metadata)

    def ask(self, *leases):
        self.send(*(message((1, lease)) for lease in leases))
        return self

    def next(self):
        """Returns the lease and its time to live."""
        response = self.receive()
        return one(response, 2), one(response, 3)


def grant(caller, *leases):
    for lease in leases:
        expect(caller.lease("Grant", (1, 600), (2, lease)).status, (0, ""))


def concurrent_keep_alives_of_a_lease_are_merged(folder):
    m, proxy, direct, _ = setup(folder)
    grant(direct, 1, 2)
    streams = [KeepAlive(proxy) for _ in range(3)]
    first = KeepAlive(proxy)
    expect(first.ask(404).next(), (404, 0))  # the proxy's own stream is open from here on
    with paused(m):
        # Requests that the proxy reads in one round share a renewal, so these two go ahead.
        first.ask(1, 2)
        until(lambda: proxy.metric(RECEIVED) == 3, "the first requests")
        for stream in streams:
            stream.ask(1, 1, 2, 404)
        until(lambda: proxy.metric(RECEIVED) == 15, "the later requests")
    expect(sorted(first.next() for _ in range(2)), [(1, 600), (2, 600)])
    for stream in streams:
        expect(sorted(stream.next() for _ in range(4)), [(1, 600), (1, 600), (2, 600), (404, 0)])
    expect(metric(m, "etcd_debugging_lease_renewed_total"), 4, "the first and the later requests")
    expect(metric(m, 'grpc_server_started_total{grpc_method="LeaseKeepAlive"'), 1)


def a_stream_ends_after_its_last_response(folder):
    _, proxy, direct, _ = setup(folder)
    grant(direct, 1)
    stream = KeepAlive(proxy).ask(*[1] * 3000)  # more than the proxy reads ahead
    stream.child.stdin.close()
    expect({stream.next() for _ in range(3000)}, {(1, 600)})
    expect(stream.end(), (0, ""))


def keep_alives_survive_a_restart_of_the_member(folder):
    m, proxy, direct, _ = setup(folder)
    grant(direct, 1)
    stream = KeepAlive(proxy)
    expect(stream.ask(1).next(), (1, 600))
    with paused(m):
        stream.ask(1)
        until(lambda: proxy.metric(RECEIVED) == 2, "the request")
        with paused(proxy):
            m.kill()
            m.start()
    expect(stream.next(), (1, 600))


def a_lost_leader_ends_streams_that_require_one(folder):
    group = three(folder)
    grant(client(group.leader()), 1)
    stream = KeepAlive(Proxy(folder, [group[0]]).start(), hasleader="true")
    expect(stream.ask(1).next(), (1, 600))
    for other in group.others(group[0]):
        other.kill()
    expect(stream.end(), NO_LEADER)


SHORT = [concurrent_keep_alives_of_a_lease_are_merged, a_stream_ends_after_its_last_response,
         keep_alives_survive_a_restart_of_the_member]
LONG = [a_lost_leader_ends_streams_that_require_one]
