/* The window of a snapshot transfer. */
#include "peer/window_int.h"

/* A receiver stops reading only between two reads, so it may exceed the window by one read and by
 * what http1 had set aside. */
enum { WINDOW_BYTES_MAX = PEER_SNAPSHOT_WINDOW_BYTES + 8 * NET_READ_BYTES };

static void on_task(struct task *task)
{
    struct peer_window *w = LIST_OBJECT(task, struct peer_window, task);
    mutex_lock(&w->lock);
    w->posted = false;
    mutex_unlock(&w->lock);
    w->ops->woken(w);
    peer__window_unref(w);
}

void peer__window_init(struct peer_window *w, struct peer_transport *t,
                       const struct peer_window_ops *ops)
{
    *w = (struct peer_window){.t = t, .ops = ops, .task.run = on_task, .refs = 1};
    mutex_init(&w->lock);
    cond_init(&w->changed);
    buf_init(&w->bytes, t->opts.alloc, WINDOW_BYTES_MAX);
}

bool peer__window_wake(struct peer_window *w)
{
    if (w->posted) return true;
    w->posted = peer__post(w->t, &w->task);
    if (w->posted) w->refs++;
    return w->posted;
}

void peer__window_fail(struct peer_window *w)
{
    mutex_lock(&w->lock);
    w->failed = true;
    cond_broadcast(&w->changed);
    mutex_unlock(&w->lock);
}

void peer__window_unref(struct peer_window *w)
{
    mutex_lock(&w->lock);
    ASSERT(w->refs > 0);
    bool last = --w->refs == 0;
    mutex_unlock(&w->lock);
    if (!last) return;
    buf_deinit(&w->bytes);
    cond_deinit(&w->changed);
    mutex_deinit(&w->lock);
    w->ops->free(w);
}
