"""Reads and compares transcripts of HTTP exchanges, which are replayed in order on one member.

    ==== NAME
    # port: client, peer or metrics
    METHOD TARGET
    the request's headers, an empty line, and its body
    ----
    STATUS
    the headers that the response must have
    # compare: json, jsonlines, lines-any-order, or "text, ends with newline" or "no final newline"
    an empty line, and the response's body

A replay binds placeholders such as <MEMBER_ID>; those in WILDCARD match any value.
"""
import http.client
import json
import re

WILDCARD = r"<(TERM|NUM|TIME|PARSER_TEXT|TOKEN)>"


class Exchange:
    def __init__(self, text):
        self.name, text = text.split("\n", 1)
        request, response = text.split("\n----\n", 1)
        head, self.body = (request + "\n").split("\n\n", 1)
        port, line, *headers = head.split("\n")
        self.port = port.split(": ")[1]
        self.method, self.target = line.split(" ", 1)
        self.headers = dict(header.split(": ", 1) for header in headers)
        head, self.response = response.split("\n\n", 1)
        status, *headers = head.split("\n")
        self.status = int(status)
        self.response_headers = dict(header.split(": ", 1) for header in headers)
        self.kind = self.response_headers.pop("# compare", "text")


def read_transcript(path):
    with open(path) as file:
        return [Exchange(text) for text in re.split(r"^==== ", file.read(), flags=re.M)[1:]]


def add_transcript(add_case, title, path, start):
    """Adds a case for each exchange. The first of them to run replays all on `start(folder)`."""
    exchanges, results = read_transcript(path), {}

    def check(folder, exchange):
        if not results:
            replay = start(folder)
            for e in exchanges:
                try:
                    results[e] = replay.exchange(e)
                except (AssertionError, OSError, ValueError, http.client.HTTPException) as error:
                    results[e] = error
        if results[exchange] is not None:
            raise results[exchange]

    for exchange in exchanges:
        add_case(f"{title}/{exchange.name}", check, exchange)


def same(seen, wanted):
    """Compares JSON values; a wildcard in `wanted` matches any text."""
    if isinstance(wanted, str) and re.search(WILDCARD, wanted):
        return re.fullmatch(re.sub(WILDCARD, ".*", re.escape(wanted)), str(seen)) is not None
    if isinstance(wanted, dict) and isinstance(seen, dict):
        return wanted.keys() == seen.keys() and all(same(seen[k], wanted[k]) for k in wanted)
    if isinstance(wanted, list) and isinstance(seen, list):
        return len(wanted) == len(seen) and all(map(same, seen, wanted))
    return seen == wanted


def expect_json(seen, wanted):
    quoted = re.sub(r"(?<=[:\[,])(<[A-Z_]+>)(?=[,\]}])", r'"\1"', wanted)
    if not same(json.loads(seen), json.loads(quoted)):
        raise AssertionError(f"expected: {wanted}\nseen:     {seen}")
