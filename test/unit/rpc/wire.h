/* One connection between a client and the request side of an io thread, without sockets: bytes are carried by exchange. */
#ifndef TEST_UNIT_RPC_WIRE_H
#define TEST_UNIT_RPC_WIRE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "grpc/grpc_client.h"
#include "rpc_fixture.h"
#include "test_heap.h"

enum { WIRE_BUFFER_BYTES = 64 * 1024, WIRE_ROUNDS_MAX = 100000 };

struct wire {
    struct loop *loop;
    struct rpc_thread *thread;
    struct grpc_conn *conn;
    struct grpc_pool *pool; /* the client's */
    struct grpc_client_conn *client;
};

static inline void wire_on_output(void *arg, struct grpc_conn *conn)
{
    (void)arg;
    (void)conn;
}

/* Carries what the client has to say. False: the server has ended the connection. */
static inline bool wire_client_speaks(struct wire *w, bool *moved)
{
    static uint8_t buffer[WIRE_BUFFER_BYTES];
    size_t n;
    while ((n = grpc_client_conn_pull(w->client, buffer, sizeof buffer, 1)) > 0) {
        *moved = true;
        if (grpc_conn_feed(w->conn, buffer, n, 1) < 0) return false;
        rpc_thread_submit(w->thread);
    }
    return true;
}

static inline bool wire_server_speaks(struct wire *w, bool *moved)
{
    static uint8_t buffer[WIRE_BUFFER_BYTES];
    size_t n;
    while ((n = grpc_conn_pull(w->conn, buffer, sizeof buffer, 1)) > 0) {
        *moved = true;
        assert_int_equal(grpc_client_conn_feed(w->client, buffer, n, 1), 0);
    }
    return !grpc_conn_done(w->conn);
}

/* Both ways until neither side has any more; what waits for the member is waited for with `patient`. False: the connection
 * has ended. */
static inline bool wire_exchange(struct wire *w, bool patient)
{
    for (int i = 0; i < WIRE_ROUNDS_MAX; i++) {
        bool moved = patient && rpc_thread_pending(w->thread) > 0;
        if (!wire_client_speaks(w, &moved) || !wire_server_speaks(w, &moved)) return false;
        loop_run_once(w->loop);
        if (!moved) return true;
    }
    fail_msg("it does not end");
    return false;
}

/* `server` is the memory of the request side, `client` that of all else. */
static inline void wire_begin(struct wire *w, const struct rpc_member *m,
                              const struct alloc *server, const struct alloc *client)
{
    struct errmsg em = {""};
    assert_int_equal(loop_new(client, &w->loop, &em), 0);
    assert_int_equal(rpc_thread_new(m, w->loop, server, wire_on_output, NULL, &w->thread), 0);
    struct grpc_conn_opts so = grpc_conn_opts_default();
    so.pool = rpc_thread_pool(w->thread);
    w->conn = grpc_conn_new(&so, rpc_thread_grpc(w->thread), 1);
    struct grpc_client_opts co = grpc_client_opts_default();
    w->pool = grpc_pool_new(client, 1 << 20);
    co.pool = w->pool;
    co.recv_bytes_max = UINT32_MAX;
    co.call_queue_bytes = 1 << 20;
    co.authority = "test";
    w->client = grpc_client_conn_new(&co, 1);
    assert_non_null(w->conn);
    assert_non_null(w->client);
    assert_true(wire_exchange(w, false));
}

/* The connection is cut; what the member still has comes back now or never. */
static inline void wire_cut(struct wire *w)
{
    grpc_client_conn_free(w->client);
    grpc_conn_free(w->conn);
    loop_run_once(w->loop);
}

static inline void wire_end(struct wire *w)
{
    for (int i = 0; i < WIRE_ROUNDS_MAX && rpc_thread_pending(w->thread) > 0; i++)
        loop_run_once(w->loop);
    assert_int_equal(rpc_thread_pending(w->thread), 0);
    rpc_thread_free(w->thread);
    grpc_pool_free(w->pool);
    loop_free(w->loop);
}

#endif
