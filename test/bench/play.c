/* Sends prepared gRPC requests to a server on loopback. It is the client of `shapes`.
 *
 * Usage: play --port P --file F --path /SERVICE/METHOD --count N [--conns C] [--inflight M]
 *             [--gzip 1] [--streams 1] [--replies N] [--events N] [--stalled 1] [--pause-us T]
 *             [--in-turn 1] [--round-trip-us T]
 *
 * The file is a protobuf message whose fields are the requests; they are repeated up to the count.
 * Each is a call, or with --streams a message on one of the C x M streams. The program ends when
 * all calls have ended, or, with --replies, when it has that many messages without watch events,
 * and the events. It prints "ready" when it has the replies, and its figures at the end, as JSON.
 * With --in-turn, only as many messages as there are streams await their replies, and each
 * waits for --round-trip-us before it is sent.
 *
 * With --stalled it reads only the beginning of each response. With --pause-us it sleeps after each
 * round of C x M calls. Both print "ready" at once, and end with their standard input. */
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "lib/h2.h"
#include "lib/hist.h"
#include "lib/tool.h"

enum { FIELD_EVENT = 11, SILENCE_MS_MAX = 120000, CONNS_MAX = 1000, STREAMS_MAX = 10000 };

struct player {
    const char *path;
    uint64_t port, count, conns, inflight, gzip, streams, replies, events, stalled, pause_us;
    uint64_t in_turn, round_trip_us;
    struct bytes requests, next;
    struct pb_reader rest;
    struct h2 *conn[CONNS_MAX];
    uint32_t stream[STREAMS_MAX];
    uint64_t sent, ended, replied, events_seen, bytes;
    struct hist times;
};

static struct bytes map_file(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    off_t len = fd < 0 ? 0 : lseek(fd, 0, SEEK_END);
    void *data = len <= 0 ? MAP_FAILED : mmap(NULL, (size_t)len, PROT_READ, MAP_PRIVATE, fd, 0);
    if (data == MAP_FAILED) tool_fail("cannot read the requests of --file");
    (void)close(fd);
    return bytes_of(data, (size_t)len);
}

static void load_next(struct player *p)
{
    struct pb_field f;
    if (p->rest.at == p->rest.end) p->rest = pb_reader_of(p->requests);
    if (pb_next(&p->rest, &f) <= 0) tool_fail("--file is not a list of requests");
    p->next = f.data;
}

static void print_ready(void)
{
    (void)puts("ready");
    (void)fflush(stdout);
}

static void on_done(void *arg, uint64_t began_ns, bool ok, uint64_t bytes)
{
    struct player *p = arg;
    if (!ok || p->replies > 0) tool_fail("a call has failed");
    hist_add(&p->times, tool_now_ns() - began_ns);
    p->ended++;
    p->bytes += bytes;
    if (p->pause_us == 0 || p->ended < p->sent) return;
    (void)usleep((useconds_t)p->pause_us); /* no call is open, whose time would include this */
}

static void on_message(void *arg, uint64_t tag, struct bytes message)
{
    struct player *p = arg;
    struct pb_reader r = pb_reader_of(message);
    uint64_t before = p->events_seen;
    (void)tag;
    p->bytes += message.len;
    for (struct pb_field f; pb_next(&r, &f) > 0;)
        p->events_seen += f.number == FIELD_EVENT;
    if (p->events_seen == before && ++p->replied == p->replies) print_ready();
}

static void connect_all(struct player *p)
{
    const struct h2_opts opts = {.authority = "localhost",
                                 .path = p->path,
                                 .grpc = true,
                                 .inflight = p->inflight,
                                 .gzip = p->gzip != 0,
                                 .narrow = p->stalled != 0,
                                 .done = on_done,
                                 .message = p->replies > 0 ? on_message : NULL,
                                 .arg = p};
    for (size_t i = 0; i < p->conns; i++)
        p->conn[i] = h2_connect("127.0.0.1", (uint16_t)p->port, &opts);
    for (size_t i = 0; p->streams && i < p->conns * p->inflight; i++)
        p->stream[i] = h2_open(p->conn[i % p->conns], NULL, 0);
}

/* Queues the next request on its stream, or on the next connection with capacity. */
static bool queue_next(struct player *p)
{
    size_t turn = p->sent % (p->conns * p->inflight);
    if (p->in_turn && p->sent >= p->replied + p->conns * p->inflight) return false;
    if (p->pause_us > 0 && turn == 0 && p->ended < p->sent) return false;
    if (p->round_trip_us > 0) usleep((useconds_t)p->round_trip_us);
    if (p->streams) return h2_send(p->conn[turn % p->conns], p->stream[turn], p->next);
    for (size_t i = 0; i < p->conns; i++) {
        struct h2 *c = p->conn[(turn + i) % p->conns];
        if (!h2_room(c, p->next.len)) continue;
        h2_start(c, NULL, p->next, tool_now_ns());
        return true;
    }
    return false;
}

/* Sends what the server accepts, and reads what arrives. Returns false when the input has ended. */
static bool exchange(struct player *p, bool background)
{
    struct pollfd fds[CONNS_MAX + 1];
    for (uint64_t before = UINT64_MAX; before != p->sent;) {
        before = p->sent;
        for (size_t i = 0; i < p->conns; i++) {
            short events = h2_flush(p->conn[i]) ? POLLIN : POLLIN | POLLOUT;
            fds[i] = (struct pollfd){.fd = h2_fd(p->conn[i]), .events = events};
        }
        for (; p->sent < p->count && queue_next(p); p->sent++)
            load_next(p);
    }
    fds[p->conns] = (struct pollfd){.fd = background ? STDIN_FILENO : -1, .events = POLLIN};
    if (poll(fds, p->conns + 1, background ? -1 : SILENCE_MS_MAX) <= 0)
        tool_fail("the server does not respond");
    for (size_t i = 0; i < p->conns; i++) {
        if (fds[i].revents != 0 && !h2_read(p->conn[i])) tool_fail("a connection has ended");
    }
    return fds[p->conns].revents == 0;
}

static bool is_complete(const struct player *p)
{
    if (p->replies > 0) return p->replied >= p->replies && p->events_seen >= p->events;
    return p->ended == p->count;
}

int main(int argc, char **argv)
{
    static struct player p = {.path = "", .conns = 1, .inflight = 1};
    const char *file = "";
    const struct tool_option options[] = {{"port", &p.port, NULL},
                                          {"file", NULL, &file},
                                          {"path", NULL, &p.path},
                                          {"count", &p.count, NULL},
                                          {"conns", &p.conns, NULL},
                                          {"inflight", &p.inflight, NULL},
                                          {"gzip", &p.gzip, NULL},
                                          {"streams", &p.streams, NULL},
                                          {"replies", &p.replies, NULL},
                                          {"events", &p.events, NULL},
                                          {"stalled", &p.stalled, NULL},
                                          {"pause-us", &p.pause_us, NULL},
                                          {"in-turn", &p.in_turn, NULL},
                                          {"round-trip-us", &p.round_trip_us, NULL},
                                          {NULL, NULL, NULL}};
    tool_parse(argc, argv, options);
    if (p.conns == 0 || p.conns > CONNS_MAX || p.inflight == 0 ||
        p.inflight > STREAMS_MAX / p.conns)
        tool_fail("--conns or --inflight is out of range");
    p.requests = map_file(file);
    load_next(&p);
    connect_all(&p);
    bool background = p.stalled != 0 || p.pause_us != 0;
    if (background) print_ready();
    while (!is_complete(&p) && exchange(&p, background))
        continue;
    if (p.events_seen > p.events) tool_fail("more events than expected");
    printf("{\"bytes\": %" PRIu64 ", \"p90_ms\": %.3f}\n", p.bytes,
           (double)hist_quantile(&p.times, 0.9) / 1e6);
    return 0;
}
