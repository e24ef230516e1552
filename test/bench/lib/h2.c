/* RFC 9113 and 7541, as far as a client needs them that asks one thing again and again.
 *
 * The header fields of the first request stay in the server's table. A path other than the usual one is a literal that is
 * not kept there, so the table never changes. One body at a time may wait for windows (`rest`), whatever its size. */
#include "lib/h2.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/transport.h"

enum {
    FRAME_HEAD = 9,
    FRAME_MAX = 16384,        /* of one we accept; never raised */
    IN_BYTES = 256 * 1024,    /* one read */
    OUT_BYTES = 1024 * 1024,  /* queued requests; room is asked for before each */
    REQUEST_HEAD_MAX = 512,   /* a header block and the heads of two frames */
    PATH_BYTES_MAX = 120,     /* its length is one byte of a header block */
    STREAM_WINDOW = 16 << 20, /* of an answer: topped up when half is used */
    CONN_WINDOW = 1 << 30,    /* of all answers: the same */
    PREFIX_BYTES = 5,         /* before a gRPC message */
    TYPE_DATA = 0,
    TYPE_HEADERS = 1,
    TYPE_RST_STREAM = 3,
    TYPE_SETTINGS = 4,
    TYPE_PING = 6,
    TYPE_GOAWAY = 7,
    TYPE_WINDOW_UPDATE = 8,
    FLAG_END_STREAM = 1,
    FLAG_ACK = 1,
    FLAG_END_HEADERS = 4,
    FLAG_PADDED = 8,
    SETTINGS_TABLE_SIZE = 1,
    SETTINGS_STREAMS_MAX = 3,
    SETTINGS_WINDOW = 4
};

struct stream {
    uint32_t id; /* 0: free */
    bool ok;
    uint64_t tag;
    uint64_t bytes;
    uint64_t received; /* since the last update of its window */
    int64_t send_window;
    uint8_t *part; /* of a message that is not whole yet, with its prefix */
    size_t part_len, part_cap;
};

struct h2 {
    struct h2_opts opts;
    char authority[PATH_BYTES_MAX]; /* the first request uses it, after h2_open() has returned */
    struct transport transport;
    const char *token; /* $BENCH_TOKEN, sent with every request; NULL */
    nghttp2_hd_inflater *inflater;
    struct stream *streams; /* at id / 2 modulo their number */
    uint32_t stream_mask;
    uint32_t id_next;
    size_t inflight;
    uint32_t streams_max;               /* the server's */
    int64_t send_window, stream_window; /* the connection's; that of a new stream */
    uint64_t received;                  /* since the last update of the connection's window */
    uint8_t *rest;                      /* the body that waits for windows */
    size_t rest_at, rest_len, rest_cap;
    uint32_t rest_stream;
    bool settled;    /* the server's SETTINGS are here */
    bool first_sent; /* the header fields are in the server's table */
    bool over;
    bool told;                       /* an error of a request, on stderr */
    uint8_t block[REQUEST_HEAD_MAX]; /* of the first request */
    size_t block_len;
    uint8_t in[IN_BYTES];
    size_t in_len;
    uint8_t out[OUT_BYTES];
    size_t out_at, out_len;
};

/* All fields stand in the table after the first request: user-agent is the newest, :path the oldest. */
static const uint8_t REPEATED[] = {0x83, 0x86, 0xc2, 0xc1, 0xc0, 0xbf, 0xbe};

_Noreturn static void die(const char *what)
{
    fprintf(stderr, "load: %s: %s\n", what, strerror(errno));
    exit(1);
}

static void put32(uint8_t *at, uint32_t v)
{
    for (int i = 0; i < 4; i++)
        at[i] = (uint8_t)(v >> (24 - 8 * i));
}

static uint32_t get32(const uint8_t *at)
{
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

/* --- sending -------------------------------------------------------------------------------------- */

static uint8_t *frame(struct h2 *c, size_t len, uint8_t type, uint8_t flags, uint32_t id)
{
    uint8_t *at = c->out + c->out_len;
    if (c->out_len + FRAME_HEAD + len > OUT_BYTES) {
        errno = ENOBUFS;
        die("a server that takes nothing");
    }
    put32(at, (uint32_t)len << 8 | type);
    at[4] = flags;
    put32(at + 5, id);
    c->out_len += FRAME_HEAD + len;
    return at + FRAME_HEAD;
}

static void window_update(struct h2 *c, uint32_t stream, uint32_t bytes)
{
    put32(frame(c, 4, TYPE_WINDOW_UPDATE, 0, stream), bytes);
}

static void add_field(struct h2 *c, uint8_t index, const char *name, const char *value)
{
    c->block[c->block_len++] = 0x40 | index; /* literal, to be kept in the table */
    const char *parts[] = {index == 0 ? name : NULL, value};
    for (int i = 0; i < 2; i++) {
        if (parts[i] == NULL) continue;
        size_t len = strlen(parts[i]);
        if (len > PATH_BYTES_MAX || c->block_len + len + 2 > sizeof c->block) {
            errno = EINVAL;
            die("a path or authority that is too long");
        }
        c->block[c->block_len++] = (uint8_t)len;
        memcpy(c->block + c->block_len, parts[i], len);
        c->block_len += len;
    }
}

static void make_block(struct h2 *c)
{
    c->block[c->block_len++] = 0x83; /* :method POST */
    c->block[c->block_len++] = 0x86; /* :scheme http */
    add_field(c, 4, NULL, c->opts.path);
    add_field(c, 1, NULL, c->opts.authority);
    add_field(c, 31, NULL, "application/grpc");
    add_field(c, 0, "te", "trailers");
    add_field(c, 58, NULL, "etcd-bench");
}

static struct stream *stream_at(const struct h2 *c, uint32_t id)
{
    return &c->streams[(id >> 1) & c->stream_mask];
}

static size_t prefix_bytes(const struct h2 *c)
{
    return c->opts.grpc ? PREFIX_BYTES : 0;
}

/* Whether a body of `len` bytes, its prefix with it, leaves at once, in one frame. */
static bool fits(const struct h2 *c, size_t len, int64_t stream_window)
{
    return len <= FRAME_MAX && c->send_window >= (int64_t)len && stream_window >= (int64_t)len;
}

bool h2_room(const struct h2 *c, size_t bytes)
{
    size_t len = bytes + prefix_bytes(c);
    return !c->over && c->rest_at == c->rest_len && c->inflight < c->opts.inflight &&
           c->inflight < c->streams_max && (len > FRAME_MAX || fits(c, len, c->stream_window)) &&
           c->out_len + FRAME_MAX + REQUEST_HEAD_MAX + 64 < OUT_BYTES;
}

/* The head of a request: the first one's fields, or what points to them, with another path where it differs. */
static size_t make_head(struct h2 *c, const char *path, uint8_t *out)
{
    size_t usual = sizeof REPEATED;
    if (!c->first_sent) {
        if (path != NULL) c->opts.path = path;
        c->first_sent = true;
        make_block(c);
        memcpy(out, c->block, c->block_len);
        return c->block_len;
    }
    memcpy(out, REPEATED, usual);
    if (path == NULL || path == c->opts.path) return usual;
    size_t len = strlen(path);
    if (len > PATH_BYTES_MAX) die("a path that is too long");
    out[2] = 0x04; /* :path, a literal that is not kept */
    out[3] = (uint8_t)len;
    memcpy(out + 4, path, len);
    memcpy(out + 4 + len, REPEATED + 3, usual - 3);
    return usual + 1 + len;
}

static void put_headers(struct h2 *c, uint32_t id, const char *path)
{
    uint8_t head[REQUEST_HEAD_MAX];
    size_t len = make_head(c, path, head);
    if (c->token != NULL) { /* a literal that is not kept */
        static const uint8_t NAME[] = {0, 5, 't', 'o', 'k', 'e', 'n'};
        size_t token_len = strlen(c->token);
        if (token_len > PATH_BYTES_MAX) die("a token that is too long");
        memcpy(head + len, NAME, sizeof NAME);
        len += sizeof NAME;
        head[len++] = (uint8_t)token_len;
        memcpy(head + len, c->token, token_len);
        len += token_len;
    }
    if (c->opts.gzip) {
        static const char FIELD[] = "\0\15grpc-encoding\4gzip";
        memcpy(head + len, FIELD, sizeof FIELD - 1);
        len += sizeof FIELD - 1;
    }
    memcpy(frame(c, len, TYPE_HEADERS, FLAG_END_HEADERS, id), head, len);
}

static struct stream *new_stream(struct h2 *c, uint64_t tag)
{
    struct stream *s = stream_at(c, c->id_next);
    *s = (struct stream){.id = c->id_next,
                         .tag = tag,
                         .send_window = c->stream_window,
                         .part = s->part,
                         .part_cap = s->part_cap};
    do {
        c->id_next += 2; /* an ID whose place is taken by a long stream is left out */
    } while (stream_at(c, c->id_next)->id != 0);
    c->inflight++;
    return s;
}

static void put_prefix(const struct h2 *c, uint8_t *at, size_t len)
{
    at[0] = c->opts.gzip;
    put32(at + 1, (uint32_t)len);
}

/* A message, or a body, that fits. */
static void put_data(struct h2 *c, struct stream *s, struct bytes body, uint8_t flags)
{
    size_t prefix = prefix_bytes(c);
    uint8_t *at = frame(c, prefix + body.len, TYPE_DATA, flags, s->id);
    if (prefix > 0) put_prefix(c, at, body.len);
    if (body.len > 0) memcpy(at + prefix, body.data, body.len);
    c->send_window -= (int64_t)(prefix + body.len);
    s->send_window -= (int64_t)(prefix + body.len);
}

static void grow(uint8_t **room, size_t *cap, size_t len)
{
    if (len <= *cap) return;
    *cap = len * 2;
    *room = realloc(*room, *cap);
    if (*room == NULL) die("memory");
}

static void keep_rest(struct h2 *c, uint32_t id, struct bytes body)
{
    size_t prefix = prefix_bytes(c);
    c->rest_len = prefix + body.len;
    c->rest_at = 0;
    c->rest_stream = id;
    grow(&c->rest, &c->rest_cap, c->rest_len);
    if (prefix > 0) put_prefix(c, c->rest, body.len);
    memcpy(c->rest + prefix, body.data, body.len);
}

/* Queues of the rest what windows and room allow; false when that is nothing. */
static bool put_rest(struct h2 *c)
{
    struct stream *s = stream_at(c, c->rest_stream);
    size_t len = c->rest_len - c->rest_at;
    if (len == 0) return false;
    int64_t window = c->send_window < s->send_window ? c->send_window : s->send_window;
    if (len > FRAME_MAX) len = FRAME_MAX;
    if (window < (int64_t)len) len = window > 0 ? (size_t)window : 0;
    if (len == 0 || c->out_len + len + 2 * REQUEST_HEAD_MAX > OUT_BYTES) return false;
    bool last = c->rest_at + len == c->rest_len;
    uint8_t *at = frame(c, len, TYPE_DATA, last ? FLAG_END_STREAM : 0, s->id);
    memcpy(at, c->rest + c->rest_at, len);
    c->rest_at += len;
    c->send_window -= (int64_t)len;
    s->send_window -= (int64_t)len;
    return true;
}

void h2_start(struct h2 *c, const char *path, struct bytes body, uint64_t tag)
{
    struct stream *s = new_stream(c, tag);
    put_headers(c, s->id, path);
    if (fits(c, prefix_bytes(c) + body.len, s->send_window)) {
        put_data(c, s, body, FLAG_END_STREAM);
    } else {
        keep_rest(c, s->id, body);
    }
}

uint32_t h2_open(struct h2 *c, const char *path, uint64_t tag)
{
    struct stream *s = new_stream(c, tag);
    put_headers(c, s->id, path);
    return s->id;
}

bool h2_send(struct h2 *c, uint32_t stream, struct bytes message)
{
    struct stream *s = stream_at(c, stream);
    if (s->id != stream || !fits(c, PREFIX_BYTES + message.len, s->send_window) ||
        c->out_len + FRAME_MAX + REQUEST_HEAD_MAX > OUT_BYTES) {
        return false;
    }
    put_data(c, s, message, 0);
    return true;
}

static bool send_queued(struct h2 *c)
{
    while (c->out_at < c->out_len) {
        ssize_t n = transport_send(&c->transport, c->out + c->out_at, c->out_len - c->out_at);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) {
            c->over = c->over || errno != EAGAIN;
            memmove(c->out, c->out + c->out_at, c->out_len - c->out_at);
            c->out_len -= c->out_at;
            c->out_at = 0;
            return false;
        }
        c->out_at += (size_t)n;
    }
    c->out_at = c->out_len = 0;
    return true;
}

bool h2_flush(struct h2 *c)
{
    bool more = true;
    while (more) {
        while (put_rest(c))
            continue;
        if (!send_queued(c)) return false;
        more = c->rest_at < c->rest_len && put_rest(c);
    }
    return true;
}

/* --- receiving ------------------------------------------------------------------------------------ */

static void end_stream(struct h2 *c, struct stream *s, bool ok)
{
    struct stream ended = *s;
    if (s->id == c->rest_stream) c->rest_at = c->rest_len; /* refused before all was sent */
    s->id = 0;
    s->part_len = 0;
    c->inflight--;
    c->opts.done(c->opts.arg, ended.tag, ok, ended.bytes);
}

/* The first error that a server tells stands for those that follow. */
static void tell_error(struct h2 *c, const nghttp2_nv *nv)
{
    static const char NAME[] = "grpc-message";
    if (c->told || nv->valuelen == 0 || nv->namelen != sizeof NAME - 1 ||
        memcmp(nv->name, NAME, nv->namelen) != 0)
        return;
    fprintf(stderr, "load: the server says: %.*s\n", (int)nv->valuelen, (const char *)nv->value);
    c->told = true;
}

static void on_field(struct h2 *c, struct stream *s, const nghttp2_nv *nv)
{
    tell_error(c, nv);
    const char *name = c->opts.grpc ? "grpc-status" : ":status";
    const char *value = c->opts.grpc ? "0" : "200";
    if (nv->namelen != strlen(name) || memcmp(nv->name, name, nv->namelen) != 0) return;
    s->ok = nv->valuelen == strlen(value) && memcmp(nv->value, value, nv->valuelen) == 0;
}

static void on_headers(struct h2 *c, struct stream *s, const uint8_t *at, size_t len, uint8_t flags)
{
    if ((flags & (FLAG_END_HEADERS | FLAG_PADDED)) != FLAG_END_HEADERS) {
        c->over = true; /* a server of ours or upstream's never does that */
        return;
    }
    for (;;) {
        nghttp2_nv nv;
        int found = 0;
        ssize_t n = nghttp2_hd_inflate_hd2(c->inflater, &nv, &found, at, len, 1);
        if (n < 0) {
            c->over = true;
            return;
        }
        at += n;
        len -= (size_t)n;
        if ((found & NGHTTP2_HD_INFLATE_EMIT) != 0) on_field(c, s, &nv);
        if ((found & NGHTTP2_HD_INFLATE_FINAL) != 0) break;
    }
    nghttp2_hd_inflate_end_headers(c->inflater);
}

/* What a server changes for new streams holds for those that are open, too (RFC 9113, 6.9.2). */
static void set_stream_window(struct h2 *c, uint32_t value)
{
    for (uint32_t i = 0; i <= c->stream_mask; i++)
        c->streams[i].send_window += (int64_t)value - c->stream_window;
    c->stream_window = value;
}

static void on_settings(struct h2 *c, const uint8_t *at, size_t len, uint8_t flags)
{
    if ((flags & FLAG_ACK) != 0) return;
    for (; len >= 6; at += 6, len -= 6) {
        uint32_t value = get32(at + 2);
        int what = at[0] << 8 | at[1];
        if (what == SETTINGS_STREAMS_MAX) c->streams_max = value;
        if (what == SETTINGS_WINDOW) set_stream_window(c, value);
        if (what == SETTINGS_TABLE_SIZE && value < 4096) {
            errno = EPROTO;
            die("a server with a smaller table than the default");
        }
    }
    c->settled = true;
    (void)frame(c, 0, TYPE_SETTINGS, FLAG_ACK, 0);
}

static void keep_part(struct stream *s, const uint8_t *at, size_t len)
{
    grow(&s->part, &s->part_cap, s->part_len + len);
    memcpy(s->part + s->part_len, at, len);
    s->part_len += len;
}

/* Gives the whole messages at the begin of some bytes; returns how many bytes they are. */
static size_t give_messages(struct h2 *c, const struct stream *s, const uint8_t *at, size_t len)
{
    size_t done = 0;
    while (len - done >= PREFIX_BYTES) {
        size_t whole = PREFIX_BYTES + get32(at + done + 1);
        if (len - done < whole) break;
        c->opts.message(c->opts.arg, s->tag,
                        bytes_of(at + done + PREFIX_BYTES, whole - PREFIX_BYTES));
        done += whole;
    }
    return done;
}

/* Most frames begin and end with a message, and are never copied. */
static void on_data(struct h2 *c, struct stream *s, const uint8_t *at, size_t len)
{
    if (s->part_len == 0) {
        size_t done = give_messages(c, s, at, len);
        if (done < len) keep_part(s, at + done, len - done);
        return;
    }
    keep_part(s, at, len);
    size_t done = give_messages(c, s, s->part, s->part_len);
    if (done > 0) memmove(s->part, s->part + done, s->part_len - done);
    s->part_len -= done;
}

static void count_data(struct h2 *c, struct stream *s, size_t len)
{
    s->bytes += len;
    s->received += len;
    c->received += len;
    if (s->received < STREAM_WINDOW / 2 || s->id == 0) return;
    window_update(c, s->id, (uint32_t)s->received);
    s->received = 0;
}

static void on_stream_frame(struct h2 *c, uint32_t id, uint8_t type, uint8_t flags,
                            const uint8_t *at, size_t len)
{
    struct stream none = {0};
    struct stream *s = stream_at(c, id);
    if (s->id != id) s = &none; /* what is late is still to be decoded and counted */
    if (type == TYPE_HEADERS) on_headers(c, s, at, len, flags);
    if (type == TYPE_DATA) count_data(c, s, len);
    if (type == TYPE_DATA && c->opts.message != NULL && s != &none) on_data(c, s, at, len);
    if (type == TYPE_WINDOW_UPDATE && len == 4) s->send_window += get32(at) & 0x7fffffff;
    if (s == &none || c->over) return;
    if (type == TYPE_RST_STREAM) {
        end_stream(c, s, false);
    } else if ((flags & FLAG_END_STREAM) != 0) {
        end_stream(c, s, s->ok);
    }
}

static void on_frame(struct h2 *c, const uint8_t *head, size_t len)
{
    const uint8_t *at = head + FRAME_HEAD;
    uint32_t id = get32(head + 5) & 0x7fffffff;
    switch (head[3]) {
    case TYPE_DATA:
    case TYPE_HEADERS:
    case TYPE_RST_STREAM: on_stream_frame(c, id, head[3], head[4], at, len); break;
    case TYPE_SETTINGS: on_settings(c, at, len, head[4]); break;
    case TYPE_PING:
        if (len == 8 && (head[4] & FLAG_ACK) == 0)
            memcpy(frame(c, 8, TYPE_PING, FLAG_ACK, 0), at, 8);
        break;
    case TYPE_GOAWAY: c->over = true; break;
    case TYPE_WINDOW_UPDATE:
        if (id != 0) on_stream_frame(c, id, head[3], 0, at, len);
        if (len == 4 && id == 0) c->send_window += get32(at) & 0x7fffffff;
        break;
    default: break; /* RFC 9113, 5.5: unknown frames are ignored */
    }
}

static void walk_frames(struct h2 *c)
{
    size_t at = 0;
    while (!c->over && c->in_len - at >= FRAME_HEAD) {
        size_t len = get32(c->in + at) >> 8;
        if (len > FRAME_MAX) c->over = true;
        if (c->over || c->in_len - at < FRAME_HEAD + len) break;
        on_frame(c, c->in + at, len);
        at += FRAME_HEAD + len;
    }
    memmove(c->in, c->in + at, c->in_len - at);
    c->in_len -= at;
    if (c->received >= CONN_WINDOW / 2) {
        window_update(c, 0, (uint32_t)c->received);
        c->received = 0;
    }
}

/* Requests of a connection that is over have failed. */
static void fail_all(struct h2 *c)
{
    for (uint32_t i = 0; i <= c->stream_mask; i++)
        if (c->streams[i].id != 0) end_stream(c, &c->streams[i], false);
}

bool h2_read(struct h2 *c)
{
    while (!c->over) {
        size_t room = IN_BYTES - c->in_len;
        ssize_t n = transport_recv(&c->transport, c->in + c->in_len, room);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0 && errno == EAGAIN) break;
        c->over = n <= 0;
        if (n > 0) c->in_len += (size_t)n;
        if (n > 0) walk_frames(c);
        if (n < (ssize_t)room) break; /* level-triggered: the rest calls again */
    }
    if (c->over) fail_all(c);
    return !c->over;
}

/* --- life ----------------------------------------------------------------------------------------- */

static int dial(const char *address, uint16_t port)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port)};
    if (inet_pton(AF_INET, address, &to.sin_addr) != 1) {
        errno = EINVAL;
        die("an address that is not IPv4");
    }
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int on = 1;
    if (fd < 0 || connect(fd, (struct sockaddr *)&to, sizeof to) < 0) die("cannot connect");
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return fd;
}

static void say_hello(struct h2 *c)
{
    static const char PREFACE[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    memcpy(c->out, PREFACE, sizeof PREFACE - 1);
    c->out_len = sizeof PREFACE - 1;
    uint8_t *at = frame(c, 6, TYPE_SETTINGS, 0, 0);
    at[0] = 0;
    at[1] = SETTINGS_WINDOW;
    put32(at + 2, c->opts.narrow ? UINT16_MAX : STREAM_WINDOW);
    window_update(c, 0, CONN_WINDOW - 65535);
}

struct h2 *h2_connect(const char *address, uint16_t port, const struct h2_opts *opts)
{
    struct h2 *c = calloc(1, sizeof *c);
    uint32_t slots = 64;
    while (slots < opts->inflight * 8)
        slots *= 2;
    if (c == NULL || nghttp2_hd_inflate_new(&c->inflater) != 0) die("memory");
    c->streams = calloc(slots, sizeof *c->streams);
    if (c->streams == NULL) die("memory");
    c->stream_mask = slots - 1;
    c->opts = *opts;
    snprintf(c->authority, sizeof c->authority, "%s", opts->authority);
    c->opts.authority = c->authority;
    c->streams_max = UINT32_MAX;
    c->send_window = c->stream_window = 65535;
    c->id_next = 1;
    c->transport = transport_open(dial(address, port));
    c->token = secure_getenv("BENCH_TOKEN");
    say_hello(c);
    struct pollfd input = {.fd = c->transport.fd, .events = POLLIN};
    while (!c->settled && h2_flush(c) && poll(&input, 1, -1) > 0 && h2_read(c))
        continue;
    if (!c->settled) die("no HTTP/2 server");
    (void)h2_flush(c);
    (void)fcntl(c->transport.fd, F_SETFL, O_NONBLOCK);
    return c;
}

void h2_close(struct h2 *c)
{
    transport_close(&c->transport);
    nghttp2_hd_inflate_del(c->inflater);
    for (uint32_t i = 0; i <= c->stream_mask; i++)
        free(c->streams[i].part);
    free(c->streams);
    free(c->rest);
    free(c);
}

int h2_fd(const struct h2 *c)
{
    return c->transport.fd;
}

size_t h2_inflight(const struct h2 *c)
{
    return c->inflight;
}

bool h2_is_over(const struct h2 *c)
{
    return c->over;
}
