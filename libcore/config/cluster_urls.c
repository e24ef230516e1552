/* Checks that a member advertises the peer URLs that --initial-cluster gives it. */
#include <stdio.h>

#include "base/err.h"
#include "base/url.h"
#include "config/cluster.h"
#include "os/clock.h"
#include "os/seed.h"
#include "os/sock.h"
#include "os/thread.h"

enum { RESOLVED_BYTES_MAX = 512, WAIT_S = 30, PAUSE_MS_MIN = 250, PAUSE_MS_MAX = 1000 };

/* The URL with its host looked up, as far as that goes. `failure` gets the reason if the name
 * may resolve later. */
static void resolve(struct bytes text, char out[RESOLVED_BYTES_MAX], struct errmsg *failure)
{
    struct url u;
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    char host[RESOLVED_BYTES_MAX], shown[SOCK_TEXT_BYTES_MAX];
    size_t count = 0;
    (void)snprintf(out, RESOLVED_BYTES_MAX, "%.*s", (int)text.len, (const char *)text.data);
    if (url_parse(&u, text, NULL) < 0 || u.unix_socket) return;
    (void)snprintf(host, sizeof host, "%.*s", (int)u.authority.len, (const char *)u.authority.data);
    struct errmsg why;
    int rc = sock_resolve(host, addrs, &count, &why);
    if (rc == E_NOTFOUND || rc == E_AGAIN)
        errmsg_set(failure, "failed to resolve %s (%s)", out, why.text);
    if (rc < 0) return;
    size_t pick = 0; /* Go prefers IPv4 */
    while (pick < count && addrs[pick].storage.ss_family != AF_INET)
        pick++;
    sock_addr_text(&addrs[pick < count ? pick : 0], shown);
    (void)snprintf(out, RESOLVED_BYTES_MAX, "%.*s://%s", (int)u.scheme.len,
                   (const char *)u.scheme.data, shown);
}

static bool is_listed(struct bytes url, const struct bytes *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (url_same(url, list[i])) return true;
    }
    return false;
}

static bool all_listed(const struct bytes *urls, size_t count, const struct bytes *list,
                       size_t list_count)
{
    for (size_t i = 0; i < count; i++) {
        if (!is_listed(urls[i], list, list_count)) return false;
    }
    return true;
}

static bool has_name(const struct bytes *urls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct url u;
        char host[RESOLVED_BYTES_MAX];
        if (url_parse(&u, urls[i], NULL) < 0 || u.unix_socket) continue;
        (void)snprintf(host, sizeof host, "%.*s", (int)u.authority.len, u.authority.data);
        if (sock_needs_lookup(host)) return true;
    }
    return false;
}

bool config_cluster_urls_need_lookup(const struct member *m, const struct bytes *urls, size_t count)
{
    const bool same = all_listed(urls, count, m->peer_urls, m->peer_url_count) &&
                      all_listed(m->peer_urls, m->peer_url_count, urls, count);
    return !same && (has_name(urls, count) || has_name(m->peer_urls, m->peer_url_count));
}

/* Whether `url` is among `list`, as it stands or by its address. `failure` as for resolve(). */
static bool among(struct bytes url, const struct bytes *list, size_t count, struct errmsg *failure)
{
    char mine[RESOLVED_BYTES_MAX], other[RESOLVED_BYTES_MAX];
    if (is_listed(url, list, count)) return true;
    resolve(url, mine, failure);
    for (size_t i = 0; i < count; i++) {
        resolve(list[i], other, failure);
        if (strcmp(mine, other) == 0) return true;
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

int config_cluster_check_urls(const struct member *m, const struct bytes *urls, size_t count,
                              struct errmsg *em)
{
    char all[RESOLVED_BYTES_MAX], mine[RESOLVED_BYTES_MAX], theirs[RESOLVED_BYTES_MAX];
    struct errmsg failure = {""};
    join(urls, count, all, sizeof all);
    for (size_t i = 0; i < m->peer_url_count; i++) {
        if (among(m->peer_urls[i], urls, count, &failure)) continue;
        if (failure.text[0] != '\0') return unresolved(&failure, em);
        resolve(m->peer_urls[i], theirs, NULL);
        resolve(count > 0 ? urls[0] : BYTES_EMPTY, mine, NULL);
        errmsg_set(em,
                   "--initial-cluster has %.*s=%.*s but missing from "
                   "--initial-advertise-peer-urls=%s (resolved urls: \"%s\" != \"%s\")",
                   (int)m->name.len, (const char *)m->name.data, (int)m->peer_urls[i].len,
                   (const char *)m->peer_urls[i].data, all, mine, theirs);
        return E_CONFIG;
    }
    for (size_t i = 0; i < count; i++) {
        if (among(urls[i], m->peer_urls, m->peer_url_count, &failure)) continue;
        if (failure.text[0] != '\0') return unresolved(&failure, em);
        resolve(urls[i], mine, NULL);
        resolve(m->peer_urls[0], theirs, NULL);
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
