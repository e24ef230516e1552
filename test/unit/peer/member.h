/* A transport on loopback that records what it is told, for the tests of this directory. */
#ifndef TEST_UNIT_PEER_MEMBER_H
#define TEST_UNIT_PEER_MEMBER_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/err.h"
#include "net/net.h"
#include "os/heap.h"
#include "os/thread.h"
#include "peer/exchange.h"
#include "peer/snapshot.h"

enum { CLUSTER_ID = 0xc1, PATIENCE_MS = 60 * 1000 };

/* Waits until the condition holds. */
#define EVENTUALLY(condition)                                                                      \
    for (int polls = 0; !(condition); polls++) {                                                   \
        if (polls == PATIENCE_MS) fail_msg("never true: %s", #condition);                          \
        thread_pause(1000000);                                                                     \
    }

struct member {
    raft_id id;
    char url[SOCK_TEXT_BYTES_MAX + 8];
    struct peer_transport *t;
    atomic_bool hoards; /* batches are kept in `hoard`, which is the peer thread's */
    struct list hoard;
    struct mutex hoard_lock; /* lets a test empty it while the transport runs */
    atomic_size_t messages, appends, entry_bytes, disorders;
    _Atomic raft_index last_index;
    atomic_uint unreachable, refused, removed, streams_written;
    atomic_bool promised;
    atomic_bool estranged; /* it admits no raft traffic */
    _Atomic(struct peer_snapshot_in *) snapshot;
    _Atomic(struct peer_exchange *) exchange; /* a request for /later */
    struct log log;
};

static inline void member_on_messages(void *arg, struct peer_batch *batch)
{
    struct member *m = arg;
    size_t count = batch->count;
    for (size_t i = 0; i < count; i++) {
        const struct raft_message *msg = &batch->messages[i];
        if (atomic_exchange(&m->last_index, msg->index) > msg->index) m->disorders++;
        m->appends += msg->type == RAFT_MSG_APP;
        if (msg->entry_count > 0) m->entry_bytes += msg->entries[0].data->len;
    }
    mutex_lock(&m->hoard_lock);
    if (m->hoards) {
        list_push_back(&m->hoard, &batch->link);
    } else {
        peer_batch_release(m->t, batch);
    }
    mutex_unlock(&m->hoard_lock);
    m->messages += count;
}

static inline void member_on_unreachable(void *arg, raft_id id)
{
    ((struct member *)arg)->unreachable++;
}

static inline void member_on_refused(void *arg, raft_id id)
{
    ((struct member *)arg)->refused++;
}

static inline void member_on_promise(void *arg, raft_id id, bool open)
{
    ((struct member *)arg)->promised = open;
}

static inline void member_on_removed(void *arg, raft_id id)
{
    ((struct member *)arg)->removed++;
}

static inline void member_on_snapshot(void *arg, struct peer_snapshot_in *in)
{
    ((struct member *)arg)->snapshot = in;
}

static inline bool member_admits(void *arg, const struct peer_contact *contact)
{
    return !((struct member *)arg)->estranged;
}

/* Echoes /echo, keeps /later for the test, and knows no other path. */
static inline void member_on_request(void *arg, struct peer_exchange *x,
                                     const struct http1_request *req)
{
    const struct http1_response echo = {
        .status = 200, .fields = req->fields + 1, .field_count = 1, .body = req->body};
    if (bytes_eq(req->path, bytes_str("/echo"))) {
        peer_exchange_respond(x, &echo);
    } else if (bytes_eq(req->path, bytes_str("/later"))) {
        ((struct member *)arg)->exchange = x;
    } else {
        peer_exchange_fail(x, 404, "404 page not found", NULL);
    }
}

static inline void member_on_log(void *arg, const struct log_event *e)
{
    if (strncmp(e->msg, "established", 11) != 0) return;
    if (strcmp(e->fields[0].name, "stream-writer-type") == 0) {
        ((struct member *)arg)->streams_written++;
    }
}

/* Starts a member on a free port; `timeout_ms` is for reads and writes, 0 means a long one. */
static inline void member_start_as(struct member *m, raft_id id, uint64_t timeout_ms, bool promises)
{
    *m = (struct member){.id = id, .log = {.emit = member_on_log, .arg = m}};
    list_init(&m->hoard);
    mutex_init(&m->hoard_lock);
    struct peer_listener l = {0};
    const struct net_address any = {.place = "127.0.0.1:0"};
    assert_int_equal(net_listen(&os_heap, &any, NULL, &l.listener, NULL), 0);
    char place[SOCK_TEXT_BYTES_MAX];
    net_listener_text(l.listener, place);
    (void)snprintf(m->url, sizeof m->url, "http://%s", place);
    const struct peer_opts opts = {.alloc = &os_heap,
                                   .log = &m->log,
                                   .id = id,
                                   .cluster_id = CLUSTER_ID,
                                   .urls = (const char *[]){m->url},
                                   .url_count = 1,
                                   .version = "3.7.1",
                                   .dial_timeout_ms = PATIENCE_MS,
                                   .read_timeout_ms = timeout_ms == 0 ? PATIENCE_MS : timeout_ms,
                                   .write_timeout_ms = timeout_ms == 0 ? PATIENCE_MS : timeout_ms,
                                   .listeners = &l,
                                   .listener_count = 1,
                                   .admits = member_admits,
                                   .handler = {m, member_on_messages, member_on_unreachable,
                                               member_on_refused, member_on_removed,
                                               member_on_snapshot, member_on_request,
                                               promises ? member_on_promise : NULL}};
    assert_int_equal(peer_transport_new(&opts, &m->t, NULL), 0);
    assert_int_equal(peer_transport_start(m->t, NULL), 0);
}

static inline void member_start(struct member *m, raft_id id, uint64_t timeout_ms)
{
    member_start_as(m, id, timeout_ms, true);
}

static inline void member_knows(struct member *m, const struct member *other)
{
    assert_int_equal(peer_set(m->t, other->id, (const char *[]){other->url}, 1), 0);
}

/* Two members, 1 and 2, that do not know each other yet. */
struct pair {
    struct member a, b;
};

static inline int pair_setup(void **state)
{
    static struct pair p;
    member_start(&p.a, 1, 0);
    member_start(&p.b, 2, 0);
    *state = &p;
    return 0;
}

static inline int pair_teardown(void **state)
{
    struct pair *p = *state;
    peer_transport_free(p->a.t);
    peer_transport_free(p->b.t);
    return 0;
}

static inline void pair_connect(struct pair *p)
{
    member_knows(&p->a, &p->b);
    member_knows(&p->b, &p->a);
    EVENTUALLY(p->a.streams_written == 2 && p->b.streams_written == 2);
}

static inline bool member_has_metric(struct member *m, const char *line)
{
    struct buf text;
    buf_init(&text, &os_heap, 1 << 20);
    assert_int_equal(peer_put_metrics(m->t, &text), 0);
    assert_int_equal(buf_put_u8(&text, 0), 0);
    bool found = strstr((const char *)text.data, line) != NULL;
    buf_deinit(&text);
    return found;
}

#define PAIR_CASE(f) cmocka_unit_test_setup_teardown(f, pair_setup, pair_teardown)

#endif
