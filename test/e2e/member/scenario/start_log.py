"""Test harnesses wait for upstream's log lines, so a start logs those that tell of readiness."""
import json
import os
import re

from cluster import upstream
from harness import Member, expect, until
from ports import free_port

LAST = "serving client traffic insecurely; this is strongly discouraged!"
# Upstream's other messages: its libraries, steps that we do not have, and advice about flags.
NOT_LOGGED = re.compile(
    r"Running|it isn't recommended|unrecognized env|Initialize and start|configuring |Opening |"
    r"opened backend|restore consistentIndex|bootstrap|starting local member|simple token is not|"
    r"kvstore restored|enabled (backend quota|capabilities)|starting etcd server|cmux::serve|"
    r"started (as single-node|to purge)|raft\.node: |.*(cluster|storage) version|.*init daemon")


def events(folder, program=None):
    """Returns the lines of a first start, up to the last one that upstream always logs."""
    os.mkdir(folder)
    member = Member(folder, f"--listen-metrics-urls=http://127.0.0.1:{free_port()}",
                    program=program).start()
    until(lambda: LAST in member.log(), "the last line of a start")
    return member, [json.loads(line) for line in member.log().split("\n")[:-1]]


def readiness_is_logged_in_upstreams_words(folder):
    member, lines = events(f"{folder}/ours")
    by_message = {line["msg"]: line for line in lines}
    expect([by_message[LAST][key] for key in ("traffic", "address")],
           ["grpc+http", member.endpoint])
    expect(member.log().count('"service":"","status":"SERVING"'), 1)
    os.rename(f"{member.data}/member", f"{folder}/away")
    until(lambda: '"status":"NOT_SERVING"' in member.log(), "it steps aside")
    os.rename(f"{folder}/away", f"{member.data}/member")
    until(lambda: member.log().count('"status":"SERVING"') == 2, "it returns")
    expect(member.log().count(LAST), 1)


def a_start_logs_upstreams_messages(folder):
    def messages(name, program):
        _, lines = events(f"{folder}/{name}", program)
        return {re.sub(r"\b[0-9a-f]{12,16}\b", "ID", line["msg"]) for line in lines}
    missing = messages("theirs", upstream()) - messages("ours", None)
    expect({message for message in missing if not NOT_LOGGED.match(message)}, set())


def add(tap):
    tap.case("readiness is logged in upstream's words", readiness_is_logged_in_upstreams_words)
    tap.long_case("a start logs upstream's messages", a_start_logs_upstreams_messages)
