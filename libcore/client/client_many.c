/* Many calls at once: started one after the other, told of when they have ended.
 *
 * The end of a call is only noted while the connection's bytes are being read; who asked is told afterwards, from
 * client_run(), and so may start the next call at once. */
#include "client/client_int.h"

enum { ANSWER_BYTES_MAX = INT32_MAX };

static struct pending *pending_of(struct list *link)
{
    return (struct pending *)(void *)link;
}

static void pending_free(struct pending *p)
{
    const struct alloc *a = p->s.c->opts.alloc;
    client__stream_deinit(&p->s);
    buf_deinit(&p->answer);
    alloc_free(a, p, sizeof *p);
}

void client__on_async_end(struct client_stream *s)
{
    struct pending *p = LIST_OBJECT(s, struct pending, s);
    list_remove(&p->link);
    list_push_back(&s->c->ended, &p->link);
}

void client__drop_pending(struct client *c)
{
    /* To cancel one ends it, which moves it to the other list. */
    while (!list_empty(&c->pending))
        client__stream_deinit(&pending_of(c->pending.next)->s);
    while (!list_empty(&c->ended))
        pending_free(pending_of(list_pop_front(&c->ended)));
}

int client_start(struct client *c, const struct client_request *req, client_done_fn done, void *arg,
                 struct client_status *st)
{
    uint64_t deadline = client__deadline(c, req->timeout_ns);
    struct pending *p = alloc_zero(c->opts.alloc, sizeof *p);
    if (p == NULL) return E_NOMEM;
    client__stream_init(&p->s, c);
    buf_init(&p->answer, c->opts.alloc, ANSWER_BYTES_MAX);
    p->s.answer = &p->answer;
    p->done = done;
    p->arg = arg;
    *st = (struct client_status){GRPC_OK, ""};
    /* Before the call begins, since it may end while it is being written. */
    list_push_back(&c->pending, &p->link);
    int rc = client__find_endpoint(c, deadline, &p->s.link, st);
    if (rc == 0) rc = client__start_unary(&p->s, req, true, deadline, st);
    if (rc == 0) return 0;
    list_remove(&p->link);
    pending_free(p);
    return rc;
}

static void tell(struct pending *p)
{
    const struct client_status *st = &p->s.status;
    const struct client_result r = {
        .rc = client_status_error(st),
        .st = *st,
        .unprocessed = p->s.unprocessed,
        .answer = buf_bytes(&p->answer),
    };
    p->done(p->arg, &r);
    pending_free(p);
}

int client_run(struct client *c, uint64_t timeout_ns)
{
    uint64_t deadline = client__deadline(c, timeout_ns);
    int told = 0;
    while (list_empty(&c->ended) && !c->interrupted) {
        if (!client__wait(c, deadline)) break;
    }
    if (c->interrupted) {
        c->interrupted = false;
        return E_INTR;
    }
    for (; !list_empty(&c->ended); told++)
        tell(pending_of(list_pop_front(&c->ended)));
    return told == 0 ? E_AGAIN : told;
}
