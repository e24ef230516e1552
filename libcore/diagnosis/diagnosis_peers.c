/* The checks on the links between the members. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "diagnosis/diagnosis_int.h"
#include "diagnosis/links.h"

enum {
    PROBES_MIN = 3, /* with fewer, a round-trip time is mostly that of the first connection */
    NS_PER_MS = 1000 * 1000
};

#define ROUND_TRIP "etcd_network_peer_round_trip_"

/* --- peer URLs -------------------------------------------------------------------------------- */

struct tries {
    const Etcdserverpb__Member *members[DIAGNOSIS_MEMBERS_MAX]; /* NULL: it is not tried */
    const struct diagnosis_answer *answers;
};

static size_t url_count(const Etcdserverpb__Member *m)
{
    if (m == NULL) return 0;
    return m->n_peerurls < DIAGNOSIS_URLS_MAX ? m->n_peerurls : DIAGNOSIS_URLS_MAX;
}

static bool accepts_any(const struct tries *t, size_t index)
{
    for (size_t k = 0; k < url_count(t->members[index]); k++) {
        if (t->answers[index].dials[k] == 0) return true;
    }
    return false;
}

/* If a cluster works although every URL refuses, a firewall refuses this machine. */
static bool is_shut_out(const struct diagnosis *d, const struct tries *t)
{
    size_t serving = 0;
    for (size_t i = 0; i < d->cluster->count; i++) {
        serving += d->cluster->members[i]->serves;
        if (accepts_any(t, i)) return false;
    }
    return serving > 1;
}

static void judge_url(struct diagnosis *d, const struct diagnosis_member *p, const char *url,
                      bool refused)
{
    if (refused) {
        diagnosis__find(
            d, DIAGNOSIS_WARNING, p,
            "add the address to its --listen-peer-urls, or correct the URL with `member "
            "update ID --peer-urls URL`",
            "nothing listens at its peer URL %s, so other members cannot connect to it", url);
    } else {
        diagnosis__find(d, DIAGNOSIS_SKIPPED, p,
                        "to check that URL, use this command on the machine of a member",
                        "its peer URL %s cannot be tried from here", url);
    }
}

/* What the other members report of a member outweighs the dials from this machine. */
static void judge_member(struct diagnosis *d, const struct tries *t, size_t index)
{
    const struct diagnosis_member *p = d->cluster->members[index];
    struct errmsg why;
    if (diagnosis_links_miss(d->cluster, p, &why)) {
        diagnosis__find(d, DIAGNOSIS_WARNING, p, DIAGNOSIS_LINKS_ADVICE, "%s", why.text);
        return;
    }
    if (diagnosis_links_reach(d->cluster, p) && !accepts_any(t, index)) return;
    for (size_t k = 0; k < url_count(t->members[index]); k++) {
        const int rc = t->answers[index].dials[k];
        if (rc < 0)
            judge_url(d, p, t->members[index]->peerurls[k],
                      rc == E_CONNREFUSED && !is_shut_out(d, t));
    }
}

/* Covers members that are down or have never started too. */
static void judge_spelling(struct diagnosis *d, const Etcdserverpb__MemberListResponse *list)
{
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *m = list->members[i];
        for (size_t k = 0; k < m->n_peerurls; k++) {
            const struct bytes url = bytes_str(m->peerurls[k]);
            struct errmsg why = {"it begins or ends with white space"};
            if (text_trim(url).len == url.len && url_check(url, &why) == 0) continue;
            diagnosis__find(
                d, DIAGNOSIS_WARNING, NULL,
                "correct it with `member update ID --peer-urls URL`, and in the settings",
                "upstream's members would panic at a peer URL of member %" PRIx64 ": %s", m->id,
                why.text);
        }
    }
}

enum diagnosis_query diagnosis__peer_urls(struct diagnosis *d)
{
    struct tries t = {.answers = d->answers};
    const Etcdserverpb__MemberListResponse *list = diagnosis_member_list(d->cluster);
    size_t count = 0;
    if (list == NULL) {
        diagnosis__find(d, DIAGNOSIS_SKIPPED, NULL,
                        "resolve the other findings first; this check needs the member list",
                        "the peer URLs are not known");
        return DIAGNOSIS_DONE;
    }
    if (d->state->round == 0) return DIAGNOSIS_PEER_URLS;
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *p = d->cluster->members[i];
        if (p->status != NULL)
            t.members[i] = diagnosis_listed(diagnosis_member_list(d->cluster), p->id);
    }
    judge_spelling(d, list);
    for (size_t i = 0; i < d->cluster->count; i++) {
        judge_member(d, &t, i);
        count += url_count(t.members[i]);
    }
    PASS(d, "%zu of %zu accept connections", count, count);
    return DIAGNOSIS_DONE;
}

/* --- round trips ------------------------------------------------------------------------------ */

/* Returns the round-trip time from `p` to the member `id` in seconds, or -1 if it is not known.
 * Upstream's members give only the mean since their start. */
static double round_trip_s(const struct diagnosis_member *p, uint64_t id)
{
    char to[sizeof "To=\"\"" + 16];
    (void)snprintf(to, sizeof to, "To=\"%" PRIx64 "\"", id);
    const double probes = prom_sum(p->metrics, ROUND_TRIP "time_seconds_count", to);
    const double current_s = prom_sum(p->metrics, ROUND_TRIP "current_seconds", to);
    if (probes < PROBES_MIN) return -1;
    if (current_s > 0) return current_s;
    return prom_sum(p->metrics, ROUND_TRIP "time_seconds_sum", to) / probes;
}

void diagnosis__peer_latency(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    const struct diagnosis_member *q = NULL;
    double slowest_s = -1;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        for (size_t k = 0; (q = diagnosis__next_up(d, &k)) != NULL;) {
            const double s = round_trip_s(p, q->id);
            if (s > slowest_s) slowest_s = s;
            if (s * 1000 * NS_PER_MS <= (double)d->limits->peer_ns) continue;
            diagnosis__find(d, DIAGNOSIS_WARNING, p,
                            "check the network and the load of both; over long distances, raise "
                            "--heartbeat-interval and --election-timeout",
                            "a round trip to %s takes %.1f ms", q->name, s * 1000);
        }
    }
    if (!diagnosis__found_nothing(d)) return;
    if (d->cluster->count == 1 && d->cluster->has_members) {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "a single member has no links");
    } else if (slowest_s < 0) {
        diagnosis__find(
            d, DIAGNOSIS_SKIPPED, NULL,
            "none; this check runs once two members have been up for a few minutes, and "
            "serve /metrics at their endpoints",
            "no member reports a round-trip time yet");
    } else {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "a round trip takes at most %.1f ms",
                        slowest_s * 1000);
    }
}
