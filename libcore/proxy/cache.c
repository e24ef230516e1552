/* A hash map by request, and lists by key through which writes find the entries that they change.
 * A put visits one bucket and the entries of ranges; there are too few of those to need a tree. */
#include "proxy/cache.h"

#include "base/assert.h"

void proxy__cache_init(struct cache *c, const struct alloc *alloc, uint64_t seed)
{
    *c = (struct cache){.alloc = alloc, .bytes_max = CACHE_BYTES_MAX};
    map_bytes_init(&c->entries, alloc, seed);
    buf_init(&c->name, alloc, CACHE_ENTRY_BYTES_MAX);
    list_init(&c->recent);
    list_init(&c->ranges);
    list_init(&c->historic);
    for (size_t i = 0; i < CACHE_BUCKETS; i++)
        list_init(&c->buckets[i]);
}

void proxy__cache_deinit(struct cache *c)
{
    proxy__cache_clear(c);
    map_bytes_deinit(&c->entries);
    buf_deinit(&c->name);
}

static void entry_free(struct cache *c, struct cache_entry *e)
{
    ASSERT(c->bytes >= e->bytes);
    (void)map_bytes_remove(&c->entries, e->name);
    list_remove(&e->recent);
    list_remove(&e->peers);
    c->bytes -= e->bytes;
    alloc_free(c->alloc, e, e->bytes);
}

static void evict(struct cache *c)
{
    entry_free(c, LIST_OBJECT(c->recent.next, struct cache_entry, recent));
}

void proxy__cache_clear(struct cache *c)
{
    while (!list_empty(&c->recent))
        evict(c);
}

/* Puts the name into `c->name`: key, end, the numbers, and the lengths of key and end. */
static bool make_name(struct cache *c, const struct range_request *q)
{
    size_t most = q->range.key.len + q->range.end.len + (size_t)RANGE_FIELDS * PB_VARINT_BYTES_MAX;
    buf_reset(&c->name);
    if (buf_reserve(&c->name, most) < 0) return false;
    (void)buf_put_bytes(&c->name, q->range.key);
    (void)buf_put_bytes(&c->name, q->range.end);
    uint8_t *at = c->name.data + c->name.len;
    for (size_t i = END_FIELD + 1; i < RANGE_FIELDS; i++) {
        if (i != RANGE_SERIALIZABLE) at = pb_write_varint(at, q->numbers[i]);
    }
    const uint32_t lengths[] = {(uint32_t)q->range.key.len, (uint32_t)q->range.end.len};
    memcpy(at, lengths, sizeof lengths);
    c->name.len = (size_t)(at - c->name.data) + sizeof lengths;
    return true;
}

struct cache_entry *proxy__cache_get(struct cache *c, const struct range_request *q)
{
    if (!make_name(c, q)) return NULL;
    struct cache_entry *e = map_bytes_get(&c->entries, buf_bytes(&c->name));
    if (e == NULL) return NULL;
    list_remove(&e->recent);
    list_push_back(&c->recent, &e->recent);
    return e;
}

static int64_t revision_of(const struct range_request *q)
{
    return (int64_t)q->numbers[RANGE_REVISION];
}

static struct list *bucket_of(struct cache *c, struct bytes key)
{
    return &c->buckets[map_hash_bytes(c->entries.seed, key) % CACHE_BUCKETS];
}

static struct list *list_for(struct cache *c, const struct range_request *q)
{
    if (revision_of(q) > 0) return &c->historic;
    return q->range.end.len > 0 ? &c->ranges : bucket_of(c, q->range.key);
}

/* A read may have been overtaken by a write or a compaction that has invalidated it already. */
static bool is_outdated(const struct cache *c, const struct range_request *q, struct bytes response)
{
    if (revision_of(q) > 0) return revision_of(q) < c->compacted_revision;
    return proxy__revision(response) < c->written_revision;
}

struct cache_entry *proxy__cache_put(struct cache *c, const struct range_request *q,
                                     struct bytes response)
{
    if (!make_name(c, q)) return NULL;
    struct cache_entry *e = map_bytes_get(&c->entries, buf_bytes(&c->name));
    if (e != NULL) entry_free(c, e);
    size_t bytes = sizeof *e + c->name.len + response.len;
    if (response.len == 0 || bytes > CACHE_ENTRY_BYTES_MAX || is_outdated(c, q, response))
        return NULL;
    while (c->entries.count >= CACHE_ENTRIES_MAX || c->bytes + bytes > c->bytes_max)
        evict(c);
    e = map_bytes_reserve(&c->entries, 1) == 0 ? alloc_new(c->alloc, bytes) : NULL;
    if (e == NULL) return NULL;
    uint8_t *at = (uint8_t *)(e + 1);
    memcpy(at, c->name.data, c->name.len);
    memcpy(at + c->name.len, response.data, response.len);
    *e = (struct cache_entry){.request = *q,
                              .response = bytes_of(at + c->name.len, response.len),
                              .name = bytes_of(at, c->name.len),
                              .bytes = bytes};
    e->request.range.key.data = at;
    e->request.range.end.data = at + q->range.key.len;
    (void)map_bytes_put(&c->entries, e->name, e);
    list_push_back(&c->recent, &e->recent);
    list_push_back(list_for(c, q), &e->peers);
    c->bytes += bytes;
    return e;
}

static void invalidate_in(struct cache *c, struct list *entries, struct key_range range)
{
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(entries, at, next)
    {
        struct cache_entry *e = LIST_OBJECT(at, struct cache_entry, peers);
        if (proxy__overlap(e->request.range, range)) entry_free(c, e);
    }
}

void proxy__cache_invalidate(struct cache *c, struct key_range range)
{
    if (c->entries.count == 0) return;
    invalidate_in(c, &c->ranges, range);
    if (range.end.len == 0) {
        invalidate_in(c, bucket_of(c, range.key), range);
        return;
    }
    for (size_t i = 0; i < CACHE_BUCKETS; i++)
        invalidate_in(c, &c->buckets[i], range);
}

void proxy__cache_compact(struct cache *c, int64_t revision)
{
    struct list *at = NULL;
    struct list *next = NULL;
    c->compacted_revision = revision;
    LIST_EACH_SAFE(&c->historic, at, next)
    {
        struct cache_entry *e = LIST_OBJECT(at, struct cache_entry, peers);
        if (revision_of(&e->request) < revision) entry_free(c, e);
    }
}
