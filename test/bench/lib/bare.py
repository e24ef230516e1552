"""An HTTP/2 server that does nothing but send 256 bytes: the floor under any request."""
import contextlib
import os
import shutil
import socket
import subprocess

from lib.server import ENV, Fault, free_ports, until


def accepts(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def nghttpd(folder):
    """Gives the process and the port of a server that has the path /file."""
    program = shutil.which("nghttpd", path=ENV("PATH", "") + ":/usr/sbin")
    if program is None:
        raise Fault("nghttpd is missing; run `make deps-long`")
    with open(os.path.join(folder, "file"), "w") as file:
        file.write("x" * 256)
    port = free_ports(1)[0]
    command = [program, "--no-tls", "--address=127.0.0.1", "-d", folder, str(port)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as child:
        try:
            until(lambda: accepts(port), "nghttpd")
            yield child, port
        finally:
            child.terminate()
