/* The search for a contender; see search.h. Pages are in the order of keys, because several keys
 * can have one create revision, and because a sorted page costs a server the whole range. */
#include "lock/search.h"

#include "base/assert.h"
#include "base/err.h"

enum { KEY_BYTES_MAX = INT32_MAX /* the size of a key was limited when it was put */ };

void lock_search_init(struct lock_search *s, const struct alloc *alloc)
{
    *s = (struct lock_search){0};
    buf_init(&s->key, alloc, KEY_BYTES_MAX);
    buf_init(&s->from, alloc, KEY_BYTES_MAX);
}

void lock_search_deinit(struct lock_search *s)
{
    buf_deinit(&s->key);
    buf_deinit(&s->from);
}

void lock_search_owner(struct lock_search *s, const struct lock_claim *claim, int64_t revision)
{
    s->claim = claim;
    s->revision = revision;
    s->before = 0;
    s->stage = LOCK_SEARCH_FIRST;
    buf_reset(&s->key);
}

void lock_search_predecessor(struct lock_search *s, const struct lock_claim *claim,
                             int64_t revision)
{
    lock_search_owner(s, claim, revision);
    s->before = claim->revision;
}

Etcdserverpb__RangeRequest lock_search_request(const struct lock_search *s)
{
    ASSERT(s->claim != NULL);
    Etcdserverpb__RangeRequest r = ETCDSERVERPB__RANGE_REQUEST__INIT;
    switch (s->stage) {
    case LOCK_SEARCH_FIRST:
        r = s->before == 0 ? lock_oldest(s->claim) : lock__youngest_before(s->claim);
        break;
    case LOCK_SEARCH_PAGES:
        r.key = (ProtobufCBinaryData){s->from.len, s->from.data};
        r.range_end = lock_oldest(s->claim).range_end;
        r.limit = LOCK_SEARCH_PAGE_KEYS;
        r.keys_only = true;
        break;
    case LOCK_SEARCH_VALUE: r.key = (ProtobufCBinaryData){s->key.len, s->key.data}; break;
    }
    r.revision = s->revision;
    return r;
}

static int replace(struct buf *b, struct bytes content)
{
    buf_reset(b);
    return buf_put_bytes(b, content);
}

static bool is_better(const struct lock_search *s, const Mvccpb__KeyValue *kv)
{
    if (!lock_contends(s->claim, kv)) return false;
    if (s->before == 0) return s->key.len == 0 || kv->create_revision < s->created;
    return kv->create_revision < s->before && (s->key.len == 0 || kv->create_revision > s->created);
}

static int read_first(struct lock_search *s, const Etcdserverpb__RangeResponse *r)
{
    if (r->n_kvs == 0) return 0;
    if (lock_contends(s->claim, r->kvs[0]))
        return replace(&s->key, bytes_of(r->kvs[0]->key.data, r->kvs[0]->key.len));
    s->stage = LOCK_SEARCH_PAGES;
    const int rc = replace(&s->from, s->claim->prefix);
    return rc < 0 ? rc : 1;
}

/* The next page begins after `last`; or if that is NAME/OTHER/..., at NAME/OTHER0. */
static int turn_page(struct lock_search *s, struct bytes last)
{
    const size_t skipped = s->claim->prefix.len;
    if (last.len < skipped || bytes_cmp(last, buf_bytes(&s->from)) < 0) return E_PROTO;
    const uint8_t *slash = memchr(last.data + skipped, '/', last.len - skipped);
    const uint8_t next = slash != NULL ? '/' + 1 : 0;
    if (slash != NULL) last.len = (size_t)(slash - last.data);
    int rc = replace(&s->from, last);
    if (rc == 0) rc = buf_put(&s->from, &next, 1);
    return rc < 0 ? rc : 1;
}

static int read_page(struct lock_search *s, const Etcdserverpb__RangeResponse *r)
{
    struct bytes key = BYTES_EMPTY;
    for (size_t i = 0; i < r->n_kvs; i++) {
        key = bytes_of(r->kvs[i]->key.data, r->kvs[i]->key.len);
        if (!is_better(s, r->kvs[i])) continue;
        s->created = r->kvs[i]->create_revision;
        const int rc = replace(&s->key, key);
        if (rc < 0) return rc;
    }
    if (r->more) return turn_page(s, key);
    s->stage = LOCK_SEARCH_VALUE;
    return s->before == 0 && s->key.len > 0;
}

int lock_search_read(struct lock_search *s, const Etcdserverpb__RangeResponse *response)
{
    ASSERT(s->claim != NULL);
    if (response->header == NULL) return E_PROTO;
    if (s->revision == 0) s->revision = response->header->revision;
    if (s->stage == LOCK_SEARCH_FIRST) return read_first(s, response);
    if (s->stage == LOCK_SEARCH_PAGES) return read_page(s, response);
    return response->n_kvs > 0 ? 0 : E_PROTO;
}
