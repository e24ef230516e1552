/* The answer to a range, begun when its first part is there and ended when all of it has been seen, so that a large one
 * is never held as a whole. Each format has the header first and the counts last, protobuf too: a message is the
 * concatenation of its fields. */
#include "base/err.h"
#include "pb/pack.h"
#include "print/print_int.h"

/* Prints the fields that `part` has. */
static int put_part(struct cli_out *o, Etcdserverpb__RangeResponse part, struct errmsg *em)
{
    part.base.descriptor = &etcdserverpb__range_response__descriptor;
    int rc = pb_pack(&part.base, &o->buf);
    /* Nothing more: lets what was gathered be written. */
    cli_put_bytes(o, BYTES_EMPTY);
    return rc < 0 ? cli_fail(em, CLI_ERROR, "%s", err_text(rc)) : CLI_OK;
}

int cli_range_begin(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
    case CLI_JSONL: return CLI_OK;
    case CLI_JSON: {
        struct json j = json__open(p->out);
        json__header(&j, h, false);
        p->range = j.w;
        return CLI_OK;
    }
    case CLI_FIELDS: fields__header(p, h); return CLI_OK;
    case CLI_PROTOBUF:
        return put_part(p->out, (Etcdserverpb__RangeResponse){.header = (void *)(uintptr_t)h}, em);
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

static int simple_pair(struct cli_printer *p, const Mvccpb__KeyValue *kv, struct errmsg *em)
{
    int status = CLI_OK;
    if (p->style == CLI_NULS && !p->hex)
        status = cli_check_nulls(cli__bytes(kv->key), cli__bytes(kv->value), !p->value_only,
                                 !p->keys_only, em);
    if (status == CLI_OK) simple__kv(p, kv);
    return status;
}

int cli_range_pair(struct cli_printer *p, const Mvccpb__KeyValue *kv, bool first, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE: return simple_pair(p, kv, em);
    case CLI_JSON:
        if (first) json_begin_array(&p->range, "kvs");
        json_put_raw(&p->range, NULL, BYTES_EMPTY);
        json__kv(p->out, kv);
        return CLI_OK;
    case CLI_FIELDS: fields__kv(p, "", kv); return CLI_OK;
    case CLI_PROTOBUF:
        return put_part(p->out,
                        (Etcdserverpb__RangeResponse){
                            .n_kvs = 1, .kvs = &(Mvccpb__KeyValue *){(void *)(uintptr_t)kv}},
                        em);
    case CLI_JSONL:
        cli_put_pair(p->out, kv, !p->keys_only);
        cli_put(p->out, "\n");
        return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_range_end(struct cli_printer *p, bool any, bool more, int64_t count, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
    case CLI_JSONL: return CLI_OK;
    case CLI_JSON: {
        struct json j = {p->out, p->range};
        if (any) json_end_array(&j.w);
        json__true(&j, "more", more);
        json__int(&j, "count", count);
        json__close_line(&j);
        return CLI_OK;
    }
    case CLI_FIELDS:
        fields__bool(p, "More", more);
        fields__int(p, "Count", count);
        return CLI_OK;
    case CLI_PROTOBUF:
        return put_part(p->out, (Etcdserverpb__RangeResponse){.more = more, .count = count}, em);
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}
