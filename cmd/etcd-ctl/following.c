/* A follower as the commands use it; see following.h. */
#include "following.h"

#include "os/thread.h"

struct client_call_opts ctl_follow_call(const struct ctl *ctl, struct client *client)
{
    const int64_t timeout_ns = ctl->globals.command_timeout_ns;
    return (struct client_call_opts){.client = client,
                                     .timeout_ns = timeout_ns > 0 ? (uint64_t)timeout_ns : 1};
}

void ctl_follow_init(const struct ctl *ctl, struct follower *f)
{
    follow_init(f, ctl->client, ctl_follow_call(ctl, ctl->client).timeout_ns);
}

int ctl_follow_next(const struct ctl *ctl, struct follower *f, uint64_t until_ns, struct errmsg *em)
{
    const int rc = follow_next(f, until_ns, em);
    const bool is_described = f->gap != FOLLOW_NO_GAP && f->gap != FOLLOW_COMPACTED;
    if (rc < 0 && rc != E_AGAIN && !is_described) (void)ctl_fail(ctl, rc, &f->status, em);
    return rc;
}

static int list_keys(struct ctl *ctl, struct follower *f, const Etcdserverpb__RangeRequest *q,
                     follow_fn take, void *arg, struct errmsg *em)
{
    Etcdserverpb__ResponseHeader none = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    const Etcdserverpb__RangeResponse *r = ctl_call(ctl, CTL_PERSISTENT, &q->base, em);
    if (r == NULL) return CLI_ERROR;
    Etcdserverpb__ResponseHeader *header = r->header != NULL ? r->header : &none;
    f->cluster_id = header->cluster_id;
    follow_range(f, bytes_of(q->key.data, q->key.len),
                 bytes_of(q->range_end.data, q->range_end.len), header->revision);
    return take(arg, FOLLOW_LISTED, header, r->n_kvs > 0 ? r->kvs[0] : NULL, em);
}

static int pass_changes(const struct ctl *ctl, struct follower *f, follow_fn take, void *arg,
                        struct errmsg *em)
{
    int status = ctl_follow_next(ctl, f, FOLLOW_NEVER, em) == 0 ? CLI_OK : CLI_ERROR;
    for (size_t i = 0; status == CLI_OK && i < f->response->n_events; i++) {
        const Mvccpb__Event *e = f->response->events[i];
        const bool deleted = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        status = take(arg, deleted ? FOLLOW_DELETED : FOLLOW_PUT, f->response->header, e->kv, em);
    }
    return f->gap == FOLLOW_NO_GAP ? status : FOLLOW_LIST_AGAIN;
}

int ctl_follow_keys(struct ctl *ctl, const Etcdserverpb__RangeRequest *request,
                    struct cli_out *warnings, follow_fn take, void *arg, struct errmsg *em)
{
    for (;;) {
        struct follower f;
        ctl_follow_init(ctl, &f);
        int status = list_keys(ctl, &f, request, take, arg, em);
        while (status == CLI_OK)
            status = pass_changes(ctl, &f, take, arg, em);
        follow_deinit(&f);
        if (status != FOLLOW_LIST_AGAIN) return status == FOLLOW_DONE ? CLI_OK : status;
        if (f.gap == FOLLOW_COMPACTED)
            errmsg_set(em, "revisions were compacted before they could be watched");
        if (f.gap != FOLLOW_NO_GAP && warnings != NULL)
            cli_warn(warnings, "%s; continuing with the present state", em->text);
        ctl_forget_error(ctl, em);
        if (f.gap != FOLLOW_NO_GAP) thread_pause(FOLLOW_PAUSE_NS);
    }
}
