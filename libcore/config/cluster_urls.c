/* Checks that a member advertises the peer URLs that --initial-cluster gives it. */
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "config/cluster.h"
#include "os/clock.h"
#include "os/seed.h"
#include "os/sock.h"
#include "os/thread.h"

enum { RESOLVED_BYTES_MAX = 512, WAIT_S = 30, PAUSE_MS_MIN = 250, PAUSE_MS_MAX = 1000 };

static bool is_listed(struct bytes url, const struct bytes *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (url_same(url, list[i])) return true;
    }
    return false;
}

static bool has_name(const struct url *u)
{
    char host[RESOLVED_BYTES_MAX];
    (void)snprintf(host, sizeof host, "%.*s", (int)u->authority.len, u->authority.data);
    return !u->unix_socket && sock_needs_lookup(host);
}

static uint64_t port_of(const struct url *u)
{
    uint64_t port = 0;
    (void)text_parse_uint(u->port, 10, &port, NULL);
    return port;
}

/* Returns whether only a lookup can tell the two URLs apart. */
static bool differ_by_name(struct bytes one, struct bytes other)
{
    struct url a, b;
    if (url_parse(&a, one, NULL) < 0 || url_parse(&b, other, NULL) < 0) return false;
    return bytes_eq(a.scheme, b.scheme) && port_of(&a) == port_of(&b) &&
           (has_name(&a) || has_name(&b));
}

struct comparison {
    bool looks_up;
    bool assumed;          /* without lookups: that two names have the same address */
    struct errmsg failure; /* of a name that may resolve later */
};

/* Writes the URL with its host looked up, as far as that is allowed and succeeds. */
static void resolve(struct comparison *c, struct bytes text, char out[RESOLVED_BYTES_MAX])
{
    struct url u;
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    char host[RESOLVED_BYTES_MAX], shown[SOCK_TEXT_BYTES_MAX];
    size_t count = 0;
    (void)snprintf(out, RESOLVED_BYTES_MAX, "%.*s", (int)text.len, (const char *)text.data);
    if (url_parse(&u, text, NULL) < 0 || u.unix_socket || (!c->looks_up && has_name(&u))) return;
    (void)snprintf(host, sizeof host, "%.*s", (int)u.authority.len, (const char *)u.authority.data);
    struct errmsg why;
    int rc = sock_resolve(host, addrs, &count, &why);
    if (rc == E_NOTFOUND || rc == E_AGAIN)
        errmsg_set(&c->failure, "failed to resolve %s (%s)", out, why.text);
    if (rc < 0) return;
    size_t pick = 0; /* Go prefers IPv4 */
    while (pick < count && addrs[pick].storage.ss_family != AF_INET)
        pick++;
    sock_addr_text(&addrs[pick < count ? pick : 0], shown);
    (void)snprintf(out, RESOLVED_BYTES_MAX, "%.*s://%s", (int)u.scheme.len,
                   (const char *)u.scheme.data, shown);
}

/* Returns whether `url` is among `list`, as it stands or by its address. */
static bool among(struct comparison *c, struct bytes url, const struct bytes *list, size_t count)
{
    char mine[RESOLVED_BYTES_MAX], other[RESOLVED_BYTES_MAX];
    if (is_listed(url, list, count)) return true;
    resolve(c, url, mine);
    for (size_t i = 0; i < count; i++) {
        resolve(c, list[i], other);
        if (strcmp(mine, other) == 0) return true;
        if (c->looks_up || !differ_by_name(url, list[i])) continue;
        c->assumed = true;
        return true;
    }
    return false;
}

static void join(const struct bytes *urls, size_t count, char *out, size_t cap)
{
    size_t at = 0;
    out[0] = '\0';
    for (size_t i = 0; i < count && at < cap; i++) {
        int n = snprintf(out + at, cap - at, "%s%.*s", i == 0 ? "" : ",", (int)urls[i].len,
                         (const char *)urls[i].data);
        at += n > 0 ? (size_t)n : 0;
    }
}

static int unresolved(const struct errmsg *failure, struct errmsg *em)
{
    errmsg_set(em, "%s", failure->text);
    return E_AGAIN;
}

static int compare(struct comparison *c, const struct member *m, const struct bytes *urls,
                   size_t count, struct errmsg *em)
{
    char all[RESOLVED_BYTES_MAX], mine[RESOLVED_BYTES_MAX], theirs[RESOLVED_BYTES_MAX];
    join(urls, count, all, sizeof all);
    for (size_t i = 0; i < m->peer_url_count; i++) {
        if (among(c, m->peer_urls[i], urls, count)) continue;
        if (c->failure.text[0] != '\0') return unresolved(&c->failure, em);
        resolve(c, m->peer_urls[i], theirs);
        resolve(c, count > 0 ? urls[0] : BYTES_EMPTY, mine);
        errmsg_set(em,
                   "--initial-cluster has %.*s=%.*s but missing from "
                   "--initial-advertise-peer-urls=%s (resolved urls: \"%s\" != \"%s\")",
                   (int)m->name.len, (const char *)m->name.data, (int)m->peer_urls[i].len,
                   (const char *)m->peer_urls[i].data, all, mine, theirs);
        return E_CONFIG;
    }
    for (size_t i = 0; i < count; i++) {
        if (among(c, urls[i], m->peer_urls, m->peer_url_count)) continue;
        if (c->failure.text[0] != '\0') return unresolved(&c->failure, em);
        resolve(c, urls[i], mine);
        resolve(c, m->peer_urls[0], theirs);
        join(m->peer_urls, m->peer_url_count, all, sizeof all);
        errmsg_set(em,
                   "--initial-advertise-peer-urls has %.*s but missing from "
                   "--initial-cluster=%.*s=%s (resolved urls: \"%s\" != \"%s\")",
                   (int)urls[i].len, (const char *)urls[i].data, (int)m->name.len,
                   (const char *)m->name.data, all, mine, theirs);
        return E_CONFIG;
    }
    return 0;
}

int config_cluster_check_urls(const struct member *m, const struct bytes *urls, size_t count,
                              struct errmsg *em)
{
    return compare(&(struct comparison){.looks_up = true}, m, urls, count, em);
}

int config_cluster_check_urls_offline(const struct member *m, const struct bytes *urls,
                                      size_t count, struct errmsg *em)
{
    struct comparison c = {.looks_up = false};
    const int rc = compare(&c, m, urls, count, em);
    return rc == 0 && c.assumed ? E_AGAIN : rc;
}

bool config_name_wait(struct config_name_wait *w, struct errmsg *em)
{
    uint64_t now_ns = os_clock.mono_ns(os_clock.arg);
    if (w->end_ns == 0) {
        w->end_ns = now_ns + WAIT_S * UINT64_C(1000000000);
        backoff_init(&w->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    }
    if (now_ns >= w->end_ns) {
        errmsg_advise(em, E_AGAIN,
                      "check the name in --initial-cluster or --initial-advertise-peer-urls, and "
                      "its DNS record");
        return false;
    }
    uint64_t pause_ns = backoff_next_ms(&w->pauses) * 1000000;
    LOG(w->log, LOG_WARN, "failed to resolve URL Host",
        LOGF_DURATION("retry-interval", (int64_t)pause_ns), LOGF_STR("error", em->text));
    thread_pause(pause_ns);
    return true;
}

int config_cluster_await_urls(const struct member *m, const struct bytes *urls, size_t count,
                              const struct log *log, struct errmsg *em)
{
    struct config_name_wait wait = {.log = log};
    struct errmsg why = {""};
    int rc = config_cluster_check_urls(m, urls, count, &why);
    while (rc == E_AGAIN && config_name_wait(&wait, &why))
        rc = config_cluster_check_urls(m, urls, count, &why);
    if (rc < 0) errmsg_set(em, "%s", why.text);
    return rc;
}
