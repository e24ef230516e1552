/* The checks of doctor on the links between the members. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "../survey/links.h"
#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "exam.h"
#include "net/blocking.h"
#include "os/heap.h"

enum {
    URLS_MAX = 8,         /* of one member that are tried */
    DIAL_MS_MAX = 2000,   /* the peer network often drops this machine's packets */
    LINKS_WAIT_MS = 3000, /* for members that have just started */
    PROBES_MIN = 3,       /* with fewer, a round-trip time is mostly that of the first connection */
    NS_PER_MS = 1000 * 1000
};

#define DEFAULT_PEER_URL "http://localhost:2380"
#define ROUND_TRIP       "etcd_network_peer_round_trip_"

/* --- peer URLs: a connection is opened and closed, without TLS or a request ------------------- */

static bool is_local(const struct net_address *a)
{
    static const char *const LOOPBACK[] = {"localhost:", "127.", "[::1]:"};
    for (size_t i = 0; i < sizeof LOOPBACK / sizeof *LOOPBACK; i++) {
        if (strncmp(a->place, LOOPBACK[i], strlen(LOOPBACK[i])) == 0) return true;
    }
    return a->unix_socket;
}

/* Returns 0, E_CONNREFUSED, or an error that says nothing about the member. */
static int try_url(const struct probe *p, const char *url)
{
    struct net_address address;
    struct net_dial_opts client;
    int rc = net_address_parse(&address, url, NULL);
    if (rc < 0) return rc;
    client_first_endpoint(p->client, &client);
    /* Such an address would lead to this machine, or depends on the member's directory. */
    if (address.unix_socket || (is_local(&address) && !is_local(client.address))) return E_NOTFOUND;
    address.tls = false;
    address.proxy = NET_PROXY_NONE;
    rc = net_visit(&os_heap, &(struct net_visit){.dial.address = &address}, DIAL_MS_MAX);
    /* A member with the default URL often runs in a container that exposes only its client port. */
    return rc == E_CONNREFUSED && strcmp(url, DEFAULT_PEER_URL) == 0 ? E_NOTFOUND : rc;
}

struct tries {
    const Etcdserverpb__Member *members[SURVEY_PROBES_MAX]; /* NULL: it is not tried */
    int rc[SURVEY_PROBES_MAX][URLS_MAX];
};

static size_t url_count(const Etcdserverpb__Member *m)
{
    if (m == NULL) return 0;
    return m->n_peerurls < URLS_MAX ? m->n_peerurls : URLS_MAX;
}

static void try_member(void *arg, struct probe *p, size_t index)
{
    struct tries *t = arg;
    for (size_t k = 0; k < url_count(t->members[index]); k++)
        t->rc[index][k] = try_url(p, t->members[index]->peerurls[k]);
}

static bool accepts_any(const struct tries *t, size_t index)
{
    for (size_t k = 0; k < url_count(t->members[index]); k++) {
        if (t->rc[index][k] == 0) return true;
    }
    return false;
}

/* If a cluster works although every URL refuses, a firewall refuses this machine. */
static bool is_shut_out(const struct exam *x, const struct tries *t)
{
    size_t serving = 0;
    for (size_t i = 0; i < x->s->count; i++) {
        serving += x->s->probes[i]->serves;
        if (accepts_any(t, i)) return false;
    }
    return serving > 1;
}

static void judge_url(struct exam *x, const struct probe *p, const char *url, bool refused)
{
    if (refused) {
        exam_find(x, DOCTOR_WARNING, p,
                  "add the address to its --listen-peer-urls, or correct the URL with `member "
                  "update ID --peer-urls URL`",
                  "nothing listens at its peer URL %s, so other members cannot connect to it", url);
    } else {
        exam_find(x, DOCTOR_SKIPPED, p,
                  "to check that URL, use this command on the machine of a member",
                  "its peer URL %s cannot be tried from here", url);
    }
}

/* What the other members report of a member outweighs the dials from this machine. */
static void judge_member(struct exam *x, const struct tries *t, size_t index)
{
    const struct probe *p = x->s->probes[index];
    struct errmsg why;
    if (links_miss(x->s, p, &why)) {
        exam_find(x, DOCTOR_WARNING, p, LINKS_ADVICE, "%s", why.text);
        return;
    }
    if (links_reach(x->s, p) && !accepts_any(t, index)) return;
    for (size_t k = 0; k < url_count(t->members[index]); k++) {
        const int rc = t->rc[index][k];
        if (rc < 0)
            judge_url(x, p, t->members[index]->peerurls[k],
                      rc == E_CONNREFUSED && !is_shut_out(x, t));
    }
}

/* Covers members that are down or have never started too. */
static void judge_spelling(struct exam *x, const Etcdserverpb__MemberListResponse *list)
{
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *m = list->members[i];
        for (size_t k = 0; k < m->n_peerurls; k++) {
            const struct bytes url = bytes_str(m->peerurls[k]);
            struct errmsg why = {"it begins or ends with white space"};
            if (text_trim(url).len == url.len && url_check(url, &why) == 0) continue;
            exam_find(x, DOCTOR_WARNING, NULL,
                      "correct it with `member update ID --peer-urls URL`, and in the settings",
                      "upstream's members would panic at a peer URL of member %" PRIx64 ": %s",
                      m->id, why.text);
        }
    }
}

void exam_peer_urls(struct exam *x)
{
    struct tries t = {.members = {NULL}};
    const Etcdserverpb__MemberListResponse *list = survey_members(x->s);
    size_t count = 0;
    if (list == NULL) {
        exam_find(x, DOCTOR_SKIPPED, NULL,
                  "resolve the other findings first; this check needs the member list",
                  "the peer URLs are not known");
        return;
    }
    for (size_t i = 0; i < x->s->count; i++) {
        const struct probe *p = x->s->probes[i];
        if (p->status != NULL) t.members[i] = survey_member(x->s, p);
    }
    judge_spelling(x, list);
    survey_each(x->s, try_member, &t);
    links_await(x->s, (int64_t)LINKS_WAIT_MS * NS_PER_MS);
    for (size_t i = 0; i < x->s->count; i++) {
        judge_member(x, &t, i);
        count += url_count(t.members[i]);
    }
    if (exam_found_nothing(x))
        exam_find(x, DOCTOR_OK, NULL, NULL, "%zu of %zu accept connections", count, count);
}

/* --- round trips ------------------------------------------------------------------------------ */

/* Returns the round-trip time from `p` to the member `id` in seconds, or -1 if it is not known.
 * Upstream's members give only the mean since their start. */
static double round_trip_s(const struct probe *p, uint64_t id)
{
    char to[sizeof "To=\"\"" + 16];
    (void)snprintf(to, sizeof to, "To=\"%" PRIx64 "\"", id);
    const double probes = metrics_sum(&p->metrics, ROUND_TRIP "time_seconds_count", to);
    const double current_s = metrics_sum(&p->metrics, ROUND_TRIP "current_seconds", to);
    if (probes < PROBES_MIN) return -1;
    if (current_s > 0) return current_s;
    return metrics_sum(&p->metrics, ROUND_TRIP "time_seconds_sum", to) / probes;
}

void exam_peer_latency(struct exam *x)
{
    const struct probe *p = NULL;
    const struct probe *q = NULL;
    double slowest_s = -1;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        for (size_t k = 0; (q = exam_next_up(x, &k)) != NULL;) {
            const double s = round_trip_s(p, q->id);
            if (s > slowest_s) slowest_s = s;
            if (s * 1000 * NS_PER_MS <= (double)x->d->limits->peer_ns) continue;
            exam_find(x, DOCTOR_WARNING, p,
                      "check the network and the load of both; over long distances, raise "
                      "--heartbeat-interval and --election-timeout",
                      "a round trip to %s takes %.1f ms", q->name, s * 1000);
        }
    }
    if (!exam_found_nothing(x)) return;
    if (x->s->count == 1 && x->s->has_members) {
        exam_find(x, DOCTOR_OK, NULL, NULL, "a single member has no links");
    } else if (slowest_s < 0) {
        exam_find(x, DOCTOR_SKIPPED, NULL,
                  "none; this check runs once two members have been up for a few minutes, and "
                  "serve /metrics at their endpoints",
                  "no member reports a round-trip time yet");
    } else {
        exam_find(x, DOCTOR_OK, NULL, NULL, "a round trip takes at most %.1f ms", slowest_s * 1000);
    }
}
