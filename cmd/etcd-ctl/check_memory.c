/* One figure of a server's /metrics, by HTTP/1.0. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "check.h"
#include "net/net.h"
#include "os/heap.h"

enum { ANSWER_BYTES_MAX = 16 * 1024 * 1024, WAIT_MS = 10 * 1000 };

static const char FIGURE[] = "process_resident_memory_bytes";

struct fetch {
    struct loop *loop;
    struct buf *response;
    int rc;
};

static void finish(struct fetch *f, int rc)
{
    if (f->rc == E_AGAIN) f->rc = rc;
    loop_stop(f->loop);
}

static void on_received(void *arg, struct bytes data)
{
    struct fetch *f = arg;
    int rc = buf_put_bytes(f->response, data);
    if (rc < 0) finish(f, rc);
}

static void on_closed(void *arg, int rc, const char *why)
{
    finish(arg, rc == E_EOF ? 0 : rc);
}

static void on_timeout(void *arg)
{
    finish(arg, E_DEADLINE_EXCEEDED);
}

/* Appends the whole response to GET /metrics, and a NUL. */
static int fetch(const struct net_dial_opts *opts, struct buf *out)
{
    static const struct net_handler handler = {.received = on_received, .closed = on_closed};
    struct fetch f = {.response = out, .rc = E_AGAIN};
    struct net *net = NULL;
    struct net_conn *conn = NULL;
    struct loop_timer *timer = NULL;
    char request[NET_PLACE_BYTES_MAX + 64];
    (void)snprintf(request, sizeof request, "GET /metrics HTTP/1.0\r\nHost: %s\r\n\r\n",
                   opts->address->unix_socket ? "localhost" : opts->address->place);
    int rc = loop_new(&os_heap, &f.loop, NULL);
    if (rc == 0) rc = net_new(f.loop, &os_heap, &net);
    if (rc == 0) rc = loop_timer_open(f.loop, on_timeout, &f, &timer);
    if (rc == 0) rc = net_dial(net, opts, &handler, &f, &conn);
    if (rc == 0) {
        (void)net_send(conn, bytes_str(request));
        loop_timer_start(timer, WAIT_MS, 0);
        loop_run(f.loop);
        rc = f.rc < 0 ? f.rc : buf_put_u8(out, 0);
    }
    net_close(conn);
    loop_timer_close(timer);
    net_free(net);
    loop_free(f.loop);
    return rc;
}

double check_memory(struct ctl *ctl)
{
    struct net_dial_opts dial;
    struct buf answer;
    double found = 0;
    client_first_endpoint(ctl->client, &dial);
    buf_init(&answer, &os_heap, ANSWER_BYTES_MAX);
    int rc = fetch(&dial, &answer);
    /* The line begins with the name; comments begin with "# ". */
    char *line = rc < 0 ? NULL : (char *)answer.data;
    while (line != NULL && strncmp(line, FIGURE, sizeof FIGURE - 1) != 0) {
        line = strchr(line, '\n');
        if (line != NULL) line++;
    }
    if (rc < 0) {
        cli_printf(&ctl->out, "fetch error: %s: %s\n", dial.address->place, err_text(rc));
    } else if (line == NULL) {
        cli_printf(&ctl->out, "could not find: %s\n", FIGURE);
    } else {
        found = strtod(line + sizeof FIGURE - 1, NULL);
    }
    buf_deinit(&answer);
    return found;
}
