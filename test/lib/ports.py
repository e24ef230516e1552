#!/usr/bin/env python3
"""Loopback ports for members under test; run, it prints one.

A port that the kernel chose may be chosen again, for another suite or for a connection, before its member has started or while it is down.
These lie below the kernel's range, and all suites take them in turn, by a counter in one file that
all users of the machine share. Upstream's tests use 2379, 12379 to 12381, and ports from 20000 on.
"""
import fcntl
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


def open_counter():
    try:
        descriptor = os.open(COUNTER, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o666)
        os.fchmod(descriptor, 0o666)
    except FileExistsError:
        descriptor = os.open(COUNTER, os.O_RDWR | os.O_NOFOLLOW)
    return open(descriptor, "r+")


def free_port():
    with open_counter() as counter:
        fcntl.flock(counter, fcntl.LOCK_EX)
        last = int(counter.read() or FIRST)
        port = next(filter(is_free, (FIRST + (last - FIRST + step) % COUNT for step in range(1, COUNT))))
        counter.seek(0)
        counter.write(str(port))
        return port


def free_ports(count):
    return [free_port() for _ in range(count)]


if __name__ == "__main__":
    print(free_port())
