"""Reads and compares upstream's recorded HTTP exchanges."""
import json
import os
import re


WILDCARD = r"<(TERM|NUM|TIME|PARSER_TEXT|TOKEN)>"


class Exchange:
    def __init__(self, path):
        self.name = os.path.basename(path)
        with open(path) as file:
            request, response = file.read().split("\n----\n", 1)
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
