"""Network partitions without root: a TCP proxy in front of each member's peer port.

The proxy learns which member dialled from the X-PeerURLs header of raft requests. For the few other
connections it looks for the member that holds the socket. While a direction is blocked its bytes
wait, as in a TCP connection whose packets are lost, and they arrive late when the partition ends.
"""
import asyncio
import contextlib
import os
import re
import socket
import struct
import threading

READ_BYTES = 256 * 1024
THROTTLED_READ_BYTES = 4096
PEER_URLS = re.compile(rb"\nX-PeerURLs: http://127.0.0.1:(\d+)", re.IGNORECASE)
RESET_ON_CLOSE = struct.pack("ii", 1, 0)
# The request and the response are described in sock_diag(7) and linux/inet_diag.h.
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, INODE_OFFSET = 4, 20, 1, 84


def inode_by_netlink(local_port, remote_port):
    """Returns 0 if the socket is closed, and None if the kernel does not know or cannot say."""
    host = socket.inet_aton("127.0.0.1")
    request = (struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, -1)
               + struct.pack("!HH16s16sIq", local_port, remote_port, host, host, 0, -1))
    header = struct.pack("=IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0)
    with (contextlib.suppress(OSError),
          socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel):
        kernel.send(header + request)
        response = kernel.recv(4096)
        if struct.unpack_from("=H", response, 4)[0] == SOCK_DIAG_BY_FAMILY:
            return struct.unpack_from("=I", response, INODE_OFFSET)[0]
    return None


def socket_name(local_port, remote_port):
    """Returns how /proc/PID/fd names the loopback socket with these ports, or None.

    The table in /proc has every socket of the machine. Beside a busy test, reading it takes so long
    that the members give up and dial again, and the lookups never catch up. It is the fallback.
    """
    if (inode := inode_by_netlink(local_port, remote_port)) is not None:
        return f"socket:[{inode}]" if inode else None
    ends = (f":{local_port:04X}", f":{remote_port:04X}")
    with open("/proc/net/tcp") as table:
        for line in table:
            fields = line.split()
            if (fields[1][-5:], fields[2][-5:]) == ends and fields[9] != "0":
                return f"socket:[{fields[9]}]"
    return None


def holds(pid, name):
    try:
        descriptors = os.listdir(f"/proc/{pid}/fd")
    except OSError:
        return False
    for descriptor in descriptors:
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{pid}/fd/{descriptor}") == name:
                return True
    return False


class Network:
    """The proxies of one cluster, on a thread of their own. Methods are for the test's thread."""

    def __init__(self):
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.listeners = {}  # member -> socket
        self.members = set()  # also those whose port refuses: they may still dial
        self.blocked = set()  # (sender, receiver)
        self.replacements = {}  # receiver -> (bytes, others of that length)
        self.rates = {}  # (sender, receiver) -> bytes a second
        self.busy_until = {}  # (sender, receiver) -> when a throttled link has sent all
        self.limits = {}  # (sender, receiver) -> bytes
        self.waiters = []
        self.connections = {}  # task -> [target, dialler]

    def call(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    def listen(self, member):
        """Forwards member.advertised_port to member.peer_port."""
        self.call(self._listen(member))

    def refuse(self, member):
        """Refuses new connections, as the host of a dead process does."""
        self.call(self._refuse(member))

    def block(self, pairs):
        """Blocks exactly these (sender, receiver) directions."""
        self.call(self._block(set(pairs)))

    def throttle(self, pairs, bytes_per_s):
        """Throttles exactly these directions. The connections of each share its rate."""
        self.rates = dict.fromkeys(pairs, bytes_per_s)

    def limit(self, pairs, packet_bytes):
        """Drops larger packets in exactly these directions: a connection stalls at its first."""
        self.limits = dict.fromkeys(pairs, packet_bytes)
        self.block(self.blocked)

    def reset(self, member, dialled_by_it=True):
        """Resets the connections to the member, and those from it; bytes that wait are lost."""
        tasks = [task for task, ends in self.connections.copy().items()
                 if member in (ends if dialled_by_it else ends[:1])]
        self.call(self._cancel(tasks))

    def close(self):
        for member in list(self.listeners):
            self.refuse(member)
        self.call(self._cancel(list(self.connections)))
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()

    async def _listen(self, member):
        self.members.add(member)
        if member not in self.listeners:
            listener = socket.create_server(("127.0.0.1", member.advertised_port), backlog=512)
            listener.setblocking(False)
            self.listeners[member] = listener
            self.loop.add_reader(listener, self._accept, member)

    async def _refuse(self, member):
        listener = self.listeners.pop(member, None)
        if listener is not None:
            self.loop.remove_reader(listener)
            listener.close()

    async def _block(self, pairs):
        self.blocked = pairs
        waiters, self.waiters = self.waiters, []
        for waiter in waiters:
            waiter.set()

    async def _cancel(self, tasks):
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _accept(self, target):
        try:
            near, (_, port) = self.listeners[target].accept()
        except OSError:
            return
        task = self.loop.create_task(self._serve(near, port, target))
        self.connections[task] = [target]
        task.add_done_callback(self.connections.pop)

    async def _dialler(self, request, port, target):
        """Returns the member that has dialled, or None if it has gone or is not a member."""
        named = PEER_URLS.search(request)
        if named:
            return next((m for m in self.members if m.advertised_port == int(named[1])), None)
        # A probe is no exception, since its connection goes on to carry other requests.
        name = await asyncio.to_thread(socket_name, port, target.advertised_port)
        return next((m for m in self.members if m.child and holds(m.child.pid, name)), None)

    async def _passable(self, sender, receiver, size=0):
        pair = sender, receiver
        while pair in self.blocked or size > self.limits.get(pair, size):
            self.waiters.append(asyncio.Event())
            await self.waiters[-1].wait()
        if rate := self.rates.get(pair):
            now = self.loop.time()
            self.busy_until[pair] = max(self.busy_until.get(pair, 0), now) + size / rate
            await asyncio.sleep(self.busy_until[pair] - now)

    async def _copy(self, source, sink, sender, receiver):
        while True:
            size = THROTTLED_READ_BYTES if (sender, receiver) in self.rates else READ_BYTES
            try:
                data = await self.loop.sock_recv(source, size)
            except OSError:
                await self._passable(sender, receiver)
                raise
            await self._passable(sender, receiver, len(data))
            if not data:
                sink.shutdown(socket.SHUT_WR)
                return
            await self.loop.sock_sendall(sink, self._replaced(data, receiver))

    def _replaced(self, data, receiver):
        replacement = self.replacements.get(receiver)
        return data.replace(*replacement) if replacement else data

    async def _serve(self, near, port, target):
        copies = []
        with near, socket.socket() as far:
            try:
                for end in (near, far):
                    end.setblocking(False)
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                request = await self.loop.sock_recv(near, READ_BYTES)
                dialler = request and await self._dialler(request, port, target)
                if not dialler:
                    return
                self.connections[asyncio.current_task()].append(dialler)
                await self._passable(dialler, target)
                await self.loop.sock_connect(far, ("127.0.0.1", target.peer_port))
                await self.loop.sock_sendall(far, self._replaced(request, target))
                copies = [self.loop.create_task(self._copy(near, far, dialler, target)),
                          self.loop.create_task(self._copy(far, near, target, dialler))]
                await asyncio.gather(*copies)
            except (OSError, asyncio.CancelledError):
                await self._cancel(copies)
                for end in (near, far):
                    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
