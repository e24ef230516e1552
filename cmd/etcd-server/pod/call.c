/* One request on a connection of its own, and picking values out of the response. */
#include "base/err.h"
#include "base/json.h"
#include "net/blocking.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "pod_int.h"

struct exchange {
    const struct pod_call *call;
    struct net_blocking own;
    struct loop_timer *timer;
    int rc; /* E_AGAIN until the end */
    struct errmsg *em;
};

static void finish(struct exchange *x, int rc, const char *why)
{
    if (x->rc != E_AGAIN) return;
    x->rc = rc;
    if (rc < 0) errmsg_set(x->em, "%s: %s", x->call->url, why);
    loop_stop(x->own.loop);
}

static void on_received(void *arg, struct bytes data)
{
    struct exchange *x = arg;
    const struct pod_call *call = x->call;
    const int rc = call->response != NULL ? buf_put_bytes(call->response, data)
                                          : file_write_fd(call->fd, data);
    if (rc < 0) finish(x, rc, err_text(rc));
    loop_timer_start_awake(x->timer, call->silence_ms);
}

static void on_closed(void *arg, int rc, const char *why)
{
    finish(arg, rc == E_EOF ? 0 : rc, why);
}

static void on_silence(void *arg)
{
    finish(arg, E_DEADLINE_EXCEEDED, "no response");
}

int pod__call(const struct pod_call *call, struct errmsg *em)
{
    static const struct net_handler HANDLER = {.received = on_received, .closed = on_closed};
    struct exchange x = {.call = call, .rc = E_AGAIN, .em = em};
    struct net_address address;
    struct net_conn *conn = NULL;
    int rc = net_blocking_open(&x.own, &os_heap, NULL, em);
    if (rc == 0) rc = net_address_parse(&address, call->url, em);
    if (rc == 0) rc = loop_timer_open(x.own.loop, on_silence, &x, &x.timer);
    if (rc == 0)
        rc = net_dial(x.own.net, &(struct net_dial_opts){&address, call->tls, 0}, &HANDLER, &x,
                      &conn);
    if (rc == 0) {
        (void)net_send(conn, call->request); /* on an error, closed() follows */
        loop_timer_start_awake(x.timer, call->silence_ms);
        loop_run(x.own.loop);
        rc = x.rc;
    }
    net_close(conn);
    loop_timer_close(x.timer);
    net_blocking_close(&x.own);
    return rc;
}

/* Replaces `*value`, which begins an object, by the first token of its member `key`. */
static bool enter(struct json_reader *r, const char *key, struct json_token *value)
{
    struct json_token name;
    if (value->kind != JSON_OBJECT) return false;
    while (json_next(r, &name) == 0 && name.kind == JSON_KEY && json_next(r, value) == 0) {
        if (bytes_eq(name.text, bytes_str(key))) return true;
        if (json_skip(r, value) < 0) break;
    }
    return false;
}

struct bytes pod__json_at(struct bytes json, const char *const *path)
{
    struct json_reader r;
    struct json_token value;
    json_init(&r, json);
    bool found = json_next(&r, &value) == 0;
    for (; found && *path != NULL; path++)
        found = enter(&r, *path, &value);
    return found && (value.kind == JSON_STRING || value.kind == JSON_NUMBER) ? value.text
                                                                             : BYTES_EMPTY;
}
