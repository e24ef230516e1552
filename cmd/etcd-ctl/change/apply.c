/* Carries out the changes that plan.c has accepted; see plan.h.
 *
 * A dry run only lists each change. Otherwise the change goes to the writer (writer.h) at once,
 * unless the command's rules hold all changes until the whole plan has been checked. Held puts are
 * sent first, and the deletions only after the puts have finished without an error, so that a
 * failed run does not delete a key whose replacement is missing. With --atomic, the puts and the
 * deletions form one transaction. */
#include <inttypes.h>
#include <unistd.h>

#include "../keys/batch.h"
#include "../keys/call.h"
#include "../keys/get_show.h"
#include "cli/kv.h"
#include "os/heap.h"
#include "pb/pack.h"
#include "pb/wire.h"
#include "plan_int.h"
#include "signals.h"

enum {
    PROBED_BYTES_MIN = 512 * 1024, /* a server accepts smaller puts unless its limit was lowered */
    TXN_FAILURE = 3                /* field number */
};

/* --- listing ---------------------------------------------------------------------------------- */

/* Lists a key alone if nothing was compared, and otherwise with its kind of change. */
static void list(struct plan *p, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct ctl *ctl = p->out.ctl;
    struct pb_kv shown = wanted != NULL ? *wanted : *stored;
    Mvccpb__KeyValue key = MVCCPB__KEY_VALUE__INIT;
    key.key = pb_binary(shown.key);
    shown.mod_revision = shown.create_revision = shown.version = 0;
    if (wanted != NULL && p->rules.leases == PLAN_LEASES_COPIED) plan__check_lease(p, wanted);
    if (p->shares_terminal) cli_bar_end(&p->out.bar);
    if (!p->rules.compares) {
        get_show_only_keys(&ctl->printer);
        (void)cli_range_pair(&ctl->printer, &key, p->listed == 0, p->out.em);
    } else if (p->rules.lists && ctl->printer.format != CLI_SIMPLE) {
        struct json_writer w = cli_json_begin(&ctl->out);
        json_put_str(&w, "change",
                     wanted == NULL   ? "delete"
                     : stored == NULL ? "create"
                                      : "update");
        json_put_raw(&w, "kv", BYTES_EMPTY);
        cli_put_pair(&ctl->out, &key, false);
        cli_json_end(&ctl->out, &w);
    } else {
        struct offline_diff_out out = {.out = &ctl->out, .format = ctl->printer.format};
        (void)offline_put_difference(&out, stored, wanted != NULL ? &shown : NULL);
    }
    p->listed++;
    if (p->shares_terminal) (void)cli_out_flush(&ctl->out);
}

void plan__list_applied(void *plan, struct bytes ops, size_t count)
{
    struct plan *p = plan;
    while (ops.len > 0) {
        const struct op op = op_first(op_take(&ops, 1));
        const struct pb_kv kv = {.key = op.key};
        list(p, op.deletes || op.revision != 0 ? &kv : NULL, op.deletes ? NULL : &kv);
    }
    (void)cli_out_flush(&p->out.ctl->out);
}

/* --- a dry run that compares nothing ---------------------------------------------------------- */

/* The changes that wait for their keys to be read. They have no values. */
struct plan_rehearsal {
    struct key_batch batch;
    struct op ops[KEY_BATCH_MAX];
    bool is_typed; /* each line is answered before the next is read */
};

/* Lists a change if the real run would make it. `stored` is its key's mod_revision, or 0. */
static void list_if_made(struct plan *p, const struct op *op, int64_t stored)
{
    const struct pb_kv kv = {.key = op->key, .lease = op->lease};
    if (op->guard != OP_ALWAYS && stored != op->revision) {
        if (!p->out.skips_unmet) writer_conflict(&p->out, op->key);
    } else if (!op->deletes) {
        list(p, NULL, &kv);
    } else if (stored != 0) {
        list(p, &kv, NULL);
    }
}

int plan__settle_rehearsal(struct plan *p, struct errmsg *em)
{
    if (p->rehearsal == NULL) return 0;
    struct key_batch *b = &p->rehearsal->batch;
    int rc = 0;
    key_batch_read(b, p->out.ctl);
    for (size_t i = 0; i < b->count && rc == 0; i++) {
        const struct op *op = &p->rehearsal->ops[i];
        const Etcdserverpb__RangeResponse *r = b->responses[i];
        struct pb_kv stored = {.mod_revision = 0};
        if (r == NULL) rc = key_read(p->out.ctl, op->key, 0, &stored, em);
        if (r != NULL && r->n_kvs > 0) stored = key_pair(r->kvs[0]);
        if (rc == 0) list_if_made(p, op, stored.mod_revision);
    }
    key_batch_reset(b);
    return rc;
}

void plan__end_rehearsal(struct plan *p)
{
    if (p->rehearsal == NULL) return;
    key_batch_deinit(&p->rehearsal->batch);
    alloc_free(&os_heap, p->rehearsal, sizeof *p->rehearsal);
}

static int begin_rehearsal(struct plan *p)
{
    p->rehearsal = alloc_new(&os_heap, sizeof *p->rehearsal);
    if (p->rehearsal == NULL) return E_NOMEM;
    key_batch_init(&p->rehearsal->batch);
    p->rehearsal->is_typed = isatty(STDIN_FILENO) == 1 && p->shares_terminal;
    return 0;
}

/* All changes of one run have the same guard, and either all or none delete. */
static int rehearse(struct plan *p, struct op op)
{
    if (op.guard == OP_ALWAYS && !op.deletes) {
        list_if_made(p, &op, 0);
        return 0;
    }
    if (p->rehearsal == NULL && begin_rehearsal(p) < 0) return E_NOMEM;
    struct key_batch *b = &p->rehearsal->batch;
    op.key = arena_copy(&b->keys, op.key);
    op.value = BYTES_EMPTY;
    if (op.key.data == NULL) return E_NOMEM;
    p->rehearsal->ops[b->count] = op;
    b->requests[b->count] = (Etcdserverpb__RangeRequest)ETCDSERVERPB__RANGE_REQUEST__INIT;
    b->requests[b->count].key = pb_binary(op.key);
    b->requests[b->count].keys_only = true;
    return key_batch_add(b) || p->rehearsal->is_typed ? plan__settle_rehearsal(p, p->out.em) : 0;
}

static int end_dry_run(struct plan *p)
{
    const struct plan_rules *r = &p->rules;
    struct ctl *ctl = p->out.ctl;
    plan__settle_leases(p);
    cli_bar_end(&p->out.bar);
    if (r->lists || cli_out_flush(&ctl->out) < 0) return 0;
    if (p->unknown.count > 0) {
        (void)ctl_fail_as(ctl, CLI_ERROR, E_LEASE_NOT_FOUND, p->out.em);
        errmsg_set(p->out.em, "%" PRIu64 " key(s) would fail, such as %s", p->unknown.count,
                   p->unknown.first.text);
        return E_LEASE_NOT_FOUND;
    }
    cli_printf(&ctl->err, "%" PRIu64 " key(s) would be %s", r->compares ? p->puts : p->listed,
               r->names_deletions ? "deleted" : "written");
    if (r->compares) cli_printf(&ctl->err, " and %" PRIu64 " deleted", p->deletions);
    cli_put(&ctl->err, "\n");
    return 0;
}

/* --- sending ---------------------------------------------------------------------------------- */

/* `kv->mod_revision` is the revision that a guard requires. */
static int send(struct plan *p, const struct pb_kv *kv, bool deletes)
{
    const struct plan_rules *r = &p->rules;
    struct op op = {.key = kv->key,
                    .value = kv->value,
                    .lease = kv->lease,
                    .revision = r->guard == PLAN_IF_ABSENT ? 0 : kv->mod_revision,
                    .guard = r->guard == PLAN_UNGUARDED ? OP_ALWAYS : OP_IF_AT,
                    .deletes = deletes,
                    .keeps_lease = r->leases == PLAN_LEASES_STORED};
    if (r->dry_run) return rehearse(p, op);
    if (map_u64_get(&p->spared, (uint64_t)op.revision) != NULL) {
        writer_conflict(&p->out, op.key);
        return 0;
    }
    if (deletes && r->holds) {
        op.guard = p->out.mode == WRITER_ATOMIC ? OP_ALWAYS : OP_IF_NOT_AFTER;
        op.revision = p->stored_revision;
    }
    return writer_add(&p->out, &op);
}

static int hold_put(struct plan *p, const struct pb_kv *kv)
{
    const struct op op = {.key = kv->key, .value = kv->value};
    const size_t size = op.key.len + op.value.len;
    const int rc = key_sort_put(&p->held_puts, kv, p->out.em);
    if (rc < 0 || size < PROBED_BYTES_MIN || size <= p->largest.len) return rc;
    buf_reset(&p->largest);
    return op_put(&op, false, &p->largest);
}

int plan__submit(struct plan *p, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    const struct plan_rules *r = &p->rules;
    struct pb_kv kv = wanted != NULL ? *wanted : *stored;
    *(wanted != NULL ? &p->puts : &p->deletions) += 1;
    if (p->divert != NULL) return p->divert(p->arg, stored, wanted);
    if (r->dry_run && r->compares) {
        list(p, stored, wanted);
        return 0;
    }
    if (r->guard == PLAN_IF_AS_COMPARED)
        kv.mod_revision = stored != NULL ? stored->mod_revision : 0;
    if (!r->holds) return send(p, &kv, wanted == NULL);
    if (wanted != NULL) return hold_put(p, wanted);
    return key_sort_put(&p->held_deletions, &(struct pb_kv){.key = kv.key}, p->out.em);
}

static int send_held(struct plan *p, bool deletes)
{
    struct key_sort *held = deletes ? &p->held_deletions : &p->held_puts;
    struct pb_kv kv;
    int rc = 0;
    while (rc == 0 && (rc = key_sort_next(held, &kv, p->out.em)) == 0)
        rc = send(p, &kv, deletes);
    key_sort_deinit(held);
    return rc == E_NOTFOUND && p->out.rc == 0 ? 0 : rc;
}

/* Finds out whether the server accepts the size of the largest put. In the failure list of a txn
 * without comparisons, it is never applied. */
static int probe_largest(struct plan *p)
{
    struct ctl_rpc rpc = {.client = p->out.client};
    if (p->largest.len == 0) return 0;
    const struct bytes key = op_first(buf_bytes(&p->largest)).key;
    (void)pb_write_tag(p->largest.data, TXN_FAILURE, PB_WIRE_LEN);
    if (ctl_txn_packed(p->out.ctl, &rpc, buf_bytes(&p->largest), p->out.em) == NULL)
        key_blame(p->out.em, key);
    return rpc.rc;
}

/* A comparison requires the whole prefix to be no newer than the start. */
static int apply_atomically(struct plan *p)
{
    struct op older = {
        .key = p->rules.prefix, .revision = p->stored_revision, .guard = OP_IF_NOT_AFTER};
    int rc = p->rules.compares ? cli_prefix_end(older.key, &p->out.ctl->arena, &older.guard_end)
                               : 0;
    if (rc == 0 && p->rules.compares) rc = writer_require(&p->out, &older);
    if (rc == 0) rc = send_held(p, false);
    if (rc == 0) rc = send_held(p, true);
    if (rc == 0) rc = writer_flush(&p->out);
    p->written = p->out.done - p->out.counts.deleted;
    if (rc != E_TOO_MANY_OPS && rc != E_REQUEST_TOO_LARGE && rc != E_TOOBIG &&
        (p->out.ctl->error->code != GRPC_RESOURCE_EXHAUSTED || rc == E_QUOTA))
        return rc;
    errmsg_prefix(p->out.em, "one transaction of %" PRIu64 " change(s)", p->out.total);
    errmsg_advise(p->out.em, rc,
                  "omit --atomic, or raise the server's --max-txn-ops or --max-request-bytes");
    return rc;
}

/* Waits for the writer even after a failure, so that its counts are final. */
static int flush(struct plan *p, int rc)
{
    if (rc < 0) (void)writer_fail(&p->out, CLI_ERROR, rc);
    return writer_flush(&p->out);
}

int plan__apply(struct plan *p)
{
    const struct plan_rules *r = &p->rules;
    struct writer *w = &p->out;
    if (p->divert != NULL) return 0;
    if (r->dry_run) {
        int rc = send_held(p, false);
        if (rc == 0) rc = plan__settle_rehearsal(p, w->em);
        return rc < 0 ? rc : end_dry_run(p);
    }
    if (r->holds) w->total = p->puts + p->deletions;
    if (r->catches_signals) signals_catch(w->client);
    if (w->mode == WRITER_ATOMIC) return apply_atomically(p);
    int rc = probe_largest(p);
    if (rc < 0) return rc;
    rc = flush(p, send_held(p, false));
    p->written = w->done - w->counts.unmet;
    return rc < 0 || plan__spares_all(p) ? rc : flush(p, send_held(p, true));
}
