#!/usr/bin/env python3
"""A way to a member that does harm: prints the port it listens on, passes every connection on to ENDPOINT.

Usage: way.py ENDPOINT KIND
    damage    changes bytes of what comes back (the-needle-77- in a snapshot)
    cut       the first connection ends after 20000 bytes have come back
    cut N     ... so do the first N
    stall     lets no more than 20000 bytes come back
    old       the server has never heard of RangeStream
"""
import socket
import sys
import threading

LIMIT = 20000

# The Huffman codes of HPACK (RFC 7541, appendix B) for the letters of the path.
CODES = {"/": "011000", ".": "010111", "a": "00011", "b": "100011", "c": "00100", "d": "100100", "e": "00101", "g": "100110", "m": "101001",
         "n": "101010", "p": "101011", "r": "101100", "s": "01000", "t": "01001", "v": "1110111", "K": "1100110", "R": "1101101",
         "S": "1101110", "V": "1110001"}


def huffman(text):
    bits = "".join(CODES[c] for c in text)
    bits += "1" * (-len(bits) % 8)
    return bytes(int(bits[i:i + 8], 2) for i in range(0, len(bits), 8))


# A method of the same length that no server has.
KNOWN, UNKNOWN = (huffman("/etcdserverpb.KV/RangeStrea" + last) for last in "mn")


def main():
    endpoint, kind = sys.argv[1:3]
    cuts = [int(sys.argv[3]) if len(sys.argv) > 3 else 1]
    host, port = endpoint.rsplit(":", 1)
    listener = socket.socket()
    listener.bind(("127.0.0.1", 0))
    listener.listen()
    print(listener.getsockname()[1], flush=True)

    def back(ours, theirs):
        seen = 0
        while data := theirs.recv(65536):
            if kind == "damage":
                data = data.replace(b"the-needle-77-", b"the-noodle-77-")
            seen += len(data)
            if kind == "cut" and seen > LIMIT and cuts[0] > 0:
                cuts[0] -= 1
                break
            if kind != "stall" or seen < LIMIT:
                ours.sendall(data)
        ours.shutdown(socket.SHUT_RDWR)
        theirs.close()

    def forth(ours):
        theirs = socket.create_connection((host, int(port)))
        threading.Thread(target=back, args=(ours, theirs), daemon=True).start()
        try:
            while data := ours.recv(65536):
                theirs.sendall(data.replace(KNOWN, UNKNOWN) if kind == "old" else data)
            theirs.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass

    while True:
        threading.Thread(target=forth, args=(listener.accept()[0],), daemon=True).start()


if __name__ == "__main__":
    main()
