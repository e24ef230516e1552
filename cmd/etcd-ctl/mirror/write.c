/* Writes to the destination of make-mirror. Each key gets the destination's prefix, and no lease.
 *
 * A mirror usually begins with a copy: the source's keys are read at one revision and passed to the
 * engine (change/change.h), which can compare them with the destination's and write only the
 * differences. The same comparison, with the changes only counted, checks the deletions before a
 * copy and verifies the destination.
 *
 * After the copy, follow.c passes each event of its watch to mirror_add(), which queues it in a
 * writer that keeps the order of the revisions. */
#include <inttypes.h>

#include "../change/change.h"
#include "../keys/call.h"
#include "mirror.h"
#include "os/heap.h"

#define REPORT_NS UINT64_C(30000000000)

void mirror_print_count(struct mirror *m)
{
    struct cli_out *out = &m->ctl->out;
    if (m->ctl->printer.format == CLI_JSONL) {
        cli_put_count(out, "written", (int64_t)m->written, m->revision);
    } else {
        cli_printf(out, "%" PRIu64 "\n", m->written);
    }
    (void)cli_out_flush(out);
}

void mirror_report(struct mirror *m)
{
    uint64_t now_ns = ctl_now_ns();
    if (m->v->once || now_ns - m->reported_ns < REPORT_NS) return;
    m->reported_ns = now_ns;
    mirror_print_count(m);
}

static void on_applied(void *arg, struct bytes ops, size_t count)
{
    struct mirror *m = arg;
    m->written += count;
    mirror_report(m);
}

struct key_pager mirror_keys(const struct mirror *m, bool of_dest, int64_t revision)
{
    return (struct key_pager){.ctl = m->ctl,
                              .client = of_dest ? m->dest : NULL,
                              .prefix = of_dest ? m->rules.prefix : m->v->prefix,
                              .revision = revision,
                              .no_timeout = !m->v->once};
}

static struct writer writer_of(struct mirror *m)
{
    return (struct writer){.ctl = m->ctl,
                           .client = m->dest,
                           .em = m->em,
                           .mode = WRITER_ORDERED,
                           .keys_max = (size_t)m->v->max_txn_ops,
                           .no_timeout = !m->v->once,
                           .on_applied = on_applied,
                           .arg = m};
}

void mirror_init(struct mirror *m)
{
    buf_init(&m->key, &os_heap, INT32_MAX);
    m->revisions = writer_of(m);
    m->revisions.any_size = true;
    writer_init(&m->revisions);
}

void mirror_deinit(struct mirror *m)
{
    writer_deinit(&m->revisions);
    buf_deinit(&m->key);
}

/* Gives `*key` the destination's prefix. It is then valid until the next call. */
static int rename_key(struct mirror *m, struct bytes *key)
{
    if (!key_has_prefix(*key, m->v->prefix)) return E_PROTO;
    buf_reset(&m->key);
    int rc = buf_put_bytes(&m->key, m->rules.prefix);
    if (rc == 0) rc = buf_put_bytes(&m->key, keytext_name(m->v->prefix, *key));
    *key = buf_bytes(&m->key);
    return rc;
}

int mirror_add(struct mirror *m, const Mvccpb__Event *event)
{
    const struct pb_kv kv = pb_pair(event->kv);
    struct plan_op op = {
        .key = kv.key, .value = kv.value, .deletes = event->type != MVCCPB__EVENT__EVENT_TYPE__PUT};
    const int rc = rename_key(m, &op.key);
    if (rc < 0) return rc;
    m->unleased += !op.deletes && kv.lease != 0;
    return writer_add(&m->revisions, &op);
}

/* --- the copy --------------------------------------------------------------------------------- */

struct source {
    struct mirror *m;
    struct key_pager keys;
    struct follow_mark *newest; /* gets the key that was written last; may be NULL */
};

static int next_key(void *arg, struct pb_kv *out, struct errmsg *em)
{
    struct source *s = arg;
    const int rc = key_pager_next(&s->keys, out, em);
    if (rc < 0) return rc;
    if (s->newest != NULL && out->mod_revision > s->newest->revision)
        follow_mark_set(s->newest, out, false);
    return rename_key(s->m, &out->key);
}

/* Gives the source to `c`. The destination is read at `stored_revision`; 0 is its latest. */
static int run_plan(struct mirror *m, struct change *c, const struct plan_rules *rules,
                    int64_t stored_revision, struct follow_mark *newest)
{
    struct source s = {m, mirror_keys(m, false, m->revision), newest};
    c->out = writer_of(m);
    if (!rules->compares) c->out.keys_max = 1; /* one put per key, as upstream */
    if (m->v->once) c->out.bar = cli_bar_for(&m->ctl->err);
    int rc = change_init(c, rules);
    c->plan.stored_revision = stored_revision;
    if (rc == 0) rc = key_pager_open(&s.keys, m->em);
    m->revision = s.keys.revision;
    if (rc == 0 && !c->only_counts && !rules->dry_run) rc = mirror_save(m);
    if (rc == 0)
        rc = change_compare(c, (struct offline_key_stream){next_key, &s}, (uint64_t)s.keys.total);
    if (!c->only_counts) rc = change_finish(c, rc);
    if (c->out.counts.revision > 0) m->dest_revision = c->out.counts.revision;
    m->is_refused = c->refusal != PLAN_ACCEPTED;
    key_pager_close(&s.keys);
    change_deinit(c);
    return rc;
}

/* The copy writes while it compares, so its deletions are checked by an earlier pass over the same
 * revisions. Gives that of the destination. Returns 1 if there may be changes, 0, or an error. */
static int check_deletions(struct mirror *m, int64_t *stored_revision, struct follow_mark *newest)
{
    struct key_pager dest = mirror_keys(m, true, 0);
    struct change c = {.only_counts = true};
    int rc = key_pager_peek(&dest, m->em);
    *stored_revision = dest.revision;
    if (rc == 0 && dest.total == 0) return 1;
    if (rc == 0) rc = run_plan(m, &c, &m->rules, dest.revision, newest);
    return rc < 0 ? rc : c.plan.puts + c.plan.deletions > 0;
}

int mirror_copy(struct mirror *m, bool compare)
{
    struct plan_rules rules = m->rules;
    struct change c = {.only_counts = false};
    struct follow_mark newest = {.revision = 0};
    int64_t stored_revision = 0;
    int rc = rules.deletes ? check_deletions(m, &stored_revision, &newest) : 1;
    rules.compares = compare;
    if (rc > 0) {
        m->copying = true;
        m->mark.revision = 0;
        m->mark_is_unsaved = true;
        rc = run_plan(m, &c, &rules, stored_revision, &newest);
    }
    if (rc < 0) return rc;
    m->unleased += c.plan.notes[PLAN_NOTE_UNLEASED].count;
    m->copying = false;
    m->mark = newest;
    m->mark_is_unsaved = true;
    return mirror_save(m);
}

int mirror_list(struct mirror *m)
{
    struct change c = {.only_counts = false};
    m->revision = 0;
    const int rc = run_plan(m, &c, &m->rules, 0, NULL);
    if (rc == 0) change_print_forecast(m->ctl, &c.plan.puts, &c.plan.deletions);
    return rc;
}

int mirror_verify(struct mirror *m)
{
    struct change c = {.only_counts = true};
    const int rc = run_plan(m, &c, &m->rules, 0, NULL);
    const uint64_t count = c.plan.puts + c.plan.deletions;
    /* What the plan makes of a difference does not matter, since nothing is to be changed. */
    if (m->is_refused) {
        m->is_refused = false;
    } else if (rc < 0 || count == 0) {
        return rc;
    }
    return CLI_INVALID(m->em,
                       "the destination differs from revision %" PRId64 " of the source in %" PRIu64
                       " key(s), so something else has changed it; --delete-extra makes it equal",
                       m->revision, count);
}
