"""Random requests to /v2/keys over a small tree, so that they often meet each other."""

NAMES = ("a", "b", "c", "_h", "é <")
VALUES = ("", "1", "2", "x y&z=\n", '"<é>')
BAD = {
    "prevIndex": "-1",
    "waitIndex": "x",
    "recursive": "yes",
    "sorted": "",
    "dir": "2",
    "quorum": "no",
    "stream": "x",
    "wait": "maybe",
    "prevValue": "",
    "noValueOnSuccess": "x",
    "ttl": "1.5",
    "prevExist": "",
    "refresh": "on",
}
CHANCES = {
    "GET": {"recursive": 0.4, "quorum": 0.2},
    "HEAD": {},
    "PUT": {"dir": 0.15, "prevExist": 0.35, "refresh": 0.12, "noValueOnSuccess": 0.05},
    "POST": {"dir": 0.1, "prevExist": 0.05, "refresh": 0.03},
    "DELETE": {"dir": 0.4, "recursive": 0.4, "noValueOnSuccess": 0.05},
}


def random_path(rng):
    depth = rng.choices((0, 1, 2, 3, 4), (1, 25, 40, 25, 5))[0]
    return "/" + "/".join(rng.choices(NAMES, (4, 4, 2, 1, 1), k=depth))


def random_request(rng):
    """Returns the method, the path and the parameters. No TTL ends while a test runs."""
    method = rng.choices(list(CHANCES), (25, 2, 42, 6, 25))[0]
    parameters = {
        name: rng.choice(("true", "1", "T", "false", "0"))
        for name, chance in CHANCES[method].items()
        if rng.random() < chance
    }
    if method == "GET":
        parameters["sorted"] = "true"
    if method in ("PUT", "POST") and rng.random() < (0.1 if "refresh" in parameters else 0.85):
        parameters["value"] = rng.choice(VALUES)
    if method in ("PUT", "POST") and rng.random() < (0.9 if "refresh" in parameters else 0.2):
        parameters["ttl"] = rng.choice(("", "100000", "200000", "300000"))
    if method not in ("GET", "HEAD") and rng.random() < 0.15:
        parameters["prevValue"] = rng.choice(VALUES[1:])
    while rng.random() < 0.03:
        parameters.update([rng.choice(list(BAD.items()))])
    return method, random_path(rng), parameters
