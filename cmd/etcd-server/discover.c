/* Turns the discovery flags into --initial-cluster, so that the server has one way to bootstrap. */
#include "discover.h"

#include "base/err.h"
#include "config/cluster.h"
#include "discovery/peers.h"
#include "discovery/registry.h"
#include "net/net.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/signal.h"
#include "snap/datadir.h"
#include "tls/tls.h"
#include "wal/wal.h"

enum { CLUSTER_BYTES_MAX = 1024 * 1024, HELD_PORTS_MAX = 64 };

/* Gives the content of `text` as a string that lives as long as the settings. */
static int keep(struct config *c, struct bytes text, const char **out)
{
    *out = (const char *)arena_copy(&c->arena, text).data;
    return *out == NULL ? E_NOMEM : 0;
}

/* --- DNS -------------------------------------------------------------------------------------- */

static int ask_dns(struct config *c, const struct log *log, struct buf *cluster, struct errmsg *em)
{
    const bool bootstraps = strcmp(c->initial_cluster_state, "existing") != 0;
    const struct discovery_peers_opts opts = {.domain = c->discovery_srv,
                                              .suffix = c->discovery_srv_name,
                                              .name = c->name,
                                              .own_urls = c->initial_advertise_peer_urls.items,
                                              .own_url_count = c->initial_advertise_peer_urls.count,
                                              .bootstraps = bootstraps,
                                              .log = log};
    /* Anyone can get a certificate of a public CA for a host that a forged record names. */
    if (c->peer_trusted_ca_file[0] == '\0' && c->peer_server_name[0] == '\0')
        c->peer_server_name = c->discovery_srv;
    return discovery_peers_find(&opts, cluster, em);
}

/* --- a discovery cluster ---------------------------------------------------------------------- */

static uint64_t at_least_zero(int64_t ns)
{
    return ns < 0 ? 0 : (uint64_t)ns;
}

/* Sets this member's "NAME=URL,..." and the ID that follows from it. */
static int describe_self(struct config *c, struct buf *scratch, struct discovery_registry_opts *o,
                         struct errmsg *em)
{
    const struct config_list *urls = &c->initial_advertise_peer_urls;
    struct config_cluster alone;
    int rc = 0;
    for (size_t i = 0; i < urls->count && rc == 0; i++)
        rc = buf_printf(scratch, "%s%s=%s", i > 0 ? "," : "", c->name, urls->items[i]);
    if (rc == 0) rc = keep(c, buf_bytes(scratch), &o->member);
    if (rc == 0) rc = config_cluster_parse(o->member, c->discovery_token, &c->arena, &alone, em);
    if (rc == 0) o->member_id = alone.members[0].id;
    buf_reset(scratch);
    return rc;
}

static int set_login(struct config *c, struct client_opts *o)
{
    const char *colon = strchr(c->discovery_user, ':');
    if (c->discovery_auth_token[0] != '\0') o->token = c->discovery_auth_token;
    o->user = c->discovery_user;
    o->password = c->discovery_password;
    if (colon == NULL || c->discovery_password[0] != '\0') return 0;
    o->password = colon + 1;
    return keep(c, bytes_of(c->discovery_user, (size_t)(colon - c->discovery_user)), &o->user);
}

typedef int (*registry_fn)(const struct discovery_registry_opts *opts, struct buf *cluster,
                           struct errmsg *em);

/* Loads the client's files. A client connects only for its first request. */
static int check_client(const struct discovery_registry_opts *opts, struct buf *cluster,
                        struct errmsg *em)
{
    struct client *client = NULL;
    const int rc = client_new(&opts->client, &client, em);
    client_free(client);
    return rc;
}

static int use_registry(struct config *c, registry_fn use, const struct log *log,
                        struct buf *cluster, struct errmsg *em)
{
    const struct tls_opts tls = {.cert_file = c->discovery_cert,
                                 .key_file = c->discovery_key,
                                 .ca_file = c->discovery_cacert,
                                 .server_name = c->discovery_server_name,
                                 .verify = !c->discovery_insecure_skip_tls_verify,
                                 .log = log};
    bool has_files = tls.cert_file[0] != '\0' || tls.key_file[0] != '\0' || tls.ca_file[0] != '\0';
    bool wants_tls = has_files || tls.server_name[0] != '\0' || !tls.verify ||
                     !c->discovery_insecure_transport;
    struct discovery_registry_opts opts = {
        .client = {.endpoints = c->discovery_endpoints.items,
                   .endpoint_count = c->discovery_endpoints.count,
                   .user_agent = "etcd-server",
                   .keepalive_time_ns = at_least_zero(c->discovery_keepalive_time),
                   .keepalive_timeout_ns = at_least_zero(c->discovery_keepalive_timeout),
                   .dial_timeout_ns = at_least_zero(c->discovery_dial_timeout),
                   .send_bytes_max = (uint32_t)c->discovery_max_request_bytes,
                   .recv_bytes_max = (uint32_t)c->discovery_max_recv_bytes,
                   .alloc = &os_heap,
                   .log = log,
                   .tls = wants_tls ? &tls : NULL},
        .request_timeout_ns = at_least_zero(c->discovery_request_timeout),
        .token = c->discovery_token,
        .log = log};
    /* --auto-rejoin needs the list only to know whom to ask. */
    if (strcmp(c->initial_cluster_state, "existing") == 0 && !c->auto_rejoin) {
        errmsg_set(em, "discovery URL should not be set when joining existing initial cluster; use "
                       "the --initial-cluster that `etcd-ctl member add` printed");
        return E_CONFIG;
    }
    c->initial_cluster_token = c->discovery_token;
    int rc = describe_self(c, cluster, &opts, em);
    if (rc == 0) rc = set_login(c, &opts.client);
    return rc < 0 ? rc : use(&opts, cluster, em);
}

struct held_ports {
    struct net_address addresses[HELD_PORTS_MAX];
    struct net_listener *listeners[HELD_PORTS_MAX];
    size_t count;
};

static int hold_port(struct held_ports *h, const struct config *c, const char *url,
                     struct errmsg *em)
{
    const struct sock_listen_opts opts = {.reuse_port = c->socket_reuse_port};
    struct net_address *address = &h->addresses[h->count];
    int rc = net_address_parse(address, url, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < h->count; i++) { /* http and https may share an address */
        if (strcmp(h->addresses[i].place, address->place) == 0) return 0;
    }
    rc = net_listen(&os_heap, address, &opts, &h->listeners[h->count], em);
    if (rc == 0) h->count++;
    return rc;
}

/* Holds the member's ports until the others have registered, as upstream does. A TCP probe then
 * passes, and a member that cannot listen fails before it has taken a place in the cluster. */
static int ask_with_ports_held(struct config *c, const struct log *log, struct buf *cluster,
                               struct errmsg *em)
{
    const struct config_list lists[] = {c->listen_peer_urls, c->listen_client_urls,
                                        c->listen_client_http_urls};
    struct held_ports held = {.count = 0};
    int rc = 0;
    for (size_t k = 0; k < sizeof lists / sizeof *lists; k++) {
        for (size_t i = 0; i < lists[k].count && held.count < HELD_PORTS_MAX && rc == 0; i++)
            rc = hold_port(&held, c, lists[k].items[i], em);
    }
    if (rc == 0) rc = use_registry(c, discovery_registry_join, log, cluster, em);
    while (held.count > 0)
        net_listener_close(held.listeners[--held.count]);
    return rc;
}

/* --- both ------------------------------------------------------------------------------------- */

bool is_new_member(const struct config *c)
{
    const struct wal_opts opts = {.disk = os_disk(), .alloc = &os_heap};
    struct datadir dir;
    bool has_wal = false;
    if (datadir_init(&dir, c->data_dir, c->wal_dir) < 0) return false;
    return wal_exists(&opts, dir.wal, &has_wal, NULL) == 0 && !has_wal;
}

int discover_check(struct config *c, const struct log *log, struct errmsg *em)
{
    if (c->discovery_endpoints.count == 0) return 0;
    struct buf scratch;
    buf_init(&scratch, &os_heap, CLUSTER_BYTES_MAX);
    int rc = os_rand_init();
    if (rc == 0) rc = use_registry(c, check_client, log, &scratch, em);
    buf_deinit(&scratch);
    return rc;
}

int discover_cluster(struct config *c, bool rejoins, const struct log *log, struct errmsg *em)
{
    bool by_dns = c->discovery_srv[0] != '\0';
    if (!config_discovers(c)) return 0;
    if (!rejoins && !is_new_member(c)) {
        LOG(log, LOG_INFO, "skipping discovery, since the member is already initialized");
        return 0;
    }
    struct buf cluster;
    buf_init(&cluster, &os_heap, CLUSTER_BYTES_MAX);
    signals_ignore_pipe();
    int rc = os_rand_init();
    if (rc == 0)
        rc = by_dns ? ask_dns(c, log, &cluster, em) : ask_with_ports_held(c, log, &cluster, em);
    if (rc == 0) rc = keep(c, buf_bytes(&cluster), &c->initial_cluster);
    if (rc == 0)
        LOG(log, LOG_INFO, "discovered the cluster", LOGF_STR("cluster", c->initial_cluster));
    buf_deinit(&cluster);
    return rc;
}
