/* Puts the verdict (health/verdict.h) in force in a running member, and logs it. */
#include "health/health_int.h"

bool health_may(const struct health *h, enum health_permission permission)
{
    return health_permits(h->lineage.verdict, permission);
}

/* How long a tentative verdict is not an error, in election timeouts. A founder that is merely late
 * hears a leader or another founder much sooner. */
enum { TENTATIVE_FOR = 10 };

static const char TENTATIVE[] =
    "this member is empty, and awaits a leader or an initial member with data";

bool health__verdict_is_tentative(const struct health *h)
{
    const struct health__lineage *l = &h->lineage;
    return l->verdict.tentative && l->tentative_ticks < TENTATIVE_FOR * h->opts.election_ticks;
}

/* The rule `late` also holds for a moment at a correct start, so only its reminder warns. */
static void log_verdict(const struct health *h, bool news)
{
    const struct health__lineage *l = &h->lineage;
    const struct health_cause_text *text = health_cause_text(l->verdict.cause);
    const struct errmsg own = health_holding_text(health_holding(&h->opts.status->lineage.holding));
    const struct errmsg others = health_holding_text(l->other.holding);
    const struct errmsg awaited = health__bootstrap_awaited(h);
    const bool incomplete = l->verdict.cause == HEALTH_INCOMPLETE;
    struct log_field fields[LOG_FIELDS_MAX];
    size_t count = 0;
    fields[count++] = LOGF_STR("verdict", l->verdict.name);
    if (incomplete) fields[count++] = LOGF_STR("waits-for", awaited.text);
    if (l->other.id != 0) fields[count++] = LOGF_HEX("remote-peer-id", l->other.id);
    if (l->other.urls[0] != '\0') fields[count++] = LOGF_STR("remote-peer-urls", l->other.urls);
    if (l->other.other_cluster != 0) {
        fields[count++] = LOGF_HEX("remote-peer-cluster-id", l->other.other_cluster);
    } else if (l->other.id != 0) {
        fields[count++] = LOGF_HEX("remote-peer-history-id", health_lineage_id(l->other.lineage));
        fields[count++] = LOGF_STR("remote-peer-data", others.text);
    }
    fields[count++] = LOGF_HEX("history-id", health_lineage_id(l->own));
    fields[count++] = LOGF_STR("data", own.text);
    fields[count++] = LOGF_STR("cause", text->cause);
    fields[count++] = LOGF_STR("advice", text->advice);
    fields[count++] = LOGF_STR("advice-code", text->code);
    const int64_t left_ns = l->verdict.mark == HEALTH_DIVERGED_EMPTY ? health__stop_left_ns(h) : 0;
    if (left_ns > 0) fields[count++] = LOGF_INT("seconds-left", (left_ns + 999999999) / 1000000000);
    const enum log_level of_late = news ? LOG_INFO : LOG_WARN;
    const enum log_level of_others = incomplete ? LOG_WARN : LOG_ERROR;
    const enum log_level level = l->verdict.cause == HEALTH_LATE ? of_late : of_others;
    log_emit(h->opts.log,
             &(struct log_event){level, __FILE__, __LINE__, text->message, fields, count});
}

static void report(struct health *h, struct health_verdict before)
{
    struct health__lineage *l = &h->lineage;
    const struct health_verdict now = l->verdict;
    const bool news = now.cause != before.cause || now.mark != before.mark;
    if (health__verdict_is_tentative(h)) {
        if (news) LOG(h->opts.log, LOG_INFO, TENTATIVE, LOGF_STR("verdict", now.name));
        l->remind_ns = 0;
    } else if (now.cause != HEALTH_NO_CAUSE && (news || h->seen.now_ns >= l->remind_ns)) {
        l->remind_ns = h->seen.now_ns + HEALTH__REMIND_AFTER * health__election_ns(h);
        log_verdict(h, news);
    } else if (news) {
        LOG(h->opts.log, LOG_INFO, "the cause of the last verdict is gone",
            LOGF_STR("verdict", now.name));
    }
}

/* The verdict takes effect as the reason HEALTH_DIVERGED, so that peers, clients and probes all see
 * the same state. */
void health__judge(struct health *h, enum health_divergence mark)
{
    struct health__lineage *l = &h->lineage;
    struct health_lineage_status *status = &h->opts.status->lineage;
    struct health_facts facts = {.mark = mark};
    health__lineage_facts(h, &facts);
    health__founder_facts(h, &facts);
    health__blank_facts(h, &facts);
    const struct health_verdict before = l->verdict;
    l->verdict = health_judge(&facts);
    mark = l->verdict.mark;
    l->wanted.divergence = mark == HEALTH_DIVERGED_EMPTY ? HEALTH_NOT_DIVERGED : mark;
    atomic_store(&status->divergence, (int)mark);
    atomic_store(&status->cause, (int)l->verdict.cause);
    health__bootstrap_publish(h);
    report(h, before);
    const bool votes = health_may(h, HEALTH_MAY_VOTE);
    ASSERT(votes == health_may(h, HEALTH_MAY_SERVE));
    if (votes != health_permits(before, HEALTH_MAY_VOTE)) health_set_diverged(h, !votes);
}
