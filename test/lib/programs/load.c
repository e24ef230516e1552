/* Writers, linearizable readers and watchers on every member of a cluster, with a journal.
 *
 *   load JOURNAL SEED PAUSE_US ENDPOINT...
 *
 * Each client stays with one endpoint. Every write is a put of a unique value, or the end of a
 * lease with one key, so each revision after the first has exactly one event. History is compacted
 * as far as all watchers have come.
 * For each line on stdin, one line on stdout has the acknowledged writes and reads of each
 * endpoint. At the end of stdin the watchers catch up and the program ends. Journal lines, with
 * times in nanoseconds of one monotonic clock:
 *
 *   put ENDPOINT BEGIN END KEY VALUE REVISION    REVISION is 0 if the outcome is unknown
 *   get ENDPOINT BEGIN END KEY VALUE REVISION    VALUE is - if the key does not exist
 *   event ENDPOINT KEY VALUE REVISION            VALUE is - for a deletion
 *   canceled ENDPOINT COMPACT_REVISION
 *
 * The environment adds:
 *
 *   LOAD_CA, LOAD_CERT, LOAD_KEY    files for TLS
 *   LOAD_PASSWORD                   of the user "root", who compacts, and of "load" for the rest
 *   LOAD_LEASES                     if set: keys with leases, and frequent compactions */
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/prng.h"
#include "client/client.h"
#include "etcdserverpb.pb-c.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/thread.h"
#include "pb/pack.h"
#include "tls/tls.h"

enum {
    ENDPOINTS_MAX = 7,
    WRITERS = 4, /* for each endpoint */
    READERS = 2,
    CLIENTS = WRITERS + READERS + 1,
    KEYS = 16,
    TEXT_BYTES = 48,
    MESSAGE_BYTES_MAX = 1 << 30,
    COMPACT_STEP = 3000,
    FREQUENT_COMPACT_STEP = 200,
    LEASE_EVERY = 16, /* writes of the client that uses leases */
    LEASE_TTL_S = 2
};

#define MS 1000000ULL

struct endpoint {
    const char *address;
    atomic_ulong writes, reads;
    _Atomic int64_t watched; /* the revision of the last event */
};

struct load {
    FILE *journal;
    uint64_t pause_ns;
    struct tls_opts tls;
    const char *password;
    bool leases;
    struct endpoint endpoints[ENDPOINTS_MAX];
    size_t endpoint_count;
    atomic_bool stopping;
    _Atomic int64_t last_revision; /* at which watchers stop */
};

struct worker {
    struct thread thread;
    struct load *load;
    size_t endpoint, number;
    struct prng prng;
    struct client *client;
    struct buf out, in;
    /* Short for some clients, so that they start requests during a fault, and long for others, so
     * that theirs last through it. */
    uint64_t timeout_ns;
};

static uint64_t now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

static ProtobufCBinaryData binary(char *text)
{
    return (ProtobufCBinaryData){strlen(text), (uint8_t *)text};
}

static struct client_request request_of(struct worker *w, const char *path,
                                        const ProtobufCMessage *message)
{
    buf_reset(&w->out);
    int rc = pb_pack(message, &w->out);
    ASSERT(rc == 0);
    return (struct client_request){
        .path = path, .body = buf_bytes(&w->out), .timeout_ns = w->timeout_ns};
}

/* Gives the response, or NULL after a failure. */
static void *call(struct worker *w, const char *path, const ProtobufCMessage *message,
                  const ProtobufCMessageDescriptor *type)
{
    const struct client_request request = request_of(w, path, message);
    struct client_status status;
    buf_reset(&w->in);
    if (client_unary(w->client, &request, &w->in, &status) < 0) {
        thread_pause(20 * MS);
        (void)client_login(w->client, &status); /* a login that failed has left no token */
        return NULL;
    }
    ProtobufCMessage *response = protobuf_c_message_unpack(type, NULL, w->in.len, w->in.data);
    ASSERT(response != NULL);
    return response;
}

static void pick_key(struct worker *w, char key[TEXT_BYTES])
{
    (void)snprintf(key, TEXT_BYTES, "k/%" PRIu64, prng_below(&w->prng, KEYS));
}

static void put(struct worker *w, uint64_t serial, int64_t lease)
{
    char key[TEXT_BYTES];
    char value[TEXT_BYTES];
    pick_key(w, key);
    if (lease != 0) (void)snprintf(key, sizeof key, "k/lease/%" PRIx64, (uint64_t)lease);
    (void)snprintf(value, sizeof value, "%zu.%zu.%" PRIu64, w->endpoint, w->number, serial);
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = binary(key);
    request.value = binary(value);
    request.lease = lease;
    uint64_t begin_ns = now_ns();
    Etcdserverpb__PutResponse *r =
        call(w, "/etcdserverpb.KV/Put", &request.base, &etcdserverpb__put_response__descriptor);
    (void)fprintf(w->load->journal, "put %zu %" PRIu64 " %" PRIu64 " %s %s %" PRId64 "\n",
                  w->endpoint, begin_ns, now_ns(), key, value, r == NULL ? 0 : r->header->revision);
    if (r == NULL) return;
    w->load->endpoints[w->endpoint].writes++;
    protobuf_c_message_free_unpacked(&r->base, NULL);
}

/* Puts a key with a new lease and renews the lease. Half of the leases are revoked, and the others
 * expire. */
static void use_lease(struct worker *w, uint64_t serial)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseKeepAliveRequest renew = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    grant.ttl = LEASE_TTL_S;
    Etcdserverpb__LeaseGrantResponse *r = call(w, "/etcdserverpb.Lease/LeaseGrant", &grant.base,
                                               &etcdserverpb__lease_grant_response__descriptor);
    if (r == NULL) return;
    renew.id = revoke.id = r->id;
    put(w, serial, r->id);
    protobuf_c_message_free_unpacked(&r->base, NULL);
    protobuf_c_message_free_unpacked(call(w, "/etcdserverpb.Lease/LeaseKeepAlive", &renew.base,
                                          &etcdserverpb__lease_keep_alive_response__descriptor),
                                     NULL);
    if (prng_below(&w->prng, 2) == 0) return;
    protobuf_c_message_free_unpacked(call(w, "/etcdserverpb.Lease/LeaseRevoke", &revoke.base,
                                          &etcdserverpb__lease_revoke_response__descriptor),
                                     NULL);
}

/* Returns the revision of the read, or 0. */
static int64_t get(struct worker *w)
{
    char key[TEXT_BYTES];
    pick_key(w, key);
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = binary(key);
    uint64_t begin_ns = now_ns();
    Etcdserverpb__RangeResponse *r =
        call(w, "/etcdserverpb.KV/Range", &request.base, &etcdserverpb__range_response__descriptor);
    if (r == NULL) return 0;
    char none[] = "-";
    ProtobufCBinaryData value = r->n_kvs == 0 ? binary(none) : r->kvs[0]->value;
    int64_t revision = r->header->revision;
    (void)fprintf(w->load->journal, "get %zu %" PRIu64 " %" PRIu64 " %s %.*s %" PRId64 "\n",
                  w->endpoint, begin_ns, now_ns(), key, (int)value.len, (const char *)value.data,
                  revision);
    w->load->endpoints[w->endpoint].reads++;
    protobuf_c_message_free_unpacked(&r->base, NULL);
    return revision;
}

static void compact(struct worker *w, int64_t *compacted)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    int64_t step = w->load->leases ? FREQUENT_COMPACT_STEP : COMPACT_STEP;
    request.revision = INT64_MAX;
    for (size_t i = 0; i < w->load->endpoint_count; i++) {
        int64_t watched = w->load->endpoints[i].watched;
        if (watched - 1 < request.revision) request.revision = watched - 1;
    }
    if (request.revision < *compacted + step) return;
    *compacted = request.revision;
    ProtobufCMessage *r = call(w, "/etcdserverpb.KV/Compact", &request.base,
                               &etcdserverpb__compaction_response__descriptor);
    if (r != NULL) protobuf_c_message_free_unpacked(r, NULL);
}

/* Returns false if the watch must be created again, because its token was refused. */
static bool record_events(struct worker *w)
{
    char none[] = "-";
    struct load *load = w->load;
    Etcdserverpb__WatchResponse *r =
        etcdserverpb__watch_response__unpack(NULL, w->in.len, w->in.data);
    ASSERT(r != NULL);
    for (size_t i = 0; i < r->n_events; i++) {
        const Mvccpb__KeyValue *kv = r->events[i]->kv;
        ProtobufCBinaryData value = kv->value.len == 0 ? binary(none) : kv->value;
        (void)fprintf(load->journal, "event %zu %.*s %.*s %" PRId64 "\n", w->endpoint,
                      (int)kv->key.len, (const char *)kv->key.data, (int)value.len,
                      (const char *)value.data, kv->mod_revision);
        load->endpoints[w->endpoint].watched = kv->mod_revision;
    }
    bool refused = r->canceled && r->created && load->password != NULL;
    if (r->canceled && !refused) {
        (void)fprintf(load->journal, "canceled %zu %" PRId64 "\n", w->endpoint,
                      r->compact_revision);
        load->endpoints[w->endpoint].watched = INT64_MAX;
    }
    etcdserverpb__watch_response__free_unpacked(r, NULL);
    return !refused;
}

static bool has_watched_all(const struct worker *w)
{
    return w->load->endpoints[w->endpoint].watched >= w->load->last_revision;
}

/* Watches from after the last event until the stream breaks. */
static void watch(struct worker *w)
{
    char from[] = "k/";
    char to[] = "k0";
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = binary(from);
    create.range_end = binary(to);
    create.start_revision = w->load->endpoints[w->endpoint].watched + 1;
    Etcdserverpb__WatchRequest message = ETCDSERVERPB__WATCH_REQUEST__INIT;
    message.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    message.create_request = &create;
    struct client_request request = request_of(w, "/etcdserverpb.Watch/Watch", &message.base);
    request.timeout_ns = 0;
    struct client_stream *stream = NULL;
    struct client_status status;
    if (client_login(w->client, &status) < 0) return;
    if (client_stream_open(w->client, &request, false, &stream, &status) < 0) return;
    int rc = client_stream_send(stream, request.body) == 0 ? E_AGAIN : 0;
    while ((rc > 0 || rc == E_AGAIN) && !has_watched_all(w)) {
        rc = client_stream_next(stream, 50 * MS, &w->in, &status);
        if (rc > 0 && !record_events(w)) break;
    }
    client_stream_close(stream);
}

static void work(void *arg)
{
    struct worker *w = arg;
    struct load *load = w->load;
    int64_t compacted = 0;
    struct client_status status;
    (void)client_login(w->client, &status);
    for (uint64_t serial = 0; w->number == CLIENTS - 1 ? !has_watched_all(w) : !load->stopping;
         serial++) {
        if (load->leases && w->number == 1 && serial % LEASE_EVERY == 0) {
            use_lease(w, serial);
        } else if (w->number < WRITERS) {
            put(w, serial, 0);
        } else if (w->number < WRITERS + READERS) {
            (void)get(w);
        } else {
            watch(w);
        }
        if (w->endpoint == 0 && w->number == 0) compact(w, &compacted);
        thread_pause(prng_below(&w->prng, 2 * load->pause_ns + 1));
    }
}

static void worker_start(struct worker *w, struct load *load, size_t index, uint64_t seed)
{
    *w = (struct worker){.load = load, .endpoint = index / CLIENTS, .number = index % CLIENTS};
    w->timeout_ns = w->number % 2 == 0 ? 250 * MS : 3000 * MS;
    prng_init(&w->prng, seed + index);
    buf_init(&w->out, &os_heap, MESSAGE_BYTES_MAX);
    buf_init(&w->in, &os_heap, MESSAGE_BYTES_MAX);
    const char *user = index == 0 ? "root" : "load";
    const struct client_opts opts = {.endpoints = &load->endpoints[w->endpoint].address,
                                     .endpoint_count = 1,
                                     .user_agent = "load",
                                     .user = load->password == NULL ? NULL : user,
                                     .password = load->password,
                                     .dial_timeout_ns = load->password == NULL ? 0 : 3000 * MS,
                                     .tls = load->tls.ca_file == NULL ? NULL : &load->tls,
                                     .alloc = &os_heap};
    int rc = client_new(&opts, &w->client, NULL);
    if (rc == 0) rc = thread_start(&w->thread, "load", work, w, NULL);
    ASSERT(rc == 0);
}

static void report_progress(struct load *load)
{
    for (int c; (c = getchar()) != EOF;) {
        if (c != '\n') continue;
        for (size_t i = 0; i < load->endpoint_count; i++) {
            (void)printf("%lu %lu ", load->endpoints[i].writes, load->endpoints[i].reads);
        }
        (void)printf("\n");
        (void)fflush(stdout);
    }
}

int main(int argc, char **argv)
{
    static struct load load = {.last_revision = INT64_MAX};
    static struct worker workers[ENDPOINTS_MAX * CLIENTS];
    if (argc < 5 || argc > 4 + ENDPOINTS_MAX || (load.journal = fopen(argv[1], "w")) == NULL) {
        (void)fprintf(stderr, "usage: load JOURNAL SEED PAUSE_US ENDPOINT...\n");
        return 2;
    }
    load.pause_ns = strtoull(argv[3], NULL, 10) * 1000;
    load.tls = (struct tls_opts){.ca_file = secure_getenv("LOAD_CA"),
                                 .cert_file = secure_getenv("LOAD_CERT"),
                                 .key_file = secure_getenv("LOAD_KEY"),
                                 .verify = true,
                                 .http2 = true};
    load.password = secure_getenv("LOAD_PASSWORD");
    load.leases = secure_getenv("LOAD_LEASES") != NULL;
    load.endpoint_count = (size_t)argc - 4;
    for (size_t i = 0; i < load.endpoint_count; i++) {
        load.endpoints[i] = (struct endpoint){.address = argv[4 + i], .watched = 1};
    }
    size_t count = load.endpoint_count * CLIENTS;
    for (size_t i = 0; i < count; i++) {
        worker_start(&workers[i], &load, i, strtoull(argv[2], NULL, 10));
    }
    report_progress(&load);
    load.stopping = true;
    for (size_t i = 0; i < count; i++) {
        if (workers[i].number < CLIENTS - 1) thread_join(&workers[i].thread);
    }
    int64_t revision = 0;
    while (revision == 0) {
        revision = get(&workers[1]);
    }
    load.last_revision = revision;
    for (size_t i = CLIENTS - 1; i < count; i += CLIENTS) {
        thread_join(&workers[i].thread);
    }
    return fclose(load.journal) == 0 ? 0 : 1;
}
