/* Bootstrap through a discovery cluster. The watch only signals that something has changed; the
 * registrations are then read again, so a compacted watch needs no special case. */
#include "discovery/registry.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/backoff.h"
#include "base/err.h"
#include "base/text.h"
#include "client/watch.h"
#include "os/seed.h"
#include "os/thread.h"
#include "pb/pack.h"
#include "pb/unpack.h"

enum {
    KEY_BYTES_MAX = 1024,
    SIZE_LIMIT = 64,          /* members; RAFT_MEMBERS_MAX */
    REGISTRATIONS_MAX = 1024, /* read at once, invalid ones included */
    MESSAGE_BYTES_MAX = 16 * 1024 * 1024,
    BACKOFF_MS_MIN = 250,
    BACKOFF_MS_MAX = 8000
};

struct joiner {
    const struct discovery_registry_opts *opts;
    struct client *client;
    char size_key[KEY_BYTES_MAX];
    char members_key[KEY_BYTES_MAX];
    char members_end[KEY_BYTES_MAX];
    char own_key[KEY_BYTES_MAX];
    struct buf request;
    struct buf response;
    struct client_status status; /* of the last call */
    bool registered;
    size_t size;
    struct discovery_roster roster;
    struct buf *cluster;
};

static ProtobufCBinaryData binary(const char *text)
{
    return (ProtobufCBinaryData){strlen(text), (uint8_t *)(uintptr_t)text};
}

/* `out` is the address of a pointer to the message's struct. */
static int unpack(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena,
                  void *out)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    ProtobufCMessage *unpacked = NULL;
    int rc = pb_unpack_opts(type, message, &opts, arena, &unpacked, NULL);
    memcpy(out, (const void *)&unpacked, sizeof(void *));
    return rc == 0 || rc == E_NOMEM ? rc : E_PROTO;
}

/* --- the size and the registrations ----------------------------------------------------------- */

int discovery_size_read(struct bytes response, const struct alloc *alloc, size_t *out)
{
    Etcdserverpb__RangeResponse *range = NULL;
    struct arena arena;
    int64_t size = 0;
    arena_init(&arena, alloc, MESSAGE_BYTES_MAX);
    int rc = unpack(&etcdserverpb__range_response__descriptor, response, &arena, &range);
    if (rc == 0 && range->n_kvs == 0) rc = E_NOTFOUND;
    if (rc == 0) {
        const ProtobufCBinaryData value = range->kvs[0]->value;
        rc = text_parse_int(text_trim(bytes_of(value.data, value.len)), 10, &size, NULL);
        if (rc < 0 || size < 1 || size > SIZE_LIMIT) rc = E_CONFIG;
    }
    if (rc == 0) *out = (size_t)size;
    arena_deinit(&arena);
    return rc;
}

static bool is_registration(struct bytes value)
{
    return value.len > 0 && memchr(value.data, '=', value.len) != NULL &&
           memchr(value.data, '\0', value.len) == NULL;
}

static int add_registration(const Mvccpb__KeyValue *kv, struct bytes own_key,
                            struct discovery_roster *roster, struct buf *cluster)
{
    struct bytes value = text_trim(bytes_of(kv->value.data, kv->value.len));
    if (!is_registration(value)) {
        roster->invalid_count++;
        return 0;
    }
    roster->has_self |= bytes_eq(bytes_of(kv->key.data, kv->key.len), own_key);
    int rc = roster->count++ > 0 ? buf_put_u8(cluster, ',') : 0;
    return rc < 0 ? rc : buf_put_bytes(cluster, value);
}

int discovery_roster_read(struct bytes response, size_t size, struct bytes own_key,
                          struct discovery_roster *out, struct buf *cluster)
{
    struct discovery_roster roster = {0};
    Etcdserverpb__RangeResponse *range = NULL;
    struct arena arena;
    arena_init(&arena, cluster->alloc, MESSAGE_BYTES_MAX);
    buf_reset(cluster);
    int rc = unpack(&etcdserverpb__range_response__descriptor, response, &arena, &range);
    if (rc == 0 && (range->header == NULL || range->header->revision == INT64_MAX)) rc = E_PROTO;
    for (size_t i = 0; rc == 0 && i < range->n_kvs && roster.count < size; i++)
        rc = add_registration(range->kvs[i], own_key, &roster, cluster);
    if (rc == 0) {
        roster.revision = range->header->revision;
        *out = roster;
    }
    arena_deinit(&arena);
    return rc;
}

/* --- requests --------------------------------------------------------------------------------- */

static int call(struct joiner *j, const char *path, const ProtobufCMessage *request)
{
    buf_reset(&j->request);
    buf_reset(&j->response);
    int rc = pb_pack(request, &j->request);
    /* The put may be repeated too: it always writes the same value. */
    const struct client_request req = {.path = path,
                                       .body = buf_bytes(&j->request),
                                       .timeout_ns = j->opts->request_timeout_ns,
                                       .read = true};
    return rc < 0 ? rc : client_unary(j->client, &req, &j->response, &j->status);
}

static int read_size(struct joiner *j, struct errmsg *em)
{
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    get.key = binary(j->size_key);
    int rc = call(j, "/etcdserverpb.KV/Range", &get.base);
    if (rc < 0) return rc;
    rc = discovery_size_read(buf_bytes(&j->response), j->cluster->alloc, &j->size);
    if (rc == E_NOTFOUND) {
        errmsg_set(em,
                   "discovery: size key not found; check --discovery-token, or run `etcd-ctl put "
                   "%s SIZE` on the discovery cluster",
                   j->size_key);
    } else if (rc == E_CONFIG) {
        errmsg_set(em, "discovery: size key is bad; set %s to a number from 1 to %d", j->size_key,
                   SIZE_LIMIT);
    }
    return rc == E_NOTFOUND ? E_CONFIG : rc;
}

static int read_roster(struct joiner *j, struct errmsg *em)
{
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    get.key = binary(j->members_key);
    get.range_end = binary(j->members_end);
    get.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    get.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    get.limit = REGISTRATIONS_MAX;
    int rc = call(j, "/etcdserverpb.KV/Range", &get.base);
    if (rc == 0) {
        rc = discovery_roster_read(buf_bytes(&j->response), j->size, bytes_str(j->own_key),
                                   &j->roster, j->cluster);
    }
    if (rc < 0 || j->roster.count < j->size || j->roster.has_self) return rc;
    errmsg_set(em,
               "discovery: cluster is full: %zu members have registered under the token \"%s\"; "
               "use a new token for a new cluster, or `etcd-ctl member add` to join this one",
               j->size, j->opts->token);
    return E_CONFIG;
}

static int register_self(struct joiner *j)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = binary(j->own_key);
    put.value = binary(j->opts->member);
    int rc = call(j, "/etcdserverpb.KV/Put", &put.base);
    if (rc < 0) return rc;
    j->registered = true;
    LOG(j->opts->log, LOG_INFO, "register member itself successfully",
        LOGF_STR("memberKey", j->own_key), LOGF_STR("memberInfo", j->opts->member));
    return 0;
}

static int await_change(struct joiner *j)
{
    struct client_watcher members = {.key = bytes_str(j->members_key),
                                     .end = bytes_str(j->members_end),
                                     .next = j->roster.revision + 1};
    struct client_watch watch;
    int rc = 0;
    LOG(j->opts->log, LOG_INFO, "waiting for peers from discovery service",
        LOGF_UINT("clusterSize", j->size), LOGF_UINT("found-peers", j->roster.count),
        LOGF_UINT("invalid-registrations", j->roster.invalid_count));
    client_watch_init(&watch, j->client);
    client_watch_add(&watch, &members);
    watch.connect_timeout_ns = j->opts->request_timeout_ns;
    do {
        rc = client_watch_next(&watch, 0, &j->status);
        if (rc == 0 && watch.response->canceled) rc = E_WATCH_CANCELED;
    } while (rc == 0 && watch.response->n_events == 0);
    client_watch_deinit(&watch);
    return rc;
}

/* --- the protocol ----------------------------------------------------------------------------- */

/* As upstream, only a refused login ends the start. A refused request is repeated, since its
 * permission may be granted later. */
static int log_in(struct joiner *j, struct errmsg *em)
{
    const int rc = client_login(j->client, &j->status);
    const enum grpc_code code = j->status.code;
    if (code != GRPC_INVALID_ARGUMENT && code != GRPC_PERMISSION_DENIED &&
        code != GRPC_UNAUTHENTICATED && code != GRPC_UNIMPLEMENTED)
        return rc;
    errmsg_set(em,
               "discovery: the discovery cluster refused the login: %s; check "
               "--discovery-endpoints, --discovery-user and its password",
               j->status.text);
    return E_CONFIG;
}

/* Returns 1 when the cluster is complete, 0 after progress, or an error. */
static int step(struct joiner *j, struct errmsg *em)
{
    j->status = (struct client_status){GRPC_OK, ""};
    int rc = client_login_count(j->client) == 0 ? log_in(j, em) : 0;
    if (rc == 0) rc = read_size(j, em);
    if (rc == 0) rc = read_roster(j, em);
    if (rc < 0) return rc;
    if (!j->registered || !j->roster.has_self) return register_self(j);
    return j->roster.count == j->size ? 1 : await_change(j);
}

static void back_off(const struct joiner *j, int rc, uint64_t pause_ms)
{
    const char *unreachable = client_connect_failure(j->client);
    const char *why = j->status.code != GRPC_OK ? j->status.text : err_text(rc);
    LOG(j->opts->log, LOG_WARN, "retry connecting to discovery service",
        LOGF_STR("error", unreachable[0] != '\0' ? unreachable : why),
        LOGF_DURATION("backoff", (int64_t)pause_ms * 1000000));
    thread_pause(pause_ms * 1000000);
}

static int join(struct joiner *j, struct errmsg *em)
{
    struct backoff pauses;
    backoff_init(&pauses, BACKOFF_MS_MIN, BACKOFF_MS_MAX, os_seed());
    for (;;) {
        bool was_registered = j->registered;
        int rc = step(j, em);
        if (rc == 1) return 0;
        if (rc == E_CONFIG || rc == E_NOMEM || rc == E_TOOBIG) return rc;
        /* A registration that does not show in the roster must not be repeated without a pause. */
        if (rc == 0 && (j->roster.has_self || !was_registered)) {
            backoff_reset(&pauses);
            continue;
        }
        back_off(j, rc < 0 ? rc : E_NOTFOUND, backoff_next_ms(&pauses));
    }
}

static int make_keys(struct joiner *j, struct errmsg *em)
{
    const char *token = j->opts->token + strspn(j->opts->token, "/");
    char prefix[KEY_BYTES_MAX / 2];
    int len = snprintf(prefix, sizeof prefix, "/_etcd/registry/%s", token);
    if (len < 0 || (size_t)len >= sizeof prefix) {
        errmsg_set(em, "--discovery-token is too long; use a shorter one, such as a UUID");
        return E_CONFIG;
    }
    while (prefix[len - 1] == '/')
        prefix[--len] = '\0';
    (void)snprintf(j->size_key, KEY_BYTES_MAX, "%s/_config/size", prefix);
    (void)snprintf(j->members_key, KEY_BYTES_MAX, "%s/members", prefix);
    (void)snprintf(j->members_end, KEY_BYTES_MAX, "%s/membert", prefix); /* the prefix plus one */
    (void)snprintf(j->own_key, KEY_BYTES_MAX, "%s/members/%" PRIx64, prefix, j->opts->member_id);
    return 0;
}

int discovery_registry_join(const struct discovery_registry_opts *opts, struct buf *cluster,
                            struct errmsg *em)
{
    struct joiner j = {.opts = opts, .cluster = cluster};
    buf_init(&j.request, opts->client.alloc, MESSAGE_BYTES_MAX);
    buf_init(&j.response, opts->client.alloc, MESSAGE_BYTES_MAX);
    int rc = make_keys(&j, em);
    if (rc == 0) rc = client_new(&opts->client, &j.client, em);
    if (rc == 0) rc = join(&j, em);
    client_free(j.client);
    buf_deinit(&j.request);
    buf_deinit(&j.response);
    return rc;
}
