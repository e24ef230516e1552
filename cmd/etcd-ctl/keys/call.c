/* Requests and messages that several commands on keys use; see call.h. */
#include "call.h"

#include "pb/compare.h"
#include "pb/pack.h"
#include "plan/rules.h"

enum { SHOWN_BYTES_MAX = 160 /* of a key in an error, which must have space left for the cause */ };

int key_add_slash(struct ctl *ctl, struct bytes *prefix, struct errmsg *em)
{
    if (!plan_ends_in_name(*prefix)) return CLI_OK;
    *prefix = ctl_format(ctl, "%s/", cli_text(*prefix));
    return prefix->len > 0 ? CLI_OK : cli_fail_rc(em, E_NOMEM);
}

void key_blame(struct errmsg *em, struct bytes key)
{
    const bool long_key = key.len > SHOWN_BYTES_MAX;
    if (long_key) key.len = SHOWN_BYTES_MAX;
    errmsg_prefix(em, "key %s%s", ctl_quoted(key).text, long_key ? "..." : "");
}

bool key_write_refused(enum grpc_code code)
{
    switch (code) {
    case GRPC_INVALID_ARGUMENT:
    case GRPC_NOT_FOUND:
    case GRPC_ALREADY_EXISTS:
    case GRPC_PERMISSION_DENIED:
    case GRPC_RESOURCE_EXHAUSTED:
    case GRPC_FAILED_PRECONDITION:
    case GRPC_OUT_OF_RANGE:
    case GRPC_UNIMPLEMENTED:
    case GRPC_UNAUTHENTICATED: return true;
    case GRPC_OK:
    case GRPC_CANCELED:
    case GRPC_UNKNOWN:
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_ABORTED:
    case GRPC_INTERNAL:
    case GRPC_UNAVAILABLE:
    case GRPC_DATA_LOSS: return false;
    }
    return false;
}

void key_note_doubt(const struct ctl *ctl, struct errmsg *em)
{
    if (key_write_refused(ctl->error->code)) return;
    errmsg_set(em, "%.512s (the change may or may not have been made)", em->text);
}

static int print_result(struct ctl *ctl, const Etcdserverpb__TxnResponse *r, struct errmsg *em)
{
    const Etcdserverpb__ResponseOp *op = r->n_responses == 1 ? r->responses[0] : NULL;
    const int kind = op != NULL ? (int)op->response_case : 0;
    if (!r->succeeded) return CLI_CONDITION_FALSE;
    if (kind == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT) {
        op->response_put->header = r->header;
        return cli_print_put(&ctl->printer, op->response_put, em);
    }
    if (kind != ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE)
        return cli_fail(em, CLI_ERROR, "the server's response lacks the result of the write");
    op->response_delete_range->header = r->header;
    return cli_print_delete(&ctl->printer, op->response_delete_range, em);
}

int key_write_if(struct ctl *ctl, struct key_write *w, struct errmsg *em)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    if (w->put != NULL) {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op.request_put = w->put;
    } else {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op.request_delete_range = w->del;
    }
    txn.n_compare = w->condition_count;
    txn.compare = (Etcdserverpb__Compare *[]){&w->conditions[0], &w->conditions[1]};
    txn.n_success = 1;
    txn.success = (Etcdserverpb__RequestOp *[]){&op};
    const void *r = ctl_call(ctl, &(struct ctl_rpc){.transient = true}, &txn.base, em);
    if (r == NULL) key_note_doubt(ctl, em);
    return r == NULL ? CLI_ERROR : print_result(ctl, r, em);
}

int key_replace(struct ctl *ctl, const struct pb_kv *old, struct bytes value, struct errmsg *em)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct key_write w = {{pb_modified_at(old->key, old->mod_revision)}, 1, .put = &put};
    put.key = pb_binary(old->key);
    put.value = pb_binary(value);
    put.ignore_lease = old->lease != 0;
    return key_write_if(ctl, &w, em);
}

int key_read(struct ctl *ctl, struct bytes key, int64_t revision, struct pb_kv *out,
             struct errmsg *em)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct ctl_rpc rpc = {.transient = true};
    request.key = pb_binary(key);
    request.revision = revision;
    const Etcdserverpb__RangeResponse *r = ctl_call(ctl, &rpc, &request.base, em);
    *out = r != NULL && r->n_kvs > 0 ? pb_pair(r->kvs[0]) : (struct pb_kv){.lease = 0};
    out->key = key;
    return rpc.rc;
}

int key_grant(struct ctl *ctl, bool persists, int64_t *ttl_s, int64_t *lease, struct errmsg *em)
{
    /* A surplus lease has no keys, and expires. */
    struct ctl_rpc once = {.transient = true, .repeats = true};
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = *ttl_s;
    const Etcdserverpb__LeaseGrantResponse *granted =
        ctl_call(ctl, persists ? CTL_PERSISTENT : &once, &request.base, em);
    if (granted == NULL) return CLI_ERROR;
    *lease = granted->id;
    *ttl_s = granted->ttl;
    return CLI_OK;
}

void key_warn_if_all(struct ctl *ctl, const Etcdserverpb__DeleteRangeRequest *del)
{
    const struct bytes nul = bytes_of("", 1);
    if (!bytes_eq(bytes_of(del->key.data, del->key.len), nul) ||
        !bytes_eq(bytes_of(del->range_end.data, del->range_end.len), nul))
        return;
    cli_warn(&ctl->err, "the key is empty, so this deletes all keys");
}
