/* The port on which pods and the source of a backup answer each other, with mutual TLS.
 * A request is one byte. The response, a JSON object or the backup, ends with the connection. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "net/blocking.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/thread.h"
#include "pod_int.h"

#define ASK_REPORT "r"
#define ASK_BACKUP "b"

enum {
    CALLERS_MAX = 64,
    PIECE_BYTES = 64 * 1024,
    REPORT_SILENCE_MS = 5 * 1000,
    BACKUP_SILENCE_MS = 60 * 1000
};

struct pod_listener {
    struct pod_listener_opts opts;
    struct tls_context *tls;
    struct net_blocking own;
    struct net_listener *socket;
    struct thread thread;
    size_t caller_count;
    struct mutex mutex; /* for `report` */
    struct health_pod_report report;
};

struct caller {
    struct pod_listener *l;
    struct net_conn *conn;
    bool answered;
    int fd; /* of the backup, or -1 */
};

/* --- answering: the listener's thread --------------------------------------------------------- */

static void drop(struct caller *c)
{
    net_close(c->conn);
    if (c->fd >= 0) (void)close(c->fd);
    c->l->caller_count--;
    alloc_free(&os_heap, c, sizeof *c);
}

static void on_drained(void *arg)
{
    struct caller *c = arg;
    uint8_t piece[PIECE_BYTES];
    if (!c->answered) return;
    const ssize_t len = c->fd < 0 ? 0 : file_read_some(c->fd, piece, sizeof piece);
    if (len <= 0 || net_send(c->conn, bytes_of(piece, (size_t)len)) < 0) drop(c);
}

static void send_report(const struct caller *c)
{
    char text[POD_TEXT_BYTES_MAX];
    mutex_lock(&c->l->mutex);
    const struct health_pod_report r = c->l->report;
    mutex_unlock(&c->l->mutex);
    (void)snprintf(text, sizeof text,
                   "{\"data\":%d,\"number\":%" PRIu64 ",\"attempt\":%" PRIu64 ",\"for\":%" PRIu64
                   ",\"auth\":%d,\"held\":%d,\"name\":\"%s\"}",
                   r.has_data, r.number, r.attempt_id, r.attempt_number, r.has_auth, !r.runs,
                   c->l->opts.name);
    (void)net_send(c->conn, bytes_str(text)); /* on an error, closed() follows */
}

static void on_request(void *arg, struct bytes data)
{
    struct caller *c = arg;
    if (c->answered) return;
    c->answered = true;
    if (bytes_eq(data, bytes_str(ASK_REPORT))) {
        send_report(c);
        return;
    }
    if (bytes_eq(data, bytes_str(ASK_BACKUP)) && c->l->opts.backup != NULL)
        c->fd = open(c->l->opts.backup, O_RDONLY | O_CLOEXEC);
    on_drained(c);
}

static void on_closed(void *arg, int rc, const char *why)
{
    drop(arg);
}

/* Calls are rare, so each one reads the certificates, which may have been renewed. */
static void on_accepted(void *arg, int fd)
{
    static const struct net_handler HANDLER = {
        .received = on_request, .drained = on_drained, .closed = on_closed};
    struct pod_listener *l = arg;
    struct caller *c = alloc_zero(&os_heap, sizeof *c);
    if (c == NULL) {
        sock_close(fd);
        return;
    }
    *c = (struct caller){.l = l, .fd = -1};
    l->caller_count++;
    (void)tls_context_load(l->tls, &(struct errmsg){""});
    const struct net_accept_opts opts = {.tls = l->tls};
    if (net_accept(l->own.net, fd, &opts, &HANDLER, c, &c->conn) < 0) drop(c);
}

static bool is_full(void *arg)
{
    return ((const struct pod_listener *)arg)->caller_count >= CALLERS_MAX;
}

static void serve(void *loop)
{
    loop_run(loop);
}

int pod__listen(const struct pod_listener_opts *o, struct health_pod_report first,
                struct pod_listener **out, struct errmsg *em)
{
    static const struct net_listener_handler HANDLER = {on_accepted, is_full};
    static struct pod_listener only; /* a process has one, for the rest of its life */
    struct pod_listener *l = &only;
    struct net_address address;
    *l = (struct pod_listener){.opts = *o, .report = first};
    l->opts.tls.server = l->opts.tls.verify = true;
    mutex_init(&l->mutex);
    int rc = net_address_parse(&address, o->url, em);
    if (rc == 0) rc = tls_context_new(&l->opts.tls, &l->tls, em);
    if (rc == 0) rc = tls_context_load(l->tls, em);
    if (rc == 0) rc = net_blocking_open(&l->own, &os_heap, NULL, em);
    if (rc == 0) rc = net_listen(&os_heap, &address, NULL, &l->socket, em);
    if (rc == 0) rc = net_listener_start(l->socket, l->own.loop, &HANDLER, l);
    if (rc == 0) rc = thread_start(&l->thread, "pod", serve, l->own.loop, em);
    if (rc == 0) *out = l;
    return rc;
}

void pod__publish(struct pod_listener *l, struct health_pod_report report)
{
    mutex_lock(&l->mutex);
    l->report = report;
    mutex_unlock(&l->mutex);
}

/* --- asking ----------------------------------------------------------------------------------- */

static bool read_field(struct bytes json, const char *key, uint64_t *out)
{
    return text_parse_uint(POD_JSON_AT(json, key), 10, out, NULL) == 0;
}

static bool is_set(struct bytes json, const char *key)
{
    return bytes_eq(POD_JSON_AT(json, key), bytes_str("1"));
}

/* The name is checked because all pods share a certificate, and DNS may still have an address that
 * another pod has taken over. */
struct health_pod_report pod__ask(const char *name, const char *url, struct tls_context *tls,
                                  struct errmsg *why)
{
    struct health_pod_report r = {.answered = false};
    struct buf response;
    buf_init(&response, &os_heap, POD_TEXT_BYTES_MAX);
    const struct pod_call call = {url,       tls, bytes_str(ASK_REPORT),
                                  &response, -1,  REPORT_SILENCE_MS};
    if (pod__call(&call, why) == 0) {
        const struct bytes json = buf_bytes(&response);
        r.answered = bytes_eq(POD_JSON_AT(json, "name"), bytes_str(name)) &&
                     read_field(json, "number", &r.number) &&
                     read_field(json, "attempt", &r.attempt_id) &&
                     read_field(json, "for", &r.attempt_number);
        r.has_data = is_set(json, "data");
        r.has_auth = is_set(json, "auth");
        r.runs = !is_set(json, "held");
        if (!r.answered) errmsg_set(why, "%s: the response is not that of %s", url, name);
    }
    buf_deinit(&response);
    return r.answered ? r : (struct health_pod_report){.answered = false};
}

int pod__download(const char *url, struct tls_context *tls, const char *path, struct errmsg *em)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0) return wal_fs_fail(em, err_from_errno(errno), "create", path);
    const struct pod_call call = {url, tls, bytes_str(ASK_BACKUP), NULL, fd, BACKUP_SILENCE_MS};
    const int rc = pod__call(&call, em);
    if (rc < 0) errmsg_prefix(em, "cannot copy the backup to %s", path);
    (void)close(fd);
    return rc;
}
