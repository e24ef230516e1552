/* The writes, watches, counts and compactions of three kube-apiservers. Prints one line of JSON.
 *
 * Usage: kube_write --ports P[,P...] --objects FIXTURE --state FILE --pods N [--nodes N]
 *                   [--encrypted 1] [--count N [--rate R] [--mix usual|leases|pods]]
 *                   [--compact-ms T] [--poll-ms T] [--tick-us T] [--trace FILE]
 *                   [--p99-ms T --event-p99-ms T] [--doomed-port P]
 *
 * Without --rate it only writes, as fast as it can: --count writes, or else all pods and node
 * leases. With it, write i is due at i / R, and its latency counts from then; the delay of an
 * event counts from the response to its write. SIGTERM ends the run after the writes that are due,
 * and a write that cannot be sent for LATE_NS ends it at once. Like an API server, a client has a
 * connection for each resource and talks to one member.
 *
 * --state        keeps the revisions from one run to the next.
 * --tick-us      sends and receives only once in that time, which saves CPU time at high rates.
 * --trace        gets a line for each write: when it was due by the monotonic clock, and its
 *                latency, both in ns.
 * --p99-ms       ends the run as soon as a call has failed, a compaction has overtaken a watcher,
 *                or the whole run can no longer stay below this bound or that of the events.
 * --doomed-port  names a member that will be killed, and must not be the first of --ports. Its
 *                clients then move to the first, and their calls in flight count as `cut`. */
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "lib/h2.h"
#include "lib/hist.h"
#include "lib/objects.h"
#include "lib/process.h"
#include "lib/tool.h"

#define NS_PER_MS UINT64_C(1000000)
#define NS_PER_S  UINT64_C(1000000000)
#define LATE_NS   (10 * NS_PER_S)
#define QUIET_NS  (120 * NS_PER_S) /* without a response or an event that is owed */

enum {
    CONNS = OBJECT_CLIENTS * OBJECT_KINDS,
    INFLIGHT = 1024,
    CALLS_MAX = CONNS * INFLIGHT,
    UNPACED_INFLIGHT = 256,
    ACKS = 1 << 18,          /* revisions by which a watcher may lag before its delay is unknown */
    LEASE_MIX_WRITES = 14,   /* one pod, and then node leases */
    EVENTS_PER_LEASE = 1000, /* as kube-apiserver */
    EVENT_TTL_S = 3660,
    REQUEST_BYTES_MAX = OBJECT_BYTES_MAX + 4 * OBJECT_KEY_BYTES_MAX
};

/* Field numbers. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3, TXN_SUCCEEDED = 2, TXN_RESPONSES = 3 };
enum { COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD = 6, TARGET_MOD = 2 };
enum { OP_RANGE = 1, OP_PUT = 2, PUT_KEY = 1, PUT_VALUE = 2, PUT_LEASE = 3 };
enum { RANGE_KEY = 1, RANGE_END = 2, RANGE_COUNT_ONLY = 9, RANGE_KVS = 2, KV_MOD = 3 };
enum {
    WATCH_CREATE = 1,
    WATCH_START = 3,
    WATCH_PROGRESS = 4,
    WATCH_PREV_KV = 6,
    WATCH_CREATED = 3
};
enum { WATCH_CANCELED = 4, WATCH_COMPACTED = 5, WATCH_EVENTS = 11 };
enum { EVENT_KV = 2, EVENT_PREV_KV = 3 };
enum { HEADER = 1, HEADER_REVISION = 3, GRANT_TTL = 1, GRANT_ID = 2, COMPACT_REVISION = 1 };

static const char TXN[] = "/etcdserverpb.KV/Txn";

enum mix { MIX_USUAL, MIX_LEASES, MIX_PODS, MIX_CREATION };
static const char *const MIX_NAMES[] = {"usual", "leases", "pods"};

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
    size_t conn;
    struct call *next_free;
};

struct run {
    const char *ports;
    uint64_t pods, nodes, rate, count, compact_ms, poll_ms, tick_us;
    uint64_t p99_ms, event_p99_ms, doomed_port;
    enum mix mix;
    const struct objects *objects;
    struct state *state;
    struct h2 *conns[CONNS]; /* by client, then by kind */
    uint16_t port_of[CONNS];
    uint64_t watched[CONNS]; /* the revision up to which its watcher has all events */
    struct call calls[CALLS_MAX], *free_calls;
    uint64_t start_ns, now_ns, heard_ns, compactions, polls;
    uint64_t started, open, failed, cut, conflicts, written, value_bytes, slow_writes;
    uint64_t watchers, events, prev_kvs, slow_events;
    bool granting, overloaded;
    struct hist latency, event_delay;
    struct ack {
        uint64_t revision, at_ns;
    } acks[ACKS]; /* by revision */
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
    if (!h2_room(r->conns[conn], body.len)) (void)h2_flush(r->conns[conn]);
    if (!h2_room(r->conns[conn], body.len)) return false;
    call.conn = conn;
    h2_start(r->conns[conn], path, body, tag_of(r, call));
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

/* Returns what write n of a mix changes, but for a pod's number. Nodes renew in turn. */
static struct object object_of_mix(const struct run *r, uint64_t n)
{
    if (r->mix == MIX_LEASES && n % LEASE_MIX_WRITES != 0)
        return (struct object){OBJECT_NODE_LEASE, (n - n / LEASE_MIX_WRITES - 1) % r->nodes};
    struct object o = {r->mix == MIX_USUAL ? objects_kind_of_write(n) : OBJECT_POD,
                       r->state->events};
    if (o.kind == OBJECT_NODE_LEASE) o.number = (n / 5 * 2 + n % 5 / 2) % r->nodes;
    return o;
}

/* Any pod may change. */
static struct object next_object(const struct run *r)
{
    const uint64_t n = r->state->writes;
    if (r->mix == MIX_CREATION && r->started < r->pods)
        return (struct object){OBJECT_POD, r->started};
    if (r->mix == MIX_CREATION) return (struct object){OBJECT_NODE_LEASE, r->started - r->pods};
    struct object o = object_of_mix(r, n);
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
    if (!start(r, conn, TXN, make_txn(r, o, body),
               (struct call){.kind = CALL_WRITE, .object = o, .due_ns = due_ns}))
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

static bool is_hopeless(const struct run *r)
{
    return r->p99_ms > 0 && (r->failed > 0 || r->slow_writes * 100 > r->count ||
                             r->slow_events * 100 > r->count * OBJECT_CLIENTS);
}

static void start_writes(struct run *r)
{
    if (r->started < r->count && is_hopeless(r)) r->overloaded = true;
    if (r->started < r->count && due_ns(r) + LATE_NS < r->now_ns) r->overloaded = true;
    const uint64_t due = (r->now_ns - r->start_ns) * r->rate / NS_PER_S + 1;
    if (stopped && due < r->count) r->count = due > r->started ? due : r->started;
    if (r->overloaded) r->count = r->started;
    while (r->started < r->count && due_ns(r) <= r->now_ns) {
        if ((r->rate == 0 && r->open >= UNPACED_INFLIGHT) || !start_write(r, due_ns(r))) return;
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
    if ((r->now_ns - r->start_ns) / NS_PER_MS * CONNS / r->poll_ms <= r->polls) return;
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
    const uint64_t ms = (r->now_ns - r->start_ns) / NS_PER_MS + r->compact_ms / 2;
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
    if (r->watched[conn] > 0) end = pb_write_uint(end, WATCH_START, r->watched[conn] + 1);
    end = pb_write_uint(pb_write_uint(end, WATCH_PROGRESS, 1), WATCH_PREV_KV, 1);
    end = pb_write_bytes(body, WATCH_CREATE, up_to(create, end));
    const uint32_t stream = h2_open(r->conns[conn], "/etcdserverpb.Watch/Watch",
                                    tag_of(r, (struct call){.kind = CALL_WATCH, .conn = conn}));
    if (!h2_send(r->conns[conn], stream, up_to(body, end))) tool_fail("cannot create a watcher");
}

/* --- responses -------------------------------------------------------------------------------- */

static void on_txn(struct run *r, struct object o, struct bytes response)
{
    uint64_t mod = tool_field(tool_field(response, HEADER).data, HEADER_REVISION).value;
    if (mod > r->state->revision) r->state->revision = mod;
    if (tool_field(response, TXN_SUCCEEDED).value != 0) {
        r->written++;
        r->acks[mod % ACKS] = (struct ack){mod, r->now_ns};
    } else {
        const struct bytes range =
            tool_field(tool_field(response, TXN_RESPONSES).data, OP_RANGE).data;
        mod = tool_field(tool_field(range, RANGE_KVS).data, KV_MOD).value;
        r->conflicts++;
    }
    if (o.kind != OBJECT_EVENT) r->state->of[slot_of(r, o)].mod = mod & INT64_MAX;
}

/* An event that comes before the response to its write has no delay. */
static void on_event(struct run *r, size_t conn, struct bytes event)
{
    const uint64_t revision = tool_field(tool_field(event, EVENT_KV).data, KV_MOD).value;
    const struct ack ack = r->acks[revision % ACKS];
    uint64_t delay_ns = ack.revision == revision ? r->now_ns - ack.at_ns : 0;
    if (ack.revision > revision) delay_ns = LATE_NS;
    hist_add(&r->event_delay, delay_ns);
    r->slow_events += delay_ns >= r->event_p99_ms * NS_PER_MS;
    r->events++;
    r->prev_kvs += tool_field(event, EVENT_PREV_KV).data.len > 0;
    r->watched[conn] = revision;
}

static void on_canceled(struct run *r, struct bytes response)
{
    if (r->p99_ms == 0 || tool_field(response, WATCH_COMPACTED).value == 0)
        tool_fail("the server has cancelled a watcher");
    r->overloaded = true;
}

static void on_events(struct run *r, size_t conn, struct bytes response)
{
    struct pb_reader in = pb_reader_of(response);
    if (r->watched[conn] == 0)
        r->watched[conn] = tool_field(tool_field(response, HEADER).data, HEADER_REVISION).value;
    for (struct pb_field f; pb_next(&in, &f) > 0;) {
        if (f.number == WATCH_CANCELED) on_canceled(r, response);
        r->watchers += f.number == WATCH_CREATED;
        if (f.number == WATCH_EVENTS) on_event(r, conn, f.data);
    }
}

static void on_message(void *arg, uint64_t tag, struct bytes message)
{
    struct run *r = arg;
    r->heard_ns = r->now_ns;
    if (r->calls[tag].kind == CALL_WRITE) on_txn(r, r->calls[tag].object, message);
    if (r->calls[tag].kind == CALL_WATCH) on_events(r, r->calls[tag].conn, message);
}

static void on_write_done(struct run *r, const struct call *c)
{
    const uint64_t latency_ns = r->now_ns - c->due_ns;
    hist_add(&r->latency, latency_ns);
    r->slow_writes += latency_ns >= r->p99_ms * NS_PER_MS;
    if (r->trace != NULL)
        (void)fprintf(r->trace, "%" PRIu64 " %" PRIu64 "\n", c->due_ns, latency_ns);
    if (c->object.kind != OBJECT_EVENT) r->state->of[slot_of(r, c->object)].busy = false;
}

static void on_done(void *arg, uint64_t tag, bool ok, uint64_t bytes)
{
    struct run *r = arg;
    struct call *c = &r->calls[tag];
    const bool cut = r->port_of[c->conn] == r->doomed_port && h2_is_over(r->conns[c->conn]);
    if (c->kind == CALL_WATCH && !cut) tool_fail("a watch stream has ended");
    if (c->kind == CALL_GRANT) {
        r->granting = false;
        r->state->leases++;
    }
    if (c->kind == CALL_WRITE) on_write_done(r, c);
    r->failed += !ok && !cut;
    r->cut += cut && c->kind != CALL_WATCH;
    r->open -= c->kind != CALL_WATCH;
    c->next_free = r->free_calls;
    r->free_calls = c;
}

/* --- the run ---------------------------------------------------------------------------------- */

static void connect_to(struct run *r, size_t conn, uint16_t port)
{
    const struct h2_opts opts = {.authority = "etcd",
                                 .path = TXN,
                                 .grpc = true,
                                 .inflight = INFLIGHT,
                                 .done = on_done,
                                 .message = on_message,
                                 .arg = r};
    r->conns[conn] = h2_connect("127.0.0.1", port, &opts);
    r->port_of[conn] = port;
    if (r->rate > 0) watch(r, conn);
}

/* Returns whether any connection was ready. */
static bool exchange(struct run *r, uint64_t timeout_ns)
{
    struct pollfd fds[CONNS];
    for (size_t i = 0; i < CONNS; i++)
        fds[i] = (struct pollfd){h2_fd(r->conns[i]),
                                 h2_flush(r->conns[i]) ? POLLIN : POLLIN | POLLOUT, 0};
    const int ready = ppoll(fds, CONNS, &(struct timespec){0, (long)timeout_ns}, NULL);
    r->now_ns = tool_now_ns();
    for (size_t i = 0; i < CONNS && ready > 0; i++) {
        if (fds[i].revents == 0 || h2_read(r->conns[i])) continue;
        if (r->port_of[i] != r->doomed_port) tool_fail("a connection has ended");
        h2_close(r->conns[i]);
        connect_to(r, i, r->port_of[0]);
    }
    return ready > 0;
}

/* Takes all input that has come, and sleeps for the rest of the tick. */
static void tick(struct run *r)
{
    const uint64_t end_ns = r->now_ns + r->tick_us * 1000;
    while (exchange(r, 0) && r->now_ns < end_ns)
        continue;
    const struct timespec end = {(time_t)(end_ns / NS_PER_S), (long)(end_ns % NS_PER_S)};
    if (r->now_ns < end_ns) (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL);
    r->now_ns = tool_now_ns();
}

/* Waits for input, or until the next write is due. */
static void await_work(struct run *r)
{
    uint64_t timeout_ns = 100 * NS_PER_MS;
    if (r->started < r->count && due_ns(r) > r->now_ns) {
        const uint64_t now = tool_now_ns();
        const uint64_t left = due_ns(r) > now ? due_ns(r) - now : 0;
        if (left < timeout_ns) timeout_ns = left;
    }
    (void)exchange(r, timeout_ns);
}

static void turn(struct run *r)
{
    (r->tick_us > 0 ? tick : await_work)(r);
    if (r->now_ns - r->heard_ns > QUIET_NS) tool_fail("a response or an event is missing");
}

static void connect_all(struct run *r)
{
    const char *ports = r->ports;
    for (size_t i = 0; i < CONNS; i++) {
        char *end = NULL;
        connect_to(r, i, (uint16_t)strtoul(ports, &end, 10));
        if (i % OBJECT_KINDS == OBJECT_KINDS - 1) ports = *end == ',' ? end + 1 : r->ports;
    }
    if (r->port_of[0] == r->doomed_port) tool_fail("--doomed-port is the first of --ports");
    r->heard_ns = r->now_ns = tool_now_ns();
    while (r->rate > 0 && r->watchers < CONNS)
        turn(r);
}

static uint64_t missing_events(const struct run *r)
{
    const uint64_t owed = r->rate > 0 ? OBJECT_CLIENTS * r->written : 0;
    return owed > r->events ? owed - r->events : 0;
}

/* A run with bounds waits for no event that would come too late. */
static bool is_over(const struct run *r)
{
    if (r->started < r->count || r->open > 0) return false;
    if (missing_events(r) == 0) return true;
    return r->p99_ms > 0 &&
           (r->overloaded || r->now_ns - r->heard_ns > r->event_p99_ms * NS_PER_MS);
}

static void run_all(struct run *r)
{
    r->start_ns = r->now_ns;
    for (;;) {
        grant(r);
        start_writes(r);
        if (r->rate > 0 && r->started < r->count) {
            poll_count(r);
            compact(r);
        }
        if (is_over(r)) break;
        turn(r);
    }
    if (r->rate == 0) r->state->compact_next = r->state->revision;
}

static void print(const struct run *r)
{
    struct process_use own;
    if (!process_use(0, &own)) tool_fail("cannot read its own CPU time");
    printf("{\"requests\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"conflicts\":%" PRIu64
           ",\"events\":%" PRIu64 ",\"prev_kvs\":%" PRIu64 ",\"value_bytes\":%" PRIu64
           ",\"compactions\":%" PRIu64 ",\"counts\":%" PRIu64 ",\"overloaded\":%d",
           r->started, r->failed, r->conflicts, r->events, r->prev_kvs, r->value_bytes,
           r->compactions, r->polls, r->overloaded);
    printf(
        ",\"cut\":%" PRIu64 ",\"missing_events\":%" PRIu64 ",\"event_p99_ms\":%.3f,\"cpu_s\":%.3f",
        r->cut, missing_events(r), (double)hist_quantile(&r->event_delay, 0.99) / 1e6, own.cpu_s);
    printf(",\"seconds\":%.3f,\"p50_ms\":%.3f,\"p99_ms\":%.3f,\"max_ms\":%.3f}\n",
           (double)(r->now_ns - r->start_ns) / 1e9, (double)hist_quantile(&r->latency, 0.5) / 1e6,
           (double)hist_quantile(&r->latency, 0.99) / 1e6, (double)r->latency.max_ns / 1e6);
}

static enum mix mix_of(const char *name)
{
    for (enum mix mix = 0; mix < MIX_CREATION; mix++) {
        if (strcmp(name, MIX_NAMES[mix]) == 0) return mix;
    }
    tool_fail("--mix must be usual, leases or pods");
}

/* A run that was killed has left objects busy. */
static struct state *map_state(const char *path, uint64_t objects)
{
    const size_t bytes = sizeof(struct state) + objects * sizeof(uint64_t);
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || ftruncate(fd, (off_t)bytes) != 0) tool_fail("cannot open --state");
    struct state *state = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (state == MAP_FAILED) tool_fail("cannot map --state");
    (void)close(fd);
    for (uint64_t i = 0; i < objects; i++) {
        if (state->of[i].busy) state->of[i].busy = false;
    }
    return state;
}

static void on_signal(int number)
{
    stopped = 1;
}

int main(int argc, char **argv)
{
    static struct run r;
    const char *mix = MIX_NAMES[MIX_USUAL];
    const char *fixture = "";
    const char *state = "";
    const char *trace = NULL;
    uint64_t encrypted = 0;
    r.ports = "";
    r.compact_ms = 300000;
    r.poll_ms = 60000;
    tool_parse(argc, argv,
               (const struct tool_option[]){{"ports", NULL, &r.ports},
                                            {"objects", NULL, &fixture},
                                            {"state", NULL, &state},
                                            {"trace", NULL, &trace},
                                            {"pods", &r.pods, NULL},
                                            {"nodes", &r.nodes, NULL},
                                            {"mix", NULL, &mix},
                                            {"tick-us", &r.tick_us, NULL},
                                            {"p99-ms", &r.p99_ms, NULL},
                                            {"event-p99-ms", &r.event_p99_ms, NULL},
                                            {"doomed-port", &r.doomed_port, NULL},
                                            {"encrypted", &encrypted, NULL},
                                            {"rate", &r.rate, NULL},
                                            {"count", &r.count, NULL},
                                            {"compact-ms", &r.compact_ms, NULL},
                                            {"poll-ms", &r.poll_ms, NULL},
                                            {0}});
    if (r.pods == 0 || r.pods > OBJECT_NUMBERS) tool_fail("--pods must be 1 to 14348907");
    if (r.compact_ms == 0 || r.poll_ms == 0) tool_fail("an interval must be at least 1");
    if (r.nodes == 0) r.nodes = (r.pods + OBJECT_PODS_PER_NODE - 1) / OBJECT_PODS_PER_NODE;
    r.mix = r.rate == 0 && r.count == 0 ? MIX_CREATION : mix_of(mix);
    if (r.mix == MIX_CREATION) r.count = r.pods + r.nodes;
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
