/* One step of a TLS handshake, and the thread that does a loop's steps for accepted connections.
 *
 * A step takes milliseconds of public-key arithmetic. On the loop it would delay every round of
 * every established connection. The thread touches only the step, its session and its socket. */
#include "base/assert.h"
#include "net/net_int.h"
#include "os/clock.h"
#include "os/heap.h"

void net__step_begin(struct net_step *s, struct net_conn *c)
{
    ASSERT(c->tls->step == NULL);
    *s = (struct net_step){.session = c->tls->session, .fd = c->fd};
    buf_init(&s->output, &os_heap, NET_TLS_OUTPUT_BYTES_MAX);
    c->tls->step = s;
}

void net__step_run(struct net_step *s)
{
    uint64_t start_ns = os_thread_cpu_ns();
    s->rc = tls_session_handshake(s->session, &s->em);
    s->cpu_ns = os_thread_cpu_ns() - start_ns;
}

void net__step_end(struct net_conn *c)
{
    buf_deinit(&c->tls->step->output);
    c->tls->step = NULL;
}

/* --- the thread ------------------------------------------------------------------------------- */

static void work(void *arg)
{
    struct net_stepper *w = arg;
    struct list taken;
    thread_give_way();
    list_init(&taken);
    while (thread_queue_take(&w->queue, &taken) > 0) {
        list_remove(&w->link);
        net__step_run(&w->step);
        latch_open(&w->ran);
        loop_post(w->loop, &w->done);
    }
}

static int start_thread(struct net_stepper *w)
{
    thread_queue_init(&w->queue);
    int rc = thread_start(&w->thread, "handshake", work, w, NULL);
    if (rc < 0) thread_queue_deinit(&w->queue);
    return rc;
}

void net__stepper_start(struct net_stepper *w, struct net_conn *c)
{
    ASSERT(w->conn == NULL);
    net__step_begin(&w->step, c);
    latch_init(&w->ran);
    w->conn = c;
    if (!w->has_thread) w->has_thread = start_thread(w) == 0;
    if (w->has_thread && thread_queue_put(&w->queue, &w->link)) return;
    net__step_run(&w->step);
    latch_open(&w->ran);
    loop_post(w->loop, &w->done);
}

struct net_conn *net__stepper_take(struct net_stepper *w)
{
    struct net_conn *c = w->conn;
    if (c == NULL) return NULL;
    latch_wait(&w->ran);
    latch_deinit(&w->ran);
    w->conn = NULL;
    return c;
}

void net__stepper_deinit(struct net_stepper *w)
{
    ASSERT(w->conn == NULL);
    if (!w->has_thread) return;
    thread_queue_close(&w->queue);
    thread_join(&w->thread);
    thread_queue_deinit(&w->queue);
}
