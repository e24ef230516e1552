/* Client endpoints from SRV records. */
#include "discovery/endpoints.h"

#include <stdio.h>

#include "base/err.h"
#include "discovery/srv.h"

enum { URL_BYTES_MAX = 300 }; /* a scheme, a DNS name and a port */

static int add_endpoints(const struct discovery_query *q, struct arena *arena,
                         struct discovery_endpoints *list, struct errmsg *em)
{
    struct discovery_records records;
    int rc = discovery_srv_lookup(q, arena, &records, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < records.count; i++) {
        const struct discovery_record *r = &records.items[i];
        char *url = arena_new(arena, URL_BYTES_MAX);
        if (url == NULL) return E_NOMEM;
        (void)snprintf(url, URL_BYTES_MAX, "%s://%s.:%u", q->tls ? "https" : "http", r->host,
                       r->port);
        list->items[list->count++] =
            (struct discovery_endpoint){url, q->tls, r->priority, r->weight};
    }
    return 0;
}

int discovery_endpoints_lookup(const char *domain, const char *suffix, struct arena *arena,
                               struct discovery_endpoints *out, struct errmsg *em)
{
    const struct discovery_query secure = {"etcd-client", true, suffix, domain};
    const struct discovery_query plain = {"etcd-client", false, suffix, domain};
    struct errmsg secure_em = {""};
    struct errmsg plain_em = {""};
    struct discovery_endpoints list = {
        .items = arena_new(arena, 2 * sizeof *list.items * DISCOVERY_RECORDS_MAX)};
    int rc = list.items == NULL ? E_NOMEM : add_endpoints(&secure, arena, &list, &secure_em);
    if (rc != E_NOMEM) rc = add_endpoints(&plain, arena, &list, &plain_em);
    if (rc == E_NOMEM) {
        errmsg_set(em, "%s", err_text(rc));
        return rc;
    }
    if (list.count == 0) {
        errmsg_set(em, "dns lookup errors: %s and %s; check --discovery-srv and its SRV records",
                   secure_em.text, plain_em.text);
        return rc;
    }
    *out = list;
    return 0;
}
