/* Carries out the verdict (node/node_verdict.h) in a running member, and logs it. */
#include "node/node_raft_int.h"

bool node__may(const struct node_raft *n, enum node_permission permission)
{
    return node_permits(n->history.verdict, permission);
}

/* In election timeouts. A founder that is merely late hears a leader or a founder much sooner. */
enum { TENTATIVE_FOR = 10 };

static const char TENTATIVE[] = "this member is empty, and awaits a leader or a founder with data";

bool node__verdict_is_tentative(const struct node_raft *n)
{
    const struct node__history *h = &n->history;
    return h->verdict.tentative && h->tentative_ticks < TENTATIVE_FOR * n->opts.election_ticks;
}

/* The rule `late` also holds for a moment at a correct start, so only its reminder warns. */
static void log_verdict(const struct node_raft *n, bool news)
{
    const struct node__history *h = &n->history;
    const struct node_cause_text *text = node_cause_text(h->verdict.cause);
    const struct errmsg own = node_holding_text(node_holding(&n->opts.status->history.holding));
    const struct errmsg others = node_holding_text(h->other.holding);
    struct log_field fields[LOG_FIELDS_MAX];
    size_t count = 0;
    fields[count++] = LOGF_STR("verdict", h->verdict.name);
    if (h->other.id != 0) {
        fields[count++] = LOGF_HEX("remote-peer-id", h->other.id);
        fields[count++] = LOGF_HEX("remote-peer-history-id", node_history_id(h->other.history));
        fields[count++] = LOGF_STR("remote-peer-data", others.text);
    }
    fields[count++] = LOGF_HEX("history-id", node_history_id(h->own));
    fields[count++] = LOGF_STR("data", own.text);
    fields[count++] = LOGF_STR("cause", text->cause);
    fields[count++] = LOGF_STR("advice", text->advice);
    fields[count++] = LOGF_STR("advice-code", text->code);
    const int64_t left_ns = h->verdict.mark == NODE_DIVERGED_EMPTY ? node__stop_left_ns(n) : 0;
    if (left_ns > 0) fields[count++] = LOGF_INT("seconds-left", (left_ns + 999999999) / 1000000000);
    const enum log_level of_late = news ? LOG_INFO : LOG_WARN;
    const enum log_level level = h->verdict.cause == NODE_LATE ? of_late : LOG_ERROR;
    log_emit(n->opts.log,
             &(struct log_event){level, __FILE__, __LINE__, text->message, fields, count});
}

static void report(struct node_raft *n, struct node_verdict before)
{
    struct node__history *h = &n->history;
    const struct node_verdict now = h->verdict;
    const bool news = now.cause != before.cause || now.mark != before.mark;
    if (node__verdict_is_tentative(n)) {
        if (news) LOG(n->opts.log, LOG_INFO, TENTATIVE, LOGF_STR("verdict", now.name));
        h->remind_ns = 0;
    } else if (now.cause != NODE_NO_CAUSE && (news || n->now_ns >= h->remind_ns)) {
        h->remind_ns = n->now_ns + NODE__REMIND_AFTER * node__raft_election_ns(n);
        log_verdict(n, news);
    } else if (news) {
        LOG(n->opts.log, LOG_INFO, "the cause of the last verdict is gone",
            LOGF_STR("verdict", now.name));
    }
}

/* The condition closes the member to its peers, its clients and the probes alike. */
void node__judge(struct node_raft *n, enum node_divergence mark)
{
    struct node__history *h = &n->history;
    struct node_history_status *status = &n->opts.status->history;
    struct node_facts facts = {.mark = mark};
    node__history_facts(n, &facts);
    node__founder_facts(n, &facts);
    node__blank_facts(n, &facts);
    const struct node_verdict before = h->verdict;
    h->verdict = node_judge(&facts);
    mark = h->verdict.mark;
    h->wanted.divergence = mark == NODE_DIVERGED_EMPTY ? NODE_NOT_DIVERGED : mark;
    atomic_store(&status->divergence, (int)mark);
    atomic_store(&status->cause, (int)h->verdict.cause);
    report(n, before);
    const bool votes = node__may(n, NODE_MAY_VOTE);
    ASSERT(votes == node__may(n, NODE_MAY_SERVE));
    if (votes != node_permits(before, NODE_MAY_VOTE)) node_raft_diverged(n, !votes);
}
