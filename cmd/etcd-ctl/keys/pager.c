/* Reading a prefix page by page; see pager.h. */
#include "pager.h"

#include "call.h"
#include "cli/kv.h"
#include "os/heap.h"
#include "pb/pack.h"

/* A Range is limited by rows, so their number follows the size of the last page. */
enum { FIRST_ROWS = 16, ROWS_MAX = 8192, PAGE_BYTES = 2 * 1024 * 1024 };

static int out_of_memory(struct errmsg *em)
{
    errmsg_set(em, "%s", err_text(E_NOMEM));
    return E_NOMEM;
}

static int request_page(struct key_pager *p, struct errmsg *em)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct bytes end;
    if (client_window_place(&p->window, buf_bytes(&p->from), &end) < 0) return out_of_memory(em);
    request.key = pb_binary(buf_bytes(&p->from));
    request.range_end = pb_binary(end);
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

int key_pager_open(struct key_pager *p, struct errmsg *em)
{
    struct bytes key = p->prefix, end = BYTES_EMPTY;
    p->rows = FIRST_ROWS;
    p->fetched = 0;
    arena_init(&p->arena, &os_heap, SIZE_MAX / 2);
    buf_init(&p->from, &os_heap, INT32_MAX);
    int rc = cli_widen(&key, !p->is_one_key, false, &p->ctl->arena, &end);
    client_window_init(&p->window, &os_heap, end);
    if (rc < 0 || buf_put_bytes(&p->from, key) < 0) return out_of_memory(em);
    rc = fetch(p, em);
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
    client_window_deinit(&p->window);
}

int key_pager_peek(struct key_pager *p, struct errmsg *em)
{
    p->keys_only = true;
    const int rc = key_pager_open(p, em);
    key_pager_close(p);
    return rc;
}

static int next_window(struct key_pager *p, struct errmsg *em)
{
    return client_window_advance(&p->window, &p->from) < 0 ? out_of_memory(em) : fetch(p, em);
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
    if (p->bar != NULL && p->fetched <= p->total)
        cli_bar_tell(p->bar, (uint64_t)p->fetched, (uint64_t)p->total);
    buf_reset(&p->from);
    struct bytes last = pb_pair(page->kvs[page->n_kvs - 1]).key;
    if (p->skipped_len > 0) {
        last.len = p->skipped_len - 1;
        client_window_note_skip(&p->window, p->prefix.len, page->count);
    } else {
        client_window_note_page(&p->window, pb_pair(page->kvs[0]).key, last, page->count);
    }
    if (buf_put_bytes(&p->from, last) < 0 ||
        buf_put_u8(&p->from, p->skipped_len > 0 ? '/' + 1 : 0) < 0)
        return out_of_memory(em);
    return fetch(p, em);
}

int key_pager_next(void *arg, struct pb_kv *out, struct errmsg *em)
{
    struct key_pager *p = arg;
    int rc = 0;
    while (rc == 0 && p->at == p->page->n_kvs &&
           (p->page->more || client_window_has_next(&p->window))) {
        p->fetched += (int64_t)p->page->n_kvs;
        rc = p->page->more ? turn_page(p, em) : next_window(p, em);
    }
    if (rc < 0) return rc;
    if (p->at == p->page->n_kvs) return E_NOTFOUND;
    *out = pb_pair(p->page->kvs[p->at++]);
    p->returned++;
    return 0;
}

void key_pager_skip(struct key_pager *p, struct bytes directory)
{
    while (p->at < p->page->n_kvs && key_has_prefix(pb_pair(p->page->kvs[p->at]).key, directory))
        p->at++;
    if (p->at == p->page->n_kvs) p->skipped_len = directory.len;
}
