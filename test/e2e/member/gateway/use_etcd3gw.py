"""Uses the member on the port in argv[1] as OpenStack does. Runs where etcd3gw is installed."""

import sys

import etcd3gw

client = etcd3gw.client(host="127.0.0.1", port=int(sys.argv[1]), timeout=60)

assert client.put("/app/a", "1")
assert client.get("/app/a") == [b"1"]
assert client.create("/app/b", "2") and not client.create("/app/b", "3")
assert client.replace("/app/b", "2", "4")
assert [value for value, _ in client.get_prefix("/app/")] == [b"1", b"4"]

revision = int(client.get("/app/b", metadata=True)[0][1]["mod_revision"])
events, cancel = client.watch_prefix("/app/", start_revision=revision)
assert next(events)["kv"]["value"] == b"4"
client.put("/app/large", "x" * 500_000)
assert next(events)["kv"]["value"] == b"x" * 500_000
client.delete("/app/a")
assert next(events)["type"] == "DELETE"
cancel()

lease = client.lease(ttl=3600)
client.put("/app/leased", "5", lease=lease)
assert lease.keys() == [b"/app/leased"] and lease.refresh() == 3600 and lease.ttl() > 0
assert lease.revoke() and client.get("/app/leased") == []

first, second = client.lock("job", ttl=3600), client.lock("job", ttl=3600)
assert first.acquire() and first.is_acquired() and not second.acquire()
assert first.release() and second.acquire()
assert client.status()["version"] == "3.7.5" and len(client.members()) == 1
print("done")
