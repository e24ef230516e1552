/* See history.h. */
#include "history.h"

#include <inttypes.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "sim.h"

enum { OTHER_KEYS = 16 }; /* of lessees and locks */

/* The live keys always stay below 80 % of the quota, so that every alarm can end. They may well
 * exceed the threshold. */
void history_plan(struct plan *p, struct world *w)
{
    const int64_t keys = REF_AREAS * (int64_t)p->keys_per_area + OTHER_KEYS;
    p->quota_rows = world_scale(w, 3 * keys / 2, 4 * keys);
    p->quota_percent = world_chance(w, 50) ? 70 : (uint32_t)world_between(w, 10, 80);
    p->kept_us = world_scale(w, 300 * WORLD_MS, 4 * WORLD_S);
    p->maintenance_us = world_scale(w, WORLD_S, 15 * WORLD_S);
    p->faults &= ~(1U << FAULT_FULL_DISK); /* which makes up a size of its own */
    if (world_chance(w, 70)) p->compacts = false;
}

/* --- sizes ------------------------------------------------------------------------------------ */

static int64_t bytes_of_rows(const struct sim *s, int64_t rows)
{
    return rows * (APPLY_QUOTA_BYTES_DEFAULT / s->plan.quota_rows);
}

static int64_t count_rows(struct backend_memory *store)
{
    const struct backend b = backend_memory_face(store);
    struct backend_read *read = NULL;
    struct backend_cursor *c = NULL;
    struct bytes key;
    struct bytes value;
    int64_t rows = 0;
    int rc = b.read_begin(b.arg, &read, NULL);
    if (rc == 0) rc = b.cursor_open(read, TABLE_KEY, &c);
    ASSERT(rc == 0);
    for (rc = b.seek(c, BYTES_EMPTY, &key, &value); rc == 0; rc = b.next(c, &key, &value))
        rows++;
    b.cursor_close(c);
    b.read_end(read);
    return rows;
}

void history_measure(struct host *h, struct backend_memory *store, bool copy)
{
    struct history *y = &h->p->history;
    if (y->policy.opts.threshold == 0) return;
    y->in_use_bytes = bytes_of_rows(h->sim, count_rows(store));
    if (copy || y->in_use_bytes > h->file_bytes) h->file_bytes = y->in_use_bytes;
}

void history_start(struct host *h)
{
    struct sim *s = h->sim;
    if (s->plan.quota_percent == 0 || h->lacks_reports) return;
    const struct maintenance_quota_opts o = {
        .threshold =
            maintenance_quota_threshold(APPLY_QUOTA_BYTES_DEFAULT, 0, s->plan.quota_percent),
        .kept_ns = s->plan.kept_us * 1000,
        .seed = prng_next(&s->world.prng)};
    maintenance_quota_init(&h->p->history.policy, &o);
    h->p->history.started_us = s->world.now_us;
    history_measure(h, h->p->tables->store, false);
}

/* --- the rule --------------------------------------------------------------------------------- */

static int64_t half_of(int64_t compacted, int64_t revision)
{
    const int64_t count = revision - (compacted > 0 ? compacted : 0);
    return revision - count / 2;
}

/* Returns at least the rows of a store in that state, once its compaction has finished. */
static int64_t rows_in(const struct ref *r, const struct ref_state *state)
{
    int64_t rows =
        (int64_t)(ref_changes_from(r, state->revision + 1) - ref_changes_from(r, state->compacted));
    for (size_t i = 0; i < r->key_count; i++) {
        const struct ref_change *c = ref_get(r, r->sorted[i], state->compacted);
        rows += c != NULL && c->revision < state->compacted;
    }
    return rows;
}

/* Returns true if a single member, whose compactions take no time, would have gone as far as
 * `revision` after one of the committed entries. */
static bool one_would(const struct sim *s, int64_t revision)
{
    const double threshold = (double)APPLY_QUOTA_BYTES_DEFAULT * s->plan.quota_percent / 100;
    for (raft_index i = s->ref.index; i > 0; i--) {
        const struct ref_state *state = &s->ref.states[i];
        if (half_of(state->compacted, state->revision) < revision) return false;
        if ((double)bytes_of_rows(s, rows_in(&s->ref, state) + 1) > threshold) return true;
    }
    return false;
}

static int64_t committed_us(const struct ref *r, int64_t revision)
{
    raft_index i = r->index;
    while (i > 0 && r->states[i - 1].revision >= revision)
        i--;
    return r->states[i].at_us;
}

/* A proposal is judged when it is made. Later, all that it discards is only older. */
static void check_proposal(struct host *h, const struct maintenance_quota_facts *f, int64_t at)
{
    struct sim *s = h->sim;
    struct history *y = &h->p->history;
    const int64_t before_us = s->world.now_us - s->plan.kept_us;
    const char *fault = NULL;
    const bool in_vain = y->compactions > 0; /* then any member would keep only the last minute */
    if ((y->trimmed_us != 0 && y->trimmed_us > before_us) ||
        (y->reported && y->compacted_us > before_us))
        fault = "with only the last minute left";
    if (!one_would(s, in_vain ? half_of(f->compacted, f->revision) : at))
        fault = "which is more than one member would discard";
    if (committed_us(&s->ref, at) > before_us) fault = "which is within the last minute";
    if (y->started_us > before_us) fault = "within a minute of its start";
    if (fault != NULL) {
        world_fail(&s->world, "quota: member %" PRIu64 " compacts at %" PRId64 ", %s", h->id, at,
                   fault);
    }
    const bool whole = at >= half_of(f->compacted, f->revision);
    y->trimmed_us = whole ? 0 : s->world.now_us;
    world_note(&s->world, "compacts for its quota", h->id, (uint64_t)at, whole);
}

static void check_report(struct host *h)
{
    struct sim *s = h->sim;
    if (h->p->history.reported)
        world_fail(&s->world, "quota: member %" PRIu64 " repeats its warning", h->id);
    h->p->history.reported = true;
    s->counts[COUNT_EXHAUSTED_HISTORIES]++;
}

static void follow_store(struct host *h, const struct maintenance_quota_facts *f)
{
    struct history *y = &h->p->history;
    if (f->compacted > y->compacted) {
        y->compacted = f->compacted;
        y->compacted_us = h->sim->world.now_us;
        y->compactions += y->policy.exhausted;
    }
    if (f->store_in_use > y->policy.opts.threshold || f->busy || f->finished < f->compacted) return;
    y->trimmed_us = 0;
    y->reported = false;
    y->compactions = 0;
}

int64_t history_step(struct host *h)
{
    struct process *p = h->p;
    struct history *y = &p->history;
    if (y->policy.opts.threshold == 0) return 0;
    const bool serves = atomic_load(&p->status.lead) != 0 &&
                        !health_condition(&p->status.health).refuses;
    const struct maintenance_quota_facts f = {.finished = mvcc_compact_finished(p->mvcc),
                                              .store_in_use = y->in_use_bytes,
                                              .busy = y->switching,
                                              .compacted = mvcc_compacted(p->mvcc),
                                              .revision = mvcc_revision(p->mvcc),
                                              .now_ns = host_now_ns(h),
                                              .serves = serves};
    follow_store(h, &f);
    const struct maintenance_quota_action action = maintenance_quota_step(&y->policy, &f);
    if (action.report) check_report(h);
    if (action.compact_at != 0) check_proposal(h, &f, action.compact_at);
    return action.compact_at;
}

static bool excuses_growth(const struct host *h)
{
    const struct process *p = h->p;
    return p->history.switching || atomic_load(&p->status.damaged) || h->wal_full ||
           h->store_full || h->over_quota ||
           alarm_has(apply_alarms(node_apply_core(p->apply)), ALARM_NOSPACE);
}

/* Beside a running compaction, a backlog may take half of what the store had left of the quota.
 * One entry may have begun before it has reached that bound. */
void history_check_growth(struct host *h)
{
    struct history *y = &h->p->history;
    struct history_growth *g = &y->growth;
    if (y->policy.opts.threshold == 0) return;
    if (!mvcc_compact_pending(h->p->tables->mvcc)) {
        *g = (struct history_growth){0};
        return;
    }
    const int64_t quota = APPLY_QUOTA_BYTES_DEFAULT;
    const uint64_t entries = g->applied > 0 ? host_index(h) - g->applied : 0;
    const uint64_t own = atomic_load(&h->p->status.commit);
    const uint64_t leaders = atomic_load(&h->p->status.health.leader_commit);
    if (g->applied == 0) g->backlog = own > leaders ? own : leaders;
    g->applied = host_index(h);
    g->excused |= excuses_growth(h) || g->applied >= g->backlog || g->from_bytes >= quota;
    if (!g->settled && g->from_bytes < y->in_use_bytes) g->from_bytes = y->in_use_bytes;
    g->settled |= entries > 0;
    const int64_t from = g->from_bytes > quota / 2 ? g->from_bytes : quota / 2;
    const bool beyond = g->running > 0 && g->running > mvcc_compact_finished(h->p->mvcc) &&
                        !g->excused &&
                        y->in_use_bytes > from + (from < quota ? (quota - from) / 2 : 0);
    g->beyond = beyond ? g->beyond + entries : 0;
    if (g->beyond > 1)
        world_fail(&h->sim->world, "quota: member %" PRIu64 " outruns its compaction", h->id);
}

void history_done(struct host *h, int error)
{
    struct sim *s = h->sim;
    const struct host *leader = sim_leader(s);
    maintenance_quota_done(&h->p->history.policy, error, host_now_ns(h));
    s->counts[COUNT_OVERTAKEN_COMPACTIONS] += error == E_COMPACTED;
    if (error < 0) {
        h->p->history.trimmed_us = 0;
        return;
    }
    s->counts[COUNT_QUOTA_COMPACTIONS]++;
    s->counts[COUNT_ALARMED_COMPACTIONS] += s->ref.now.nospace != 0;
    s->counts[COUNT_COMPACTIONS_WITH_AUTH] += s->ref.now.auth.enabled;
    s->counts[COUNT_COMPACTIONS_UNDER_UPSTREAM] += leader != NULL && leader->lacks_reports;
}

bool history_is_due(const struct host *h)
{
    const struct process *p = h->p;
    return p->history.in_use_bytes > p->history.policy.opts.threshold &&
           mvcc_compacted(p->mvcc) < mvcc_revision(p->mvcc);
}
