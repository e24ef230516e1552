/* One bidirectional gRPC call, for tests.
 *
 * Usage: stream HOST:PORT PATH [NAME=VALUE]...
 *
 * Each line of standard input is a message in hex; the end of the input ends the request. Each
 * response is printed as a line of hex, and the status as "end CODE TEXT". While standard output is
 * not read, neither is the connection. */
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/text.h"
#include "client/endpoint.h"
#include "grpc/grpc_client.h"
#include "os/clock.h"
#include "os/heap.h"

enum { FIELDS_MAX = 8, BYTES_MAX = 256 * 1024 * 1024 };

struct stream {
    struct net_conn *net;
    struct grpc_client_conn *conn;
    struct grpc_client_call *call;
    struct loop_watch *input;
    struct buf lines;
    struct buf scratch;
    uint8_t io[GRPC_PULL_BYTES];
};

static uint64_t now(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

static void flush(struct stream *s)
{
    size_t len = 0;
    while ((len = grpc_client_conn_pull(s->conn, s->io, sizeof s->io, now())) > 0)
        (void)net_send(s->net, bytes_of(s->io, len));
    (void)fflush(stdout);
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct stream *s = arg;
    buf_reset(&s->scratch);
    int rc = text_put_hex(&s->scratch, msg);
    if (rc == 0) rc = buf_put_u8(&s->scratch, '\n');
    ASSERT(rc == 0);
    (void)fwrite(s->scratch.data, 1, s->scratch.len, stdout);
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *status)
{
    printf("end %d %.*s\n", (int)status->code, (int)status->text.len,
           status->text.len > 0 ? (const char *)status->text.data : "");
    (void)fflush(stdout);
    _exit(0);
}

static void on_received(void *arg, struct bytes data)
{
    struct stream *s = arg;
    (void)grpc_client_conn_feed(s->conn, data.data, data.len, now());
    flush(s);
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct stream *s = arg;
    grpc_client_conn_lost(s->conn, why);
}

static void on_input(void *arg, unsigned events)
{
    struct stream *s = arg;
    ssize_t n = read(STDIN_FILENO, s->io, sizeof s->io);
    int rc = n > 0 ? buf_put(&s->lines, s->io, (size_t)n) : 0;
    const uint8_t *end = NULL;
    while (rc == 0 && n > 0 && (end = memchr(s->lines.data, '\n', s->lines.len)) != NULL) {
        size_t len = (size_t)(end - s->lines.data);
        buf_reset(&s->scratch);
        rc = text_get_hex(&s->scratch, bytes_of(s->lines.data, len));
        if (rc == 0) rc = grpc_client_send(s->call, buf_bytes(&s->scratch));
        buf_consume(&s->lines, len + 1);
    }
    ASSERT(rc == 0 || rc == E_CLOSED);
    if (n <= 0) {
        loop_watch_set(s->input, 0);
        grpc_client_half_close(s->call);
    }
    flush(s);
}

static int start_call(struct stream *s, int argc, char **argv)
{
    static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};
    struct grpc_field fields[FIELDS_MAX];
    struct grpc_client_call_opts call = {argv[2], fields, 0, GRPC_NEVER, GRPC_BIDI, &EVENTS, s};
    for (int i = 3; i < argc && call.field_count < FIELDS_MAX; i++) {
        const char *equals = strchr(argv[i], '=');
        if (equals == NULL) return E_INVAL;
        fields[call.field_count++] = (struct grpc_field){
            bytes_of(argv[i], (size_t)(equals - argv[i])), bytes_str(equals + 1)};
    }
    struct grpc_client_opts opts = grpc_client_opts_default();
    opts.pool = grpc_pool_new(&os_heap, 0);
    opts.authority = argv[1];
    opts.call_queue_bytes = BYTES_MAX;
    s->conn = opts.pool != NULL ? grpc_client_conn_new(&opts, now()) : NULL;
    return s->conn != NULL ? grpc_client_start(s->conn, &call, now(), &s->call) : E_NOMEM;
}

int main(int argc, char **argv)
{
    static const struct net_handler HANDLER = {.received = on_received, .closed = on_closed};
    static struct stream s;
    struct net_address address;
    struct loop *loop = NULL;
    struct net *net = NULL;
    buf_init(&s.lines, &os_heap, BYTES_MAX);
    buf_init(&s.scratch, &os_heap, BYTES_MAX);
    int rc = argc < 3 ? E_INVAL : client_endpoint_parse(&address, argv[1], false, NULL);
    if (rc == 0) rc = start_call(&s, argc, argv);
    if (rc == 0) rc = loop_new(&os_heap, &loop, NULL);
    if (rc == 0) rc = net_new(loop, &os_heap, &net);
    const struct net_dial_opts dial = {.address = &address};
    if (rc == 0) rc = net_dial(net, &dial, &HANDLER, &s, &s.net);
    if (rc == 0) rc = loop_watch_open(loop, STDIN_FILENO, on_input, &s, &s.input);
    if (rc == 0) {
        loop_watch_set(s.input, LOOP_READABLE);
        flush(&s);
        loop_run(loop);
    }
    (void)fprintf(stderr, "stream: %s\n", err_text(rc));
    return 1;
}
