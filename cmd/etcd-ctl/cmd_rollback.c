/* rollback: gives the keys of a prefix the values that they had at an earlier revision.
 *
 * The prefix is read twice, page by page, at that revision and at the current one, and the two
 * sorted streams are merged. Each difference becomes an operation in a txn of bounded size, guarded
 * by the key's modification revision, so that a concurrent write is never overwritten. */
#include <inttypes.h>

#include "base/err.h"
#include "key_call.h"
#include "key_pager.h"
#include "offline/key_diff.h"
#include "os/heap.h"
#include "pb/compare.h"

enum {
    ARENA_BYTES_MAX = INT32_MAX,
    BATCH_KEYS_MAX = 100,    /* servers accept 128 operations by default */
    BATCH_BYTES = 512 * 1024 /* of a txn with more than one key; servers accept 1.5 MiB */
};

struct ctl_rollback_values {
    struct bytes prefix;
    int64_t revision, batch;
    bool dry_run, no_leases;
};

struct change {
    Etcdserverpb__Compare guard;
    Etcdserverpb__RequestOp op;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__DeleteRangeRequest del;
};

struct rollback {
    struct ctl *ctl;
    const struct ctl_rollback_values *v;
    struct key_pager past, present;
    struct errmsg *em;
    int status;         /* of the last key */
    struct arena arena; /* of the batch */
    Etcdserverpb__Compare *guards[BATCH_KEYS_MAX];
    Etcdserverpb__RequestOp *ops[BATCH_KEYS_MAX];
    size_t count, bytes; /* of the batch */
    uint64_t changed, skipped;
    int64_t lease; /* the last one that was looked up */
    bool lease_exists;
};

static struct bytes span(ProtobufCBinaryData d)
{
    return bytes_of(d.data, d.len);
}

static ProtobufCBinaryData binary(struct bytes s)
{
    return (ProtobufCBinaryData){s.len, (uint8_t *)(uintptr_t)s.data};
}

static int no_memory(struct errmsg *em)
{
    return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
}

/* --- reading ---------------------------------------------------------------------------------- */

static int look_up_lease(struct rollback *r, int64_t id, struct errmsg *em)
{
    static const struct ctl_rpc RPC = {
        .path = "/etcdserverpb.Lease/LeaseTimeToLive",
        .answer = &etcdserverpb__lease_time_to_live_response__descriptor,
        .read = true};
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    struct arena arena;
    if (id == r->lease) return CLI_OK;
    request.id = r->lease = id;
    arena_init(&arena, &os_heap, ARENA_BYTES_MAX);
    int status = ctl_call(r->ctl, r->ctl->client, &RPC, &request.base, &arena, &answer, em, NULL);
    if (status == CLI_OK)
        r->lease_exists = ((const Etcdserverpb__LeaseTimeToLiveResponse *)(void *)answer)->ttl >= 0;
    arena_deinit(&arena);
    return status;
}

/* --- writing ---------------------------------------------------------------------------------- */

static void print_change(struct rollback *r, size_t i)
{
    struct cli_out *out = &r->ctl->out;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    bool deletes = r->ops[i]->request_case ==
                   ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    bool creates = r->guards[i]->mod_revision == 0;
    kv.key = r->guards[i]->key;
    if (r->ctl->printer.format == CLI_SIMPLE) {
        cli_put(out, deletes ? "- " : creates ? "+ " : "! ");
        cli_put_plain(out, span(kv.key));
        cli_put(out, "\n");
        return;
    }
    struct json_writer w = cli_json_begin(out);
    json_put_str(&w, "change", deletes ? "delete" : creates ? "create" : "update");
    json_put_raw(&w, "kv", BYTES_EMPTY);
    cli_put_pair(out, &kv, false);
    cli_json_end(out, &w);
}

static int send_batch(struct rollback *r, struct errmsg *em)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    txn.n_compare = txn.n_success = r->count;
    txn.compare = r->guards;
    txn.success = r->ops;
    int status =
        ctl_call(r->ctl, r->ctl->client, &ctl_rpc_txn, &txn.base, &r->arena, &answer, em, NULL);
    if (status != CLI_OK) key_note_doubt(r->ctl, em);
    if (status != CLI_OK || ((const Etcdserverpb__TxnResponse *)(void *)answer)->succeeded)
        return status;
    return cli_fail(em, CLI_CONDITION_FALSE,
                    "another client changed a key during the rollback; stop it and run this again");
}

static int finish_batch(struct rollback *r, struct errmsg *em)
{
    int status = r->count == 0 || r->v->dry_run ? CLI_OK : send_batch(r, em);
    if (status != CLI_OK) return status;
    for (size_t i = 0; i < r->count; i++)
        print_change(r, i);
    r->changed += r->count;
    r->count = r->bytes = 0;
    arena_reset(&r->arena);
    return CLI_OK;
}

/* Adds the operation that turns `present` into `past`; one of them may be NULL. */
static int add_change(struct rollback *r, const struct pb_kv *past, const struct pb_kv *present,
                      struct errmsg *em)
{
    struct bytes key = past != NULL ? past->key : present->key;
    struct bytes value = past != NULL ? past->value : BYTES_EMPTY;
    size_t bytes = 2 * key.len + value.len;
    bool full = r->count == (size_t)r->v->batch || r->bytes + bytes > BATCH_BYTES;
    int status = full ? finish_batch(r, em) : CLI_OK;
    if (status != CLI_OK) return status;
    struct change *c = arena_new(&r->arena, sizeof *c);
    key = arena_copy(&r->arena, key);
    value = arena_copy(&r->arena, value);
    if (c == NULL || key.data == NULL || value.data == NULL) return no_memory(em);
    *c = (struct change){pb_modified_at(key, present != NULL ? present->mod_revision : 0),
                         ETCDSERVERPB__REQUEST_OP__INIT, ETCDSERVERPB__PUT_REQUEST__INIT,
                         ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT};
    c->put.key = c->del.key = binary(key);
    if (past != NULL) {
        c->put.value = binary(value);
        c->put.lease = r->v->no_leases ? 0 : past->lease;
        c->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        c->op.request_put = &c->put;
    } else {
        c->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        c->op.request_delete_range = &c->del;
    }
    r->guards[r->count] = &c->guard;
    r->ops[r->count++] = &c->op;
    r->bytes += bytes;
    return CLI_OK;
}

/* --- merging ---------------------------------------------------------------------------------- */

static int restore_key(struct rollback *r, const struct pb_kv *past, const struct pb_kv *present,
                       struct errmsg *em)
{
    int64_t lease = r->v->no_leases ? 0 : past->lease;
    if (present != NULL && (present->mod_revision == past->mod_revision ||
                            (present->lease == lease && bytes_eq(present->value, past->value))))
        return CLI_OK;
    int status = lease != 0 ? look_up_lease(r, lease, em) : CLI_OK;
    if (status != CLI_OK) return status;
    if (lease == 0 || r->lease_exists) return add_change(r, past, present, em);
    r->skipped++;
    return CLI_OK;
}

static int on_difference(void *arg, const struct pb_kv *past, const struct pb_kv *present)
{
    struct rollback *r = arg;
    const struct pb_kv *kv = past != NULL ? past : present;
    if (key_is_of_own_lock(kv->key, kv->lease)) return 0;
    r->status = past == NULL ? add_change(r, NULL, present, r->em)
                             : restore_key(r, past, present, r->em);
    return r->status == CLI_OK ? 0 : E_CANCELED;
}

static int roll_back(struct rollback *r, struct errmsg *em)
{
    struct ctl *ctl = r->ctl;
    const struct offline_key_stream sides[2] = {{key_pager_next, &r->past},
                                                {key_pager_next, &r->present}};
    int rc = key_pager_open(&r->past, em);
    if (rc == 0) rc = key_pager_open(&r->present, em);
    if (rc == 0) rc = offline_diff(sides, false, on_difference, r, em);
    int status = rc < 0 && r->status == CLI_OK ? CLI_ERROR : r->status;
    if (status == CLI_OK) status = finish_batch(r, em);
    if (r->skipped > 0) {
        cli_printf(&ctl->err,
                   "Warning: skipped %" PRIu64 " key(s) whose lease has ended; "
                   "--no-leases restores them\n",
                   r->skipped);
    }
    if (status != CLI_OK && r->changed > 0 && !r->v->dry_run) {
        cli_printf(&ctl->err,
                   "%" PRIu64 " key(s) were rolled back; --rev %" PRId64 " undoes that\n",
                   r->changed, r->present.revision);
    }
    if (status != CLI_OK || r->skipped == 0) return status;
    return ctl_fail_if_strict(ctl, CLI_NOT_FOUND, "the rollback is incomplete", em);
}

static int check_arguments(const struct cli_call *call, struct errmsg *em)
{
    const struct ctl_rollback_values *v = call->values;
    if (call->args.count > 0)
        return cli_fail(em, CLI_BAD_ARGS, "rollback takes no arguments; use --prefix and --rev");
    if (v->prefix.len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "rollback needs a `--prefix` that is not empty");
    if (v->revision <= 0) return cli_fail(em, CLI_BAD_ARGS, "rollback needs a positive `--rev`");
    if (v->batch < 1 || v->batch > BATCH_KEYS_MAX)
        return cli_fail(em, CLI_BAD_ARGS, "`--batch` must be from 1 to %d", BATCH_KEYS_MAX);
    return CLI_OK;
}

static int ctl_rollback(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct rollback r = {.ctl = ctl, .v = call->values, .em = em};
    int status = check_arguments(call, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    if (ctl->printer.format != CLI_SIMPLE && ctl->printer.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "rollback supports the formats simple and jsonl");
    r.past = r.present =
        (struct key_pager){.ctl = ctl, .client = ctl->client, .prefix = r.v->prefix};
    r.past.revision = r.v->revision;
    arena_init(&r.arena, &os_heap, ARENA_BYTES_MAX);
    status = roll_back(&r, em);
    arena_deinit(&r.arena);
    key_pager_close(&r.present);
    key_pager_close(&r.past);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct ctl_rollback_values, field)
static const struct cli_flag ROLLBACK_ROWS[] = {
    {"batch", CLI_INT, 0, AT(batch), "100", "keys per transaction", NULL},
    {"dry-run", CLI_BOOL, 0, AT(dry_run), NULL, "only print the changes", NULL},
    {"no-leases", CLI_BOOL, 0, AT(no_leases), NULL, "restore keys without their leases", NULL},
    {"prefix", CLI_STRING, 0, AT(prefix), NULL, "prefix of the keys to roll back", NULL},
    {"rev", CLI_INT, 0, AT(revision), NULL, "revision to return to; it must not be compacted",
     NULL}};

const struct cli_command ctl_rollback_command = {
    .name = "rollback",
    .usage = "--prefix <prefix> --rev <revision>",
    .brief = "Return the keys of a prefix to an earlier revision",
    .details =
        "Give the keys of a prefix the values that they had at an earlier revision, and delete "
        "those that did not exist then. Each change is printed: + created, - deleted, ! "
        "updated.\n\n"
        "The changes are new writes, so watchers see them and another rollback can undo them. They "
        "are made in batches. If another client writes a key that is about to be changed, the "
        "rollback stops with exit code 9 and can be run again. A key whose lease has ended is "
        "skipped; with --strict-exit, the exit code is then 6.\n\n"
        "Examples:\n"
        "  etcd-ctl rollback --prefix /app/ --rev 1200 --dry-run\n"
        "  etcd-ctl rollback --prefix /app/ --rev 1200",
    .group = CTL_GROUP_KV,
    .rows = ROLLBACK_ROWS,
    .row_count = sizeof ROLLBACK_ROWS / sizeof *ROLLBACK_ROWS,
    .values_bytes = sizeof(struct ctl_rollback_values),
    .exact = true,
    .run = ctl_rollback,
};
