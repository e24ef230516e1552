/* The exchange of reports between members, and what follows from them.
 *
 * Each member reports to every other member when it has news, and now and then without news. A
 * member that does not report, because it is down or is upstream's, counts as having ample space
 * and no reason. */
#include "health/health_int.h"

enum {
    /* In election timeouts. */
    REPEAT_AFTER = 2,
    FORGET_AFTER = 5,
    ASK_UNKNOWN_AFTER = 30,
    NEWS_NS_MIN = HEALTH__SLOW_NS_MIN / 8 /* shorter disk calls cannot change a verdict */
};

static size_t place_of(const struct health__condition *c, raft_id id)
{
    size_t i = 0;
    while (i < c->other_count && c->others[i].id != id)
        i++;
    return i;
}

struct health__reporter *health__reporter_of(struct health *h, raft_id id)
{
    struct health__condition *c = &h->condition;
    const size_t i = place_of(c, id);
    return i < c->other_count ? &c->others[i] : NULL;
}

/* Returns NULL without a report. */
static const struct health_report *report_of(const struct health *h, raft_id id)
{
    const struct health__condition *c = &h->condition;
    size_t i = place_of(c, id);
    return i < c->other_count && c->others[i].heard.from != 0 ? &c->others[i].heard : NULL;
}

/* Upstream's members never report. A member that has reported once and is now silent still counts
 * as ours. */
static bool has_quick_voters(const struct health__condition *c)
{
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const bool ours = r->heard_ns != 0 && !r->witness.lacks;
        if (r->voter && (!ours || (r->heard.from != 0 && r->heard.reasons != 0))) return false;
    }
    return true;
}

void health__reports_tick(struct health *h)
{
    struct health__condition *c = &h->condition;
    const struct raft_conf_state *conf = raft_conf(h->raft);
    const size_t capacity = sizeof c->others / sizeof *c->others;
    size_t count = 0;
    for (uint32_t i = 0; i < conf->voter_count + conf->learner_count; i++) {
        bool voter = i < conf->voter_count;
        raft_id id = voter ? conf->voters[i] : conf->learners[i - conf->voter_count];
        if (id == h->opts.id) continue;
        size_t at = place_of(c, id);
        if (at == c->other_count) {
            at = c->other_count < capacity ? c->other_count++ : capacity - 1;
            c->others[at] = (struct health__reporter){.id = id};
        }
        ASSERT(at >= count);
        struct health__reporter r = c->others[at];
        r.voter = voter;
        if (h->seen.now_ns - r.heard_ns > FORGET_AFTER * health__election_ns(h)) r.heard.from = 0;
        c->others[at] = c->others[count];
        c->others[count++] = r;
    }
    if (count < c->other_count) health__lineage_member_left(h);
    c->other_count = count;
    atomic_store(&h->opts.status->other_members, (uint32_t)count);
    atomic_store(&h->opts.status->quick_voters, has_quick_voters(c));
}

uint32_t health_reported_reasons(const struct health *h, raft_id id)
{
    const struct health_report *r = report_of(h, id);
    return r != NULL ? r->reasons : 0;
}

raft_index health__applied_by(const struct health *h, raft_id id)
{
    const struct health_report *r = report_of(h, id);
    return r != NULL ? r->applied : 0;
}

/* --- consent ---------------------------------------------------------------------------------- */

/* Returns true if member `id` may step aside when its disk is low. A learner always may. A voter
 * may if the voters with a low disk would be a minority, and all other voters have ample space. */
static bool consents(const struct health *h, raft_id id)
{
    const struct raft_conf_state *conf = raft_conf(h->raft);
    const struct health_report own = {.low = h->condition.low, .ample = h->condition.disks.ample};
    uint32_t low_count = 1;
    ASSERT(id != 0);
    if (!raft_is_voter(h->raft, id)) return true;
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        raft_id voter = conf->voters[i];
        const struct health_report *r = voter == h->opts.id ? &own : report_of(h, voter);
        if (voter == id || r == NULL) continue;
        if (!r->low && !r->ample) return false;
        low_count += r->low;
    }
    return 2 * low_count < conf->voter_count;
}

/* The leader consents in advance, so that a disk that fills suddenly needs no round trip. The
 * member applies the rule too, since it may have newer reports, and the leader may be
 * upstream's. */
bool health__has_consent(const struct health *h)
{
    const struct health_report *leader = report_of(h, h->seen.lead);
    bool withheld = leader != NULL && !leader->consent && raft_is_voter(h->raft, h->opts.id);
    return !withheld && consents(h, h->opts.id);
}

/* --- the others' disks ------------------------------------------------------------------------ */

int64_t health__others_pace_ns(const struct health *h, bool wal)
{
    const struct health__condition *c = &h->condition;
    int64_t sorted[RAFT_MEMBERS_MAX] = {0};
    size_t count = 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (!r->voter || r->heard.from == 0) continue;
        int64_t ns = wal ? r->heard.wal_ns : r->heard.store_ns;
        ASSERT(count < RAFT_MEMBERS_MAX);
        size_t at = count++;
        for (; at > 0 && sorted[at - 1] > ns; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = ns;
    }
    size_t majority = raft_conf(h->raft)->voter_count / 2 + 1;
    return count == 0 ? -1 : sorted[(majority < count ? majority : count) - 1];
}

/* --- sending and receiving -------------------------------------------------------------------- */

static int64_t pace_ns(const struct health__pace *p)
{
    return p->peak_ns > p->running_ns ? p->peak_ns : p->running_ns;
}

static bool pace_differs(int64_t a_ns, int64_t b_ns)
{
    return a_ns > b_ns ? a_ns > 2 * b_ns && a_ns > NEWS_NS_MIN
                       : b_ns > 2 * a_ns && b_ns > NEWS_NS_MIN;
}

static bool is_news(const struct health_report *now, const struct health_report *told)
{
    return now->reasons != told->reasons || now->low != told->low ||
           now->disk_alarm != told->disk_alarm || now->ample != told->ample ||
           now->consent != told->consent || pace_differs(now->wal_ns, told->wal_ns) ||
           pace_differs(now->store_ns, told->store_ns) || now->applied != told->applied ||
           health__evidence_is_news(&now->evidence, &told->evidence) || now->led != told->led ||
           now->compacted != told->compacted || now->repair_serial != told->repair_serial ||
           now->yield.term != told->yield.term;
}

bool health_next_report(struct health *h, raft_index applied, struct health_report *out)
{
    struct health__condition *c = &h->condition;
    ASSERT(out != NULL);
    for (struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        bool due = h->seen.now_ns >= r->tell_ns;
        if (h->seen.stopping || r->telling || (r->deaf && !due)) continue;
        const bool asks = r->id == h->repair.donor;
        const struct health_report report = {
            .from = h->opts.id,
            .to = r->id,
            .repair_serial = asks ? h->repair.serial : 0,
            .repair_index = asks ? h->repair.needed_index : 0,
            .reasons = c->now.reasons,
            .low = c->low,
            .disk_alarm = atomic_load(&h->opts.status->disk_alarm),
            .ample = c->disks.ample,
            .consent = consents(h, r->id),
            .wal_ns = pace_ns(&c->wal),
            .store_ns = pace_ns(&c->store),
            .evidence = health__evidence_for(h, r),
            .led = health__led(h),
            .compacted = h->isolation.compacted,
            .restored_ms = h->lineage.wanted.restored_ms,
            .term = h->seen.term,
            .yield = health__last_yield(h),
            .commit = h->seen.commit,
            .applied = health__rejoin_wants_applied(h, r->id) ? applied : 0};
        if (!due && !is_news(&report, &r->told)) continue;
        r->telling = true;
        r->tell_ns = h->seen.now_ns + REPEAT_AFTER * health__election_ns(h);
        *out = r->told = report;
        return true;
    }
    return false;
}

void health_report_sent(struct health *h, raft_id to, enum health_report_outcome outcome)
{
    struct health__reporter *r = health__reporter_of(h, to);
    ASSERT(to != 0);
    if (r == NULL) return;
    r->telling = false;
    r->deaf = outcome != HEALTH_REPORT_DELIVERED;
    if (outcome == HEALTH_REPORT_LOST) r->tell_ns = h->seen.now_ns + health__election_ns(h) / 2;
    if (outcome != HEALTH_REPORT_UNKNOWN) return;
    r->heard.from = 0;
    r->witness = (struct health__witness){.lacks = true};
    r->tell_ns = h->seen.now_ns + ASK_UNKNOWN_AFTER * health__election_ns(h);
}

void health_hear_report(struct health *h, const struct health_report *report)
{
    struct health__reporter *r = health__reporter_of(h, report->from);
    ASSERT(report->from != 0);
    if (r == NULL || report->to != h->opts.id) return;
    const struct health_evidence *e = &report->evidence;
    health_hear_contact(
        h, &(struct health_contact){.id = r->id, .lineage = e->lineage, .holding = e->holding});
    r->led_ns = report->led == HEALTH_LED ? h->seen.now_ns : 0;
    if (r->witness.foreign) return;
    /* The peer has restarted or was upgraded, and has no report of this member. */
    if (r->heard.from == 0) r->tell_ns = h->seen.now_ns;
    /* The peer may have restarted with a damaged store, and needs to know its donors. */
    if (report->reasons != r->heard.reasons) r->tell_ns = h->seen.now_ns;
    /* An isolated peer counts only the reports that arrive after its isolation began. */
    if (report->led == HEALTH_ISOLATED && health__led(h) == HEALTH_LED) r->tell_ns = h->seen.now_ns;
    r->heard = *report;
    r->heard_ns = h->seen.now_ns;
    health__yield_hear(h, report->yield);
    health__restore_hear(h, report->restored_ms);
    if (report->from == h->seen.lead) atomic_store(&h->opts.status->leader_commit, report->commit);
}
