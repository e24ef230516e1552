/* Client endpoints from SRV records. */
#include "discovery/endpoints.h"

#include <stdio.h>

#include "base/err.h"
#include "discovery/srv.h"

enum { URL_BYTES_MAX = 300 }; /* a scheme, a DNS name and a port */

static int add_endpoints(const struct discovery_records *records, bool tls, struct arena *arena,
                         struct discovery_endpoints *list)
{
    for (size_t i = 0; i < records->count; i++) {
        const struct discovery_record *r = &records->items[i];
        char *url = arena_new(arena, URL_BYTES_MAX);
        if (url == NULL) return E_NOMEM;
        (void)snprintf(url, URL_BYTES_MAX, "%s://%s.:%u", tls ? "https" : "http", r->host, r->port);
        list->items[list->count++] = (struct discovery_endpoint){url, tls, r->priority, r->weight};
    }
    return 0;
}

int discovery_endpoints_lookup(const char *domain, const char *suffix, struct arena *arena,
                               struct discovery_endpoints *out, struct errmsg *em)
{
    const struct discovery_query query = {"etcd-client", suffix, domain};
    struct discovery_records records[DISCOVERY_SCHEMES];
    int rc = discovery_srv_lookup(&query, arena, records, em);
    if (rc < 0) return rc;
    size_t count = records[DISCOVERY_TLS].count + records[DISCOVERY_PLAIN].count;
    struct discovery_endpoints list = {.items = arena_new(arena, count * sizeof *list.items)};
    rc = list.items == NULL ? E_NOMEM : add_endpoints(&records[DISCOVERY_TLS], true, arena, &list);
    if (rc == 0) rc = add_endpoints(&records[DISCOVERY_PLAIN], false, arena, &list);
    if (rc == 0) *out = list;
    if (rc < 0) errmsg_set(em, "%s", err_text(rc));
    return rc;
}
