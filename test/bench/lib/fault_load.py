"""Puts at a fixed rate through single members, with the time and outcome of each."""
import asyncio
import base64
import json
import threading
import time

RATE = 50  # a second, through each member
TIMEOUT_S = 5  # that of etcd-ctl
VALUE = base64.b64encode(b"v" * 256).decode()


class Writers:
    """Writes through the JSON gateway, on a thread. A put is sent when it is due, whether or not
    earlier ones have ended. `puts` maps each member to a list of (sent, end, succeeded)."""

    def __init__(self, members):
        self.puts = {member: [] for member in members}
        self.over = False
        self.thread = threading.Thread(target=asyncio.run, args=(self.run(),), daemon=True)
        self.thread.start()

    def finish(self):
        """Waits until every put has ended."""
        self.over = True
        self.thread.join()

    async def run(self):
        await asyncio.gather(*map(self.write_through, self.puts))

    async def write_through(self, member):
        idle, tasks, due = [], [], time.monotonic()
        while not self.over:
            tasks.append(asyncio.create_task(self.put(member, idle, len(tasks))))
            due += 1 / RATE
            await asyncio.sleep(due - time.monotonic())
        await asyncio.gather(*tasks)
        for _, writer in idle:
            writer.close()

    async def put(self, member, idle, number):
        key = base64.b64encode(f"{member.name}/{number % 100}".encode()).decode()
        sent = time.monotonic()
        try:
            ok = await asyncio.wait_for(post(member, idle, {"key": key, "value": VALUE}), TIMEOUT_S)
        except (OSError, EOFError, asyncio.TimeoutError):
            ok = False
        self.puts[member].append((sent, time.monotonic(), ok))

    def between(self, member, begin, end):
        return [put for put in self.puts[member] if begin <= put[0] < end]

    def longest_gap(self, member, begin, end):
        """Returns the longest time without an acknowledgement, in seconds."""
        times = sorted([begin, end, *(at for _, at, ok in self.puts[member]
                                      if ok and begin < at < end)])
        return max(b - a for a, b in zip(times, times[1:]))


async def post(member, idle, request):
    """Returns whether the put succeeded. Only then is its connection used again."""
    reader, writer = idle.pop() if idle else await asyncio.open_connection("127.0.0.1", member.port)
    body = json.dumps(request)
    writer.write(f"POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}"
                 f"\r\n\r\n{body}".encode())
    ok = False
    try:
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        if head.startswith(b"http/1.1 200"):
            await reader.readexactly(int(head.split(b"content-length:")[1].split()[0]))
            ok = True
    finally:
        if ok:
            idle.append((reader, writer))
        else:
            writer.close()
    return ok
