/* Dials the other members, and draws the conclusion from their responses. */
#include <stdio.h>

#include "base/backoff.h"
#include "base/err.h"
#include "membership/membership.h"
#include "os/seed.h"
#include "os/thread.h"
#include "preflight/preflight_int.h"

/* A peer also drops a connection when it stops, or while DNS still has our previous address, which
 * Kubernetes caches for 30 s. */
enum { DROPPED_WAIT_MS = 30 * 1000, PAUSE_FIRST_MS = 1000, PAUSE_MAX_MS = 4000 };

/* Silence is given longer when it would refuse the start. */
enum { PATIENCE_S = 5, PATIENCE_BEFORE_REFUSAL_S = 15 };

struct cluster {
    struct preflight_urls own, peers;
    bool needs_peers; /* another member votes */
};

enum own_verdict {
    OWN_SOUND,
    OWN_BEHIND_PROXY, /* another program ends TLS for it */
    OWN_UNKNOWN_CA,
    OWN_FAULTY
};

static void add_urls(struct preflight_urls *urls, const struct member *m)
{
    for (size_t i = 0; i < m->peer_url_count && urls->count < PREFLIGHT_URLS_MAX; i++) {
        char url[NET_PLACE_BYTES_MAX];
        (void)snprintf(url, sizeof url, "%.*s", (int)m->peer_urls[i].len,
                       (const char *)m->peer_urls[i].data);
        if (net_address_parse(&urls->addresses[urls->count], url, NULL) < 0) continue;
        urls->tls_count += urls->addresses[urls->count++].tls;
    }
}

static void find_cluster(const struct preflight_opts *o, struct cluster *out)
{
    for (size_t i = 0; i < membership_count(o->members); i++) {
        const struct member *m = membership_at(o->members, i);
        add_urls(m->id == o->own_id ? &out->own : &out->peers, m);
        if (m->id != o->own_id && !m->is_learner) out->needs_peers = true;
    }
}

/* Members usually have the same CA files, so this one stands in for the others. They need not,
 * though: a member may trust the CAs of the others and not its own. */
static enum own_verdict judge_own(const struct preflight_opts *o, const struct cluster *c,
                                  struct errmsg *why)
{
    struct errmsg second = {""};
    if (o->listening == NULL) {
        if (c->own.count == 0 || c->own.tls_count < c->own.count) return OWN_SOUND;
        if (preflight__probe(o, &c->own, PATIENCE_S, why) >= PREFLIGHT_SILENT)
            return OWN_BEHIND_PROXY;
        errmsg_set(why, "the cluster dials this member with TLS, but no URL of --listen-peer-urls "
                        "has it");
        return OWN_FAULTY;
    }
    int rc = tls_context_verify(o->dialing, o->listening, why);
    if (rc < 0 && rc != E_NOTFOUND) return OWN_FAULTY;
    int second_rc = tls_context_verify(o->listening, o->dialing, &second);
    if (second_rc < 0) {
        rc = second_rc;
        *why = second;
    }
    if (rc == 0) return OWN_SOUND;
    return rc == E_NOTFOUND ? OWN_UNKNOWN_CA : OWN_FAULTY;
}

/* Returns the reason to try again, or NULL. Only a peer can tell whether an unknown CA is a
 * mistake, and without one the member could not serve anyway. */
static const char *reason_to_wait(int outcome, enum own_verdict own, uint64_t waited_ms)
{
    if (outcome == PREFLIGHT_UNREACHABLE && own == OWN_UNKNOWN_CA)
        return "waiting for a peer before the conversion, because the CA file may be wrong";
    if (outcome == PREFLIGHT_DROPPED && waited_ms < DROPPED_WAIT_MS)
        return "waiting for a peer to accept this member before the conversion";
    return NULL;
}

static int probe(const struct preflight_opts *o, const struct cluster *c, enum own_verdict own,
                 struct errmsg *why)
{
    struct backoff pauses;
    const char *logged = NULL;
    unsigned patience_s = own == OWN_FAULTY ? PATIENCE_BEFORE_REFUSAL_S : PATIENCE_S;
    backoff_init(&pauses, PAUSE_FIRST_MS, PAUSE_MAX_MS, os_seed());
    for (uint64_t waited_ms = 0;;) {
        int outcome = preflight__probe(o, &c->peers, patience_s, why);
        /* A proxy that ends TLS does that while its member is stopped. */
        if (outcome == PREFLIGHT_DROPPED && own == OWN_BEHIND_PROXY) return PREFLIGHT_SILENT;
        const char *reason = reason_to_wait(outcome, own, waited_ms);
        if (reason == NULL) return outcome;
        if (reason != logged) LOG(o->log, LOG_WARN, reason, LOGF_STR("error", why->text));
        logged = reason;
        uint64_t pause_ms = backoff_next_ms(&pauses);
        thread_pause(pause_ms * 1000000);
        if (outcome == PREFLIGHT_DROPPED) waited_ms += pause_ms;
    }
}

static int refuse(const char *finding, const struct errmsg *why, struct errmsg *em)
{
    /* The reason is shortened, and not the advice. */
    errmsg_set(em,
               "the store was not converted, because %s: %.640s; correct the peer TLS flags, or "
               "start upstream's etcd again, or convert regardless with `etcd-utl migrate "
               "--to-storage lmdb`",
               finding, why->text);
    return E_CONFIG;
}

static int conclude(const struct preflight_opts *o, const struct cluster *c, struct errmsg *em)
{
    struct errmsg theirs = {""}, own = {""};
    enum own_verdict verdict = judge_own(o, c, &own);
    if (verdict == OWN_UNKNOWN_CA || verdict == OWN_FAULTY) {
        LOG(o->log, LOG_WARN, "peers with this member's TLS settings would refuse it",
            LOGF_STR("error", own.text));
    }
    int outcome = probe(o, c, verdict, &theirs);
    if (outcome < 0) {
        errmsg_set(em, "cannot dial the peers before the conversion: %s", err_text(outcome));
        return outcome;
    }
    if (outcome == PREFLIGHT_DROPPED || outcome == PREFLIGHT_REFUSED)
        return refuse("TLS fails with every peer that can be reached", &theirs, em);
    if (outcome == PREFLIGHT_ACCEPTED) return 0;
    if (verdict == OWN_FAULTY)
        return refuse("no peer can be reached, and this member would refuse itself", &own, em);
    LOG(o->log, LOG_WARN, "no peer can be reached; converting the store without a handshake",
        LOGF_STR("error", theirs.text));
    return 0;
}

int preflight_check(const struct preflight_opts *o, struct errmsg *em)
{
    struct cluster *c = alloc_zero(o->alloc, sizeof *c);
    if (c == NULL) {
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    find_cluster(o, c);
    const int rc = c->needs_peers && c->peers.tls_count > 0 ? conclude(o, c, em) : 0;
    alloc_free(o->alloc, c, sizeof *c);
    return rc;
}
