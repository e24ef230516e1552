/* Checks that a member advertises the peer URLs that --initial-cluster gives it. */
#include <stdio.h>

#include "base/err.h"
#include "base/url.h"
#include "config/cluster.h"
#include "os/sock.h"

enum { RESOLVED_BYTES_MAX = 512 };

/* The URL with its host looked up, as far as that goes. */
static void resolve(struct bytes text, char out[RESOLVED_BYTES_MAX])
{
    struct url u;
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    char host[RESOLVED_BYTES_MAX], shown[SOCK_TEXT_BYTES_MAX];
    size_t count = 0;
    (void)snprintf(out, RESOLVED_BYTES_MAX, "%.*s", (int)text.len, (const char *)text.data);
    if (url_parse(&u, text, NULL) < 0 || u.unix_socket) return;
    (void)snprintf(host, sizeof host, "%.*s", (int)u.authority.len, (const char *)u.authority.data);
    if (sock_resolve(host, addrs, &count, NULL) < 0 || count == 0) return;
    size_t pick = 0; /* Go prefers IPv4 */
    while (pick < count && addrs[pick].storage.ss_family != AF_INET)
        pick++;
    sock_addr_text(&addrs[pick < count ? pick : 0], shown);
    (void)snprintf(out, RESOLVED_BYTES_MAX, "%.*s://%s", (int)u.scheme.len,
                   (const char *)u.scheme.data, shown);
}

/* Whether `url` is among `list`, as it stands or by its address. */
static bool among(struct bytes url, const struct bytes *list, size_t count)
{
    char mine[RESOLVED_BYTES_MAX], other[RESOLVED_BYTES_MAX];
    for (size_t i = 0; i < count; i++) {
        if (bytes_eq(url, list[i])) return true;
    }
    resolve(url, mine);
    for (size_t i = 0; i < count; i++) {
        resolve(list[i], other);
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

int config_cluster_check_urls(const struct member *m, const struct bytes *urls, size_t count,
                              struct errmsg *em)
{
    char all[RESOLVED_BYTES_MAX], mine[RESOLVED_BYTES_MAX], theirs[RESOLVED_BYTES_MAX];
    join(urls, count, all, sizeof all);
    for (size_t i = 0; i < m->peer_url_count; i++) {
        if (among(m->peer_urls[i], urls, count)) continue;
        resolve(m->peer_urls[i], theirs);
        resolve(count > 0 ? urls[0] : BYTES_EMPTY, mine);
        errmsg_set(em,
                   "--initial-cluster has %.*s=%.*s but missing from "
                   "--initial-advertise-peer-urls=%s (resolved urls: \"%s\" != \"%s\")",
                   (int)m->name.len, (const char *)m->name.data, (int)m->peer_urls[i].len,
                   (const char *)m->peer_urls[i].data, all, mine, theirs);
        return E_CONFIG;
    }
    for (size_t i = 0; i < count; i++) {
        if (among(urls[i], m->peer_urls, m->peer_url_count)) continue;
        resolve(urls[i], mine);
        resolve(m->peer_urls[0], theirs);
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
