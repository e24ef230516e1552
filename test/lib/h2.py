"""HTTP/2 frames by hand (RFC 9113), for tests that need only a few."""
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 4, 6, 7, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4


def frame(kind, flags=0, stream=0, payload=b""):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def headers(stream, fields, flags=0):
    """Encodes short fields as HPACK literals."""
    block = b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                     for name, value in fields.items())
    return frame(HEADERS, flags | END_HEADERS, stream, block)


def frames(reader):
    """Yields (kind, flags, stream, payload) until the connection ends."""
    while len(head := reader.read(9)) == 9:
        yield (*struct.unpack(">BBI", head[3:]), reader.read(int.from_bytes(head[:3], "big")))
