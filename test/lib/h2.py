"""HTTP/2 frames by hand (RFC 9113), for tests that need only a few."""
import socket
import ssl
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 4, 6, 7, 8, 9
RST_STREAM = 3
END_STREAM, ACK, END_HEADERS = 1, 1, 4
PROTOCOL_ERROR, INTERNAL_ERROR, REFUSED_STREAM, CANCEL = 1, 2, 7, 8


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


def cancel(stream):
    return frame(RST_STREAM, 0, stream, CANCEL.to_bytes(4, "big"))


def next_reset(received):
    """Returns the error code of the next RST_STREAM among those frames."""
    return next(int.from_bytes(data, "big") for kind, _, _, data in received if kind == RST_STREAM)


def header(name, value):
    """A literal header field without indexing, no Huffman code."""
    return b"\0" + bytes([len(name)]) + name.encode() + bytes([len(value)]) + value.encode()


def call(path, message, stream=1):
    fields = [(":method", "POST"), (":scheme", "http"), (":path", path), ("content-type", "application/grpc"), ("te", "trailers")]
    body = b"\0" + len(message).to_bytes(4, "big") + message
    return frame(HEADERS, 4, stream, b"".join(header(*f) for f in fields)) + frame(DATA, 1, stream, body)


def connect(m, first=b"", port=None):
    s = socket.create_connection(("127.0.0.1", port or m.port), timeout=60)
    s.sendall(first)
    return s


def connect_tls(m, port):
    """A connection that has sent its preface to a port of --auto-tls."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    link = context.wrap_socket(connect(m, port=port))
    link.sendall(PREFACE + frame(SETTINGS))
    return link


def ask(m, method, body, ends=True):
    """A connection with one call, which gets no more room than the first 64 KiB."""
    head = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb." + method, ":authority": "test",
            "content-type": "application/grpc"}
    block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in head.items()).encode()
    link = socket.create_connection(("127.0.0.1", int(m.endpoint.rsplit(":", 1)[1])), timeout=60)
    link.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(HEADERS, 4, 1, block) +
                 frame(DATA, ends, 1, struct.pack(">BI", 0, len(body)) + body))
    return link
