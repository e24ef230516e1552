"""A TCP relay to a member's client port, with a hook for the bytes of each direction."""
import contextlib
import socket
import threading

import harness


def unchanged(data):
    return data


class Relay:
    """Ends with the case."""

    def __init__(self, member, on_request=unchanged, on_response=unchanged):
        self.member, self.on_request, self.on_response = member, on_request, on_response
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.clients = []
        harness.RUNNING.append(self)
        threading.Thread(target=self.serve, daemon=True).start()

    def kill(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        harness.RUNNING.remove(self)

    def serve(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                self.clients.append(client)
                try:
                    server = socket.create_connection(("127.0.0.1", self.member.port))
                except ConnectionRefusedError:  # the member has not started yet
                    client.close()
                    continue
                for way in ((client, server, self.on_request), (server, client, self.on_response)):
                    threading.Thread(target=self.copy, args=way, daemon=True).start()

    @staticmethod
    def copy(source, target, hook):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                target.sendall(hook(data))
            target.shutdown(socket.SHUT_WR)
