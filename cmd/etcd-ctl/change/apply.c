/* Carries out the changes that the plan has accepted; see change.h.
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
#include "change_int.h"
#include "cli/kv.h"
#include "os/heap.h"
#include "pb/pack.h"
#include "pb/wire.h"
#include "signals.h"

enum {
    PROBED_BYTES_MIN = 512 * 1024, /* a server accepts smaller puts unless its limit was lowered */
    TXN_FAILURE = 3                /* field number */
};

/* --- listing ---------------------------------------------------------------------------------- */

/* An error of the output is not returned, since the end of the run reports it. */
static int list_values(struct change *c, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct offline_diff_out out = {.out = &c->out.ctl->out, .patch = true, .em = c->out.em};
    const int rc = out.out->rc < 0 ? 0 : offline_put_difference(&out, stored, wanted);
    return out.out->rc < 0 ? 0 : rc;
}

/* Lists a key alone if nothing was compared, and otherwise with its kind of change. */
static void list_key(struct change *c, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct ctl *ctl = c->out.ctl;
    struct pb_kv shown = wanted != NULL ? *wanted : *stored;
    Mvccpb__KeyValue key = MVCCPB__KEY_VALUE__INIT;
    key.key = pb_binary(shown.key);
    shown.mod_revision = shown.create_revision = shown.version = 0;
    if (!c->plan.rules.compares) {
        get_show_only_keys(&ctl->printer);
        (void)cli_range_pair(&ctl->printer, &key, c->listed == 0, c->out.em);
    } else if (c->lists && ctl->printer.format != CLI_SIMPLE) {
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
}

/* Only `shows_values` can make it fail. The lease is checked last, because that request ends the
 * life of a value from key_read(). */
static int list(struct change *c, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    if (c->shares_terminal) cli_bar_end(&c->out.bar);
    const int rc = c->shows_values ? list_values(c, stored, wanted) : 0;
    if (!c->shows_values) list_key(c, stored, wanted);
    c->listed++;
    if (c->shares_terminal) (void)cli_out_flush(&c->out.ctl->out);
    if (rc == 0 && wanted != NULL && c->plan.rules.leases == PLAN_LEASES_COPIED)
        change__check_lease(c, wanted);
    return rc;
}

void change__list_applied(void *change, struct bytes ops, size_t count)
{
    struct change *c = change;
    while (ops.len > 0) {
        const struct plan_op op = plan_op_first(plan_op_take(&ops, 1));
        const struct pb_kv kv = {.key = op.key};
        (void)list(c, op.deletes || op.revision != 0 ? &kv : NULL, op.deletes ? NULL : &kv);
    }
    (void)cli_out_flush(&c->out.ctl->out);
}

/* --- a dry run that compares nothing ---------------------------------------------------------- */

/* The changes that wait for their keys to be read. They have no values. */
struct change_rehearsal {
    struct key_batch batch;
    struct plan_op ops[KEY_BATCH_MAX];
    bool is_typed; /* each line is answered before the next is read */
};

/* Lists a change if the real run would make it. `stored` has no revision if it is absent. */
static int list_if_made(struct change *c, const struct plan_op *op, const struct pb_kv *stored)
{
    const struct pb_kv kv = {.key = op->key, .value = op->value, .lease = op->lease};
    const bool exists = stored->mod_revision != 0;
    if (!plan_op_is_met(op, stored->mod_revision)) {
        if (!c->out.skips_unmet) writer_conflict(&c->out, op->key);
        return 0;
    }
    if (!op->deletes) return list(c, exists ? stored : NULL, &kv);
    return exists ? list(c, stored, NULL) : 0;
}

int change__settle_rehearsal(struct change *c, struct errmsg *em)
{
    if (c->rehearsal == NULL) return 0;
    struct key_batch *b = &c->rehearsal->batch;
    int rc = 0;
    key_batch_read(b, c->out.ctl);
    for (size_t i = 0; i < b->count && rc == 0; i++) {
        const struct plan_op *op = &c->rehearsal->ops[i];
        const Etcdserverpb__RangeResponse *r = b->responses[i];
        struct pb_kv stored = {.mod_revision = 0};
        if (r == NULL) rc = key_read(c->out.ctl, op->key, 0, &stored, em);
        if (r != NULL && r->n_kvs > 0) stored = pb_pair(r->kvs[0]);
        if (rc == 0) rc = list_if_made(c, op, &stored);
    }
    key_batch_reset(b);
    return rc;
}

void change__end_rehearsal(struct change *c)
{
    if (c->rehearsal == NULL) return;
    key_batch_deinit(&c->rehearsal->batch);
    alloc_free(&os_heap, c->rehearsal, sizeof *c->rehearsal);
}

static int begin_rehearsal(struct change *c)
{
    c->rehearsal = alloc_new(&os_heap, sizeof *c->rehearsal);
    if (c->rehearsal == NULL) return E_NOMEM;
    key_batch_init(&c->rehearsal->batch);
    c->rehearsal->is_typed = isatty(STDIN_FILENO) == 1 && c->shares_terminal;
    return 0;
}

/* All changes of one run have the same guard, and either all or none delete. */
static int rehearse(struct change *c, struct plan_op op)
{
    struct pb_kv stored = {.mod_revision = 0};
    if (c->shows_values) {
        const int rc = key_read(c->out.ctl, op.key, 0, &stored, c->out.em);
        return rc < 0 ? rc : list_if_made(c, &op, &stored);
    }
    if (op.guard == PLAN_OP_ALWAYS && !op.deletes) return list_if_made(c, &op, &stored);
    if (c->rehearsal == NULL && begin_rehearsal(c) < 0) return E_NOMEM;
    struct key_batch *b = &c->rehearsal->batch;
    op.key = arena_copy(&b->keys, op.key);
    op.value = BYTES_EMPTY;
    if (op.key.data == NULL) return E_NOMEM;
    c->rehearsal->ops[b->count] = op;
    b->requests[b->count] = (Etcdserverpb__RangeRequest)ETCDSERVERPB__RANGE_REQUEST__INIT;
    b->requests[b->count].key = pb_binary(op.key);
    b->requests[b->count].keys_only = true;
    return key_batch_add(b) || c->rehearsal->is_typed ? change__settle_rehearsal(c, c->out.em) : 0;
}

static int end_dry_run(struct change *c)
{
    change__settle_leases(c);
    cli_bar_end(&c->out.bar);
    return cli_out_flush(&c->out.ctl->out) < 0 ? 0 : change__fail_for_leases(c);
}

/* --- sending ---------------------------------------------------------------------------------- */

static int send(struct change *c, const struct pb_kv *kv, bool deletes)
{
    struct plan_op op;
    if (!plan_make_op(&c->plan, kv, deletes, &op)) {
        writer_conflict(&c->out, op.key);
        return 0;
    }
    if (!c->plan.rules.dry_run) return writer_add(&c->out, &op);
    const int rc = plan_weigh(&c->plan, &op);
    return rc < 0 ? rc : rehearse(c, op);
}

static int hold_put(struct change *c, const struct pb_kv *kv)
{
    const struct plan_op op = {.key = kv->key, .value = kv->value};
    const size_t size = op.key.len + op.value.len;
    const int rc = key_sort_put(&c->held_puts, kv, c->out.em);
    if (rc < 0 || size < PROBED_BYTES_MIN || size <= c->largest.len) return rc;
    buf_reset(&c->largest);
    return plan_op_put(&op, false, &c->largest);
}

int change__submit(struct change *c, const struct plan_step *s)
{
    const struct plan_rules *r = &c->plan.rules;
    const bool deletes = s->action == PLAN_DO_DELETE;
    if (r->dry_run && r->compares) {
        struct plan_op op;
        const int rc = list(c, s->stored, deletes ? NULL : &s->kv);
        if (rc < 0) return rc;
        return plan_make_op(&c->plan, &s->kv, deletes, &op) ? plan_weigh(&c->plan, &op) : 0;
    }
    if (!r->holds) return send(c, &s->kv, deletes);
    if (!deletes) return hold_put(c, &s->kv);
    return key_sort_put(&c->held_deletions, &(struct pb_kv){.key = s->kv.key}, c->out.em);
}

static int send_held(struct change *c, bool deletes)
{
    struct key_sort *held = deletes ? &c->held_deletions : &c->held_puts;
    struct pb_kv kv;
    int rc = 0;
    while (rc == 0 && (rc = key_sort_next(held, &kv, c->out.em)) == 0)
        rc = send(c, &kv, deletes);
    key_sort_deinit(held);
    return rc == E_NOTFOUND && c->out.rc == 0 ? 0 : rc;
}

/* Finds out whether the server accepts the size of the largest put. In the failure list of a txn
 * without comparisons, it is never applied. */
static int probe_largest(struct change *c)
{
    struct ctl_rpc rpc = {.client = c->out.client};
    if (c->largest.len == 0) return 0;
    const struct bytes key = plan_op_first(buf_bytes(&c->largest)).key;
    (void)pb_write_tag(c->largest.data, TXN_FAILURE, PB_WIRE_LEN);
    if (ctl_txn_packed(c->out.ctl, &rpc, buf_bytes(&c->largest), c->out.em) == NULL)
        key_blame(c->out.em, key);
    return rpc.rc;
}

static int require_prefix(struct change *c)
{
    struct bytes end = BYTES_EMPTY;
    const int rc = cli_prefix_end(c->plan.rules.prefix, &c->out.ctl->arena, &end);
    const struct plan_op op = plan_prefix_guard(&c->plan, end);
    return rc < 0 ? rc : writer_require(&c->out, &op);
}

static int apply_atomically(struct change *c)
{
    int rc = c->plan.rules.compares ? require_prefix(c) : 0;
    if (rc == 0) rc = send_held(c, false);
    if (rc == 0) rc = send_held(c, true);
    if (rc == 0) rc = writer_flush(&c->out);
    c->written = c->out.done - c->out.counts.deleted;
    if (rc != E_TOO_MANY_OPS && rc != E_REQUEST_TOO_LARGE && rc != E_TOOBIG &&
        (c->out.ctl->error->code != GRPC_RESOURCE_EXHAUSTED || rc == E_QUOTA))
        return rc;
    errmsg_prefix(c->out.em, "one transaction of %" PRIu64 " change(s)", c->out.total);
    errmsg_advise(c->out.em, rc,
                  "omit --atomic, or raise the server's --max-txn-ops or --max-request-bytes");
    return rc;
}

/* Waits for the writer even after a failure, so that its counts are final. */
static int flush(struct change *c, int rc)
{
    if (rc < 0) (void)writer_fail(&c->out, CLI_ERROR, rc);
    return writer_flush(&c->out);
}

int change__apply(struct change *c)
{
    const struct plan_rules *r = &c->plan.rules;
    struct writer *w = &c->out;
    if (r->dry_run) {
        int rc = send_held(c, false);
        if (rc == 0) rc = change__settle_rehearsal(c, w->em);
        return rc < 0 ? rc : end_dry_run(c);
    }
    if (r->holds) w->total = c->plan.puts + c->plan.deletions;
    if (c->catches_signals) signals_catch(w->client);
    if (w->mode == WRITER_ATOMIC) return apply_atomically(c);
    int rc = probe_largest(c);
    if (rc < 0) return rc;
    rc = flush(c, send_held(c, false));
    c->written = w->done - w->counts.unmet;
    return rc < 0 || change__spares_all(c) ? rc : flush(c, send_held(c, true));
}
