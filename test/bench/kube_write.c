/* The writes, watches, counts and compactions of three kube-apiservers. Prints one line of JSON.
 *
 * Usage: kube_write --ports P[,P...] --objects FIXTURE --state FILE --pods N [--encrypted 1]
 *                   [--rate R --count N] [--compact-ms T] [--poll-ms T] [--trace FILE]
 *
 * Without --rate it creates the pods and the node leases as fast as it can. With it, write i is due
 * at i / R, and its latency counts from then. SIGTERM ends the run after the writes that are due,
 * and a write that cannot be sent for LATE_NS ends it at once. Like an API server, a client has a
 * connection for each resource and talks to one member. --state keeps the revisions from one run to
 * the next. --trace gets a line for each write: when it was due by the monotonic clock, and its
 * latency, both in ns. */
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "lib/h2.h"
#include "lib/hist.h"
#include "lib/objects.h"
#include "lib/tool.h"

#define NS_PER_S UINT64_C(1000000000)
#define LATE_NS  (10 * NS_PER_S)
#define QUIET_NS (120 * NS_PER_S) /* without a response or an event that is owed */

enum {
    CONNS = OBJECT_CLIENTS * OBJECT_KINDS,
    INFLIGHT = 256,
    CALLS_MAX = CONNS * INFLIGHT,
    CREATIONS_INFLIGHT = 256,
    EVENTS_PER_LEASE = 1000, /* as kube-apiserver */
    EVENT_TTL_S = 3660,
    REQUEST_BYTES_MAX = OBJECT_BYTES_MAX + 4 * OBJECT_KEY_BYTES_MAX
};

/* Field numbers. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3, TXN_SUCCEEDED = 2, TXN_RESPONSES = 3 };
enum { COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD = 6, TARGET_MOD = 2 };
enum { OP_RANGE = 1, OP_PUT = 2, PUT_KEY = 1, PUT_VALUE = 2, PUT_LEASE = 3 };
enum { RANGE_KEY = 1, RANGE_END = 2, RANGE_COUNT_ONLY = 9, RANGE_KVS = 2, KV_MOD = 3 };
enum { WATCH_CREATE = 1, WATCH_PROGRESS = 4, WATCH_PREV_KV = 6, WATCH_CREATED = 3 };
enum { WATCH_CANCELED = 4, WATCH_EVENTS = 11, EVENT_PREV_KV = 3 };
enum { HEADER = 1, HEADER_REVISION = 3, GRANT_TTL = 1, GRANT_ID = 2, COMPACT_REVISION = 1 };

static const char TXN[] = "/etcdserverpb.KV/Txn";

struct state {
    uint64_t writes, events, leases;
    uint64_t revision, compact_next;
    struct {
        uint64_t mod : 63, busy : 1;
    } of[]; /* the pods, then the node leases */
};

struct call {
    enum { CALL_WRITE, CALL_WATCH, CALL_GRANT, CALL_OTHER } kind;
    struct object object;
    uint64_t due_ns;
    struct call *next_free;
};

struct run {
    const char *ports;
    uint64_t pods, nodes, rate, count, compact_ms, poll_ms;
    const struct objects *objects;
    struct state *state;
    struct h2 *conns[CONNS]; /* by client, then by kind */
    struct call calls[CALLS_MAX], *free_calls;
    uint64_t start_ns, now_ns, heard_ns, compactions, polls;
    uint64_t started, open, failed, conflicts, written, value_bytes;
    uint64_t watchers, events, prev_kvs;
    bool granting, overloaded;
    struct hist latency;
    FILE *trace;
};

static volatile sig_atomic_t stopped;

/* --- requests --------------------------------------------------------------------------------- */

static uint64_t tag_of(struct run *r, struct call call)
{
    struct call *c = r->free_calls;
    r->free_calls = c->next_free;
    *c = call;
    r->open += call.kind != CALL_WATCH;
    return (uint64_t)(c - r->calls);
}

/* Returns false if the connection has no room for the request yet. */
static bool start(struct run *r, size_t conn, const char *path, struct bytes body, struct call call)
{
    if (!h2_room(r->conns[conn], body.len)) return false;
    h2_start(r->conns[conn], path, body, tag_of(r, call));
    (void)h2_flush(r->conns[conn]);
    return true;
}

static struct bytes up_to(const uint8_t *begin, const uint8_t *end)
{
    return bytes_of(begin, (size_t)(end - begin));
}

static uint64_t slot_of(const struct run *r, struct object o)
{
    return o.kind == OBJECT_POD ? o.number : r->pods + o.number;
}

static uint64_t lease_of(uint64_t event)
{
    return event / EVENTS_PER_LEASE + 1;
}

/* Puts the object if it is at the revision that we know. An update reads it otherwise. */
static struct bytes make_txn(const struct run *r, struct object o, uint8_t *out)
{
    uint8_t room[OBJECT_KEY_BYTES_MAX];
    const bool event = o.kind == OBJECT_EVENT;
    const uint64_t mod = event ? 0 : r->state->of[slot_of(r, o)].mod;
    const struct bytes key = objects_key(r->objects, o, room);
    const size_t key_field = pb_len_size(PUT_KEY, key.len);
    const size_t value = objects_value_bytes(r->objects, o);
    const size_t put = key_field + pb_len_size(PUT_VALUE, value) +
                       (event ? pb_uint_size(PUT_LEASE, lease_of(o.number)) : 0);
    uint8_t *at = pb_write_len(out, TXN_COMPARE, 2 + key_field + pb_uint_size(COMPARE_MOD, mod));
    at = pb_write_bytes(pb_write_uint(at, COMPARE_TARGET, TARGET_MOD), COMPARE_KEY, key);
    at = pb_write_uint(at, COMPARE_MOD, mod);
    at = pb_write_len(pb_write_len(at, TXN_SUCCESS, pb_len_size(OP_PUT, put)), OP_PUT, put);
    at = pb_write_len(pb_write_bytes(at, PUT_KEY, key), PUT_VALUE, value);
    objects_value(r->objects, o, mod, at);
    at += value;
    if (event) at = pb_write_uint(at, PUT_LEASE, lease_of(o.number));
    if (mod == 0) return up_to(out, at);
    at = pb_write_len(at, TXN_FAILURE, pb_len_size(OP_RANGE, key_field));
    return up_to(out, pb_write_bytes(pb_write_len(at, OP_RANGE, key_field), RANGE_KEY, key));
}

/* Any pod may change, and nodes renew their leases in turn. */
static struct object next_object(const struct run *r)
{
    const uint64_t n = r->state->writes;
    if (r->rate == 0 && r->started < r->pods) return (struct object){OBJECT_POD, r->started};
    if (r->rate == 0) return (struct object){OBJECT_NODE_LEASE, r->started - r->pods};
    struct object o = {objects_kind_of_write(n), r->state->events};
    if (o.kind == OBJECT_NODE_LEASE) o.number = (n / 5 * 2 + n % 5 / 2) % r->nodes;
    if (o.kind != OBJECT_POD) return o;
    o.number = tool_mix(n) % r->pods;
    for (uint64_t i = 0; i < r->pods && r->state->of[o.number].busy; i++)
        o.number = (o.number + 1) % r->pods;
    return o;
}

static bool start_write(struct run *r, uint64_t due_ns)
{
    static uint8_t body[REQUEST_BYTES_MAX];
    struct state *s = r->state;
    const struct object o = next_object(r);
    const size_t conn = r->started % OBJECT_CLIENTS * OBJECT_KINDS + o.kind;
    const bool event = o.kind == OBJECT_EVENT;
    if (event ? lease_of(o.number) > s->leases : s->of[slot_of(r, o)].busy) return false;
    if (!start(r, conn, TXN, make_txn(r, o, body), (struct call){CALL_WRITE, o, due_ns, NULL}))
        return false;
    if (!event) s->of[slot_of(r, o)].busy = true;
    s->events += event;
    s->writes++;
    r->started++;
    r->value_bytes += objects_value_bytes(r->objects, o);
    return true;
}

static uint64_t due_ns(const struct run *r)
{
    return r->rate == 0 ? r->now_ns : r->start_ns + r->started * NS_PER_S / r->rate;
}

static void start_writes(struct run *r)
{
    if (r->started < r->count && due_ns(r) + LATE_NS < r->now_ns) r->overloaded = true;
    const uint64_t due = (r->now_ns - r->start_ns) * r->rate / NS_PER_S + 1;
    if (stopped && due < r->count) r->count = due > r->started ? due : r->started;
    if (r->overloaded) r->count = r->started;
    while (r->started < r->count && due_ns(r) <= r->now_ns) {
        if ((r->rate == 0 && r->open == CREATIONS_INFLIGHT) || !start_write(r, due_ns(r))) return;
    }
}

/* The next lease is granted before the events need it. */
static void grant(struct run *r)
{
    uint8_t body[32];
    if (r->granting || r->state->leases > lease_of(r->state->events)) return;
    const uint8_t *end =
        pb_write_uint(pb_write_uint(body, GRANT_TTL, EVENT_TTL_S), GRANT_ID, r->state->leases + 1);
    r->granting = start(r, OBJECT_EVENT, "/etcdserverpb.Lease/LeaseGrant", up_to(body, end),
                        (struct call){.kind = CALL_GRANT});
}

static uint8_t *put_range_of(enum object_kind kind, uint8_t *at)
{
    at = pb_write_bytes(at, RANGE_KEY, objects_prefix(kind));
    return pb_write_bytes(at, RANGE_END, objects_prefix_end(kind));
}

/* Each connection counts its resource once in --poll-ms. */
static void poll_count(struct run *r)
{
    uint8_t body[OBJECT_KEY_BYTES_MAX];
    if ((r->now_ns - r->start_ns) / 1000000 * CONNS / r->poll_ms <= r->polls) return;
    const uint8_t *end =
        pb_write_uint(put_range_of(r->polls % OBJECT_KINDS, body), RANGE_COUNT_ONLY, 1);
    r->polls += start(r, r->polls % CONNS, "/etcdserverpb.KV/Range", up_to(body, end),
                      (struct call){.kind = CALL_OTHER});
}

/* Compacts up to the revision of the compaction before, in the middle of each interval. */
static void compact(struct run *r)
{
    uint8_t body[16];
    struct state *s = r->state;
    const uint64_t ms = (r->now_ns - r->start_ns) / 1000000 + r->compact_ms / 2;
    if (ms / r->compact_ms <= r->compactions || s->revision == s->compact_next) return;
    if (!start(r, 0, "/etcdserverpb.KV/Compact",
               up_to(body, pb_write_uint(body, COMPACT_REVISION, s->compact_next)),
               (struct call){.kind = CALL_OTHER}))
        return;
    s->compact_next = s->revision;
    r->compactions++;
}

static void watch(struct run *r, size_t conn)
{
    uint8_t create[OBJECT_KEY_BYTES_MAX];
    uint8_t body[OBJECT_KEY_BYTES_MAX];
    uint8_t *end = put_range_of(conn % OBJECT_KINDS, create);
    end = pb_write_uint(pb_write_uint(end, WATCH_PROGRESS, 1), WATCH_PREV_KV, 1);
    end = pb_write_bytes(body, WATCH_CREATE, up_to(create, end));
    const uint32_t stream = h2_open(r->conns[conn], "/etcdserverpb.Watch/Watch",
                                    tag_of(r, (struct call){.kind = CALL_WATCH}));
    if (!h2_send(r->conns[conn], stream, up_to(body, end))) tool_fail("cannot create a watcher");
}

/* --- responses -------------------------------------------------------------------------------- */

static void on_txn(struct run *r, struct object o, struct bytes response)
{
    uint64_t mod = tool_field(tool_field(response, HEADER).data, HEADER_REVISION).value;
    if (mod > r->state->revision) r->state->revision = mod;
    if (tool_field(response, TXN_SUCCEEDED).value != 0) {
        r->written++;
    } else {
        const struct bytes range =
            tool_field(tool_field(response, TXN_RESPONSES).data, OP_RANGE).data;
        mod = tool_field(tool_field(range, RANGE_KVS).data, KV_MOD).value;
        r->conflicts++;
    }
    if (o.kind != OBJECT_EVENT) r->state->of[slot_of(r, o)].mod = mod & INT64_MAX;
}

static void on_events(struct run *r, struct bytes response)
{
    struct pb_reader in = pb_reader_of(response);
    for (struct pb_field f; pb_next(&in, &f) > 0;) {
        if (f.number == WATCH_CANCELED) tool_fail("the server has cancelled a watcher");
        r->watchers += f.number == WATCH_CREATED;
        r->events += f.number == WATCH_EVENTS;
        r->prev_kvs += f.number == WATCH_EVENTS && tool_field(f.data, EVENT_PREV_KV).data.len > 0;
    }
}

static void on_message(void *arg, uint64_t tag, struct bytes message)
{
    struct run *r = arg;
    r->heard_ns = r->now_ns;
    if (r->calls[tag].kind == CALL_WRITE) on_txn(r, r->calls[tag].object, message);
    if (r->calls[tag].kind == CALL_WATCH) on_events(r, message);
}

static void on_done(void *arg, uint64_t tag, bool ok, uint64_t bytes)
{
    struct run *r = arg;
    struct call *c = &r->calls[tag];
    if (c->kind == CALL_WATCH) tool_fail("a watch stream has ended");
    if (c->kind == CALL_GRANT) {
        r->granting = false;
        r->state->leases++;
    }
    if (c->kind == CALL_WRITE) hist_add(&r->latency, r->now_ns - c->due_ns);
    if (c->kind == CALL_WRITE && r->trace != NULL)
        (void)fprintf(r->trace, "%" PRIu64 " %" PRIu64 "\n", c->due_ns, r->now_ns - c->due_ns);
    if (c->kind == CALL_WRITE && c->object.kind != OBJECT_EVENT)
        r->state->of[slot_of(r, c->object)].busy = false;
    r->failed += !ok;
    r->open--;
    c->next_free = r->free_calls;
    r->free_calls = c;
}

/* --- the run ---------------------------------------------------------------------------------- */

/* Waits for input, or until the next write is due. */
static void turn(struct run *r)
{
    struct pollfd fds[CONNS];
    struct timespec timeout = {0, 100000000};
    for (size_t i = 0; i < CONNS; i++)
        fds[i] = (struct pollfd){h2_fd(r->conns[i]),
                                 h2_flush(r->conns[i]) ? POLLIN : POLLIN | POLLOUT, 0};
    if (r->started < r->count && due_ns(r) > r->now_ns) {
        const uint64_t now = tool_now_ns();
        const uint64_t left = due_ns(r) > now ? due_ns(r) - now : 0;
        if (left < (uint64_t)timeout.tv_nsec) timeout.tv_nsec = (long)left;
    }
    const int ready = ppoll(fds, CONNS, &timeout, NULL);
    r->now_ns = tool_now_ns();
    for (size_t i = 0; i < CONNS && ready > 0; i++) {
        if (fds[i].revents != 0 && !h2_read(r->conns[i])) tool_fail("a connection has ended");
    }
    if (r->now_ns - r->heard_ns > QUIET_NS) tool_fail("a response or an event is missing");
}

static void connect_all(struct run *r)
{
    const struct h2_opts opts = {.authority = "etcd",
                                 .path = TXN,
                                 .grpc = true,
                                 .inflight = INFLIGHT,
                                 .done = on_done,
                                 .message = on_message,
                                 .arg = r};
    const char *ports = r->ports;
    for (size_t i = 0; i < CONNS; i++) {
        char *end = NULL;
        r->conns[i] = h2_connect("127.0.0.1", (uint16_t)strtoul(ports, &end, 10), &opts);
        if (i % OBJECT_KINDS == OBJECT_KINDS - 1) ports = *end == ',' ? end + 1 : r->ports;
        if (r->rate > 0) watch(r, i);
    }
    r->heard_ns = r->now_ns = tool_now_ns();
    while (r->rate > 0 && r->watchers < CONNS)
        turn(r);
}

static void run_all(struct run *r)
{
    const uint64_t watchers = r->rate > 0 ? OBJECT_CLIENTS : 0;
    r->start_ns = r->now_ns;
    for (;;) {
        grant(r);
        start_writes(r);
        if (r->rate > 0 && r->started < r->count) {
            poll_count(r);
            compact(r);
        }
        if (r->started == r->count && r->open == 0 && r->events >= watchers * r->written) break;
        turn(r);
    }
    if (r->rate == 0) r->state->compact_next = r->state->revision;
}

static void print(const struct run *r)
{
    printf("{\"requests\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"conflicts\":%" PRIu64
           ",\"events\":%" PRIu64 ",\"prev_kvs\":%" PRIu64 ",\"value_bytes\":%" PRIu64
           ",\"compactions\":%" PRIu64 ",\"counts\":%" PRIu64 ",\"overloaded\":%d",
           r->started, r->failed, r->conflicts, r->events, r->prev_kvs, r->value_bytes,
           r->compactions, r->polls, r->overloaded);
    printf(",\"seconds\":%.3f,\"p50_ms\":%.3f,\"p99_ms\":%.3f,\"max_ms\":%.3f}\n",
           (double)(r->now_ns - r->start_ns) / 1e9, (double)hist_quantile(&r->latency, 0.5) / 1e6,
           (double)hist_quantile(&r->latency, 0.99) / 1e6, (double)r->latency.max_ns / 1e6);
}

static struct state *map_state(const char *path, uint64_t objects)
{
    const size_t bytes = sizeof(struct state) + objects * sizeof(uint64_t);
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || ftruncate(fd, (off_t)bytes) != 0) tool_fail("cannot open --state");
    void *state = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (state == MAP_FAILED) tool_fail("cannot map --state");
    (void)close(fd);
    return state;
}

static void on_signal(int number)
{
    stopped = 1;
}

int main(int argc, char **argv)
{
    static struct run r = {.ports = "", .compact_ms = 300000, .poll_ms = 60000};
    const char *fixture = "";
    const char *state = "";
    const char *trace = NULL;
    uint64_t encrypted = 0;
    tool_parse(argc, argv,
               (const struct tool_option[]){{"ports", NULL, &r.ports},
                                            {"objects", NULL, &fixture},
                                            {"state", NULL, &state},
                                            {"trace", NULL, &trace},
                                            {"pods", &r.pods, NULL},
                                            {"encrypted", &encrypted, NULL},
                                            {"rate", &r.rate, NULL},
                                            {"count", &r.count, NULL},
                                            {"compact-ms", &r.compact_ms, NULL},
                                            {"poll-ms", &r.poll_ms, NULL},
                                            {0}});
    if (r.pods == 0 || r.pods > OBJECT_NUMBERS) tool_fail("--pods must be 1 to 14348907");
    if (r.compact_ms == 0 || r.poll_ms == 0) tool_fail("an interval must be at least 1");
    r.nodes = (r.pods + OBJECT_PODS_PER_NODE - 1) / OBJECT_PODS_PER_NODE;
    if (r.rate == 0) r.count = r.pods + r.nodes;
    if (trace != NULL) r.trace = fopen(trace, "we");
    if (trace != NULL && r.trace == NULL) tool_fail("cannot open --trace");
    r.objects = objects_open(fixture, encrypted != 0);
    r.state = map_state(state, r.pods + r.nodes);
    for (size_t i = 0; i < CALLS_MAX; i++) {
        r.calls[i].next_free = r.free_calls;
        r.free_calls = &r.calls[i];
    }
    (void)signal(SIGTERM, on_signal);
    connect_all(&r);
    run_all(&r);
    print(&r);
    return r.failed > 0;
}
