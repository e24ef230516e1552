/* WatchResponses to clients: a small head of the watcher's own, then events that all share. */
#include "proxy/watch_int.h"

#include "base/assert.h"

enum {
    HEAD_BYTES_MAX = 96,               /* a header, an ID, a revision and three flags */
    FRAGMENT_EXTRA_BYTES = 512 * 1024, /* above the request limit, as at a server */
};

struct header proxy__header_parse(struct bytes response)
{
    struct bytes h = proxy__field(response, HEADER_FIELD);
    return (struct header){proxy__number(h, 1), proxy__number(h, 2),
                           proxy__number(h, HEADER_REVISION), proxy__number(h, 4)};
}

static uint8_t *put_number(uint8_t *at, uint32_t number, int64_t value)
{
    return value != 0 ? pb_write_uint(at, number, (uint64_t)value) : at;
}

/* The header is shorter than 128 bytes, so its length takes one byte. */
static uint8_t *put_head(uint8_t *out, const struct header *h, int64_t id)
{
    uint8_t *body = pb_write_len(out, HEADER_FIELD, 0);
    uint8_t *at = put_number(body, 1, h->cluster_id);
    at = put_number(at, 2, h->member_id);
    at = put_number(at, HEADER_REVISION, h->revision);
    at = put_number(at, 4, h->term);
    body[-1] = (uint8_t)(at - body);
    return put_number(at, WATCHED_ID, id);
}

/* After a response was lost, the stream must send nothing more. */
static void send_parts(struct stream *s, const struct grpc_part *parts, size_t count)
{
    int rc = s->failed ? 0 : proxy__send(s->call, parts, count);
    if (rc < 0) proxy__stream_fail(s, bytes_str(err_text(rc)));
}

void proxy__stream_notify(struct stream *s, const struct notice *n)
{
    uint8_t head[HEAD_BYTES_MAX];
    uint8_t *at = put_head(head, &n->header, n->id);
    at = put_number(at, WATCHED_CREATED, n->created);
    at = put_number(at, WATCHED_CANCELED, n->canceled);
    at = put_number(at, WATCHED_COMPACTED, n->compacted);
    if (n->reason.len > 0) at = pb_write_len(at, WATCHED_REASON, n->reason.len);
    const struct grpc_part parts[] = {{.bytes = bytes_of(head, (size_t)(at - head))},
                                      {.bytes = n->reason}};
    send_parts(s, parts, 2);
}

/* Returns the events of `b` from `revision` on. */
static struct bytes events_from(const struct batch *b, int64_t revision)
{
    struct bytes all = rcbuf_bytes(b->events);
    if (revision <= b->first) return all;
    struct pb_reader r = pb_reader_of(all);
    const uint8_t *from = r.at;
    struct bytes event;
    while (proxy__next(&r, WATCHED_EVENTS, &event) &&
           proxy__number(proxy__field(event, EVENT_KV), KV_MOD_REVISION) < revision)
        from = r.at;
    return bytes_of(from, (size_t)(r.end - from));
}

/* Returns the bytes of the first events that fit into `bytes_max`; at least one event. */
static size_t fragment_bytes(struct bytes events, size_t bytes_max)
{
    struct pb_reader r = pb_reader_of(events);
    struct bytes event;
    size_t bytes = 0;
    while (proxy__next(&r, WATCHED_EVENTS, &event)) {
        size_t with_event = (size_t)(r.at - events.data);
        if (bytes > 0 && with_event > bytes_max) break;
        bytes = with_event;
    }
    return bytes;
}

static void send_fragments(struct watcher *w, const struct batch *b)
{
    size_t bytes_max = (size_t)w->stream->hub->p->opts.send_bytes_max + FRAGMENT_EXTRA_BYTES;
    struct bytes rest = events_from(b, w->next);
    while (rest.len > 0) {
        size_t bytes = fragment_bytes(rest, bytes_max - HEAD_BYTES_MAX);
        ASSERT(bytes > 0);
        uint8_t head[HEAD_BYTES_MAX];
        uint8_t *at = put_head(head, &b->header, w->id);
        at = put_number(at, WATCHED_FRAGMENT, bytes < rest.len);
        const struct grpc_part parts[] = {{.bytes = bytes_of(head, (size_t)(at - head))},
                                          {bytes_of(rest.data, bytes), b->events}};
        send_parts(w->stream, parts, 2);
        rest = bytes_of(rest.data + bytes, rest.len - bytes);
    }
}

void proxy__watcher_send(struct watcher *w, struct batch *const *batches, size_t count)
{
    ASSERT(count > 0);
    ASSERT(count <= WATCH_BATCHES_MAX);
    const struct batch *last = batches[count - 1];
    if (w->fragment && count == 1 && last->events->len > FRAGMENT_EXTRA_BYTES) {
        send_fragments(w, last);
    } else {
        uint8_t head[HEAD_BYTES_MAX];
        struct grpc_part parts[1 + WATCH_BATCHES_MAX];
        uint8_t *at = put_head(head, &last->header, w->id);
        parts[0] = (struct grpc_part){.bytes = bytes_of(head, (size_t)(at - head))};
        for (size_t i = 0; i < count; i++)
            parts[1 + i] = (struct grpc_part){events_from(batches[i], w->next), batches[i]->events};
        send_parts(w->stream, parts, 1 + count);
    }
    w->next = last->last + 1;
    if (last->mark != NULL) proxy__mark_set(&w->mark, last->mark);
    if (last->header.revision > w->stream->header.revision) w->stream->header = last->header;
}
