/* The reports that members exchange about their condition, and what follows from them.
 *
 * Each member tells every other one, when it has news and now and then without. A member that does
 * not report, being down or without the feature, counts as having ample space and no reason. */
#include "node/node_raft_int.h"

enum {
    /* In election timeouts. */
    REPEAT_AFTER = 2,
    FORGET_AFTER = 5,
    ASK_UNKNOWN_AFTER = 30,
    NEWS_NS_MIN = NODE__SLOW_NS_MIN / 8 /* shorter disk calls cannot change a verdict */
};

static size_t place_of(const struct node__condition *c, raft_id id)
{
    size_t i = 0;
    while (i < c->other_count && c->others[i].id != id)
        i++;
    return i;
}

/* Returns NULL without a report. */
static const struct node_report *report_of(const struct node_raft *n, raft_id id)
{
    const struct node__condition *c = &n->condition;
    size_t i = place_of(c, id);
    return i < c->other_count && c->others[i].heard.from != 0 ? &c->others[i].heard : NULL;
}

/* Only our members report. One that has fallen silent is taken to be what it was. */
static bool has_quick_voters(const struct node__condition *c)
{
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const bool ours = r->heard_ns != 0 && !r->witness.lacks;
        if (r->voter && (!ours || (r->heard.from != 0 && r->heard.reasons != 0))) return false;
    }
    return true;
}

void node__reports_tick(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    const struct raft_conf_state *conf = raft_conf(n->core);
    const size_t capacity = sizeof c->others / sizeof *c->others;
    size_t count = 0;
    for (uint32_t i = 0; i < conf->voter_count + conf->learner_count; i++) {
        bool voter = i < conf->voter_count;
        raft_id id = voter ? conf->voters[i] : conf->learners[i - conf->voter_count];
        if (id == n->opts.id) continue;
        size_t at = place_of(c, id);
        if (at == c->other_count) {
            at = c->other_count < capacity ? c->other_count++ : capacity - 1;
            c->others[at] = (struct node__reporter){.id = id};
        }
        ASSERT(at >= count);
        struct node__reporter r = c->others[at];
        r.voter = voter;
        if (n->now_ns - r.heard_ns > FORGET_AFTER * node__raft_election_ns(n)) r.heard.from = 0;
        c->others[at] = c->others[count];
        c->others[count++] = r;
    }
    if (count < c->other_count) node__history_member_left(n);
    c->other_count = count;
    atomic_store(&n->opts.status->other_members, (uint32_t)count);
    atomic_store(&n->opts.status->quick_voters, has_quick_voters(c));
}

uint32_t node__reasons_of(const struct node_raft *n, raft_id id)
{
    const struct node_report *r = report_of(n, id);
    return r != NULL ? r->reasons : 0;
}

raft_index node__applied_by(const struct node_raft *n, raft_id id)
{
    const struct node_report *r = report_of(n, id);
    return r != NULL ? r->applied : 0;
}

/* --- consent ---------------------------------------------------------------------------------- */

/* Returns whether `id` may step aside if its disk is low: it is a learner, or the voters with a low
 * disk would be a minority, and all the rest have ample space. */
static bool consents(const struct node_raft *n, raft_id id)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    const struct node_report own = {.low = n->condition.low, .ample = n->condition.disks.ample};
    uint32_t low_count = 1;
    ASSERT(id != 0);
    if (!node__is_voter(n, id)) return true;
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        raft_id voter = conf->voters[i];
        const struct node_report *r = voter == n->opts.id ? &own : report_of(n, voter);
        if (voter == id || r == NULL) continue;
        if (!r->low && !r->ample) return false;
        low_count += r->low;
    }
    return 2 * low_count < conf->voter_count;
}

/* The leader gives its word in advance, so that a disk that fills at once needs no round trip. The
 * member applies the rule too: it may have newer reports, and the leader may lack the feature. */
bool node__has_consent(const struct node_raft *n)
{
    const struct node_report *leader = report_of(n, n->lead_told);
    bool withheld = leader != NULL && !leader->consent && node__is_voter(n, n->opts.id);
    return !withheld && consents(n, n->opts.id);
}

/* --- the others' disks ------------------------------------------------------------------------ */

int64_t node__others_pace_ns(const struct node_raft *n, bool wal)
{
    const struct node__condition *c = &n->condition;
    int64_t sorted[RAFT_MEMBERS_MAX] = {0};
    size_t count = 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (!r->voter || r->heard.from == 0) continue;
        int64_t ns = wal ? r->heard.wal_ns : r->heard.store_ns;
        ASSERT(count < RAFT_MEMBERS_MAX);
        size_t at = count++;
        for (; at > 0 && sorted[at - 1] > ns; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = ns;
    }
    size_t majority = raft_conf(n->core)->voter_count / 2 + 1;
    return count == 0 ? -1 : sorted[(majority < count ? majority : count) - 1];
}

/* --- sending and receiving -------------------------------------------------------------------- */

static int64_t pace_ns(const struct node__pace *p)
{
    return p->peak_ns > p->running_ns ? p->peak_ns : p->running_ns;
}

static bool pace_differs(int64_t a_ns, int64_t b_ns)
{
    return a_ns > b_ns ? a_ns > 2 * b_ns && a_ns > NEWS_NS_MIN
                       : b_ns > 2 * a_ns && b_ns > NEWS_NS_MIN;
}

static bool is_news(const struct node_report *now, const struct node_report *told)
{
    return now->reasons != told->reasons || now->low != told->low ||
           now->disk_alarm != told->disk_alarm || now->ample != told->ample ||
           now->consent != told->consent || pace_differs(now->wal_ns, told->wal_ns) ||
           pace_differs(now->store_ns, told->store_ns) || now->applied != told->applied ||
           node__evidence_is_news(&now->evidence, &told->evidence) || now->led != told->led ||
           now->compacted != told->compacted || now->repair_serial != told->repair_serial ||
           now->yield.term != told->yield.term;
}

bool node_raft_next_report(struct node_raft *n, struct node_report *out)
{
    struct node__condition *c = &n->condition;
    ASSERT(out != NULL);
    for (struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        bool due = n->now_ns >= r->tell_ns;
        if (n->stopping || r->telling || (r->deaf && !due)) continue;
        const bool asks = r->id == n->repair.donor;
        const struct node_report report = {.from = n->opts.id,
                                           .to = r->id,
                                           .repair_serial = asks ? n->repair.serial : 0,
                                           .repair_index = asks ? n->repair.needed_index : 0,
                                           .reasons = c->now.reasons,
                                           .low = c->low,
                                           .disk_alarm = atomic_load(&n->opts.status->disk_alarm),
                                           .ample = c->disks.ample,
                                           .consent = consents(n, r->id),
                                           .wal_ns = pace_ns(&c->wal),
                                           .store_ns = pace_ns(&c->store),
                                           .evidence = node__evidence_for(n, r),
                                           .led = node__led(n),
                                           .compacted = n->isolation.compacted,
                                           .term = atomic_load(&n->opts.status->term),
                                           .yield = node__last_yield(n),
                                           .commit = atomic_load(&n->opts.status->commit),
                                           .applied = node__rejoin_applied(n, r->id)};
        if (!due && !is_news(&report, &r->told)) continue;
        r->telling = true;
        r->tell_ns = n->now_ns + REPEAT_AFTER * node__raft_election_ns(n);
        *out = r->told = report;
        return true;
    }
    return false;
}

void node_raft_report_sent(struct node_raft *n, raft_id to, enum node_report_outcome outcome)
{
    struct node__condition *c = &n->condition;
    size_t i = place_of(c, to);
    ASSERT(to != 0);
    if (i == c->other_count) return;
    struct node__reporter *r = &c->others[i];
    r->telling = false;
    r->deaf = outcome != NODE_REPORT_DELIVERED;
    if (outcome == NODE_REPORT_LOST) r->tell_ns = n->now_ns + node__raft_election_ns(n) / 2;
    if (outcome != NODE_REPORT_UNKNOWN) return;
    r->heard.from = 0;
    r->witness = (struct node__witness){.lacks = true};
    r->tell_ns = n->now_ns + ASK_UNKNOWN_AFTER * node__raft_election_ns(n);
}

void node_raft_report(struct node_raft *n, const struct node_report *report)
{
    struct node__condition *c = &n->condition;
    size_t i = place_of(c, report->from);
    ASSERT(report->from != 0);
    if (i == c->other_count || report->to != n->opts.id) return;
    struct node__reporter *r = &c->others[i];
    const struct node_evidence *e = &report->evidence;
    node_raft_contact(
        n, &(struct node_contact){.id = r->id, .history = e->history, .holding = e->holding});
    r->led_ns = report->led == NODE_LED ? n->now_ns : 0;
    if (r->witness.foreign) return;
    /* It has come back, or has been upgraded. */
    if (r->heard.from == 0) r->tell_ns = n->now_ns;
    /* It may have restarted with a damaged store, and needs to know its donors. */
    if (report->reasons != r->heard.reasons) r->tell_ns = n->now_ns;
    /* It counts only the reports that it gets from now on. */
    if (report->led == NODE_ISOLATED && node__led(n) == NODE_LED) r->tell_ns = n->now_ns;
    r->heard = *report;
    r->heard_ns = n->now_ns;
    node__yield_hear(n, report->yield);
    if (report->from == n->lead_told) c->leader_commit = report->commit;
}
