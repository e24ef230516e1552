"""Uses python-etcd against the given ports. After "ready", a line on stdin makes it go on."""

import sys

import etcd


def exercise(client, top):
    first = client.write(f"{top}/k", "1", prevExist=False, ttl=1000)
    client.test_and_set(f"{top}/k", "2", "1")
    try:
        client.test_and_set(f"{top}/k", "3", "1")
        raise AssertionError("the comparison must fail")
    except etcd.EtcdCompareFailed:
        pass
    assert client.watch(f"{top}/k", index=first.modifiedIndex + 1).value == "2"
    assert client.refresh(f"{top}/k", 2000).ttl == 2000
    for job in "abc":
        client.write(f"{top}/queue", job, append=True)
    queue = client.read(f"{top}/queue", sorted=True, quorum=True)
    assert [node.value for node in queue.children] == list("abc")
    with etcd.Lock(client, "lock") as lock:
        assert lock.is_acquired
    client.delete(top, recursive=True)
    assert top not in client
    assert len(client.members) == len(client.machines) == 3


hosts = tuple(("127.0.0.1", int(port)) for port in sys.argv[1:])
shared = etcd.Client(host=hosts, allow_reconnect=True)
exercise(shared, "/before")
print("ready", shared.port, flush=True)
sys.stdin.readline()
exercise(shared, "/after")
print("done")
