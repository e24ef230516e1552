"""What HTTP/1 clients cost that ask for much and read nothing."""

import base64
import http.client
import json
import os
import re
import socket

from harness import DEADLINE_S, HELPERS, Member, expect, until
from v2_api import Client, add_cases, decode

MIB = 1 << 20
WEBSOCKET = ("Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
             "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n")  # fmt: skip


def filled(folder, count, value_bytes, *flags):
    """Returns a member with files below /d, restarted so that none of them is in memory."""
    member = Member(folder, "--enable-v2", program=f"{HELPERS}/etcd-server").start()
    rows = "".join(f"/_v2/keys/d//k{i:04}\0{'v' * value_bytes}\0" for i in range(count))
    Client(member).ok("PUT", "/d", dir=True)
    member.ctl("import", "--null", f"--batch={min(100, MIB // value_bytes)}", input=rows,
               programs=HELPERS)
    member.stop()
    return Member(folder, "--enable-v2", "--io-threads=1", *flags).start()


def memory_mib(member):
    with open(f"/proc/{member.child.pid}/status") as status:
        return int(re.search(r"RssAnon:\s+(\d+)", status.read())[1]) / 1024


def send(member, request):
    """Returns a connection with a small window, once the response to `request` has begun."""
    link = socket.socket()
    link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    link.settimeout(DEADLINE_S)
    link.connect(("127.0.0.1", member.port))
    link.sendall(request)
    link.recv(1, socket.MSG_PEEK)
    return link


def get(target, more=""):
    return f"GET {target} HTTP/1.1\r\nHost: localhost\r\n{more}\r\n".encode()


def response_of(link):
    response = http.client.HTTPResponse(link)
    response.begin()
    return response


def unread_listings_and_pipelined_reads_cost_little(folder):
    member = filled(folder, 40, MIB, "--memory-limit=128MiB")
    listings = [send(member, get("/v2/keys/?recursive=true")) for _ in range(4)]
    pipelined = send(member, get("/v2/keys/d/k0000") * 100)
    for _ in range(200):  # as many rounds of the loop as the pipelined requests would need
        member.http("/version")
    Client(member).put("/d/later", "1")
    expect(memory_mib(member) < 64, True, f"{memory_mib(member)} MiB")
    [directory] = decode(response_of(listings[0])).body["node"]["nodes"]
    expect([len(node["value"]) for node in directory["nodes"]], [MIB] * 40, "at one revision")
    for link in (*listings, pipelined):
        link.close()


def descriptors(member):
    return len(os.listdir(f"/proc/{member.child.pid}/fd"))


def at_the_limit_unread_responses_end(folder):
    """Watchers of previous values fill the memory; the listing and the range merely stall."""
    member = filled(folder, 1024, 8192, "--memory-limit=64MiB")

    def json_of(start, **more):
        key, end = (base64.b64encode(k.encode()).decode() for k in (start, "/_v2/keys/d0"))
        return {"key": key, "range_end": end, **more}

    def post(target, body):
        body = json.dumps(body)
        return f"POST {target} HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}"

    before = descriptors(member)
    links = [send(member, get("/v2/keys/d"))]
    links.append(send(member, post("/v3/kv/range", json_of("/_v2/keys/d/")).encode()))
    for i in range(12):
        create = {"create_request": json_of(f"/_v2/keys/d//k{i:04}", prev_kv=True)}
        if i % 2:
            links.append(send(member, post("/v3/watch", create).encode()))
        else:
            text = json.dumps(create).encode()
            frame = b"\x81\xfe" + len(text).to_bytes(2, "big") + bytes(4) + text
            links.append(send(member, get("/v3/watch", WEBSOCKET) + frame))
    until(lambda: "_mvcc_watcher_total 12\n" in member.http("/metrics")[2], "watchers")
    member.ctl("del", "--prefix", "/_v2/keys/d/")
    until(lambda: "has reached the limit" in member.log(), "memory at its limit")
    until(lambda: descriptors(member) < before + len(links), "the end of stalled connections")
    until(lambda: member.ctl("put", "a", "1", check=False, programs=HELPERS).returncode == 0,
          "a put")
    for link in links:
        link.close()


def add(tap):
    add_cases(tap.long_case, unread_listings_and_pipelined_reads_cost_little)
    add_cases(tap.case, at_the_limit_unread_responses_end)
