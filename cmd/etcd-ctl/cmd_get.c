/* get: prints while it reads, so that a range of any size takes the memory of a chunk.
 *
 * A first Range of a few rows brings what stands before the pairs (the header) and what stands behind them (the count); most
 * answers are complete with it, and it is what an older client would have sent. What is left comes by RangeStream at the revision
 * of that answer, from the key behind the last one on; a server without RangeStream, or a learner, is asked page by page. A
 * connection that breaks midway is replaced and the rest read from where it broke, at the same revision.
 *
 * Not so for answers in another order and those filtered by revisions, which the server must gather first. */
#include <unistd.h>

#include "base/err.h"
#include "keys/batch.h"
#include "keys/call.h"
#include "keys/get_show.h"
#include "keys/pager.h"
#include "os/heap.h"
#include "pb/kv.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "transfer/bulk.h"

enum {
    FIELD_RESPONSE = 1, /* of RangeStreamResponse */
    FIELD_KVS = 2,      /* of RangeResponse */
    FIELD_MORE = 3,
    FIELD_COUNT = 4,
    FIRST_ROWS = 16,
    PAGE_ROWS = 1000, /* of the first page; then as many as fill PAGE_BYTES */
    PAGE_ROWS_MAX = 100 * 1000,
    PAGE_BYTES = 2 * 1024 * 1024,
    MESSAGE_BYTES_MAX = INT32_MAX
};

/* A range whose rest is to come. */
struct reading {
    struct ctl *ctl;
    struct get_show *show;
    Etcdserverpb__RangeRequest request; /* of the rest */
    struct buf next;                    /* its key */
    struct buf in;                      /* a message */
    Mvccpb__KeyValue pair;              /* that is printed */
    int64_t rows;                       /* of the next page */
    bool done;
    struct buf *joined; /* gets the chunks, which are then not printed; may be NULL */
    struct client_status st;
};

/* What a RangeResponse says about the rest. The keys point into it. */
struct page {
    struct bytes first, last;
    int64_t count;
    bool more;
};

/* Which formats two of the flags go with is looked at after the answer, as upstream does. */
static int check_format(const struct ctl *ctl, const struct cli_get_values *v, struct errmsg *em)
{
    const enum cli_format format = ctl->printer.format;
    if (v->count_only && format != CLI_SIMPLE && format != CLI_FIELDS && format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_ARGS,
                        "--count-only is only for `--write-out=fields`, simple or jsonl");
    if (v->value_only && ctl->printer.format != CLI_SIMPLE)
        return cli_fail(em, CLI_BAD_ARGS, "print-value-only is only for `--write-out=simple`");
    return CLI_OK;
}

/* --- printing pairs, and where to go on behind them ------------------------------------------------------- */

/* Goes on behind `last`, with `count` pairs more printed. */
static int go_on_behind(struct reading *r, struct bytes last, size_t count, struct errmsg *em)
{
    buf_reset(&r->next);
    if (buf_put_bytes(&r->next, last) < 0 || buf_put_u8(&r->next, 0) < 0)
        return cli_fail_rc(em, E_NOMEM);
    r->request.key = (ProtobufCBinaryData){r->next.len, r->next.data};
    if (r->request.limit > 0) {
        r->request.limit -= (int64_t)count;
        r->done = r->request.limit <= 0;
    }
    /* cli_run() finds the words. */
    return r->ctl->out.rc < 0 ? (int)CLI_ERROR : CLI_OK;
}

/* Those of the first answer. */
static int take_first(struct reading *r, const Etcdserverpb__RangeResponse *first,
                      struct errmsg *em)
{
    int status = CLI_OK;
    for (size_t i = 0; i < first->n_kvs && status == CLI_OK; i++)
        status = get_show_pair(r->show, first->kvs[i], em);
    if (status != CLI_OK || first->n_kvs == 0) return status;
    const ProtobufCBinaryData *last = &first->kvs[first->n_kvs - 1]->key;
    return go_on_behind(r, bytes_of(last->data, last->len), first->n_kvs, em);
}

/* One of a chunk or a page. */
static int take_pair(struct reading *r, const struct pb_kv *kv, struct errmsg *em)
{
    r->pair.key = pb_binary(kv->key);
    r->pair.create_revision = kv->create_revision;
    r->pair.mod_revision = kv->mod_revision;
    r->pair.version = kv->version;
    r->pair.value = pb_binary(kv->value);
    r->pair.lease = kv->lease;
    return get_show_pair(r->show, &r->pair, em);
}

static void note_number(struct page *page, const struct pb_field *f)
{
    if (f->number == FIELD_MORE) page->more = f->value != 0;
    if (f->number == FIELD_COUNT) page->count = (int64_t)f->value;
}

/* The pairs of a RangeResponse are printed from where they lie in it: to unpack a million of them first takes longer than
 * all else here. */
static int take_pairs(struct reading *r, struct bytes range, struct page *page, struct errmsg *em)
{
    struct pb_reader reader = pb_reader_of(range);
    struct pb_field f;
    struct pb_kv kv = {.key = BYTES_EMPTY};
    size_t count = 0;
    int rc, status = CLI_OK;
    while (status == CLI_OK && (rc = pb_next(&reader, &f)) != 0) {
        if (rc > 0 && f.wire == PB_WIRE_VARINT) note_number(page, &f);
        if (rc > 0 && (f.number != FIELD_KVS || f.wire != PB_WIRE_LEN)) continue;
        if (rc > 0) rc = pb_kv_decode(f.data, &kv);
        if (rc < 0) return cli_fail(em, CLI_ERROR, "etcdserverpb.RangeResponse: %s", err_text(rc));
        status = take_pair(r, &kv, em);
        if (count++ == 0) page->first = kv.key;
    }
    page->last = kv.key;
    return status == CLI_OK && count > 0 ? go_on_behind(r, kv.key, count, em) : status;
}

/* The same of a RangeStreamResponse, which has a RangeResponse in it. */
static int take_chunk(struct reading *r, struct bytes chunk, struct errmsg *em)
{
    struct pb_reader reader = pb_reader_of(chunk);
    struct pb_field f;
    struct page page = {.more = false};
    int rc, status = CLI_OK;
    while (status == CLI_OK && (rc = pb_next(&reader, &f)) != 0) {
        if (rc < 0)
            return cli_fail(em, CLI_ERROR, "etcdserverpb.RangeStreamResponse: %s", err_text(rc));
        if (f.number == FIELD_RESPONSE && f.wire == PB_WIRE_LEN)
            status = take_pairs(r, f.data, &page, em);
    }
    return status;
}

static int pack(struct reading *r, struct buf *body, struct errmsg *em)
{
    buf_init(body, &os_heap, MESSAGE_BYTES_MAX);
    int rc = pb_pack(&r->request.base, body);
    return rc < 0 ? cli_fail_rc(em, rc) : CLI_OK;
}

/* --- the rest as a stream ---------------------------------------------------------------------------------- */

/* Prints what comes. Returns an exit code, CLI_OK also when the stream broke: then `*rc` tells how. */
static int hear(struct reading *r, struct client_stream *s, int *rc, struct errmsg *em)
{
    const uint64_t timeout_ns = (uint64_t)r->ctl->globals.command_timeout_ns;
    int status = CLI_OK;
    while (status == CLI_OK) {
        *rc = client_stream_next(s, timeout_ns, &r->in, &r->st);
        if (*rc == E_AGAIN) return ctl_fail_as(r->ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, em);
        if (*rc <= 0) break;
        status = r->joined != NULL ? cli_explain(buf_put_bytes(r->joined, buf_bytes(&r->in)), em)
                                   : take_chunk(r, buf_bytes(&r->in), em);
    }
    return status;
}

static int stream_once(struct reading *r, int *rc, struct errmsg *em)
{
    struct client_stream *s = NULL;
    struct buf body;
    int status = pack(r, &body, em);
    struct client_request req = {.path = "/etcdserverpb.KV/RangeStream",
                                 .body = buf_bytes(&body),
                                 .timeout_ns = (uint64_t)r->ctl->globals.command_timeout_ns,
                                 .wait_only = true};
    r->st = (struct client_status){GRPC_OK, ""};
    if (r->joined != NULL) buf_reset(r->joined);
    if (status == CLI_OK) {
        *rc = client_stream_open(r->ctl->client, &req, true, &s, &r->st);
        if (*rc == 0) status = hear(r, s, rc, em);
    }
    client_stream_close(s);
    buf_deinit(&body);
    if (status == CLI_OK && *rc == 0) r->done = true;
    return status;
}

/* `*paged`: the server cannot do this, or its chunks are too large. With NULL, that is an error. */
static int read_stream(struct reading *r, bool *paged, struct errmsg *em)
{
    const struct client_retry fresh = {.repeat = CLIENT_REPEAT_READ,
                                       .revision_exists = key_page_may_lag(&r->request)};
    struct client_retry retry = fresh;
    while (!r->done) {
        uint64_t before = r->show->count;
        int rc = 0;
        int status = stream_once(r, &rc, em);
        if (status != CLI_OK || rc == 0) return status;
        const bool too_large = rc == E_TOOBIG || r->st.code == GRPC_RESOURCE_EXHAUSTED;
        if (too_large) r->rows = FIRST_ROWS;
        if (paged != NULL &&
            (too_large || r->st.code == GRPC_UNIMPLEMENTED || rc == E_NOT_SUPPORTED_FOR_LEARNER)) {
            *paged = true;
            return CLI_OK;
        }
        if (r->show->count > before) retry = fresh;
        rc = client_retry(r->ctl->client, &retry, rc, &r->st);
        if (rc < 0) return ctl_fail(r->ctl, rc, &r->st, em);
    }
    return CLI_OK;
}

/* --- the rest page by page ------------------------------------------------------------------------------------ */

/* Prepares the request that follows `page`, which is in `r->in`. */
static int turn_page(struct reading *r, struct client_window *w, const struct page *page,
                     struct errmsg *em)
{
    if (r->in.len > (size_t)2 * PAGE_BYTES && r->rows > 1) r->rows /= 2;
    if (page->more) {
        if (r->in.len < PAGE_BYTES / 2 && r->rows < PAGE_ROWS_MAX) r->rows *= 2;
        client_window_note_page(w, page->first, page->last, page->count);
        return CLI_OK;
    }
    if (!client_window_has_next(w)) r->done = true;
    if (r->done) return CLI_OK;
    const int rc = client_window_advance(w, &r->next);
    r->request.key = pb_binary(buf_bytes(&r->next));
    return cli_explain(rc, em);
}

static int read_page(struct reading *r, struct client_window *w, struct errmsg *em)
{
    const int64_t rows = r->rows;
    struct buf body;
    struct bytes end;
    struct page page = {.more = false};
    if (client_window_place(w, bytes_of(r->request.key.data, r->request.key.len), &end) < 0)
        return cli_fail_rc(em, E_NOMEM);
    r->request.range_end = pb_binary(end);
    int64_t limit = r->request.limit;
    r->request.limit = limit > 0 && limit < rows ? limit : rows;
    int status = pack(r, &body, em);
    r->request.limit = limit;
    struct client_request req = {.path = "/etcdserverpb.KV/Range",
                                 .body = buf_bytes(&body),
                                 .timeout_ns = (uint64_t)r->ctl->globals.command_timeout_ns,
                                 .read = true,
                                 .revision_exists = key_page_may_lag(&r->request)};
    buf_reset(&r->in);
    r->in.bytes_max = rows > FIRST_ROWS ? KEY_PAGE_BYTES_MAX : MESSAGE_BYTES_MAX;
    int rc = status == CLI_OK ? client_unary(r->ctl->client, &req, &r->in, &r->st) : 0;
    buf_deinit(&body);
    if (rc < 0 && r->st.code == GRPC_RESOURCE_EXHAUSTED && rows > FIRST_ROWS) {
        r->rows = FIRST_ROWS;
        return CLI_OK;
    }
    if (rc < 0) return ctl_fail(r->ctl, rc, &r->st, em);
    if (status == CLI_OK) status = take_pairs(r, buf_bytes(&r->in), &page, em);
    return status == CLI_OK ? turn_page(r, w, &page, em) : status;
}

static int read_pages(struct reading *r, struct errmsg *em)
{
    struct client_window w;
    int status = CLI_OK;
    client_window_init(&w, &os_heap, bytes_of(r->request.range_end.data, r->request.range_end.len));
    while (status == CLI_OK && !r->done)
        status = read_page(r, &w, em);
    client_window_deinit(&w);
    return status;
}

/* --- the whole ---------------------------------------------------------------------------------------------------- */

static bool gathered_by_server(const Etcdserverpb__RangeRequest *q)
{
    return q->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__NONE ||
           q->sort_target != ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY ||
           q->min_create_revision > 0 || q->max_create_revision > 0 || q->min_mod_revision > 0 ||
           q->max_mod_revision > 0;
}

/* Whether the answer may be long. */
static bool in_parts(const Etcdserverpb__RangeRequest *q)
{
    return q->range_end.len > 0 && !q->count_only && !gathered_by_server(q) &&
           (q->limit == 0 || q->limit > FIRST_ROWS);
}

static int read_rest(struct reading *r, const Etcdserverpb__RangeResponse *first, struct errmsg *em)
{
    bool paged = false;
    int64_t revision = first->header != NULL ? first->header->revision : 0;
    if (r->request.revision == 0) r->request.revision = revision;
    int status = read_stream(r, &paged, em);
    return status == CLI_OK && paged ? read_pages(r, em) : status;
}

static int get_in_parts(struct ctl *ctl, const struct cli_get_values *v,
                        const Etcdserverpb__RangeRequest *request, struct get_show *show,
                        struct errmsg *em)
{
    struct reading r = {.ctl = ctl, .show = show, .request = *request, .rows = PAGE_ROWS};
    r.request.limit = FIRST_ROWS;
    const Etcdserverpb__RangeResponse *first =
        ctl_call(ctl, &(struct ctl_rpc){.transient = true}, &r.request.base, em);
    int status = first == NULL ? CLI_ERROR : check_format(ctl, v, em);
    if (status != CLI_OK) return status;
    r.request.limit = request->limit;
    buf_init(&r.next, &os_heap, MESSAGE_BYTES_MAX);
    buf_init(&r.in, &os_heap, KEY_PAGE_BYTES_MAX);
    mvccpb__key_value__init(&r.pair);
    status = get_show_begin(show, first->header, em);
    if (status == CLI_OK) status = take_first(&r, first, em);
    if (status == CLI_OK && first->more && !r.done) status = read_rest(&r, first, em);
    bool more = request->limit > 0 && first->count > request->limit;
    if (status == CLI_OK) status = get_show_end(show, more, first->count, em);
    buf_deinit(&r.in);
    buf_deinit(&r.next);
    return status;
}

/* For --stream; as ctl_call(). Joined, the chunks are one message, whose pairs add up. */
static const void *read_joined(struct ctl *ctl, const Etcdserverpb__RangeRequest *request,
                               struct get_show *show, struct errmsg *em)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    const struct alloc alloc = arena_alloc(&ctl->transient);
    struct buf joined;
    struct reading r = {.ctl = ctl, .show = show, .request = *request, .joined = &joined};
    ProtobufCMessage *m = NULL;
    arena_reset(&ctl->transient);
    buf_init(&joined, &alloc, SIZE_MAX / 2);
    buf_init(&r.in, &alloc, MESSAGE_BYTES_MAX);
    if (ctl->globals.command_timeout_ns <= 0)
        (void)ctl_fail_as(ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, em);
    if (ctl->globals.command_timeout_ns <= 0 || read_stream(&r, NULL, em) != CLI_OK) return NULL;
    int rc = pb_put_bytes(&joined, FIELD_RESPONSE, BYTES_EMPTY); /* in case there was no chunk */
    if (rc == 0)
        rc = pb_unpack_opts(&etcdserverpb__range_stream_response__descriptor, buf_bytes(&joined),
                            &opts, &ctl->transient, &m, em);
    (void)cli_explain(rc, em);
    return m == NULL ? NULL : ((Etcdserverpb__RangeStreamResponse *)m)->range_response;
}

static int show_whole(struct ctl *ctl, const struct cli_get_values *v,
                      const Etcdserverpb__RangeResponse *r, struct get_show *show,
                      struct errmsg *em)
{
    int status = check_format(ctl, v, em);
    if (status != CLI_OK) return status;
    if (v->count_only) show->count = (uint64_t)r->count;
    if (v->count_only && ctl->printer.format == CLI_SIMPLE) {
        cli_printf(&ctl->out, "%lld\n", (long long)r->count);
        return CLI_OK;
    }
    if (v->count_only && ctl->printer.format == CLI_JSONL) {
        cli_put_count(&ctl->out, "count", r->count, r->header == NULL ? 0 : r->header->revision);
        return CLI_OK;
    }
    status = get_show_begin(show, r->header, em);
    for (size_t i = 0; i < r->n_kvs && status == CLI_OK; i++)
        status = get_show_pair(show, r->kvs[i], em);
    return status == CLI_OK ? get_show_end(show, r->more, r->count, em) : status;
}

static int get_whole(struct ctl *ctl, const struct cli_get_values *v,
                     const Etcdserverpb__RangeRequest *request, struct get_show *show,
                     struct errmsg *em)
{
    /* RangeStream refuses the order that --sort-by implies, or sorts each chunk by itself. */
    const bool implied = v->order.len == 0 &&
                         request->sort_target != ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY;
    const Etcdserverpb__RangeResponse *r =
        v->stream && !implied
            ? read_joined(ctl, request, show, em)
            : ctl_call(ctl, &(struct ctl_rpc){.transient = true}, &request->base, em);
    return r == NULL ? CLI_ERROR : show_whole(ctl, v, r, show, em);
}

/* The flags that are ours. */
static int check_style(const struct cli_get_values *v, const struct cli_words *args,
                       struct errmsg *em)
{
    if (v->null + v->raw + v->escape > 1) {
        return cli_fail(
            em, CLI_BAD_ARGS,
            "`--null`, `--raw` and `--escape` cannot be set at the same time, choose one");
    }
    if (v->format.len > 0 && (v->null || v->raw || v->escape || v->value_only || v->count_only))
        return cli_fail(em, CLI_BAD_ARGS, "`--format` cannot be combined with other output flags");
    bool one = args->count == 1 && !v->prefix && !v->from_key;
    if (v->raw && (!one || v->keys_only || v->count_only))
        return cli_fail(em, CLI_BAD_ARGS, "`--raw` needs a single key, not a range");
    return get_show_check_template(v->format, em);
}

static int set_style(struct ctl *ctl, const struct cli_get_values *v, struct errmsg *em)
{
    struct cli_printer *p = &ctl->printer;
    p->value_only = v->value_only;
    p->keys_only = v->keys_only;
    p->style = v->null ? CLI_NULS : v->escape ? CLI_ESCAPED : v->raw ? CLI_RAW : CLI_LINES;
    if (v->format.len > 0 && p->format != CLI_SIMPLE)
        return cli_fail(em, CLI_BAD_ARGS, "`--format` is only for `--write-out=simple`");
    if (p->style == CLI_LINES || p->format == CLI_SIMPLE) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS,
                    "`--null`, `--raw` and `--escape` are only for `--write-out=simple`");
}

/* `import --sync` must not take a part of the output for the whole, nor `put` or `del` a part of a
 * value or key. They accept a last line without its newline, but not a pair without its tab. */
static const char *closer_of(const struct cli_printer *p)
{
    if (p->format == CLI_JSONL) return "}";
    if (p->format != CLI_SIMPLE || p->value_only) return NULL;
    if (p->keys_only) return p->style == CLI_NULS ? NULL : "\n";
    return p->style == CLI_NULS ? "" : p->style == CLI_ESCAPED ? "\t" : NULL;
}

/* As ctl_print_range(). `known` is the response if the caller has it already, or else NULL. */
static int print_range(struct ctl *ctl, const struct cli_get_values *v,
                       const Etcdserverpb__RangeRequest *request,
                       const Etcdserverpb__RangeResponse *known, uint64_t *count, struct errmsg *em)
{
    struct get_show show;
    ctl->out.closer = closer_of(&ctl->printer);
    get_show_init(&show, &ctl->printer, v->format);
    int status = known != NULL       ? show_whole(ctl, v, known, &show, em)
                 : in_parts(request) ? get_in_parts(ctl, v, request, &show, em)
                                     : get_whole(ctl, v, request, &show, em);
    if (status != CLI_OK && !ctl->printer.keys_only) cli_out_break_off(&ctl->out);
    *count = show.count;
    get_show_deinit(&show);
    return status;
}

int ctl_print_range(struct ctl *ctl, const struct cli_get_values *v,
                    const Etcdserverpb__RangeRequest *request, uint64_t *count, struct errmsg *em)
{
    return print_range(ctl, v, request, NULL, count, em);
}

static int get(struct ctl *ctl, const struct cli_get_values *v,
               const Etcdserverpb__RangeRequest *request, const Etcdserverpb__RangeResponse *known,
               struct errmsg *em)
{
    uint64_t count = 0;
    int status = print_range(ctl, v, request, known, &count, em);
    /* Nobody reads on, which is no error: the rest was not even asked for. */
    if (ctl->out.rc == E_CLOSED) return CLI_OK;
    if (status != CLI_OK && count > 0) cli_put(&ctl->out, get_show_failure(&ctl->printer, true));
    if (status != CLI_OK || count > 0 || !(v->must_exist || v->raw)) return status;
    return cli_fail(em, CLI_NOT_FOUND, "key not found");
}

/* --- one get for each line -------------------------------------------------------------------- */

/* The lines that have been read, and not yet answered. */
struct lines {
    struct ctl *ctl;
    const struct cli_get_values *v;
    struct key_batch batch;
    uint64_t numbers[KEY_BATCH_MAX];
    struct cli_out warnings; /* about the last line, which are due only if that is reached */
    int status;
    struct errmsg *em;
};

static bool goes_on(const struct lines *l)
{
    return l->status == CLI_OK && l->ctl->out.rc == 0;
}

static void blame_line(struct lines *l, uint64_t number)
{
    if (l->status != CLI_OK && l->em->text[0] != '\0')
        errmsg_prefix(l->em, "line %llu", (unsigned long long)number);
}

static void answer_lines(struct lines *l)
{
    struct key_batch *b = &l->batch;
    if (goes_on(l) && !l->v->stream) key_batch_read(b, l->ctl);
    for (size_t i = 0; i < b->count && goes_on(l); i++) {
        l->status = get(l->ctl, l->v, &b->requests[i], b->responses[i], l->em);
        blame_line(l, l->numbers[i]);
    }
    key_batch_reset(b);
}

/* Of struct input: shows the results of all lines so far before it waits for more. */
static bool answer_before_waiting(void *arg)
{
    struct lines *l = arg;
    if (input_ready(STDIN_FILENO, 0)) return true;
    answer_lines(l);
    if (!goes_on(l)) return false;
    (void)cli_out_flush(&l->ctl->out);
    return true;
}

static void add_line(struct lines *l, struct bytes key, uint64_t number)
{
    struct key_batch *b = &l->batch;
    if (l->warnings.buf.len > 0) {
        answer_lines(l);
        if (!goes_on(l)) return;
        CLI_SAY(&l->ctl->err, "%.*s", (int)l->warnings.buf.len, l->warnings.buf.data);
        buf_reset(&l->warnings.buf);
    }
    key = arena_copy(&b->keys, key);
    l->status = key.data == NULL ? cli_fail_rc(l->em, E_NOMEM)
                                 : cli_get_request(l->v, &(struct cli_words){&key, 1}, &b->keys,
                                                   &b->requests[b->count], l->em);
    blame_line(l, number);
    if (l->status != CLI_OK) return;
    l->numbers[b->count] = number;
    if (key_batch_add(b)) answer_lines(l);
}

static int get_lines(struct ctl *ctl, const struct cli_get_values *v, struct errmsg *em)
{
    const struct bulk_opts o = {.keys_only = true, .form = BULK_LINES};
    struct lines l = {.ctl = ctl, .v = v, .em = em};
    struct errmsg why = {""};
    struct bulk_in in;
    struct cli_pair pair;
    int rc = 0;
    key_batch_init(&l.batch);
    cli_out_init(&l.warnings, &os_heap, -1);
    bulk_in_init(&in, &o, &l.warnings);
    in.input.wait = answer_before_waiting;
    in.input.wait_arg = &l;
    while (goes_on(&l) && (rc = bulk_next(&in, &pair, &why)) > 0)
        add_line(&l, pair.key, in.number);
    answer_lines(&l);
    if (rc < 0 && goes_on(&l)) {
        l.status = cli_fail(em, CLI_BAD_INPUT, "%s", why.text);
        blame_line(&l, in.number);
    }
    bulk_in_deinit(&in);
    cli_out_deinit(&l.warnings);
    key_batch_deinit(&l.batch);
    return l.status;
}

static int ctl_get(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct cli_get_values *v = call->values;
    Etcdserverpb__RangeRequest request;
    struct bytes any_key = bytes_str("key");
    const struct cli_words args = v->lines ? (struct cli_words){&any_key, 1} : call->args;
    if (v->lines && (call->args.count > 0 || v->raw))
        return cli_fail(em, CLI_BAD_ARGS, "`--lines` takes neither a key argument nor `--raw`");
    int status = cli_get_request(v, &args, &ctl->arena, &request, em);
    if (status == CLI_OK) status = check_style(v, &args, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = set_style(ctl, v, em);
    if (status != CLI_OK) return status;
    cli_out_spool(&ctl->out);
    struct cli_get_values strict = *v;
    strict.must_exist |= ctl->globals.strict_exit && !v->count_only;
    return v->lines ? get_lines(ctl, &strict, em) : get(ctl, &strict, &request, NULL, em);
}

/* --- command table ---------------------------------------------------------------------------- */

const struct cli_command ctl_get_command = {
    .name = "get",
    .usage = "[options] <key> [range_end]",
    .brief = "Get a key or a range of keys",
    .details = "Get a key or the range [key, range_end).\n\n"
               "Examples:\n"
               "  etcd-ctl get greeting\n"
               "  etcd-ctl get /app/ --prefix --format '%k\\t%V\\t%v'",
    .group = CTL_GROUP_KV,
    .rows = cli_get_rows,
    .row_count = CLI_GET_ALL_ROWS,
    .values_bytes = sizeof(struct cli_get_values),
    .complete = key_complete,
    .run = ctl_get,
};
