/* The links between members, from their metrics; see links.h. */
#include "diagnosis/links.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/prom_read.h"

enum link { LINK_UNKNOWN, LINK_UP, LINK_DOWN };

struct label {
    char text[sizeof "server_id=\"\"" + 16];
};

static struct label label_of(const char *name, const struct diagnosis_member *p)
{
    struct label l;
    (void)snprintf(l.text, sizeof l.text, "%s=\"%" PRIx64 "\"", name, p->id);
    return l;
}

/* Members of different lineages refuse each other on purpose. */
static bool takes_part(const struct diagnosis_member *p)
{
    return p->status != NULL && !p->proxy && !diagnosis_is_brief(p->status) &&
           !diagnosis_is_closed(p) && p->status->otherhistories == 0;
}

/* A member answers no client until it has first heard from a leader, which may be unable to reach
 * it. Only the connections that it has opened to its peers show that it runs. */
static bool waits_to_serve(const struct diagnosis_cluster *c, const struct diagnosis_member *p)
{
    const Etcdserverpb__Member *m = diagnosis_listed(diagnosis_member_list(c), p->id);
    if (p->status != NULL || m == NULL || m->n_clienturls > 0) return false;
    for (size_t i = 0; i < c->count; i++) {
        const struct bytes peer = c->members[i]->metrics;
        if (prom_sum(peer, "etcd_network_peer_inbound", label_of("From", p).text) > 0) return true;
    }
    return false;
}

/* Upstream reports only whether a peer is active, which it also is while only the peer's own dials
 * succeed. */
static enum link link_of(const struct diagnosis_member *from, const struct diagnosis_member *to)
{
    const struct bytes m = from->metrics;
    const struct label peer = label_of("To", to);
    struct prom_sample sample;
    size_t at = 0;
    if (from->id == to->id || !takes_part(from) ||
        prom_sum(m, "etcd_server_id", label_of("server_id", from).text) == 0)
        return LINK_UNKNOWN;
    while (prom_next(m, "etcd_network_peer_reachable", &at, &sample)) {
        if (bytes_eq(sample.labels, bytes_str(peer.text)))
            return sample.value > 0 ? LINK_UP : LINK_DOWN;
    }
    const struct label remote = label_of("Remote", to);
    return prom_sum(m, "etcd_network_active_peers", remote.text) > 0 ? LINK_UNKNOWN : LINK_DOWN;
}

static bool has_link(const struct diagnosis_cluster *c, const struct diagnosis_member *to,
                     enum link state)
{
    if (!takes_part(to) && !waits_to_serve(c, to)) return false;
    for (size_t i = 0; i < c->count; i++) {
        if (link_of(c->members[i], to) == state) return true;
    }
    return false;
}

bool diagnosis_links_down(const struct diagnosis_cluster *c)
{
    for (size_t i = 0; i < c->count; i++) {
        if (has_link(c, c->members[i], LINK_DOWN)) return true;
    }
    return false;
}

static void append(struct errmsg *list, const char *separator, const char *item)
{
    const struct errmsg before = *list;
    errmsg_set(list, "%s%s%s", before.text, before.text[0] != '\0' ? separator : "", item);
}

bool diagnosis_links_miss(const struct diagnosis_cluster *c, const struct diagnosis_member *p,
                          struct errmsg *why)
{
    const Etcdserverpb__Member *m = diagnosis_listed(diagnosis_member_list(c), p->id);
    struct errmsg names = {""};
    struct errmsg urls = {""};
    if (m == NULL || !has_link(c, p, LINK_DOWN)) return false;
    for (size_t i = 0; i < c->count; i++) {
        if (link_of(c->members[i], p) == LINK_DOWN) append(&names, ", ", c->members[i]->name);
    }
    for (size_t i = 0; i < m->n_peerurls; i++)
        append(&urls, ",", m->peerurls[i]);
    errmsg_set(why, "%s cannot reach it at its peer URL %s", names.text, urls.text);
    return true;
}

bool diagnosis_links_reach(const struct diagnosis_cluster *c, const struct diagnosis_member *p)
{
    return has_link(c, p, LINK_UP);
}
