/* The cache of Range responses: the most recently used, by request. Pure; one thread.
 *
 * Whether a request is serializable is not part of its identity. The cache knows nothing of
 * permissions; the caller checks them before it uses an entry. */
#ifndef PROXY_CACHE_H
#define PROXY_CACHE_H

#include "base/list.h"
#include "base/map.h"
#include "proxy/wire.h"

enum {
    CACHE_ENTRIES_MAX = 2048, /* as upstream */
    CACHE_BYTES_MAX = 64 * 1024 * 1024,
    CACHE_ENTRY_BYTES_MAX = 4 * 1024 * 1024, /* so that one entry does not displace all others */
    CACHE_BUCKETS = 2048
};

struct cache_entry {
    struct list recent;
    struct list peers;            /* in a bucket, or in the list of ranges or of old revisions */
    struct range_request request; /* points into this block, as `response` does */
    struct bytes response;
    struct bytes name; /* in the map */
    size_t bytes;
    uint64_t expires_ns; /* set by the caller; 0: never */
    bool refreshing;     /* a read has been forwarded to replace it before it expires */
    bool anonymous;      /* a caller without a token has been allowed to read it */
};

struct cache {
    const struct alloc *alloc;
    struct map_bytes entries;
    struct list recent;                 /* least recently used first */
    struct list buckets[CACHE_BUCKETS]; /* entries of one key, by its hash */
    struct list ranges;
    struct list historic; /* entries with a revision, which no write changes */
    struct buf name;      /* scratch space */
    size_t bytes;
    size_t bytes_max;         /* CACHE_BYTES_MAX at first; at least CACHE_ENTRY_BYTES_MAX */
    int64_t written_revision; /* of the last known write; older responses are not stored */
    int64_t compacted_revision;
};

void proxy__cache_init(struct cache *c, const struct alloc *alloc, uint64_t seed);
void proxy__cache_deinit(struct cache *c);

/* Returns the entry for a request, or NULL. It is valid until the cache is changed. */
struct cache_entry *proxy__cache_get(struct cache *c, const struct range_request *q);

/* Replaces the entry for a request with a copy of `response`. Only removes the old entry, and
 * returns NULL, if the response is empty, too large or outdated, or if memory is short. */
struct cache_entry *proxy__cache_put(struct cache *c, const struct range_request *q,
                                     struct bytes response);

/* Removes the entries that a write to `range` may change. */
void proxy__cache_invalidate(struct cache *c, struct key_range range);
/* Removes the entries of revisions before `revision`. */
void proxy__cache_compact(struct cache *c, int64_t revision);
void proxy__cache_clear(struct cache *c);

#endif
