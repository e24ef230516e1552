"""A client of gofail's HTTP protocol, as a mixin for the members of harness.py and cluster.py."""
import urllib.error
import urllib.request

from harness import DEADLINE_S, expect, expect_in, until
from ports import free_port

PANIC = 2  # the exit status of a Go panic


class Gofail:
    def serve_failpoints(self):
        """Has the member listen for gofail's requests from its next start."""
        self.env["GOFAIL_HTTP"] = f"127.0.0.1:{free_port()}"

    def gofail_ask(self, method, path, body=None):
        """Returns the status and the body of the response."""
        request = urllib.request.Request(f"http://{self.env['GOFAIL_HTTP']}{path}", method=method,
                                         data=body.encode() if body is not None else None)
        try:
            with urllib.request.urlopen(request, timeout=DEADLINE_S) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def set(self, name, terms):
        expect(self.gofail_ask("PUT", "/" + name, terms)[0], 204, f"{name}={terms}")

    def unset(self, name):
        expect(self.gofail_ask("DELETE", "/" + name)[0], 204, name)

    def hits(self, name):
        """Returns how often the member has reached the failpoint since it was set."""
        return int(self.gofail_ask("GET", f"/{name}/count")[1])

    def expect_panic(self, name):
        until(lambda: self.child.poll() is not None, f"the end of the process at {name}")
        expect(self.child.returncode, PANIC, self.log()[-1000:])
        expect_in(f"failpoint panic: {name}", self.log())
        self.kill()
