/* Ends watch streams whose access was taken away (doc/decisions/security.md).
 *
 * Apply publishes users and roles before it starts the next entry. A check between reading events
 * and sending them therefore sees each change that precedes those events. While nothing changes,
 * the check compares two numbers.
 *
 * Node's etcd3 gets a second response after a refusal. It resumes its watchers one by one, and
 * sends the next only after a response that has created without canceled. Rejected: creating the
 * watcher and then canceling it. A new watcher with a start revision looks like a resumed one, and
 * its create() must fail, as on upstream. */
#include "rpc/rpc_http.h"
#include "rpc/rpc_watch_int.h"

int rpc__watch_note_access(struct watch_call *s)
{
    const struct rpc_call *c = s->c;
    const struct auth *version = c->t->auth.version;
    struct watch_access *a = &s->access;
    if (version == NULL || a->stamp != 0) return 0;
    /* While authentication is disabled, a token is not read. */
    const bool known = c->token.data == NULL || auth_enabled(version);
    if (known && c->id.who.user.len > 0) {
        a->user = rcbuf_copy(c->t->alloc, c->id.who.user);
        if (a->user == NULL) return E_NOMEM;
    }
    a->revision = c->id.who.revision;
    a->stamp = auth_stamp(version);
    return 0;
}

static bool is_permitted(const struct watch_call *s, const struct auth *version)
{
    const struct watch_access *a = &s->access;
    if (a->user == NULL) return false;
    const struct auth_caller who = {rcbuf_bytes(a->user), auth_revision(version)};
    const struct auth_user *u = auth_user_find(version, who.user);
    if (u == NULL || (s->c->token.data != NULL && u->password_revision > a->revision)) return false;
    size_t at = 0;
    uint64_t id = 0;
    void *value = NULL;
    while (map_u64_next(&s->ids, &at, &id, &value)) {
        const struct watch_watcher *w = value;
        if (auth_check_range(version, &who, AUTH_READ, w->key, w->end) < 0) return false;
    }
    return true;
}

static void check(struct watch_call *s)
{
    struct rpc_thread *t = s->c->t;
    struct watch_access *a = &s->access;
    (void)rpc_http_auth_enabled(t); /* which gets the newest version */
    const struct auth *version = t->auth.version;
    if (!auth_narrowed_since(version, a->stamp) || is_permitted(s, version)) {
        a->stamp = auth_stamp(version);
        return;
    }
    a->lost = true;
    list_remove(&s->failing);
    list_push_back(&t->watch->failing, &s->failing);
    rpc__watch_kick(t->watch);
}

bool rpc__watch_has_access(struct watch_call *s)
{
    const struct watch_access *a = &s->access;
    if (a->stamp != 0 && !a->lost && a->stamp != auth_live_stamp(s->c->t->member->auth->live))
        check(s);
    return !a->lost;
}

/* Returns whether the stamp of the newest version differs from `*seen`, which it updates. */
static bool stamp_changed(const struct rpc_watch *rw, uint64_t *seen)
{
    const struct rpc_auth *auth = rw->t->member->auth;
    if (auth == NULL) return false;
    const uint64_t stamp = auth_live_stamp(auth->live);
    if (stamp == *seen) return false;
    *seen = stamp;
    return true;
}

void rpc__watch_check_access(struct rpc_watch *rw)
{
    struct list *at = NULL;
    if (!stamp_changed(rw, &rw->checked_stamp)) return;
    LIST_EACH(&rw->calls, at)
    {
        (void)rpc__watch_has_access(LIST_OBJECT(at, struct watch_call, link));
    }
}

bool rpc__watch_access_changed(struct rpc_watch *rw)
{
    return stamp_changed(rw, &rw->woken_stamp) && atomic_load(&rw->active);
}

/* Clients reconnect after Unavailable, and are then checked as new ones. Any other code, and a
 * cancellation, would close every watch of Go's client for good. */
void rpc__watch_end_access(struct watch_call *s)
{
    rpc__fail_text(s->c, GRPC_UNAVAILABLE,
                   "etcdserver: access has changed; authenticate and watch again");
}
