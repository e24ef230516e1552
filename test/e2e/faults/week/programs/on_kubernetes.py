"""A controller that writes, lists and watches ConfigMaps. followers.py describes its output.

Usage: on_kubernetes.py PORT TOKEN. It has no lease, because kube-apiserver renews none."""
import http.client
import itertools
import json
import os
import ssl
import sys
import threading
import time
import urllib.request

MAPS = "/api/v1/namespaces/default/configmaps"
PREFIX = "/registry/configmaps/default/"
ROUNDS = itertools.count(1)
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the API server's certificate is self-signed
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


def say(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def send(method, path, body=None):
    port, token = sys.argv[1:]
    return urllib.request.urlopen(urllib.request.Request(
        f"https://127.0.0.1:{port}{MAPS}{path}", body and json.dumps(body).encode(),
        {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}, method=method),
        context=TLS)


def write():
    number = next(ROUNDS)
    send("POST", "?timeout=3s", {"metadata": {"name": str(number)}}).close()
    say("wrote", f"{PREFIX}{number}")
    if number % 2 == 0:
        send("DELETE", f"/{number}?timeout=3s").close()


def follow():
    """Like an informer, it takes the list and the events from the API server's cache."""
    with send("GET", "?resourceVersion=0") as response:
        listed = json.load(response)
    revision, items = listed["metadata"]["resourceVersion"], listed["items"]
    say("list", revision, *("{}{name}={resourceVersion}".format(PREFIX, **item["metadata"])
                            for item in items))
    with send("GET", f"?watch=1&resourceVersion={revision}") as response:
        for event in map(json.loads, response):
            if event["type"] == "ERROR":
                raise OSError(event["object"]["message"])
            about = event["object"]["metadata"]
            say("delete" if event["type"] == "DELETED" else "put", about["resourceVersion"],
                PREFIX + about["name"])


def forever(step):
    while True:
        try:
            step()
        except (OSError, http.client.HTTPException) as error:
            say("error", repr(error))
        time.sleep(1)


if __name__ == "__main__":
    threading.Thread(target=forever, args=(write,), daemon=True).start()
    forever(follow)
