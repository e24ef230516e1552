/* The floor of kube_write's load: the same bytes through sockets and syncs, with no etcd.
 *
 * Usage: kube_floor --objects FIXTURE --dir DIR --members 1|3 --rate R --count N
 *
 * Each member is a process with one thread. A write goes from its client's member to the leader and
 * on to the followers, and each appends it to a file and syncs that. Once two have it, each client
 * gets the bytes of its watch event. Nothing is parsed, checked or stored. The file is a ring of
 * blocks that were written before, and takes direct writes where the WAL does, so a sync has no
 * metadata to write. Prints the members' CPU time as one line of JSON. */
#include <limits.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/objects.h"
#include "lib/tool.h"
#include "os/disk.h"

enum {
    MEMBERS_MAX = 3,
    LINKS_MAX = OBJECT_CLIENTS + MEMBERS_MAX - 1,
    /* Of events that the clients wait for. It is below what sockets hold, so writes may block. */
    OWED_BYTES_MAX = 128 * 1024,
    BUFFER_BYTES = 3 * OWED_BYTES_MAX,
    ENVELOPE_BYTES = 200, /* keys, revisions and framing */
    RING_BYTES = 1024 * 1024
};

/* Progress is counted in bytes of events, so a member needs no list of entries. */
struct frame {
    enum { FRAME_PROPOSAL, FRAME_ENTRY, FRAME_SYNCED, FRAME_COMMITTED } kind;
    uint32_t bytes; /* with this head */
    uint64_t event_bytes;
};

struct link {
    int fd;
    size_t len;
    uint8_t in[BUFFER_BYTES];
};

struct member {
    bool leads;
    size_t link_count, peer_count;
    struct link links[LINKS_MAX]; /* the peers come first */
    uint64_t appended, committed, delivered, log_bytes;
    struct disk_file *log;
    size_t block_bytes; /* of direct writes, or 0 */
    size_t batch_len;
    uint8_t batch[BUFFER_BYTES];
};

static void send_all(int fd, const void *data, size_t len)
{
    if (send(fd, data, len, MSG_NOSIGNAL) != (ssize_t)len) tool_fail("cannot send");
}

static void send_to_peers(const struct member *m, const void *data, size_t len)
{
    for (size_t i = 0; i < m->peer_count; i++)
        send_all(m->links[i].fd, data, len);
}

/* --- a member --------------------------------------------------------------------------------- */

static void take_frame(struct member *m, struct frame f, const uint8_t *whole)
{
    if (f.kind == FRAME_SYNCED || f.kind == FRAME_COMMITTED) {
        if (f.event_bytes > m->committed) m->committed = f.event_bytes;
    } else if (f.kind == FRAME_PROPOSAL && !m->leads) {
        send_to_peers(m, whole, f.bytes);
    } else {
        f.kind = FRAME_ENTRY;
        memcpy(m->batch + m->batch_len, whole, f.bytes);
        memcpy(m->batch + m->batch_len, &f, sizeof f);
        m->batch_len += f.bytes;
        m->appended += f.event_bytes;
    }
}

static void receive(struct member *m, struct link *l)
{
    const ssize_t got = recv(l->fd, l->in + l->len, sizeof l->in - l->len, 0);
    if (got <= 0) _exit(0);
    l->len += (size_t)got;
    size_t at = 0;
    for (struct frame f; l->len - at >= sizeof f; at += f.bytes) {
        memcpy(&f, l->in + at, sizeof f);
        if (l->len - at < f.bytes) break;
        take_frame(m, f, l->in + at);
    }
    l->len -= at;
    memmove(l->in, l->in + at, l->len);
}

/* Only the place and the length of a write matter, not its content. */
static void write_log(struct member *m, size_t len)
{
    static _Alignas(DISK_PAGE_BYTES) uint8_t blocks[RING_BYTES];
    const struct disk *d = os_disk();
    const size_t block = m->block_bytes == 0 ? 1 : m->block_bytes;
    if (blocks[0] == 0) memset(blocks, 1, sizeof blocks);
    if (m->log_bytes + len > RING_BYTES) m->log_bytes = 0;
    const uint64_t from = m->log_bytes / block * block;
    m->log_bytes += len;
    const struct bytes data = bytes_of(blocks, (m->log_bytes + block - 1) / block * block - from);
    if ((block == 1 ? d->write : d->write_direct)(d->arg, m->log, from, data) < 0 ||
        d->datasync(d->arg, m->log) < 0)
        tool_fail("cannot write the log");
}

static void create_log(struct member *m, const char *dir, size_t number)
{
    const struct disk *d = os_disk();
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/floor.%zu", dir, number);
    if (d->open(d->arg, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &m->log) < 0)
        tool_fail("cannot create a file in --dir");
    m->block_bytes = d->direct_block(d->arg, m->log);
    write_log(m, RING_BYTES);
}

static void append(struct member *m)
{
    if (m->leads) send_to_peers(m, m->batch, m->batch_len);
    write_log(m, m->batch_len);
    m->batch_len = 0;
    const struct frame synced = {FRAME_SYNCED, sizeof synced, m->appended};
    if (!m->leads) send_to_peers(m, &synced, sizeof synced);
    if (m->peer_count == 0) m->committed = m->appended;
}

static void deliver(struct member *m)
{
    const struct frame committed = {FRAME_COMMITTED, sizeof committed, m->committed};
    if (m->leads) send_to_peers(m, &committed, sizeof committed);
    for (size_t i = m->peer_count; i < m->link_count; i++)
        send_all(m->links[i].fd, m->batch, m->committed - m->delivered);
    m->delivered = m->committed;
}

_Noreturn static void serve(struct member *m)
{
    struct pollfd fds[LINKS_MAX];
    for (size_t i = 0; i < m->link_count; i++)
        fds[i] = (struct pollfd){m->links[i].fd, POLLIN, 0};
    while (poll(fds, m->link_count, -1) > 0) {
        for (size_t i = 0; i < m->link_count; i++) {
            if (fds[i].revents != 0) receive(m, &m->links[i]);
        }
        if (m->batch_len > 0) append(m);
        if (m->committed > m->delivered) deliver(m);
    }
    tool_fail("cannot poll");
}

/* --- the clients ------------------------------------------------------------------------------ */

/* Gives `m` one end of a new TCP connection over loopback, and returns the other. */
static int connect_to(struct member *m)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    struct sockaddr *a = (struct sockaddr *)&address;
    socklen_t len = sizeof address;
    const int on = 1;
    const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        bind(listener, a, len) != 0 || listen(listener, 1) != 0 ||
        getsockname(listener, a, &len) != 0 || connect(fd, a, len) != 0)
        tool_fail("cannot connect over loopback");
    m->links[m->link_count++].fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    (void)close(listener);
    return fd;
}

/* Returns the bytes of the event, which has the previous value too unless the object is new. */
static uint64_t propose(int fd, const struct objects *objects, uint64_t n)
{
    static uint8_t body[OBJECT_BYTES_MAX + ENVELOPE_BYTES];
    const struct object o = {objects_kind_of_write(n), tool_mix(n) % OBJECT_NUMBERS};
    const size_t bytes = objects_value_bytes(objects, o) + ENVELOPE_BYTES;
    const struct frame f = {FRAME_PROPOSAL, (uint32_t)bytes,
                            o.kind == OBJECT_EVENT ? bytes : 2 * bytes};
    memcpy(body, &f, sizeof f);
    send_all(fd, body, bytes);
    return f.event_bytes;
}

/* Reads events for at most `wait_ns`, and returns their bytes. */
static uint64_t take_events(struct pollfd fds[OBJECT_CLIENTS], uint64_t wait_ns)
{
    static uint8_t in[BUFFER_BYTES];
    const struct timespec timeout = {(time_t)(wait_ns / 1000000000), (long)(wait_ns % 1000000000)};
    uint64_t bytes = 0;
    if (ppoll(fds, OBJECT_CLIENTS, &timeout, NULL) <= 0) return 0;
    for (size_t i = 0; i < OBJECT_CLIENTS; i++) {
        const ssize_t got = fds[i].revents != 0 ? recv(fds[i].fd, in, sizeof in, 0) : 0;
        if (fds[i].revents != 0 && got <= 0) tool_fail("a member has ended");
        bytes += (uint64_t)got;
    }
    return bytes;
}

static void load(struct pollfd *fds, const struct objects *objects, uint64_t rate, uint64_t count)
{
    const uint64_t start_ns = tool_now_ns();
    for (uint64_t n = 0, owed = 0; n < count || owed > 0;) {
        const uint64_t due_ns = start_ns + n * 1000000000 / rate;
        const uint64_t now_ns = tool_now_ns();
        if (n == count || owed > OWED_BYTES_MAX) {
            owed -= take_events(fds, 1000000000);
        } else if (now_ns < due_ns) {
            owed -= take_events(fds, due_ns - now_ns);
        } else {
            owed += OBJECT_CLIENTS * propose(fds[n % OBJECT_CLIENTS].fd, objects, n);
            n++;
        }
    }
}

static void start_member(struct member *m, const struct pollfd *clients)
{
    const pid_t pid = fork();
    if (pid < 0) tool_fail("cannot fork");
    if (pid > 0) return;
    for (size_t i = 0; i < OBJECT_CLIENTS; i++)
        (void)close(clients[i].fd); /* the member ends when the clients do */
    serve(m);
}

int main(int argc, char **argv)
{
    static struct member members[MEMBERS_MAX];
    struct pollfd clients[OBJECT_CLIENTS];
    const char *fixture = "";
    const char *dir = "";
    uint64_t size = 1, rate = 0, count = 0;
    tool_parse(argc, argv,
               (const struct tool_option[]){{"objects", NULL, &fixture},
                                            {"dir", NULL, &dir},
                                            {"members", &size, NULL},
                                            {"rate", &rate, NULL},
                                            {"count", &count, NULL},
                                            {0}});
    if ((size != 1 && size != MEMBERS_MAX) || rate == 0 || count == 0)
        tool_fail("--members must be 1 or 3, and --rate and --count at least 1");
    const struct objects *objects = objects_open(fixture, false);
    members[0].leads = true;
    members[0].peer_count = size - 1;
    for (size_t i = 1; i < size; i++) {
        members[i].links[0].fd = connect_to(&members[0]);
        members[i].link_count = members[i].peer_count = 1;
    }
    for (size_t i = 0; i < OBJECT_CLIENTS; i++)
        clients[i] = (struct pollfd){connect_to(&members[i % size]), POLLIN, 0};
    for (size_t i = 0; i < size; i++) {
        create_log(&members[i], dir, i);
        start_member(&members[i], clients);
    }
    load(clients, objects, rate, count);
    for (size_t i = 0; i < OBJECT_CLIENTS; i++)
        (void)close(clients[i].fd);
    while (wait(NULL) > 0)
        continue;
    struct rusage use;
    (void)getrusage(RUSAGE_CHILDREN, &use);
    const double us = (double)(use.ru_utime.tv_sec + use.ru_stime.tv_sec) * 1e6 +
                      (double)(use.ru_utime.tv_usec + use.ru_stime.tv_usec);
    printf("{\"cpu_us\":%.1f,\"switches\":%.2f}\n", us / (double)count,
           (double)(use.ru_nvcsw + use.ru_nivcsw) / (double)count);
    return 0;
}
