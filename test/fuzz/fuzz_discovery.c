/* What discovery and the gateway read: the input is taken as a DNS response, as the size and
 * the registrations in a discovery cluster, and as an endpoint.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdio.h>

#include "base/assert.h"
#include "discovery/registry.h"
#include "discovery/srv.h"
#include "os/heap.h"
#include "relay/relay.h"

enum { MEMORY_BYTES_MAX = 16 * 1024 * 1024, CLUSTER_SIZE = 3 };

static void check_record(const struct discovery_record *r)
{
    struct net_address address;
    char url[NET_PLACE_BYTES_MAX];
#ifdef PLANT_OVERFLOW
    char host[8]; /* The bug: a host name is taken to be short. */
    memcpy(host, r->host, strlen(r->host) + 1);
    ASSERT(host[0] == r->host[0]);
#endif
    ASSERT(strpbrk(r->host, ",= ") == NULL);
    (void)snprintf(url, sizeof url, "https://%s.:1", r->host);
    ASSERT(relay_address_parse(&address, bytes_str(url)) == 0);
}

static void read_records(struct bytes input)
{
    struct discovery_records records = {NULL, 0};
    struct arena arena;
    arena_init(&arena, &os_heap, MEMORY_BYTES_MAX);
    (void)discovery_srv_parse(input, &arena, &records);
    for (size_t i = 0; i < records.count; i++)
        check_record(&records.items[i]);
    arena_deinit(&arena);
}

static void read_registrations(struct bytes input)
{
    struct discovery_roster roster;
    struct buf cluster;
    buf_init(&cluster, &os_heap, MEMORY_BYTES_MAX);
    if (discovery_roster_read(input, CLUSTER_SIZE, bytes_str("a"), &roster, &cluster) == 0) {
        ASSERT(roster.count <= CLUSTER_SIZE);
        ASSERT(cluster.len == 0 || memchr(cluster.data, '\0', cluster.len) == NULL);
    }
    buf_deinit(&cluster);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct net_address address;
    size_t members = 0;
    if (discovery_size_read(bytes_of(data, size), &os_heap, &members) == 0) ASSERT(members > 0);
    read_records(bytes_of(data, size));
    read_registrations(bytes_of(data, size));
    if (relay_address_parse(&address, bytes_of(data, size)) == 0)
        ASSERT(strchr(address.place, ':') != NULL);
    return 0;
}
