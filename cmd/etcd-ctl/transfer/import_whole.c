/* An import in three phases, of which only the last one writes:
 *
 * 1. The input is read and sorted.
 * 2. With --sync, it is merged with the stored keys into a list of puts and one of deletions.
 * 3. The puts are sent, and after they have all succeeded, the deletions.
 *
 * A deletion requires that its key is not newer than the start of phase 1: whatever produces the
 * input cannot have known of a later write.
 *
 * With --if-unchanged, a put requires the modification revision of its line, and a deletion that
 * its key is not newer than the export. An export does not state its revision, so without --rev the
 * newest revision in the input stands for it. That errs only towards a conflict. */
#include <inttypes.h>

#include "../key_call.h"
#include "../key_pager.h"
#include "base/text.h"
#include "bulk_op.h"
#include "import.h"
#include "offline/key_diff.h"
#include "os/heap.h"
#include "pb/compare.h"
#include "pb/pack.h"
#include "pb/wire.h"

enum {
    PROBED_BYTES_MIN = 512 * 1024, /* a server accepts smaller puts unless its limit was lowered */
    NO_REVISION = -1,              /* of an input key that has none, while it is compared */
    TXN_FAILURE = 3                /* field number */
};

static const struct bulk_opts PLAIN_PUT = {.keys_only = false};
static const struct bulk_opts PLAIN_DELETE = {.keys_only = true};

struct import {
    struct ctl *ctl;
    const struct import_values *v;
    const struct bulk_opts *o;
    struct errmsg *em;
    int64_t start_revision; /* with --sync */
    int64_t input_revision; /* the highest modification revision in the input */
    int64_t kept_revision;  /* the highest of a newer key that the input lacks */
    uint64_t leased;        /* deletions of keys that have a lease */
    struct errmsg first_leased;
    bool has_sibling; /* in the input; see is_sibling() */
    struct key_sort input, puts, deletions;
    struct buf largest; /* the largest put, as an operation, if it is worth a probe */
    struct bulk_result written, deleted;
};

static int status_of(int rc, struct errmsg *em)
{
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

/* Returns whether `key`, which has the prefix, is to it as /apple is to /app. */
static bool is_sibling(struct bytes prefix, struct bytes key)
{
    return key_ends_in_name(prefix) && key.len > prefix.len && key.data[prefix.len] != '/';
}

/* Returns whether a key of the prefix is neither written nor deleted. */
static bool is_left_alone(const struct import *m, const struct pb_kv *kv)
{
    const struct name_filter *filter = &m->v->filter;
    const struct bytes name = names_after(m->o->prefix, kv->key);
    return (m->v->sync && key_is_of_own_lock(kv->key, kv->lease)) || names_excluded(filter, name) ||
           (filter->skips_invalid && names_check_path(name, NULL) < 0);
}

static int add_put(struct import *m, const struct pb_kv *kv)
{
    const struct cli_pair pair = {.key = kv->key, .value = kv->value};
    const size_t size = bulk_op_size(&PLAIN_PUT, &pair);
    int rc = key_sort_put(&m->puts, kv, m->em);
    if (rc < 0 || size < PROBED_BYTES_MIN || size <= m->largest.len) return rc;
    buf_reset(&m->largest);
    return bulk_op_put(&PLAIN_PUT, &pair, &m->largest);
}

/* --- reading ---------------------------------------------------------------------------------- */

static int take_input(void *arg, const struct pb_kv *kv, struct errmsg *em)
{
    struct import *m = arg;
    struct pb_kv wanted = *kv;
    if (kv->key.len == 0) {
        errmsg_set(em, "the key is empty");
        return E_INVAL;
    }
    m->has_sibling |= is_sibling(m->o->prefix, kv->key);
    if (kv->mod_revision > m->input_revision) m->input_revision = kv->mod_revision;
    if (is_left_alone(m, kv)) return 0;
    /* offline_diff() then reports every key, so that plan_put() compares the leases. */
    if (m->v->sync && wanted.mod_revision == 0) wanted.mod_revision = NO_REVISION;
    if (m->o->no_leases) wanted.lease = 0;
    return m->v->sync ? key_sort_put(&m->input, &wanted, em) : add_put(m, &wanted);
}

static int read_records(struct import *m, struct bulk_in *in)
{
    struct cli_pair pair;
    uint64_t count = 0;
    int rc = 0;
    for (; rc == 0 && (rc = bulk_next(in, &pair, m->em)) > 0; count++) {
        const struct pb_kv kv = {.key = pair.key,
                                 .value = pair.value,
                                 .lease = pair.lease,
                                 .mod_revision = pair.mod_revision};
        rc = take_input(m, &kv, m->em);
        if (rc < 0 && rc != E_INVAL) return status_of(rc, m->em);
    }
    if (status_of(rc, m->em) != CLI_OK) {
        errmsg_prefix(m->em, "%s %" PRIu64, bulk_record_name(in), in->number);
        return CLI_BAD_INPUT;
    }
    if (!m->v->sync || in->json.count <= (int64_t)count) return CLI_OK;
    return cli_fail(m->em, CLI_BAD_INPUT,
                    "the input is incomplete: it has %" PRIu64
                    " key(s), but its \"count\" is %" PRId64,
                    count, in->json.count);
}

static int read_input(struct import *m)
{
    struct bulk_in in;
    if (m->v->dir.len > 0)
        return status_of(import_dir(m->v, m->o->prefix, &m->ctl->err, m->em, take_input, m), m->em);
    bulk_in_init(&in, m->o, &m->ctl->err);
    int status = read_records(m, &in);
    bulk_in_deinit(&in);
    return status;
}

/* --- comparing -------------------------------------------------------------------------------- */

static struct key_pager stored_keys(const struct import *m)
{
    return (struct key_pager){.ctl = m->ctl, .client = m->ctl->client, .prefix = m->o->prefix};
}

static int note_start(struct import *m)
{
    struct key_pager keys = stored_keys(m);
    keys.keys_only = true;
    int rc = key_pager_open(&keys, m->em);
    m->start_revision = m->written.revision = keys.revision;
    key_pager_close(&keys);
    return status_of(rc, m->em);
}

static int show_change(struct import *m, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct offline_diff_out out = {.out = &m->ctl->out, .format = m->ctl->printer.format};
    struct pb_kv shown = wanted != NULL ? *wanted : *stored;
    shown.mod_revision = 0;
    (wanted != NULL ? &m->written : &m->deleted)->changed++;
    return offline_put_difference(&out, stored, wanted != NULL ? &shown : NULL);
}

static int plan_put(struct import *m, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    if (stored != NULL && stored->lease == wanted->lease && bytes_eq(stored->value, wanted->value))
        return 0;
    struct pb_kv put = *wanted;
    if (put.mod_revision == NO_REVISION) put.mod_revision = 0;
    if (m->v->bulk.if_unchanged &&
        put.mod_revision != (stored != NULL ? stored->mod_revision : 0)) {
        bulk_op_conflict(m->ctl, wanted->key, &m->written);
        return 0;
    }
    return m->v->dry_run ? show_change(m, stored, wanted) : add_put(m, &put);
}

static int plan_deletion(struct import *m, const struct pb_kv *stored)
{
    const int64_t exported = m->v->revision > 0 ? m->v->revision : m->input_revision;
    if (stored->lease != 0 && m->v->keep_leased) return 0;
    if (!m->has_sibling && is_sibling(m->o->prefix, stored->key)) {
        errmsg_set(m->em, "it would be deleted too, because --prefix does not end with a slash; "
                          "add the slash, or delete the key first");
        key_blame(m->em, stored->key);
        return E_INVAL;
    }
    if (m->v->bulk.if_unchanged && stored->mod_revision > exported) {
        if (stored->mod_revision > m->kept_revision) m->kept_revision = stored->mod_revision;
        bulk_op_conflict(m->ctl, stored->key, &m->deleted);
        return 0;
    }
    if (stored->lease != 0 && m->leased++ == 0) {
        errmsg_set(&m->first_leased, "it has a lease, and may be a lock or a registration");
        key_blame(&m->first_leased, stored->key);
    }
    if (m->v->dry_run) return show_change(m, stored, NULL);
    return key_sort_put(&m->deletions, &(struct pb_kv){.key = stored->key}, m->em);
}

static int plan_key(void *arg, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct import *m = arg;
    if (stored != NULL && is_left_alone(m, stored)) return 0;
    ASSERT(stored != NULL || wanted != NULL);
    return wanted != NULL ? plan_put(m, stored, wanted) : plan_deletion(m, stored);
}

int import_delete_limit(struct bytes text, uint64_t keys, uint64_t *out)
{
    const bool percent = text.len > 0 && text.data[text.len - 1] == '%';
    uint64_t number = 0;
    text.len -= percent;
    if (text_parse_uint(text, 10, &number, NULL) < 0 || (percent && number > 100)) return E_INVAL;
    *out = percent ? keys * number / 100 : number;
    return 0;
}

/* Decides whether the planned changes may be made, and warns of doubtful ones. */
static int check_plan(struct import *m, uint64_t total)
{
    const uint64_t count = m->v->dry_run ? m->deleted.changed : m->deletions.count;
    const uint64_t conflicts = m->written.conflicts + m->deleted.conflicts;
    struct cli_out *err = &m->ctl->err;
    uint64_t limit = 0;
    if (import_delete_limit(m->v->max_deletes, total, &limit) == 0 && count > limit)
        return cli_fail(m->em, CLI_CONDITION_FALSE,
                        "%" PRIu64 " of %" PRIu64
                        " key(s) would be deleted, which is more than --max-deletes %s; nothing "
                        "was changed; check the input and --prefix",
                        count, total, cli_text(m->v->max_deletes));
    if (m->kept_revision > 0 && m->v->revision == 0)
        cli_printf(err,
                   "Warning: keys that the input lacks are newer than all its lines, so another "
                   "client may have created them; if you removed all of them, add --rev %" PRId64
                   "; if only some, give the mod_revision of the newest of those\n",
                   m->kept_revision);
    if (m->leased > 0)
        cli_printf(err,
                   "Warning: --sync deletes %s; --keep-leased spares all %" PRIu64 " such key(s)\n",
                   m->first_leased.text, m->leased);
    (void)cli_out_flush(err);
    if (conflicts == 0 || !(m->v->atomic || m->v->dry_run)) return CLI_OK;
    return cli_fail(m->em, CLI_CONDITION_FALSE,
                    "%" PRIu64 " key(s) had a conflict; nothing was changed", conflicts);
}

static int plan(struct import *m)
{
    struct key_pager keys = stored_keys(m);
    const struct offline_key_stream sides[2] = {{key_pager_next, &keys},
                                                {key_sort_next, &m->input}};
    if (m->input.count == 0 && !m->v->allow_empty)
        return cli_fail(m->em, CLI_BAD_INPUT,
                        "the input has no keys; to delete all keys of the prefix, add "
                        "--allow-empty");
    int rc = key_pager_open(&keys, m->em);
    if (rc == 0) rc = offline_diff(sides, false, plan_key, m, m->em);
    key_pager_close(&keys);
    key_sort_deinit(&m->input);
    return rc < 0 ? status_of(rc, m->em) : check_plan(m, (uint64_t)keys.total);
}

/* --- writing ---------------------------------------------------------------------------------- */

/* Finds out whether the server accepts the size of the largest put. In the failure list of a txn
 * without comparisons, it is never applied. */
static int probe_largest(struct import *m)
{
    struct ctl *ctl = m->ctl;
    ProtobufCMessage *response = NULL;
    if (m->largest.len == 0) return CLI_OK;
    const struct bytes key = bulk_op_key(&PLAIN_PUT, buf_bytes(&m->largest));
    (void)pb_write_tag(m->largest.data, TXN_FAILURE, PB_WIRE_LEN);
    int status = ctl_call_packed(ctl, ctl->client, &ctl_rpc_txn, buf_bytes(&m->largest),
                                 &ctl->arena, &response, m->em, NULL);
    if (status != CLI_OK) key_blame(m->em, key);
    return status;
}

static struct bulk_opts opts_of_puts(struct import *m)
{
    return (struct bulk_opts){.sorted = &m->puts,
                              .condition = m->o->condition,
                              .lists_conflicts = m->o->lists_conflicts,
                              .batch = m->o->batch};
}

static int write_in_batches(struct import *m)
{
    const struct bulk_opts puts = opts_of_puts(m);
    const struct bulk_opts deletions = {.sorted = &m->deletions,
                                        .keys_only = true,
                                        .condition = BULK_IF_NOT_NEWER,
                                        .revision = m->start_revision,
                                        .lists_conflicts = true,
                                        .batch = m->o->batch};
    int status = probe_largest(m);
    if (status == CLI_OK) status = bulk_send(m->ctl, &puts, &m->written, m->em);
    key_sort_deinit(&m->puts);
    return status == CLI_OK ? bulk_send(m->ctl, &deletions, &m->deleted, m->em) : status;
}

static int put_comparison(Etcdserverpb__Compare *comparison, struct buf *txn)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.n_compare = 1;
    request.compare = &comparison;
    return pb_pack(&request.base, txn);
}

/* Requires the whole prefix to be no newer than the start. */
static int guard_prefix(struct import *m, struct buf *txn)
{
    Etcdserverpb__Compare older = pb_modified_at(m->o->prefix, m->start_revision + 1);
    struct bytes end = BYTES_EMPTY;
    int rc = cli_prefix_end(m->o->prefix, &m->ctl->arena, &end);
    older.range_end = key_data(end);
    older.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
    return rc < 0 ? rc : put_comparison(&older, txn);
}

static int put_operations(struct import *m, bool deletes, struct buf *txn)
{
    struct pb_kv kv;
    int rc = 0;
    while (rc == 0 && (rc = key_sort_next(deletes ? &m->deletions : &m->puts, &kv, m->em)) == 0) {
        const struct cli_pair pair = {.key = kv.key, .value = kv.value, .lease = kv.lease};
        Etcdserverpb__Compare unchanged = pb_modified_at(kv.key, kv.mod_revision);
        if (!deletes && m->v->bulk.if_unchanged) rc = put_comparison(&unchanged, txn);
        if (rc == 0) rc = bulk_op_put(deletes ? &PLAIN_DELETE : &PLAIN_PUT, &pair, txn);
        (deletes ? &m->deleted : &m->written)->changed++;
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

static int send_txn(struct import *m, struct bytes txn, int *rc)
{
    struct ctl *ctl = m->ctl;
    ProtobufCMessage *response = NULL;
    int status =
        ctl_call_packed(ctl, ctl->client, &ctl_rpc_txn, txn, &ctl->arena, &response, m->em, rc);
    if (status != CLI_OK) {
        key_note_doubt(ctl, m->em);
        return status;
    }
    const Etcdserverpb__TxnResponse *r = (const void *)response;
    if (r->header != NULL) m->written.revision = r->header->revision;
    if (r->succeeded) return CLI_OK;
    return cli_fail(m->em, CLI_CONDITION_FALSE,
                    "another client wrote to %s meanwhile; nothing was changed",
                    m->v->sync ? "the prefix" : "one of the keys");
}

static int write_atomically(struct import *m)
{
    const uint64_t count = m->puts.count + m->deletions.count;
    struct buf txn;
    if (count == 0) return CLI_OK;
    buf_init(&txn, &os_heap, INPUT_REQUEST_BYTES_MAX);
    int rc = m->v->sync ? guard_prefix(m, &txn) : 0;
    if (rc == 0) rc = put_operations(m, false, &txn);
    if (rc == 0) rc = put_operations(m, true, &txn);
    int status = rc < 0 ? status_of(rc, m->em) : send_txn(m, buf_bytes(&txn), &rc);
    buf_deinit(&txn);
    if (rc < 0) errmsg_prefix(m->em, "one transaction of %" PRIu64 " change(s)", count);
    if (rc == E_TOO_MANY_OPS || rc == E_REQUEST_TOO_LARGE || rc == E_TOOBIG)
        errmsg_advise(m->em, rc,
                      "omit --atomic, or raise the server's --max-txn-ops or --max-request-bytes");
    return status;
}

static int finish_dry_run(struct import *m)
{
    const struct bulk_opts puts = opts_of_puts(m);
    if (!m->v->sync) return bulk_dry_run(m->ctl, &puts, m->em);
    if (cli_out_flush(&m->ctl->out) == 0)
        cli_printf(&m->ctl->err, "%" PRIu64 " key(s) would be written and %" PRIu64 " deleted\n",
                   m->written.changed, m->deleted.changed);
    return CLI_OK;
}

static int run(struct import *m)
{
    const struct import_values *v = m->v;
    int status = bulk_check_format(m->ctl, m->em);
    if (status == CLI_OK && v->sync) status = note_start(m);
    if (status == CLI_OK) status = read_input(m);
    if (status == CLI_OK && v->sync) status = plan(m);
    if (status != CLI_OK) return status;
    if (v->dry_run) return finish_dry_run(m);
    status = v->atomic ? write_atomically(m) : write_in_batches(m);
    if (status != CLI_OK) return status;
    return bulk_report(m->ctl, &m->written, v->sync ? &m->deleted : NULL, m->em);
}

int import_whole(struct ctl *ctl, const struct import_values *v, const struct bulk_opts *o,
                 struct errmsg *em)
{
    struct import m = {.ctl = ctl, .v = v, .o = o, .em = em};
    key_sort_init(&m.input);
    key_sort_init(&m.puts);
    key_sort_init(&m.deletions);
    buf_init(&m.largest, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    m.puts.keeps_first = o->condition == BULK_IF_ABSENT;
    int status = run(&m);
    buf_deinit(&m.largest);
    key_sort_deinit(&m.input);
    key_sort_deinit(&m.puts);
    key_sort_deinit(&m.deletions);
    return status;
}
