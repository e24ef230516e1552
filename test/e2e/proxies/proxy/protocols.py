"""The limits of HTTP: the last stream IDs, bodies that no route reads, and long header fields."""
import contextlib
import json
import os
import socket
import subprocess
import threading

import h2
from harness import BIN, DEADLINE_S, expect
from proxied import BUILD, CLIENTS, Proxy, cached, client, member

LAST_IDS = {"LD_PRELOAD": os.path.join(BUILD, "test/e2e/proxies/proxy/last_ids.so")}


def a_connection_without_stream_ids_is_replaced(folder):
    proxy = Proxy(folder, [member(folder)])
    proxy.env = LAST_IDS
    proxy.start().ctl("put", "k", "0")
    watch = [f"{BIN}/etcd-ctl", f"--endpoints={proxy.endpoint}", "watch", "k", "--rev=2",
             "--count=13"]
    with subprocess.Popen(["timeout", str(DEADLINE_S), *watch], stdout=subprocess.PIPE) as watcher:
        for i in range(1, 13):
            proxy.ctl("put", "k", str(i))
        expect(watcher.stdout.read().split()[2::3], [b"%d" % i for i in range(13)])
    proxy.wait_for("whose stream IDs are used up", 3)
    expect('"level":"warn"' in proxy.log(), False, proxy.log())


def copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)


def a_replacement_does_not_open_the_cache(folder):
    """A relay passes only the first connection on, so the second stays in its handshake."""
    m = member(folder)
    direct = client(m)
    direct.add_user("root")
    direct.must("UserGrantRole", (1, "root"), (2, "root"))
    relay = CLIENTS.enter_context(socket.create_server(("127.0.0.1", 0)))
    relay.settimeout(DEADLINE_S)
    proxy = Proxy(folder, [f"127.0.0.1:{relay.getsockname()[1]}"])
    proxy.env = LAST_IDS
    through = client(proxy.start())
    near = CLIENTS.enter_context(relay.accept()[0])
    far = CLIENTS.enter_context(socket.create_connection(("127.0.0.1", m.port)))
    for ends in ((near, far), (far, near)):
        threading.Thread(target=copy, args=ends, daemon=True).start()
    expect(through.range("k").status, (0, ""))
    proxy.wait_for("whose stream IDs are used up")  # by the checks in the background
    direct.must("AuthEnable")
    expect(cached(through, "k", grpc_timeout="100m").messages, [])


def so_is_that_of_etcd_ctl(folder):
    m = member(folder)
    lines = "".join(json.dumps({"key": f"k{i:02}", "value": "v"}) + "\n" for i in range(20))
    done = subprocess.run([f"{BIN}/etcd-ctl", f"--endpoints={m.endpoint}", "put", "--jsonl",
                           "--batch=1"], input=lines,
                          env={**os.environ, **LAST_IDS}, capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)
    expect(done.returncode, 0, done.stderr)
    expect(len(m.ctl("get", "--prefix", "k", "--keys-only").split()), 20)


def a_post_of_any_size_gets_its_response(folder):
    proxy = Proxy(folder, [member(folder)]).start()
    for protocol in ("--http1.1", "--http2-prior-knowledge"):
        for size in (8 << 10, 8 << 20):
            done = subprocess.run(["curl", "-sS", "--noproxy", "*", protocol, "--data-binary", "@-",
                                   f"http://{proxy.endpoint}/health"], input=bytes(size),
                                  capture_output=True, timeout=DEADLINE_S, check=False)
            expect((done.stdout.strip(), done.stderr), (b"Method Not Allowed", b""), protocol)


def response_to_a_field(server, size):
    """Returns the kind of the frame that answers a request with a field of `size` bytes."""
    request = {":method": "GET", ":scheme": "http", ":path": "/health", ":authority": "a"}
    rest = size - 127  # HPACK's integer of four bytes
    block = (h2.headers(1, request)[9:] + b"\0\1a\x7f" +
             bytes([rest & 127 | 128, rest >> 7 & 127 | 128, rest >> 14]) + b"x" * size)
    pieces = [block[at:at + 16384] for at in range(0, len(block), 16384)]
    frames = [h2.frame(h2.CONTINUATION if i else h2.HEADERS,
                       h2.END_HEADERS * (i == len(pieces) - 1) | h2.END_STREAM * (i == 0), 1, piece)
              for i, piece in enumerate(pieces)]
    with socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as connection:
        # A field that is too long is refused on its length, in the first frame.
        connection.sendall(h2.PREFACE + h2.frame(h2.SETTINGS) +
                           b"".join(frames[:1] if size > 65536 else frames))
        return next(kind for kind, *_ in h2.frames(connection.makefile("rb"))
                    if kind in (h2.HEADERS, h2.GOAWAY))


def a_header_field_may_have_64_kib(folder):
    m = member(folder)
    for server in (m, Proxy(folder, [m]).start()):
        expect([response_to_a_field(server, size) for size in (65536, 65537)],
               [h2.HEADERS, h2.GOAWAY])


SHORT = [a_connection_without_stream_ids_is_replaced, so_is_that_of_etcd_ctl,
         a_post_of_any_size_gets_its_response, a_header_field_may_have_64_kib]
LONG = [a_replacement_does_not_open_the_cache]
