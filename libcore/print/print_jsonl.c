/* JSON lines: one object a line, for pipes. `get -w jsonl` writes what `put --jsonl` reads
 * (print/jsonl.h).
 *
 * Keys and values stand as they are where they are UTF-8, else as base64 under a name that says so. Numbers that another
 * program might round, the lease ids, are hexadecimal strings. A pair that was deleted or replaced is a line like any other, so
 * what `del --prev-kv` printed can be put again. */
#include "pb/wire.h"
#include "print/print_int.h"

/* "name": or "name_b64": with the bytes. */
static void put_text(struct json *j, const char *name, const char *name_b64, ProtobufCBinaryData d)
{
    struct bytes s = cli__bytes(d);
    if (pb_utf8_valid(s)) {
        json_put_text(&j->w, name, s);
    } else {
        json_put_base64(&j->w, name_b64, s);
    }
}

static void put_members(struct json *j, const Mvccpb__KeyValue *kv, bool with_value)
{
    put_text(j, "key", "key_b64", kv->key);
    if (with_value) put_text(j, "value", "value_b64", kv->value);
    json__int(j, "create_revision", kv->create_revision);
    json__int(j, "mod_revision", kv->mod_revision);
    json__int(j, "version", kv->version);
    json__id(j, "lease", (uint64_t)kv->lease, true);
}

void cli_put_pair(struct cli_out *o, const Mvccpb__KeyValue *kv, bool with_value)
{
    struct json j = json__open(o);
    put_members(&j, kv, with_value);
    json__close(&j);
}

static void pair_line(struct cli_out *o, const Mvccpb__KeyValue *kv)
{
    cli_put_pair(o, kv, true);
    cli_put(o, "\n");
}

static void put_revision(struct json *j, const Etcdserverpb__ResponseHeader *h)
{
    if (h != NULL) json__int(j, "revision", h->revision);
}

void jsonl__put(struct cli_printer *p, const Etcdserverpb__PutResponse *r)
{
    struct json j = json__open(p->out);
    put_revision(&j, r->header);
    if (r->prev_kv != NULL) {
        json__name(&j, "prev");
        cli_put_pair(p->out, r->prev_kv, true);
    }
    json__close_line(&j);
}

/* The pairs that are gone, or where they were not asked for, how many. */
void jsonl__delete(struct cli_printer *p, const Etcdserverpb__DeleteRangeResponse *r)
{
    for (size_t i = 0; i < r->n_prev_kvs; i++)
        pair_line(p->out, r->prev_kvs[i]);
    if (r->n_prev_kvs > 0) return;
    struct json j = json__open(p->out);
    put_revision(&j, r->header);
    json_put_int(&j.w, "deleted", r->deleted);
    json__close_line(&j);
}

static void result_line(struct cli_out *o, bool succeeded, const Etcdserverpb__ResponseHeader *h)
{
    struct json j = json__open(o);
    json_put_bool(&j.w, "succeeded", succeeded);
    put_revision(&j, h);
    json__close_line(&j);
}

static void op_lines(struct cli_printer *p, const Etcdserverpb__ResponseOp *op)
{
    switch (op->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        for (size_t i = 0; i < op->response_range->n_kvs; i++)
            pair_line(p->out, op->response_range->kvs[i]);
        return;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT: jsonl__put(p, op->response_put); return;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
        jsonl__delete(p, op->response_delete_range);
        return;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN:
        result_line(p->out, op->response_txn->succeeded, NULL);
        return;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE__NOT_SET:
    case _ETCDSERVERPB__RESPONSE_OP__RESPONSE__CASE_IS_INT_SIZE: return;
    }
}

/* How it came out, and then what each request gave. */
void jsonl__txn(struct cli_printer *p, const Etcdserverpb__TxnResponse *r)
{
    result_line(p->out, r->succeeded, r->header);
    for (size_t i = 0; i < r->n_responses; i++)
        op_lines(p, r->responses[i]);
}

/* A line an event; one without a pair is a report of progress, or the watch's end. */
void jsonl__watch(struct cli_printer *p, const Etcdserverpb__WatchResponse *r)
{
    static const Mvccpb__KeyValue NONE = MVCCPB__KEY_VALUE__INIT;
    for (size_t i = 0; i < r->n_events; i++) {
        const Mvccpb__Event *e = r->events[i];
        bool deleted = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        struct json j = json__open(p->out);
        json__text(&j, "type", deleted ? "DELETE" : "PUT");
        put_members(&j, e->kv != NULL ? e->kv : &NONE, !deleted);
        if (e->prev_kv != NULL) {
            json__name(&j, "prev");
            cli_put_pair(p->out, e->prev_kv, true);
        }
        json__close_line(&j);
    }
    if (r->n_events > 0) return;
    struct json j = json__open(p->out);
    json__text(&j, "type", r->canceled ? "CANCELED" : "PROGRESS");
    put_revision(&j, r->header);
    json__int(&j, "compact_revision", r->compact_revision);
    json__close_line(&j);
}

void cli_put_count(struct cli_out *o, const char *name, int64_t count, int64_t revision)
{
    struct json_writer w = cli_json_begin(o);
    json_put_int(&w, name, count);
    json_put_int(&w, "revision", revision);
    cli_json_end(o, &w);
}
