/* A load of puts, gets, ranges, txns, a mix of them, or leases for any etcd endpoint, and what it cost the server.
 *
 * Closed loop: each of C connections keeps M requests in flight until N have been answered. Open loop (--rate): request i
 * is due at start + i / rate whatever the server does, and its time counts from then, not from when it could be sent: a
 * server that stalls is charged for all that should have been sent meanwhile ("coordinated omission" is what a meter does
 * that waits politely). SIGTERM or SIGINT ends it early, once what is under way has been answered. The result is one line
 * of JSON.
 *
 * Usage: load --op put|get|range|txn|mixed|grant|keepalive|http --port P [--host A] [--pid P] [--conns C] [--inflight M]
 *             [--threads T] [--count N] [--rate R] [--first N] [--keys K] [--prefix P] [--key-bytes B] [--value-bytes B]
 *             [--shuffled] [--range-keys K] [--all] [--limit N] [--count-only] [--keys-only] [--serializable]
 *             [--txn-puts K] [--mix P:G:R:T] [--lease-first ID] [--leases N] [--ttl S] [--path /FILE] [--stalled]
 *             [--burst N] [--value-file FILE]
 *
 * Keys are a prefix and a number of K; --leases gives each put one of N leases, for grant and keepalive they are those. A
 * mix is the weights of put, get, range and txn. With --stalled no answer is read: requests are
 * sent, and stay until SIGTERM. Values of more than 400 bytes are random, or the content of
 * --value-file. With --burst, that many requests of an open loop are due together. */
#include <errno.h>
#include <getopt.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <time.h>
#include <unistd.h>

#include "lib/h2.h"
#include "lib/hist.h"
#include "lib/process.h"
#include "lib/requests.h"

enum { THREADS_MAX = 16, EVENTS_MAX = 256, CONNS_MAX = 10000, INFLIGHT_MAX = 100000 };

struct options {
    struct requests requests;
    const char *host;
    bool stalled;
    uint64_t port, pid, conns, inflight, threads, count, rate, burst, first;
};

/* One thread's share. Request i of thread t is number first + i * threads + t of the whole run. */
struct worker {
    const struct options *o;
    pthread_t thread;
    unsigned index;
    struct h2 **conns;
    bool *full; /* of each connection: its socket takes nothing at the moment */
    size_t conn_count;
    int epoll, signals;
    uint64_t start_ns;
    uint64_t count, started, ended, failed;
    uint64_t bytes;
    uint64_t end_ns;
    uint64_t batch_ns; /* of the events being handled: answers that came together ended together */
    size_t conn_next;  /* of an open loop */
    uint8_t *body;
    size_t bytes_max;
    struct hist hist;
};

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000ULL + (uint64_t)t.tv_nsec;
}

/* --- one thread ------------------------------------------------------------------------------------ */

/* A request's tag is the time from which it counts. */
static void on_done(void *arg, uint64_t tag, bool ok, uint64_t bytes)
{
    struct worker *w = arg;
    w->ended++;
    w->failed += !ok;
    w->bytes += bytes;
    hist_add(&w->hist, w->batch_ns > tag ? w->batch_ns - tag : 0);
}

static void watch(struct worker *w, size_t i, int how)
{
    struct epoll_event e = {.events = EPOLLIN | (w->full[i] ? EPOLLOUT : 0U), .data.u64 = i};
    if (epoll_ctl(w->epoll, how, h2_fd(w->conns[i]), &e) != 0) {
        perror("load: epoll_ctl");
        exit(1);
    }
}

static void flush(struct worker *w, size_t i)
{
    bool full = !h2_flush(w->conns[i]);
    if (full == w->full[i]) return;
    w->full[i] = full;
    watch(w, i, EPOLL_CTL_MOD);
}

static bool start_one(struct worker *w, struct h2 *c, uint64_t since_ns)
{
    const struct options *o = w->o;
    if (!h2_room(c, w->bytes_max)) return false;
    uint64_t number = o->first + w->started * o->threads + w->index;
    size_t len = requests_make(&o->requests, number, since_ns, w->body);
    h2_start(c, requests_path(&o->requests, number), bytes_of(w->body, len), since_ns);
    w->started++;
    return true;
}

static void fill(struct worker *w, size_t i)
{
    if (w->o->rate == 0) {
        uint64_t now = now_ns();
        while (w->started < w->count && start_one(w, w->conns[i], now))
            continue;
    }
    flush(w, i);
}

static uint64_t due_ns(const struct worker *w)
{
    uint64_t number = w->started * w->o->threads + w->index;
    if (w->o->burst > 1) number -= number % w->o->burst;
    double seconds = (double)number / (double)w->o->rate;
    return w->start_ns + (uint64_t)(seconds * 1e9);
}

/* Starts what is due, each on the next connection with room; what finds none stays due. */
static void start_due(struct worker *w)
{
    uint64_t now = now_ns();
    size_t without_room = 0;
    while (w->started < w->count && due_ns(w) <= now && without_room < w->conn_count) {
        size_t i = w->conn_next;
        w->conn_next = (i + 1) % w->conn_count;
        without_room = start_one(w, w->conns[i], due_ns(w)) ? 0 : without_room + 1;
        if (without_room == 0) flush(w, i);
    }
}

static int wait_for_events(struct worker *w, struct epoll_event *events)
{
    struct timespec timeout = {1, 0};
    if (w->o->rate != 0 && w->started < w->count) {
        uint64_t now = now_ns();
        uint64_t due = due_ns(w);
        uint64_t left = due > now ? due - now : 0;
        if (left < 1000000000) timeout = (struct timespec){0, (long)left};
    }
    return epoll_pwait2(w->epoll, events, EVENTS_MAX, &timeout, NULL);
}

static void on_event(struct worker *w, size_t i)
{
    if (i == w->conn_count) { /* a signal; it stays unread for the other threads to see */
        w->count = w->started;
        epoll_ctl(w->epoll, EPOLL_CTL_DEL, w->signals, NULL);
        return;
    }
    if (h2_read(w->conns[i])) {
        fill(w, i);
        return;
    }
    fprintf(stderr, "load: the server has closed a connection\n");
    exit(1);
}

static void stand_still(struct worker *w)
{
    struct pollfd p = {.fd = w->signals, .events = POLLIN};
    while (poll(&p, 1, -1) < 1)
        continue;
    w->count = 0;
}

static void *run_worker(void *arg)
{
    struct worker *w = arg;
    struct epoll_event events[EVENTS_MAX];
    for (size_t i = 0; i < w->conn_count; i++) {
        watch(w, i, EPOLL_CTL_ADD);
        fill(w, i);
    }
    if (w->o->stalled) stand_still(w);
    while (w->ended < w->count) {
        if (w->o->rate != 0) start_due(w);
        int n = wait_for_events(w, events);
        w->batch_ns = now_ns();
        for (int i = 0; i < n; i++)
            on_event(w, events[i].data.u64);
    }
    w->end_ns = now_ns();
    return NULL;
}

static int watch_signals(const struct worker *w)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
    int fd = signalfd(-1, &set, SFD_CLOEXEC);
    struct epoll_event e = {.events = EPOLLIN, .data.u64 = w->conn_count};
    return fd < 0 || epoll_ctl(w->epoll, EPOLL_CTL_ADD, fd, &e) != 0 ? -1 : fd;
}

static void make_worker(struct worker *w, const struct options *o, unsigned index)
{
    char authority[64];
    snprintf(authority, sizeof authority, "%s:%u", o->host, (unsigned)o->port);
    struct h2_opts opts = {.authority = authority,
                           .path = o->requests.path,
                           .grpc = o->requests.op != OP_HTTP,
                           .inflight = o->inflight,
                           .done = on_done,
                           .arg = w};
    w->o = o;
    w->index = index;
    w->count = o->count / o->threads + (index < o->count % o->threads);
    w->conn_count = o->conns / o->threads + (index < o->conns % o->threads);
    w->conns = calloc(w->conn_count, sizeof(struct h2 *));
    w->full = calloc(w->conn_count, sizeof(bool));
    w->bytes_max = requests_bytes_max(&o->requests);
    w->body = malloc(w->bytes_max);
    w->epoll = epoll_create1(EPOLL_CLOEXEC);
    w->signals = watch_signals(w);
    if (!w->conns || !w->full || !w->body || w->epoll < 0 || w->signals < 0) {
        perror("load");
        exit(1);
    }
    for (size_t i = 0; i < w->conn_count; i++)
        w->conns[i] = h2_connect(o->host, (uint16_t)o->port, &opts);
}

static void free_worker(struct worker *w)
{
    for (size_t i = 0; i < w->conn_count; i++)
        h2_close(w->conns[i]);
    free(w->conns);
    free(w->full);
    free(w->body);
    close(w->epoll);
    close(w->signals);
}

/* --- the whole ------------------------------------------------------------------------------------- */

static void print(const struct options *o, const struct worker *all, uint64_t wall_ns,
                  const struct process_use *before, const struct process_use *after, double own_cpu)
{
    const struct hist *h = &all->hist;
    double seconds = (double)wall_ns * 1e-9;
    double hundred_thousands = (double)(all->ended > 0 ? all->ended : 1) / 1e5;
    printf("{\"requests\":%llu,\"failed\":%llu,\"seconds\":%.4f,\"rate\":%.0f",
           (unsigned long long)all->ended, (unsigned long long)all->failed, seconds,
           (double)all->ended / seconds);
    printf(",\"mean_us\":%.1f,\"p50_us\":%.1f,\"p90_us\":%.1f,\"p99_us\":%.1f,\"p999_us\":%.1f,"
           "\"max_us\":%.1f",
           (double)hist_mean(h) / 1e3, (double)hist_quantile(h, 0.5) / 1e3,
           (double)hist_quantile(h, 0.9) / 1e3, (double)hist_quantile(h, 0.99) / 1e3,
           (double)hist_quantile(h, 0.999) / 1e3, (double)h->max_ns / 1e3);
    printf(",\"answer_bytes\":%llu,\"client_cpu\":%.3f", (unsigned long long)all->bytes,
           own_cpu / hundred_thousands);
    if (o->pid != 0) {
        printf(",\"server_cpu\":%.3f", (after->cpu_s - before->cpu_s) / hundred_thousands);
        printf(",\"rss_kib\":%llu,\"rss_before_kib\":%llu,\"peak_kib\":%llu,\"anon_kib\":%llu",
               (unsigned long long)after->rss_kib, (unsigned long long)before->rss_kib,
               (unsigned long long)after->peak_kib, (unsigned long long)after->anon_kib);
    }
    printf("}\n");
}

static void run(const struct options *o, struct worker *workers)
{
    struct process_use before, after, own_before, own_after;
    bool there = o->pid == 0 || process_use((pid_t)o->pid, &before);
    (void)process_use(0, &own_before);
    uint64_t start = now_ns();
    for (unsigned i = 0; i < o->threads; i++) {
        workers[i].start_ns = start;
        if (pthread_create(&workers[i].thread, NULL, run_worker, &workers[i]) != 0) exit(1);
    }
    uint64_t end = start;
    for (unsigned i = 0; i < o->threads; i++) {
        struct worker *w = &workers[i];
        pthread_join(w->thread, NULL);
        if (w->end_ns > end) end = w->end_ns;
        if (i == 0) continue;
        hist_merge(&workers[0].hist, &w->hist);
        workers[0].ended += w->ended;
        workers[0].failed += w->failed;
        workers[0].bytes += w->bytes;
    }
    if (!there || (o->pid != 0 && !process_use((pid_t)o->pid, &after))) {
        fprintf(stderr, "load: no process %llu\n", (unsigned long long)o->pid);
        exit(1);
    }
    (void)process_use(0, &own_after);
    print(o, workers, end - start, &before, &after, own_after.cpu_s - own_before.cpu_s);
}

_Noreturn static void refuse(const char *wrong)
{
    fprintf(stderr, "load: %s\n", wrong);
    exit(2);
}

static enum request_op op_named(const char *name)
{
    enum request_op op = requests_op(name);
    if (op == REQUEST_OPS) {
        refuse("--op must be put, get, range, txn, mixed, grant, keepalive or http");
    }
    return op;
}

static void set_mix(struct options *o, const char *text)
{
    const char *wrong = requests_set_mix(&o->requests, text);
    if (wrong != NULL) refuse(wrong);
}

/* Options that are numbers, and where they go. */
static const struct {
    const char *name;
    size_t offset;
} NUMBERS[] = {{"port", offsetof(struct options, port)},
               {"pid", offsetof(struct options, pid)},
               {"conns", offsetof(struct options, conns)},
               {"inflight", offsetof(struct options, inflight)},
               {"threads", offsetof(struct options, threads)},
               {"count", offsetof(struct options, count)},
               {"rate", offsetof(struct options, rate)},
               {"burst", offsetof(struct options, burst)},
               {"first", offsetof(struct options, first)},
               {"keys", offsetof(struct options, requests.key_space)},
               {"key-bytes", offsetof(struct options, requests.key_bytes)},
               {"value-bytes", offsetof(struct options, requests.value_bytes)},
               {"range-keys", offsetof(struct options, requests.range_keys)},
               {"limit", offsetof(struct options, requests.limit)},
               {"lease-first", offsetof(struct options, requests.lease_first)},
               {"leases", offsetof(struct options, requests.leases)},
               {"ttl", offsetof(struct options, requests.ttl_s)},
               {"txn-puts", offsetof(struct options, requests.txn_puts)}};

enum { NUMBER_COUNT = sizeof NUMBERS / sizeof *NUMBERS };

static void take_number(struct options *o, int which, const char *value)
{
    char *end = NULL;
    uint64_t n = strtoull(value, &end, 10);
    if (end == value || *end != '\0') {
        fprintf(stderr, "load: --%s: '%s' is not a number\n", NUMBERS[which].name, value);
        exit(2);
    }
    memcpy((char *)o + NUMBERS[which].offset, &n, sizeof n);
}

static void read_sample(struct requests *r, const char *path)
{
    static uint8_t sample[64 * 1024];
    FILE *f = fopen(path, "rb");
    if (f == NULL) refuse("cannot open --value-file");
    r->value_bytes = fread(sample, 1, sizeof sample, f);
    r->sample = sample;
    (void)fclose(f);
}

static void take_option(struct options *o, int which, const char *value)
{
    switch (which) {
    case 'o': o->requests.op = op_named(value); break;
    case 'h': o->host = value; break;
    case 'f': o->requests.path = value; break;
    case 'p': o->requests.prefix = value; break;
    case 'm': set_mix(o, value); break;
    case 'v': read_sample(&o->requests, value); break;
    case 'a': o->requests.all = true; break;
    case 'c': o->requests.count_only = true; break;
    case 'k': o->requests.keys_only = true; break;
    case 't': o->stalled = true; break;
    case 's': o->requests.shuffled = true; break;
    case 'z': o->requests.serializable = true; break;
    case '?': exit(2);
    default: take_number(o, which - 256, value); break;
    }
}

static const char *check(struct options *o)
{
    const char *wrong = requests_check(&o->requests);
    if (wrong != NULL) return wrong;
    if (o->port == 0 || o->port > 65535) return "--port must be 1 to 65535";
    if (o->conns == 0 || o->conns > CONNS_MAX) return "--conns must be 1 to 10000";
    if (o->inflight == 0 || o->inflight > INFLIGHT_MAX) return "--inflight must be 1 to 100000";
    if (o->threads == 0 || o->threads > THREADS_MAX) return "--threads must be 1 to 16";
    if (o->threads > o->conns) return "--threads must be at most --conns";
    if (o->count == 0) return "--count must be at least 1";
    return NULL;
}

static void parse(int argc, char **argv, struct options *o)
{
    static const struct option OTHERS[] = {
        {"op", 1, NULL, 'o'},           {"host", 1, NULL, 'h'},      {"path", 1, NULL, 'f'},
        {"prefix", 1, NULL, 'p'},       {"mix", 1, NULL, 'm'},       {"all", 0, NULL, 'a'},
        {"count-only", 0, NULL, 'c'},   {"keys-only", 0, NULL, 'k'}, {"shuffled", 0, NULL, 's'},
        {"serializable", 0, NULL, 'z'}, {"stalled", 0, NULL, 't'},   {"value-file", 1, NULL, 'v'}};
    enum { OTHER_COUNT = sizeof OTHERS / sizeof *OTHERS };
    struct option known[OTHER_COUNT + NUMBER_COUNT + 1] = {0};
    memcpy(known, OTHERS, sizeof OTHERS);
    for (int i = 0; i < NUMBER_COUNT; i++)
        known[OTHER_COUNT + i] = (struct option){NUMBERS[i].name, 1, NULL, 256 + i};
    int which = 0;
    while ((which = getopt_long(argc, argv, "", known, NULL)) != -1)
        take_option(o, which, optarg);
    const char *wrong = check(o);
    if (wrong != NULL) refuse(wrong);
}

int main(int argc, char **argv)
{
    struct options o = {.requests = {.key_space = 1000000,
                                     .key_bytes = 8,
                                     .value_bytes = 256,
                                     .range_keys = 1000,
                                     .txn_puts = 8,
                                     .prefix = "",
                                     .mix = {4, 4, 1, 1},
                                     .lease_first = 1,
                                     .ttl_s = 600,
                                     .path = "/"},
                        .host = "127.0.0.1",
                        .conns = 1,
                        .inflight = 1,
                        .threads = 1,
                        .count = 10000};
    parse(argc, argv, &o);
    struct worker *workers = calloc(o.threads, sizeof *workers);
    if (workers == NULL) return 1;
    for (unsigned i = 0; i < o.threads; i++)
        make_worker(&workers[i], &o, i);
    run(&o, workers);
    bool failed = workers[0].failed > 0;
    for (unsigned i = 0; i < o.threads; i++)
        free_worker(&workers[i]);
    free(workers);
    return failed ? 1 : 0;
}
