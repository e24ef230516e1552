/* SRV lookups. They happen once, while a program starts, so each has a channel of its own and
 * waits in poll(). */
#include "discovery/srv.h"

#define CARES_NO_DEPRECATED /* the replacements are missing in c-ares 1.18 */
#include <ares.h>
#include <arpa/nameser.h>
#include <poll.h>
#include <resolv.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"

enum {
    FIRST_TRY_MS = 3000, /* c-ares doubles it for the second try */
    TRIES = 2,
    NAME_BYTES_MAX = 254,
    RESPONSE_BYTES_MAX = 65535
};

/* --- responses -------------------------------------------------------------------------------- */

/* Targets become parts of URLs and of member lists, so they must not hold separators. */
static bool is_host_name(const char *host)
{
    static const char ALLOWED[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    size_t len = strlen(host);
    return len > 0 && len < NAME_BYTES_MAX && host[0] != '.' && strspn(host, ALLOWED) == len;
}

static int by_preference(const void *left, const void *right)
{
    const struct discovery_record *a = left;
    const struct discovery_record *b = right;
    if (a->priority != b->priority) return a->priority - b->priority;
    if (a->weight != b->weight) return b->weight - a->weight;
    int order = strcmp(a->host, b->host);
    return order != 0 ? order : a->port - b->port;
}

static int copy_records(const struct ares_srv_reply *reply, struct arena *arena,
                        struct discovery_records *out)
{
    struct discovery_record *items = arena_new(arena, DISCOVERY_RECORDS_MAX * sizeof *items);
    size_t count = 0;
    if (items == NULL) return E_NOMEM;
    for (; reply != NULL; reply = reply->next) {
        if (!is_host_name(reply->host)) continue;
        if (count == DISCOVERY_RECORDS_MAX) return E_TOOBIG;
        const char *host = (const char *)arena_copy(arena, bytes_str(reply->host)).data;
        if (host == NULL) return E_NOMEM;
        items[count++] =
            (struct discovery_record){host, reply->port, reply->priority, reply->weight};
    }
    if (count == 0) return E_NOTFOUND;
    qsort(items, count, sizeof *items, by_preference);
    *out = (struct discovery_records){items, count};
    return 0;
}

static int error_of(int status)
{
    switch (status) {
    case ARES_SUCCESS: return 0;
    case ARES_ENODATA:
    case ARES_ENOTFOUND: return E_NOTFOUND;
    case ARES_ENOMEM: return E_NOMEM;
    case ARES_EBADNAME: return E_INVAL;
    case ARES_EBADRESP: return E_PROTO;
    default: return E_AGAIN;
    }
}

int discovery_srv_parse(struct bytes response, struct arena *arena, struct discovery_records *out)
{
    struct ares_srv_reply *reply = NULL;
    if (response.len == 0 || response.len > RESPONSE_BYTES_MAX) return E_PROTO;
    int rc = error_of(ares_parse_srv_reply(response.data, (int)response.len, &reply));
    if (rc == E_INVAL || rc == E_AGAIN) rc = E_PROTO;
    if (rc == 0) rc = copy_records(reply, arena, out);
    ares_free_data(reply);
    return rc;
}

/* --- queries ---------------------------------------------------------------------------------- */

struct lookup {
    struct arena *arena;
    struct discovery_records *out;
    bool done;
    int status; /* of c-ares */
    int rc;
};

static void on_response(void *arg, int status, int timeouts, unsigned char *response, int len)
{
    struct lookup *l = arg;
    l->done = true;
    l->status = status;
    l->rc = error_of(status);
    if (l->rc == 0) l->rc = discovery_srv_parse(bytes_of(response, (size_t)len), l->arena, l->out);
}

/* Waits for the channel's sockets or its next timeout, and lets it proceed. */
static void process_once(ares_channel channel)
{
    ares_socket_t sockets[ARES_GETSOCK_MAXNUM];
    struct pollfd fds[ARES_GETSOCK_MAXNUM];
    struct timeval longest = {.tv_sec = 1};
    struct timeval shortest;
    unsigned wanted = (unsigned)ares_getsock(channel, sockets, ARES_GETSOCK_MAXNUM);
    for (unsigned i = 0; i < ARES_GETSOCK_MAXNUM; i++) {
        int events = ((wanted >> i & 1U) != 0 ? POLLIN : 0) |
                     ((wanted >> (i + ARES_GETSOCK_MAXNUM) & 1U) != 0 ? POLLOUT : 0);
        fds[i] = (struct pollfd){.fd = events != 0 ? sockets[i] : -1, .events = (short)events};
    }
    const struct timeval *wait = ares_timeout(channel, &longest, &shortest);
    (void)poll(fds, ARES_GETSOCK_MAXNUM, (int)(wait->tv_sec * 1000 + wait->tv_usec / 1000 + 1));
    for (unsigned i = 0; i < ARES_GETSOCK_MAXNUM; i++) {
        if (fds[i].revents == 0) continue;
        ares_process_fd(channel, (fds[i].revents & ~POLLOUT) != 0 ? fds[i].fd : ARES_SOCKET_BAD,
                        (fds[i].revents & POLLOUT) != 0 ? fds[i].fd : ARES_SOCKET_BAD);
    }
    ares_process_fd(channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
}

static void await_result(ares_channel channel, const struct lookup *l)
{
    while (!l->done)
        process_once(channel);
}

/* c-ares ends a search at the first domain whose name server fails. Go's resolver goes on, so this
 * tries each candidate by itself: `name` in every search domain, and as it is. `l` keeps its
 * failure unless a candidate has records. */
static void search_past_failures(ares_channel channel, const char *name, struct lookup *l)
{
    struct __res_state conf = {0};
    char candidate[2 * (NAME_BYTES_MAX + 1)];
    size_t count = 0;
    size_t dots = 0;
    if (name[strlen(name) - 1] == '.' || res_ninit(&conf) < 0) return;
    while (conf.dnsrch[count] != NULL)
        count++;
    for (const char *at = name; *at != '\0'; at++)
        dots += *at == '.';
    /* With enough dots the name as it is came first, so it is what has failed or does not exist. */
    const size_t end = dots >= conf.ndots ? count : count + 1;
    for (size_t i = 0; i < end && l->rc == E_AGAIN; i++) {
        struct lookup next = {.arena = l->arena, .out = l->out};
        (void)snprintf(candidate, sizeof candidate, "%s.%s", name, i < count ? conf.dnsrch[i] : "");
        ares_query(channel, candidate, ns_c_in, ns_t_srv, on_response, &next);
        await_result(channel, &next);
        if (next.rc != E_AGAIN && next.rc != E_NOTFOUND && next.rc != E_INVAL) *l = next;
    }
    res_nclose(&conf);
}

static void search(const char *name, struct lookup *l)
{
    struct ares_options options = {.timeout = FIRST_TRY_MS, .tries = TRIES};
    ares_channel channel = NULL;
    l->status = ares_init_options(&channel, &options, ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES);
    l->rc = error_of(l->status);
    if (l->rc < 0) return;
    ares_search(channel, name, ns_c_in, ns_t_srv, on_response, l);
    await_result(channel, l);
    if (l->rc == E_AGAIN) search_past_failures(channel, name, l);
    ares_destroy(channel);
}

static const char *cause_of(const struct lookup *l)
{
    if (l->rc == E_NOTFOUND) return "no such host";
    if (l->rc == E_INVAL) return "not a valid DNS name";
    if (l->rc == E_TOOBIG) return "too many SRV records";
    return l->status != ARES_SUCCESS ? ares_strerror(l->status) : err_text(l->rc);
}

static int lookup_one(const struct discovery_query *q, const char *variant, struct arena *arena,
                      struct discovery_records *out, struct errmsg *em)
{
    char name[NAME_BYTES_MAX + 1];
    struct lookup l = {.arena = arena, .out = out};
    *out = (struct discovery_records){NULL, 0};
    int len = snprintf(name, sizeof name, "_%s%s%s%s._tcp.%s", q->service, variant,
                       q->suffix[0] != '\0' ? "-" : "", q->suffix, q->domain);
    if (len < 0 || (size_t)len >= sizeof name || !is_host_name(name)) {
        l.rc = E_INVAL;
    } else {
        search(name, &l);
    }
    if (l.rc < 0) errmsg_set(em, "lookup %s: %s", name, cause_of(&l));
    return l.rc;
}

int discovery_srv_lookup(const struct discovery_query *q, struct arena *arena,
                         struct discovery_records out[DISCOVERY_SCHEMES], struct errmsg *em)
{
    struct errmsg tls_em = {""};
    struct errmsg plain_em = {""};
    int tls_rc = lookup_one(q, "-ssl", arena, &out[DISCOVERY_TLS], &tls_em);
    int plain_rc = lookup_one(q, "", arena, &out[DISCOVERY_PLAIN], &plain_em);
    if (tls_rc == E_NOMEM || plain_rc == E_NOMEM) {
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    if (tls_rc == 0 || plain_rc == 0) return 0;
    errmsg_set(em, "dns lookup errors: %s and %s; check --discovery-srv and its SRV records",
               tls_em.text, plain_em.text);
    return plain_rc;
}
