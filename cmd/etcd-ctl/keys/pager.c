/* Reading a prefix page by page; see pager.h. */
#include "pager.h"

#include "call.h"
#include "cli/kv.h"
#include "os/heap.h"

/* A Range is limited by rows, so their number follows the size of the last page. */
enum { FIRST_ROWS = 16, ROWS_MAX = 8192, PAGE_BYTES = 2 * 1024 * 1024 };

/* Upstream visits every key of a range to count it, whatever the limit. A pager that skips
 * directories makes many requests, so it narrows a range with more keys than this by one byte, and
 * widens it again at its end. */
enum { COUNTED_KEYS_MAX = 1024 };

int key_dial_list(const struct ctl *settings, struct bytes list, struct arena *arena,
                  struct client **out, struct errmsg *em)
{
    struct cli_words endpoints = {arena_new(arena, (list.len + 1) * sizeof(struct bytes)), 0};
    bool failed = endpoints.items == NULL;
    for (size_t from = 0, i = 0; i <= list.len && !failed; i++) {
        if (i < list.len && list.data[i] != ',') continue;
        struct bytes one = arena_copy(arena, ctl_trim(bytes_of(list.data + from, i - from)));
        failed = one.data == NULL;
        if (one.len > 0) endpoints.items[endpoints.count++] = one;
        from = i + 1;
    }
    if (failed) return cli_fail_rc(em, E_NOMEM);
    struct ctl named = *settings;
    named.globals.endpoints = endpoints; /* the user has named these, with or without TLS */
    return ctl_dial(&named, &endpoints, out, em, NULL);
}

static int request_page(struct key_pager *p, struct errmsg *em)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = cli_data(buf_bytes(&p->from));
    request.range_end = cli_data(p->depth > 0 ? buf_bytes(&p->until) : p->end);
    request.revision = p->revision;
    request.limit = p->rows;
    request.keys_only = p->keys_only;
    request.serializable = p->serializable;
    struct ctl_rpc rpc = {.client = p->client,
                          .arena = &p->arena,
                          .no_timeout = p->no_timeout,
                          .revision_exists = key_page_may_lag(&request)};
    arena_deinit(&p->arena);
    arena_init(&p->arena, &os_heap, p->rows > FIRST_ROWS ? KEY_PAGE_BYTES_MAX : SIZE_MAX / 2);
    p->at = p->skipped_len = 0;
    p->returned = 0;
    p->page = ctl_call(p->ctl, &rpc, &request.base, em);
    if (p->page == NULL) return rpc.rc != E_NOTFOUND ? rpc.rc : E_PROTO;
    if (p->page->header != NULL && (p->page->n_kvs > 0 || !p->page->more)) return 0;
    errmsg_set(em, "the server sent an incomplete RangeResponse");
    return E_PROTO;
}

static int fetch(struct key_pager *p, struct errmsg *em)
{
    int rc = request_page(p, em);
    if (rc == 0 || p->rows <= FIRST_ROWS) return rc;
    /* The limit is the arena's, or that of a gRPC message. */
    if (rc != E_NOMEM && rc != E_TOOBIG && p->ctl->error->code != GRPC_RESOURCE_EXHAUSTED)
        return rc;
    ctl_forget_error(p->ctl, em);
    p->rows = FIRST_ROWS;
    return request_page(p, em);
}

static int out_of_memory(struct errmsg *em)
{
    errmsg_set(em, "%s", err_text(E_NOMEM));
    return E_NOMEM;
}

int key_pager_open(struct key_pager *p, struct errmsg *em)
{
    struct bytes key = p->prefix;
    p->rows = FIRST_ROWS;
    arena_init(&p->arena, &os_heap, SIZE_MAX / 2);
    buf_init(&p->from, &os_heap, INT32_MAX);
    buf_init(&p->until, &os_heap, INT32_MAX);
    if (cli_widen(&key, true, false, &p->ctl->arena, &p->end) < 0 ||
        buf_put_bytes(&p->from, key) < 0)
        return out_of_memory(em);
    int rc = fetch(p, em);
    if (rc < 0) return rc;
    p->cluster_id = p->page->header->cluster_id;
    p->total = p->page->count;
    if (p->revision == 0) p->revision = p->page->header->revision;
    return 0;
}

void key_pager_close(struct key_pager *p)
{
    if (p->rows == 0) return;
    if (p->bar != NULL) cli_bar_end(p->bar);
    arena_deinit(&p->arena);
    buf_deinit(&p->from);
    buf_deinit(&p->until);
}

int key_pager_peek(struct key_pager *p, struct errmsg *em)
{
    p->keys_only = true;
    const int rc = key_pager_open(p, em);
    key_pager_close(p);
    return rc;
}

/* Fetches the keys that share up to `depth` bytes with `from`. */
static int fetch_narrow(struct key_pager *p, size_t depth, struct errmsg *em)
{
    size_t len = p->prefix.len + depth;
    while (len > p->prefix.len && (len > p->from.len || p->from.data[len - 1] == UINT8_MAX))
        len--;
    p->depth = len - p->prefix.len;
    if (p->depth == 0) return fetch(p, em);
    buf_reset(&p->until);
    if (buf_put(&p->until, p->from.data, len) < 0) return out_of_memory(em);
    p->until.data[len - 1]++;
    return fetch(p, em);
}

static int widen(struct key_pager *p, struct errmsg *em)
{
    buf_reset(&p->from);
    if (buf_put_bytes(&p->from, buf_bytes(&p->until)) < 0) return out_of_memory(em);
    return fetch_narrow(p, p->depth - 1, em);
}

static int turn_page(struct key_pager *p, struct errmsg *em)
{
    const Etcdserverpb__RangeResponse *page = p->page;
    size_t bytes = 0;
    for (size_t i = 0; i < page->n_kvs; i++)
        bytes += page->kvs[i]->key.len + page->kvs[i]->value.len;
    if (bytes < PAGE_BYTES / 2 && p->rows < ROWS_MAX) p->rows *= 2;
    for (; bytes > (size_t)2 * PAGE_BYTES && p->rows > 1; bytes /= 2)
        p->rows /= 2;
    /* Skipped rows are fetched in vain. */
    if (p->rows > FIRST_ROWS * p->returned) p->rows = FIRST_ROWS * p->returned;
    if (p->bar != NULL && page->count <= p->total)
        cli_bar_tell(p->bar, (uint64_t)(p->total - page->count), (uint64_t)p->total);
    buf_reset(&p->from);
    struct bytes last = key_pair(page->kvs[page->n_kvs - 1]).key;
    if (p->skipped_len > 0) last.len = p->skipped_len - 1;
    if (buf_put_bytes(&p->from, last) < 0 ||
        buf_put_u8(&p->from, p->skipped_len > 0 ? '/' + 1 : 0) < 0)
        return out_of_memory(em);
    return fetch_narrow(p, p->depth + (p->skipped_len > 0 && page->count > COUNTED_KEYS_MAX), em);
}

int key_pager_next(void *arg, struct pb_kv *out, struct errmsg *em)
{
    struct key_pager *p = arg;
    int rc = 0;
    while (rc == 0 && p->at == p->page->n_kvs && (p->page->more || p->depth > 0))
        rc = p->page->more ? turn_page(p, em) : widen(p, em);
    if (rc < 0) return rc;
    if (p->at == p->page->n_kvs) return E_NOTFOUND;
    *out = key_pair(p->page->kvs[p->at++]);
    p->returned++;
    return 0;
}

void key_pager_skip(struct key_pager *p, struct bytes directory)
{
    while (p->at < p->page->n_kvs && key_has_prefix(key_pair(p->page->kvs[p->at]).key, directory))
        p->at++;
    if (p->at == p->page->n_kvs) p->skipped_len = directory.len;
}
