/* The links between members, from their metrics; see links.h. */
#include "links.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

enum { POLL_NS = 100 * 1000 * 1000 };

enum link { LINK_UNKNOWN, LINK_UP, LINK_DOWN };

struct label {
    char text[sizeof "server_id=\"\"" + 16];
};

static struct label label_of(const char *name, const struct probe *p)
{
    struct label l;
    (void)snprintf(l.text, sizeof l.text, "%s=\"%" PRIx64 "\"", name, p->id);
    return l;
}

/* Members of different lineages refuse each other on purpose. */
static bool takes_part(const struct probe *p)
{
    return p->status != NULL && !status_is_brief(p->status) && !probe_is_closed(p) &&
           p->status->otherhistories == 0;
}

/* A member answers no client until it has first heard from a leader, which may be unable to reach
 * it. Only the connections that it has opened to its peers show that it runs. */
static bool waits_to_serve(const struct survey *s, const struct probe *p)
{
    const Etcdserverpb__Member *m = survey_member(s, p);
    if (p->status != NULL || m == NULL || m->n_clienturls > 0) return false;
    for (size_t i = 0; i < s->count; i++) {
        const struct metrics *peer = &s->probes[i]->metrics;
        if (metrics_sum(peer, "etcd_network_peer_inbound", label_of("From", p).text) > 0)
            return true;
    }
    return false;
}

/* Upstream reports only whether a peer is active, which it also is while only the peer's own dials
 * succeed. */
static enum link link_of(const struct probe *from, const struct probe *to)
{
    const struct metrics *m = &from->metrics;
    const struct label peer = label_of("To", to);
    struct metrics_sample sample;
    size_t at = 0;
    if (from->id == to->id || !takes_part(from) ||
        metrics_sum(m, "etcd_server_id", label_of("server_id", from).text) == 0)
        return LINK_UNKNOWN;
    while (metrics_next(m, "etcd_network_peer_reachable", &at, &sample)) {
        if (bytes_eq(sample.labels, bytes_str(peer.text)))
            return sample.value > 0 ? LINK_UP : LINK_DOWN;
    }
    const struct label remote = label_of("Remote", to);
    return metrics_sum(m, "etcd_network_active_peers", remote.text) > 0 ? LINK_UNKNOWN : LINK_DOWN;
}

static bool has_link(const struct survey *s, const struct probe *to, enum link state)
{
    if (!takes_part(to) && !waits_to_serve(s, to)) return false;
    for (size_t i = 0; i < s->count; i++) {
        if (link_of(s->probes[i], to) == state) return true;
    }
    return false;
}

static bool any_is_down(const struct survey *s)
{
    for (size_t i = 0; i < s->count; i++) {
        if (has_link(s, s->probes[i], LINK_DOWN)) return true;
    }
    return false;
}

static void fetch(void *arg, struct probe *p, size_t index)
{
    probe_fetch_metrics(p);
}

void links_await(struct survey *s, int64_t wait_ns)
{
    const uint64_t began_ns = ctl_now_ns();
    while (any_is_down(s) && (int64_t)(ctl_now_ns() - began_ns) < wait_ns) {
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        survey_each(s, fetch, NULL);
    }
}

static void append(struct errmsg *list, const char *separator, const char *item)
{
    const struct errmsg before = *list;
    errmsg_set(list, "%s%s%s", before.text, before.text[0] != '\0' ? separator : "", item);
}

bool links_miss(const struct survey *s, const struct probe *p, struct errmsg *why)
{
    const Etcdserverpb__Member *m = survey_member(s, p);
    struct errmsg names = {""};
    struct errmsg urls = {""};
    if (m == NULL || !has_link(s, p, LINK_DOWN)) return false;
    for (size_t i = 0; i < s->count; i++) {
        if (link_of(s->probes[i], p) == LINK_DOWN) append(&names, ", ", s->probes[i]->name);
    }
    for (size_t i = 0; i < m->n_peerurls; i++)
        append(&urls, ",", m->peerurls[i]);
    errmsg_set(why, "%s cannot reach it at its peer URL %s", names.text, urls.text);
    return true;
}

bool links_reach(const struct survey *s, const struct probe *p)
{
    return has_link(s, p, LINK_UP);
}
