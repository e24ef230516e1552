/* Gives the plan its keys and the results of its queries; see change.h. */
#include <stdlib.h>
#include <unistd.h>

#include "../input.h"
#include "../keys/call.h"
#include "../keys/pager.h"
#include "change_int.h"
#include "os/heap.h"
#include "signals.h"

/* --- single keys ------------------------------------------------------------------------------ */

/* Returns the enum plan_answer to the query of `s`, or an error. */
static int query(struct change *c, const struct plan_step *s)
{
    struct pb_kv then;
    if (s->action == PLAN_ASK_LEASE) {
        const int lives = change__lease_lives(c, s->kv.lease);
        if (lives < 0) return lives;
        return lives > 0 ? PLAN_YES : PLAN_NO;
    }
    const int rc = key_read(c->out.ctl, s->kv.key, s->revision, &then, c->out.em);
    if (rc == 0) return then.mod_revision == s->kv.mod_revision ? PLAN_YES : PLAN_NO;
    if (rc != E_COMPACTED && rc != E_FUTURE_REV) return rc;
    ctl_forget_error(c->out.ctl, c->out.em);
    return PLAN_UNKNOWN;
}

static int act(struct change *c, const struct plan_step *s)
{
    if (s->action == PLAN_DO_PUT || s->action == PLAN_DO_DELETE) return change__submit(c, s);
    if (s->action == PLAN_DO_CONFLICT) writer_conflict(&c->out, s->kv.key);
    if (s->is_first_spare) change__warn_of_rename(c, &s->kv);
    if (s->action != PLAN_DO_KEEP || c->plan.rules.dry_run) return 0;
    const struct plan_op op = plan_key_guard(&s->kv);
    return writer_prefer(&c->out, &op);
}

static int add_key(void *change, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct change *c = change;
    struct plan_step s = {.stored = stored, .wanted = wanted};
    int rc = 0;
    while ((rc = plan_decide(&c->plan, &s)) == 0 && plan_asks(&s)) {
        const int answer = query(c, &s);
        if (answer < 0) return answer;
        plan_answer(&s, (enum plan_answer)answer);
    }
    return rc < 0 || c->only_counts ? rc : act(c, &s);
}

int change_take(struct change *c, const struct pb_kv *kv, struct bytes old_key)
{
    struct plan *p = &c->plan;
    enum plan_refusal refusal = PLAN_ACCEPTED;
    enum plan_admission admission = PLAN_ADMITTED;
    while ((admission = plan_admit(p, kv, old_key, &refusal)) == PLAN_ASK_GRANTS)
        change__read_grants(c, old_key);
    if (admission == PLAN_NOT_ADMITTED) return change__refuse_key(c, refusal, old_key);
    if (p->rules.holds) cli_bar_count(&c->out.bar, c->source.count + p->puts, "keys read");
    if (admission == PLAN_LEFT_OUT) return 0;
    return p->rules.compares ? key_sort_put(&c->source, kv, c->out.em) : add_key(c, NULL, kv);
}

/* --- comparing -------------------------------------------------------------------------------- */

static struct key_pager stored_keys(const struct change *c)
{
    return (struct key_pager){.ctl = c->out.ctl,
                              .client = c->out.client,
                              .prefix = c->plan.rules.prefix,
                              .is_one_key = c->plan.rules.is_one_key,
                              .revision = c->plan.rules.holds ? 0 : c->plan.stored_revision,
                              .no_timeout = c->out.no_timeout};
}

/* One side of a merge, with the progress of both. */
struct side {
    struct change *c;
    struct offline_key_stream keys;
    uint64_t *done;
};

static int next_of_side(void *arg, struct pb_kv *out, struct errmsg *em)
{
    const struct side *s = arg;
    const uint64_t total = s->c->plan.source_count + s->c->plan.stored_count;
    if (*s->done < total) cli_bar_tell(&s->c->out.bar, (*s->done)++, total);
    return s->keys.next != NULL ? s->keys.next(s->keys.arg, out, em) : E_NOTFOUND;
}

int change_compare(struct change *c, struct offline_key_stream source, uint64_t count)
{
    struct plan *p = &c->plan;
    struct key_pager stored = stored_keys(c);
    uint64_t done = 0;
    struct side a = {c, {p->rules.compares ? key_pager_next : NULL, &stored}, &done};
    struct side b = {c, source, &done};
    const struct offline_key_stream sides[2] = {{next_of_side, &a}, {next_of_side, &b}};
    p->source_count = count;
    int rc = change__refuse(c, plan_check(p));
    if (rc == 0 && p->rules.compares) rc = key_pager_open(&stored, c->out.em);
    if (p->stored_revision == 0) p->stored_revision = stored.revision;
    p->stored_count = (uint64_t)stored.total;
    if (rc == 0) rc = offline_merge(sides, add_key, c, c->out.em);
    key_pager_close(&stored);
    return rc < 0 ? rc : change__refuse(c, plan_check(p));
}

/* --- the whole plan --------------------------------------------------------------------------- */

/* Plans the changes for a held source, and learns whether they may be made. */
static int check_held(struct change *c)
{
    const int rc =
        change_compare(c, (struct offline_key_stream){key_sort_next, &c->source}, c->source.count);
    key_sort_deinit(&c->source);
    if (rc < 0) return rc;
    change__settle_leases(c);
    change__warn(c);
    if (c->plan.rules.dry_run) (void)change__spares_all(c);
    return 0;
}

/* A dry run lists the changes before a failure too, which stays the one that is reported. */
static int settle(struct change *c, int rc)
{
    struct errmsg later = {""};
    const int settled = change__settle_rehearsal(c, rc == 0 ? c->out.em : &later);
    return rc == 0 ? settled : rc;
}

int change_finish(struct change *c, int rc)
{
    const struct plan_rules *r = &c->plan.rules;
    const bool checks_first = r->holds && r->compares;
    rc = settle(c, rc);
    if (rc == 0 && checks_first) rc = check_held(c);
    if (rc == 0) rc = change__refuse(c, plan_check_conflicts(&c->plan, c->out.conflicts));
    if (rc == 0) rc = change__apply(c);
    cli_bar_end(&c->out.bar);
    if (!checks_first) change__warn(c);
    if (rc == E_LEASE_NOT_FOUND && r->leases == PLAN_LEASES_COPIED && r->lease == 0)
        errmsg_advise(c->out.em, rc, CHANGE_LEASE_ADVICE);
    return rc < 0 ? writer_fail(&c->out, CLI_ERROR, rc) : 0;
}

/* Whatever produces a held source cannot have known of a write after this revision. */
static int note_start(struct change *c)
{
    struct key_pager keys = stored_keys(c);
    const int rc = key_pager_peek(&keys, c->out.em);
    c->plan.stored_revision = c->out.counts.revision = keys.revision;
    return rc;
}

int change_init(struct change *c, const struct plan_rules *rules)
{
    const char *lock = getenv("ETCD_LOCK_KEY");
    struct plan_rules r = *rules;
    if (lock != NULL) r.own_lock = bytes_str(lock);
    plan_init(&c->plan, &r, &os_heap, ctl_now_ns());
    key_sort_init(&c->source);
    key_sort_init(&c->held_puts);
    key_sort_init(&c->held_deletions);
    c->held_puts.keeps_first = r.condition == PLAN_IF_ABSENT;
    buf_init(&c->largest, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&c->grants, &os_heap, INPUT_RECORD_BYTES_MAX);
    c->shares_terminal = c->out.bar.to != NULL && isatty(STDOUT_FILENO) == 1;
    if (c->lists) c->out.on_applied = change__list_applied;
    if (c->out.arg == NULL) c->out.arg = c;
    if (r.atomic) c->out.mode = WRITER_ATOMIC;
    if (!r.dry_run && !c->only_counts) {
        writer_init(&c->out);
        if (c->catches_signals && !r.holds) signals_catch(c->out.client);
    }
    return c->out.rc == 0 && r.holds && r.compares ? note_start(c) : c->out.rc;
}

void change_deinit(struct change *c)
{
    cli_bar_end(&c->out.bar);
    if (signals_caught()) (void)cli_out_flush(&c->out.ctl->err);
    signals_release();
    writer_deinit(&c->out);
    key_sort_deinit(&c->source);
    key_sort_deinit(&c->held_puts);
    key_sort_deinit(&c->held_deletions);
    plan_deinit(&c->plan);
    buf_deinit(&c->largest);
    buf_deinit(&c->grants);
    change__end_check(c);
    change__end_rehearsal(c);
}
