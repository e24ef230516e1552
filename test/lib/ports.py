#!/usr/bin/env python3
"""Loopback ports for members under test; run, it prints one.

A port that the kernel chose may be chosen again, for another suite or for a connection, before its member has started or while it is down.
These lie below the kernel's range, and all suites take them in turn, by a counter in one file that
all users of the machine share. Upstream's tests use 2379, 12379 to 12381, and ports from 20000 on.
The counter can come round during a long case, so a process also locks a byte for each of its ports.
"""
import fcntl
import functools
import os
import socket

FIRST, COUNT = 13000, 7000
COUNTER = "/tmp/etcd-test-ports"


def is_free(port):
    with socket.socket() as s:
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def open_shared(path):
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o666)
        os.fchmod(descriptor, 0o666)
    except FileExistsError:
        descriptor = os.open(path, os.O_RDWR | os.O_NOFOLLOW)
    return open(descriptor, "r+")


@functools.cache
def locks():
    return open_shared(f"{COUNTER}.locks")


def take(port):
    try:
        fcntl.lockf(locks(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except BlockingIOError:
        return False
    return is_free(port)


def release_ports():
    fcntl.lockf(locks(), fcntl.LOCK_UN)


def free_port():
    with open_shared(COUNTER) as counter:
        fcntl.flock(counter, fcntl.LOCK_EX)
        last = int(counter.read() or FIRST)
        turns = (FIRST + (last - FIRST + step) % COUNT for step in range(1, COUNT))
        port = next(filter(take, turns), None)
        assert port, f"cases hold all {COUNT} ports; `lslocks` shows who locks {COUNTER}.locks"
        counter.seek(0)
        counter.write(str(port))
        return port


def free_ports(count):
    return [free_port() for _ in range(count)]


if __name__ == "__main__":
    print(free_port())
