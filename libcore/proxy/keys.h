/* Finds and rewrites the keys inside encoded messages. Pure; any thread.
 *
 * A table says where each kind of message has its keys and its nested messages. All other fields,
 * unknown ones too, are copied as they are. */
#ifndef PROXY_KEYS_H
#define PROXY_KEYS_H

#include "proxy/wire.h"

enum { KEYS_DEPTH_MAX = 256 }; /* of messages; each nested transaction takes two */

enum shape {
    SHAPE_NONE, /* a message without keys */
    SHAPE_RANGE,
    SHAPE_PUT,
    SHAPE_DELETE,
    SHAPE_COMPARE,
    SHAPE_OP,
    SHAPE_TXN,
    SHAPE_NAMED, /* a request for the lock or election of a name, which may be empty */
    SHAPE_UNLOCK,
    SHAPE_LEADER_KEY,
    SHAPE_OF_LEADER, /* Proclaim and Resign */
    SHAPE_KV,        /* from here on, parts of responses */
    SHAPE_RANGE_RESPONSE,
    SHAPE_STREAM_RESPONSE,
    SHAPE_PUT_RESPONSE,
    SHAPE_DELETE_RESPONSE,
    SHAPE_OP_RESPONSE,
    SHAPE_TXN_RESPONSE,
    SHAPE_TTL_RESPONSE,
    SHAPE_EVENT,
    SHAPE_WATCH_RESPONSE,
    SHAPE_LOCK_RESPONSE,
    SHAPE_ELECTED, /* the LeaderKey of a response */
    SHAPE_CAMPAIGN_RESPONSE,
    SHAPE_LEADER_RESPONSE,
    SHAPE_COUNT
};

/* Appends the end of the range of all keys that start with `prefix`. */
void proxy__put_prefix_end(struct pb_writer *w, struct bytes prefix);

/* Writes `range` inside `prefix`, as the fields `key_field` and, unless it is one key,
 * `end_field`. */
void proxy__put_prefixed(struct pb_writer *w, struct bytes prefix, struct key_range range,
                         uint32_t key_field, uint32_t end_field);

/* Appends `msg` with `prefix` added to the keys of a request, or removed from those of a response.
 * Keys of a response that lack the prefix are left out. A request with an empty key stays without
 * a key, whatever its range end, so that the server rejects it. An empty name gets the prefix.
 * Errors, in `w->rc`: E_PROTO; E_TOOBIG nested deeper than KEYS_DEPTH_MAX; E_NOMEM. */
void proxy__rewrite(struct pb_writer *w, enum shape shape, struct bytes msg, struct bytes prefix);

/* Calls `visit` for each range, put, delete and compare of a request, in both branches of a
 * transaction. Errors, after some calls: E_PROTO, E_TOOBIG. */
typedef void (*proxy_range_fn)(void *arg, enum shape shape, struct key_range range);
int proxy__each_range(enum shape shape, struct bytes msg, proxy_range_fn visit, void *arg);

static inline bool proxy__writes(enum shape shape)
{
    return shape == SHAPE_PUT || shape == SHAPE_DELETE;
}

#endif
