"""A TCP server on loopback that stands in for a member behind the gateway."""
import contextlib
import socket
import threading

from harness import DEADLINE_S
from ports import free_port


class Backend:
    """Sends its one-letter name on each connection, and then runs `serve` on it."""

    def __init__(self, name, serve=None):
        self.name, self.port, self.listener = name, free_port(), None
        self.serve = serve or (lambda connection: None)
        self.address = f"127.0.0.1:{self.port}"

    def start(self):
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.accept, args=(self.listener,), daemon=True).start()
        return self

    def stop(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                connection, _ = listener.accept()
                threading.Thread(target=self.handle, args=(connection,), daemon=True).start()

    def handle(self, connection):
        with connection, contextlib.suppress(OSError):
            connection.sendall(self.name.encode())
            self.serve(connection)


def connect(port):
    return socket.create_connection(("127.0.0.1", port), DEADLINE_S)


def reached(port, count=1):
    """Returns the names of the backends that `count` connections to `port` reach."""
    names = ""
    for _ in range(count):
        with connect(port) as connection:
            names += connection.recv(1).decode()
    return names
