"""Settings in many spellings, given to both servers.

Whatever upstream ($ETCD_PEER) starts with, this server must start with, and the settings in effect
must be equal. This server may accept more. $SEED repeats a run; $N is the number of settings.
"""

import json
import os
import random
import shutil

from harness import Skip, expect, free_ports, fresh_seed, until
from invocations import Server, ctl, write
from sizes import size

# Fields of the line "starting an etcd server".
COMPARED = (
    *("name", "data-dir", "heartbeat-interval", "election-timeout", "snapshot-count"),
    *("max-wals", "max-snapshots", "snapshot-catchup-entries", "max-request-bytes", "pre-vote"),
)
# Each value is a number, a boolean, text, or a list; ("ns", n) is a duration.
OPTIONAL = {
    "data-dir": ["d", "two words", "caf\u00e9", "Null", "d/", "./d"],
    "wal-dir": ["w", "NULL", ""],
    "snapshot-count": [8, 5000, 100000],
    "max-wals": [0, 9, 16],
    "max-snapshots": [1, 10],
    "snapshot-catchup-entries": [10, 20000],
    "max-request-bytes": [1024, 10485760],
    "quota-backend-bytes": [-1, 8589934592],
    "pre-vote": [True, False],
    "enable-pprof": [True, False],
    "initial-cluster-token": ["t", " t", "T-1", "yes", ""],
    "initial-cluster-state": ["new", "new", "New", ""],
    "log-level": ["info", "INFO", "Debug", ""],
    "log-format": ["json", "", "JSON"],
    "log-outputs": [["stderr"], ["stdout", "stdout"], ["default", "default"], []],
    "metrics": ["basic", "extensive", "Basic"],
    "cors": ["*", "http://a:1, HTTP://b:2", "http://a:1,http://a:1"],
    "host-whitelist": ["*", "127.0.0.1,127.0.0.1", "x,127.0.0.1"],
    "feature-gates": ["", "LeaseCheckpoint=true", " LeaseCheckpoint = T ,", "AllBeta=false"],
    "auto-compaction-mode": ["periodic", "revision", "Periodic"],
    "auto-compaction-retention": ["0", "1", "30m", ""],
    "v2-deprecation": ["write-only", "gone", ""],
    "tls-min-version": ["TLS1.2", "", "tls1.2"],
    "grpc-keepalive-interval": [("ns", 0), ("ns", 90 * 10**9)],
    "corrupt-check-time": [("ns", 0), ("ns", 3600 * 10**9)],
    "raft-read-timeout": [("ns", 10**9), ("ns", 9 * 10**9)],
}


def spell_url(rng, url):
    if rng.random() < 0.3:
        url = url.replace("http", rng.choice(["HTTP", "Http"]))
    return rng.choice(["", "", " ", "\t"]) + url + rng.choice(["", "", " ", "\r", "\u00a0"])


def spell_urls(rng, urls, repeat=False):
    urls = urls + urls[:1] * (repeat and rng.random() < 0.2)
    return ",".join(spell_url(rng, url) for url in rng.sample(urls, len(urls)))


def generate(rng, server):
    """Returns settings for `server`, by the names of the flags."""
    name = rng.choice(["default", "a", "Infra-1", "n 1"])
    peers = [server.peer, *(f"http://127.0.0.1:{p}" for p in free_ports(rng.randrange(2)))]
    clients = [server.client, *["http://localhost:1"] * rng.randrange(2)]
    settings = {
        "name": name,
        "heartbeat-interval": rng.choice([8, 10]),
        "election-timeout": rng.choice([80, 160]),
        "listen-client-urls": spell_urls(rng, [server.client], repeat=True),
        "advertise-client-urls": spell_urls(rng, clients),
        "listen-peer-urls": spell_urls(rng, peers, repeat=True),
        "initial-advertise-peer-urls": spell_urls(rng, peers),
    }
    if name == "default" or rng.random() < 0.6:
        host = rng.choice(["127.0.0.1", "127.0.0.1", "localhost"])
        pairs = [f"{name}={spell_url(rng, p.replace('127.0.0.1', host))}" for p in peers]
        settings["initial-cluster"] = ",".join(pairs) + rng.choice(["", "", ","])
    for key in rng.sample(sorted(OPTIONAL), rng.randrange(6)):
        settings[key] = rng.choice(OPTIONAL[key])
    return settings


def flag_value(rng, value):
    if isinstance(value, bool):
        return rng.choice(["true", "1", "T", "TRUE"] if value else ["false", "0", "f", "False"])
    if isinstance(value, int):
        return rng.choice([f"{value}", f"{value}", f"{value:#x}", f"0{value:o}", f"{value:_}"])
    if isinstance(value, tuple):
        return rng.choice([f"{value[1]}ns", f"{value[1] / 1e9}s", f"+0h{value[1] // 10**6}ms"])
    return ",".join(value) if isinstance(value, list) else value


def yaml_value(rng, value):
    if isinstance(value, bool):
        return rng.choice(["true", "yes", "On", "Y"] if value else ["false", "NO", "off", "n"])
    if isinstance(value, (int, tuple)):
        n = value if isinstance(value, int) else value[1]
        return rng.choice([f"{n}", f"{n:+}", f"{n:#x}", f"{n:_}", f"{n}.0", f"{n:.10e}", f"0{n:o}"])
    if isinstance(value, list):
        return json.dumps(value)
    bare = value.isprintable() and value == value.strip()
    forms = [json.dumps(value), f"!!str {json.dumps(value)}"]
    return rng.choice(forms + [value, value, f"'{value}'", f">-\n  {value}"] * bare)


def as_flags(rng, settings):
    """Returns (arguments, variables, no file)."""
    arguments, variables = [], {}
    for key, value in settings.items():
        text, dashes = flag_value(rng, value), rng.choice(["-", "--", "--"])
        if rng.random() < 0.3:
            variables["ETCD_" + key.upper().replace("-", "_")] = text
        elif isinstance(value, bool) or rng.random() < 0.5:
            arguments.append(f"{dashes}{key}={text}")
        else:
            arguments += [dashes + key, text]
    return arguments, variables, None


def as_file(rng, settings):
    """Returns (arguments, variables, content of the file)."""
    lines = []
    for number, (key, value) in enumerate(rng.sample(list(settings.items()), len(settings))):
        text = yaml_value(rng, value)
        key = rng.choice([key] * 4 + [key.title(), key.upper(), f'"{key}"'])
        entry, indented = f"{key}: {text}", f"{key}: {text}".replace("\n", "\n  ")
        forms = [entry] * 6 + [
            f"# comment\n\n{entry}",
            f"x{number}: &a{number} {text}\n{key}: *a{number}",
            f"x{number}: &a{number}\n  {indented}\n<<: *a{number}",
            f"<<:\n  {indented}",
        ]
        if key == "data-dir":
            forms += [f"data-dir: first\n{entry}", f"{entry}\nDATA-DIR: upper"] * 3
        lines.append(rng.choice(forms))
    head = rng.choice(["", "---\n", "%YAML 1.1\n---\n"])
    tail = rng.choice(["", "\n", "\n---\n", "\n...\n", "\n---\ndata-dir: second\n"])
    text = (head + "\n".join(lines) + tail).replace("\n", rng.choice(["\n", "\n", "\r\n"]))
    content = text.encode(rng.choice(["utf-8"] * 4 + ["utf-8-sig", "utf-16"]))
    return ["--config-file=etcd.yml", *["--name=ignored"] * rng.randrange(2)], {}, content


def listed(server):
    """The member list once the member has published its URLs, or None."""
    done = ctl(server, "member", "list", "-w", "json")
    answer = json.loads(done.stdout) if done.returncode == 0 else None
    return answer if answer and "clientURLs" in answer["members"][0] else None


def effect(server, folder, program, spelled):
    """Starts `program`; returns what its settings came to, or None if it refuses them."""
    server.folder, server.program = folder, program
    server.log_path = folder + ".log"
    server.flags, server.env, content = spelled
    os.mkdir(folder)
    if content is not None:
        write(folder, "etcd.yml", content)
    server.spawn()
    try:
        until(lambda: "ready to serve" in server.log() or server.child.poll() is not None, "start")
        if server.child.poll() is not None:
            return None
        members = until(lambda: listed(server), "a published member")
        origin = server.http("/version", headers={"Origin": "http://b:2"})[1]
        wals = [base for base, _, names in os.walk(folder) if any(".wal" in n for n in names)]
        return {
            **{key: server.settings()[key] for key in COMPARED},
            "cluster": members["header"]["cluster_id"],
            "members": members["members"],
            "origin": origin.get("Access-Control-Allow-Origin"),
            "wal": [os.path.relpath(base, folder) for base in wals],
        }
    finally:
        server.kill()


def both_servers_agree(folder):
    upstream = os.environ.get("ETCD_PEER")
    if not upstream:
        raise Skip("ETCD_PEER is not set")
    first, started = int(fresh_seed()), 0
    count = int(os.environ.get("N", size(release=50, search=150)))
    for seed in range(first, first + count):
        rng, server = random.Random(seed), Server(folder)
        ours = server.program
        spell, settings = rng.choice([as_flags, as_file]), generate(rng, server)
        spelled = spell(rng, settings)
        expected = effect(server, f"{folder}/{seed}-upstream", upstream, spelled)
        seen = effect(server, f"{folder}/{seed}-ours", ours, spelled)
        about = f"SEED={seed} N=1: {spelled}\n{server.log()[:2000]}"
        if expected is not None:
            started += 1
            if "cors" not in settings:  # upstream's default allows every page
                expected["origin"] = None
            expect(seen, expected, about)
        elif seen is None:
            expect(server.child.returncode in (1, 2), True, about)
        for name in os.listdir(folder):
            shutil.rmtree(os.path.join(folder, name), ignore_errors=True)
    print(f"# seeds {first} to {first + count - 1}: upstream started with {started}")
    expect(started >= count // 4, True, "too few of the settings are valid")


def register(tap):
    tap.long_case("differential: both servers read settings alike", both_servers_agree)
