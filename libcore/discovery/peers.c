/* Initial members from SRV records. Member IDs depend on URLs and not on names, so all members
 * derive the same cluster although each knows only its own name. */
#include "discovery/peers.h"

#include <stdio.h>

#include "base/err.h"
#include "discovery/srv.h"
#include "net/net.h"

enum { ARENA_BYTES_MAX = 4 * 1024 * 1024, NUMBER_BYTES_MAX = 16 };

struct own_url {
    char address[SOCK_TEXT_BYTES_MAX];
    bool tls;
};

struct search {
    const struct discovery_peers_opts *opts;
    struct arena arena;
    struct own_url *own;
    struct buf *cluster;
    unsigned next_number;
    size_t record_count, missing_count; /* of all records, and of those whose host does not exist */
    bool found_self;
};

static int resolve(const char *place, char out[SOCK_TEXT_BYTES_MAX], struct errmsg *em)
{
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count = 0;
    int rc = sock_resolve(place, addrs, &count, em);
    if (rc == 0) sock_addr_text(&addrs[0], out);
    return rc;
}

static int resolve_own(struct search *s, struct errmsg *em)
{
    s->own = arena_zero(&s->arena, (s->opts->own_url_count + 1) * sizeof *s->own);
    int rc = s->own == NULL ? E_NOMEM : 0;
    for (size_t i = 0; i < s->opts->own_url_count && rc == 0; i++) {
        struct net_address address = {.tls = false};
        rc = net_address_parse(&address, s->opts->own_urls[i], em);
        if (rc == 0) rc = resolve(address.place, s->own[i].address, em);
        if (rc < 0) errmsg_prefix(em, "--initial-advertise-peer-urls=%s", s->opts->own_urls[i]);
        s->own[i].tls = address.tls;
    }
    return rc;
}

static const struct own_url *find_own(const struct search *s, const char *address)
{
    for (size_t i = 0; i < s->opts->own_url_count; i++) {
        if (strcmp(s->own[i].address, address) == 0) return &s->own[i];
    }
    return NULL;
}

static const char *next_name(struct search *s, char out[NUMBER_BYTES_MAX])
{
    do {
        (void)snprintf(out, NUMBER_BYTES_MAX, "%u", s->next_number++);
    } while (strcmp(out, s->opts->name) == 0);
    return out;
}

static int skip(const struct search *s, const char *place, const char *why)
{
    LOG(s->opts->log, LOG_WARN, "ignoring an SRV record", LOGF_STR("target", place),
        LOGF_STR("error", why));
    return 0;
}

static int add_record(struct search *s, const struct discovery_record *r, bool tls,
                      struct errmsg *em)
{
    char place[NET_PLACE_BYTES_MAX];
    char address[SOCK_TEXT_BYTES_MAX];
    char number[NUMBER_BYTES_MAX];
    struct errmsg why = {""};
    (void)snprintf(place, sizeof place, "%s:%u", r->host, r->port);
    int rc = resolve(place, address, &why);
    s->record_count++;
    s->missing_count += rc == E_NOTFOUND;
    if (rc == E_NOTFOUND) return skip(s, place, why.text);
    if (rc < 0) {
        /* Leaving the member out would give this one another cluster ID than the rest, for good. */
        errmsg_set(em, "%s; start again when all SRV targets resolve", why.text);
        return rc;
    }
    const struct own_url *own = find_own(s, address);
    if (own != NULL && own->tls != tls)
        return skip(s, place, "its scheme differs from that of --initial-advertise-peer-urls");
    s->found_self |= own != NULL;
    return buf_printf(s->cluster, "%s%s=%s://%s", s->cluster->len > 0 ? "," : "",
                      own != NULL ? s->opts->name : next_name(s, number), tls ? "https" : "http",
                      place);
}

static int add_records(struct search *s, struct errmsg *em)
{
    const struct discovery_query query = {"etcd-server", s->opts->suffix, s->opts->domain};
    struct discovery_records records[DISCOVERY_SCHEMES];
    int rc = discovery_srv_lookup(&query, &s->arena, records, em);
    for (size_t kind = 0; kind < DISCOVERY_SCHEMES; kind++) {
        for (size_t i = 0; i < records[kind].count && rc == 0; i++)
            rc = add_record(s, &records[kind].items[i], kind == DISCOVERY_TLS, em);
    }
    return rc;
}

/* The missing hosts may be a cluster that runs, or that bootstraps without this member. */
static int check_majority(const struct search *s, struct errmsg *em)
{
    if (!s->opts->bootstraps || 2 * s->missing_count < s->record_count) return 0;
    errmsg_set(em,
               "the hosts of %zu of the %zu SRV records do not exist, so this member would "
               "bootstrap a cluster without them; create those hosts, or delete their records",
               s->missing_count, s->record_count);
    return E_CONFIG;
}

int discovery_peers_find(const struct discovery_peers_opts *opts, struct buf *cluster,
                         struct errmsg *em)
{
    struct search s = {.opts = opts, .cluster = cluster};
    arena_init(&s.arena, cluster->alloc, ARENA_BYTES_MAX);
    int rc = resolve_own(&s, em);
    if (rc == 0) rc = add_records(&s, em);
    arena_deinit(&s.arena);
    if (rc < 0) return rc;
    if (s.found_self) return check_majority(&s, em);
    errmsg_set(em,
               "cannot find local etcd member \"%s\" in SRV records; one record must have the "
               "scheme, address and port of --initial-advertise-peer-urls (found: %.*s)",
               opts->name, (int)cluster->len, cluster->len > 0 ? (const char *)cluster->data : "");
    return E_CONFIG;
}
