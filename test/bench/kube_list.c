/* Lists all pods once, in one of the ways of kube-apiserver. Prints one line of JSON.
 *
 * Usage: kube_list --port P [--limit N] [--stream 1] [--keys-only 1]
 *
 * With --limit it reads pages, all at the revision of the first. --stream uses RangeStream. A
 * list that fails begins again, as one does that a compaction has overtaken. */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>

#include "lib/h2.h"
#include "lib/objects.h"
#include "lib/tool.h"

/* Field numbers. */
enum { RANGE_KEY = 1, RANGE_END = 2, RANGE_LIMIT = 3, RANGE_REVISION = 4, RANGE_KEYS_ONLY = 8 };
enum { HEADER = 1, HEADER_REVISION = 3, KVS = 2, MORE = 3, KV_KEY = 1, STREAM_RESPONSE = 1 };

enum { FAILURES_MAX = 5 };

struct listing {
    uint64_t limit, stream, keys_only;
    uint8_t from[OBJECT_KEY_BYTES_MAX + 1];
    size_t from_len;
    uint64_t revision, keys, bytes, failures;
    bool more;
};

static void on_message(void *arg, uint64_t tag, struct bytes message)
{
    struct listing *l = arg;
    struct bytes last = BYTES_EMPTY;
    struct pb_reader in =
        pb_reader_of(l->stream ? tool_field(message, STREAM_RESPONSE).data : message);
    for (struct pb_field f; pb_next(&in, &f) > 0;) {
        if (f.number == HEADER && l->revision == 0)
            l->revision = tool_field(f.data, HEADER_REVISION).value;
        if (f.number == KVS) last = f.data;
        l->keys += f.number == KVS;
        l->more |= f.number == MORE;
    }
    if (!l->more) return;
    const struct bytes key = tool_field(last, KV_KEY).data;
    if (key.len == 0 || key.len > OBJECT_KEY_BYTES_MAX) tool_fail("a page does not end with a pod");
    memcpy(l->from, key.data, key.len);
    l->from[key.len] = 0;
    l->from_len = key.len + 1;
}

static void begin(struct listing *l)
{
    l->from_len = objects_prefix(OBJECT_POD).len;
    memcpy(l->from, objects_prefix(OBJECT_POD).data, l->from_len);
    l->revision = l->keys = 0;
    l->more = true;
}

static void on_done(void *arg, uint64_t tag, bool ok, uint64_t bytes)
{
    struct listing *l = arg;
    l->bytes += bytes;
    if (ok) return;
    if (++l->failures == FAILURES_MAX) tool_fail("the list keeps failing");
    begin(l);
}

static void read_page(struct listing *l, struct h2 *conn)
{
    uint8_t body[2 * OBJECT_KEY_BYTES_MAX];
    uint8_t *at = pb_write_bytes(body, RANGE_KEY, bytes_of(l->from, l->from_len));
    at = pb_write_bytes(at, RANGE_END, objects_prefix_end(OBJECT_POD));
    at = pb_write_uint(pb_write_uint(at, RANGE_LIMIT, l->limit), RANGE_REVISION, l->revision);
    at = pb_write_uint(at, RANGE_KEYS_ONLY, l->keys_only);
    l->more = false;
    h2_start(conn, NULL, bytes_of(body, (size_t)(at - body)), 0);
    while (h2_inflight(conn) > 0) {
        struct pollfd fd = {h2_fd(conn), h2_flush(conn) ? POLLIN : POLLIN | POLLOUT, 0};
        if (poll(&fd, 1, -1) > 0) (void)h2_read(conn);
    }
}

int main(int argc, char **argv)
{
    struct listing l = {0};
    uint64_t port = 0;
    tool_parse(argc, argv,
               (const struct tool_option[]){{"port", &port, NULL},
                                            {"limit", &l.limit, NULL},
                                            {"stream", &l.stream, NULL},
                                            {"keys-only", &l.keys_only, NULL},
                                            {0}});
    const struct h2_opts opts = {.authority = "etcd",
                                 .path = l.stream ? "/etcdserverpb.KV/RangeStream"
                                                  : "/etcdserverpb.KV/Range",
                                 .grpc = true,
                                 .inflight = 1,
                                 .done = on_done,
                                 .message = on_message,
                                 .arg = &l};
    struct h2 *conn = h2_connect("127.0.0.1", (uint16_t)port, &opts);
    const uint64_t start_ns = tool_now_ns();
    for (begin(&l); l.more;)
        read_page(&l, conn);
    printf("{\"keys\":%" PRIu64 ",\"bytes\":%" PRIu64 ",\"failures\":%" PRIu64 ",\"ms\":%.3f}\n",
           l.keys, l.bytes, l.failures, (double)(tool_now_ns() - start_ns) / 1e6);
    h2_close(conn);
    return 0;
}
