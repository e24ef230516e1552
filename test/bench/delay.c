/* A TCP proxy on loopback that delays every byte: `delay LISTEN_PORT TARGET_PORT ONE_WAY_US`.
 *
 * It stands for a network with latency and without a limit of bandwidth. Each direction of each
 * connection has a thread, and holds at most HELD_BYTES_MAX. It runs until it is killed. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { READ_BYTES = 256 * 1024, HELD_BYTES_MAX = 64 * 1024 * 1024, NS_PER_S = 1000000000 };

struct chunk {
    struct chunk *next;
    int64_t due_ns;
    size_t len; /* 0: the end of the stream */
    uint8_t data[];
};

struct direction {
    struct connection *connection;
    int from, to;
    int64_t delay_ns;
    struct chunk *first, *last;
    size_t held_bytes;
    bool ended;
    uint8_t buffer[READ_BYTES];
};

struct connection {
    atomic_int running;
    struct direction directions[2];
};

static void require(bool holds, const char *what)
{
    if (holds) return;
    perror(what);
    _exit(1);
}

static int64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

static void receive(struct direction *d)
{
    ssize_t got = read(d->from, d->buffer, sizeof d->buffer);
    size_t len = got > 0 ? (size_t)got : 0;
    struct chunk *c = malloc(sizeof *c + len);
    require(c != NULL, "delay: malloc");
    *c = (struct chunk){.due_ns = now_ns() + d->delay_ns, .len = len};
    memcpy(c->data, d->buffer, len);
    *(d->first == NULL ? &d->first : &d->last->next) = c;
    d->last = c;
    d->held_bytes += len;
    d->ended = len == 0;
}

/* A failure shuts the source down, so that its end follows. */
static void deliver(struct direction *d)
{
    struct chunk *c = d->first;
    if (c->len == 0) {
        (void)shutdown(d->to, SHUT_RDWR);
    } else if (send(d->to, c->data, c->len, MSG_NOSIGNAL) != (ssize_t)c->len) {
        (void)shutdown(d->from, SHUT_RDWR);
    }
    d->first = c->next;
    d->held_bytes -= c->len;
    free(c);
}

static void *relay(void *arg)
{
    struct direction *d = arg;
    while (!d->ended || d->first != NULL) {
        int64_t wait_ns = d->first != NULL ? d->first->due_ns - now_ns() : NS_PER_S;
        const struct timespec wait = {wait_ns / NS_PER_S, wait_ns % NS_PER_S};
        bool reads = !d->ended && d->held_bytes < HELD_BYTES_MAX;
        struct pollfd source = {.fd = reads ? d->from : -1, .events = POLLIN};
        if (d->first != NULL && wait_ns <= 0) {
            deliver(d);
        } else if (ppoll(&source, 1, &wait, NULL) > 0) {
            receive(d);
        }
    }
    if (atomic_fetch_sub(&d->connection->running, 1) == 1) {
        (void)close(d->from);
        (void)close(d->to);
        free(d->connection);
    }
    return NULL;
}

static void start_relays(const int ends[2], int64_t delay_ns)
{
    struct connection *c = calloc(1, sizeof *c);
    require(c != NULL, "delay: calloc");
    atomic_init(&c->running, 2);
    for (size_t i = 0; i < 2; i++) {
        struct direction *d = &c->directions[i];
        pthread_t thread;
        d->connection = c;
        d->from = ends[i];
        d->to = ends[1 - i];
        d->delay_ns = delay_ns;
        (void)setsockopt(d->to, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        require(pthread_create(&thread, NULL, relay, d) == 0, "delay: pthread_create");
        (void)pthread_detach(thread);
    }
}

static struct sockaddr_in loopback(const char *port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons((uint16_t)strtoul(port, NULL, 10)),
                                .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        (void)fputs("usage: delay LISTEN_PORT TARGET_PORT ONE_WAY_US\n", stderr);
        return 2;
    }
    const struct sockaddr_in own = loopback(argv[1]);
    const struct sockaddr_in target = loopback(argv[2]);
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    (void)prctl(PR_SET_TIMERSLACK, 1);
    (void)setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    require(bind(listener, (const struct sockaddr *)&own, sizeof own) == 0, "delay: bind");
    require(listen(listener, SOMAXCONN) == 0, "delay: listen");
    for (;;) {
        const int ends[2] = {accept(listener, NULL, NULL), socket(AF_INET, SOCK_STREAM, 0)};
        require(ends[0] >= 0 && ends[1] >= 0, "delay: accept");
        if (connect(ends[1], (const struct sockaddr *)&target, sizeof target) == 0) {
            start_relays(ends, strtoll(argv[3], NULL, 10) * 1000);
        } else {
            (void)close(ends[0]);
            (void)close(ends[1]);
        }
    }
}
