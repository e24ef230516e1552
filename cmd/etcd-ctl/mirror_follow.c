/* The watch of make-mirror: each revision of the source becomes one transaction.
 *
 * Progress requests move the revision on while the prefix is quiet, so that the mirror does not
 * fall behind the source's compaction, and --once learns when it has seen everything.
 *
 * Older releases of upstream 3.4 and 3.5 answer such a request at once, even before events that are
 * still to come. So --once checks the answer, and otherwise the mirror asks only after silence. */
#include <inttypes.h>

#include "client/watch.h"
#include "key_pager.h"
#include "mirror.h"
#include "os/clock.h"

enum {
    POLL_NS = 100 * 1000 * 1000, /* the longest wait for a response */
    TICK_NS = 1000 * 1000 * 1000 /* between checkpoints under load, and progress requests */
};

struct following {
    struct mirror *m;
    int64_t until;
    struct client_watch watch;
    struct client_watcher watcher;
    uint64_t heard_ns, saved_ns;
};

static uint64_t now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

static int apply_event(struct mirror *m, const Mvccpb__Event *event)
{
    const Mvccpb__KeyValue *kv = event->kv;
    const struct bytes value = bytes_of(kv->value.data, kv->value.len);
    const size_t skip = m->v->prefix.len;
    if (kv->key.len < skip) return E_PROTO;
    return mirror_add(m, bytes_of(kv->key.data + skip, kv->key.len - skip),
                      event->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? &value : NULL);
}

/* A response holds whole revisions. */
static int apply_events(struct following *f, const Etcdserverpb__WatchResponse *r)
{
    struct mirror *m = f->m;
    int rc = 0;
    if (r->events[0]->kv->mod_revision <= m->revision) { /* a notice has overtaken them */
        m->revision = r->events[0]->kv->mod_revision - 1;
        rc = mirror_save(m);
    }
    int64_t open = m->revision; /* the revision whose transaction is being filled */
    for (size_t i = 0; i < r->n_events && rc == 0; i++) {
        const int64_t revision = r->events[i]->kv->mod_revision;
        if (revision != open) rc = mirror_flush(m);
        open = revision < f->until ? revision : f->until;
        if (revision > f->until) break;
        if (rc == 0) rc = apply_event(m, r->events[i]);
    }
    if (rc == 0) rc = mirror_flush(m);
    if (rc == 0) m->revision = open;
    return rc;
}

int mirror_check_loss(struct mirror *m, int64_t current)
{
    if (current > 1 || m->revision <= 1) return 0;
    errmsg_set(m->em,
               "the mirror is at revision %" PRId64 ", but the source is new and empty, as if it "
               "had lost its data; the destination is left as it is; restore the source first",
               m->revision);
    return E_INVAL;
}

/* A member that is behind the mirror either lags or was restored; a linearizable read tells. */
static int check_source_revision(struct mirror *m, int64_t of_member)
{
    const bool awaits_rev = m->saved == 0 && m->revision < m->v->revision;
    if (of_member >= m->revision || awaits_rev) return 0;
    struct key_pager source = {
        .ctl = m->ctl, .client = m->ctl->client, .prefix = m->v->prefix, .persists = !m->v->once};
    int rc = key_pager_open(&source, m->em);
    const int64_t current = source.revision;
    key_pager_close(&source);
    if (rc == 0) rc = mirror_check_loss(m, current);
    if (rc < 0 || current >= m->revision) return rc;
    errmsg_set(m->em,
               "the mirror is at revision %" PRId64 ", but the source went back to %" PRId64
               "; if it was restored, --delete-extra copies it again",
               m->revision, current);
    return E_FUTURE_REV;
}

static int count_keys(struct mirror *m, int64_t revision, int64_t *count)
{
    struct key_pager keys = {.ctl = m->ctl,
                             .client = m->ctl->client,
                             .prefix = m->v->prefix,
                             .revision = revision,
                             .keys_only = true};
    int rc = key_pager_open(&keys, m->em);
    *count = keys.total;
    key_pager_close(&keys);
    return rc;
}

/* Returns 1 if the source has the same keys at `revision` as at `m->revision`, 0, or an error. */
static int is_unchanged(struct mirror *m, int64_t revision)
{
    struct key_pager keys = {.ctl = m->ctl,
                             .client = m->ctl->client,
                             .prefix = m->v->prefix,
                             .revision = revision,
                             .keys_only = true};
    struct pb_kv kv;
    int64_t count = 0;
    int rc = count_keys(m, m->revision, &count);
    if (rc == E_COMPACTED) { /* a watch may begin at the revision of the compaction */
        ctl_forget_error(m->ctl, m->em);
        rc = count_keys(m, m->revision + 1, &count);
    }
    if (rc == 0) rc = key_pager_open(&keys, m->em);
    bool same = keys.total == count;
    while (rc == 0 && same && (rc = key_pager_next(&keys, &kv, m->em)) == 0)
        same = kv.mod_revision <= m->revision;
    key_pager_close(&keys);
    return rc < 0 && rc != E_NOTFOUND ? rc : same;
}

/* Errors: E_AGAIN the notice has overtaken events. */
static int take_progress(struct following *f, int64_t revision)
{
    struct mirror *m = f->m;
    if (revision > f->until) revision = f->until;
    const int rc = m->v->once ? is_unchanged(m, revision) : 1;
    if (rc < 0) return rc;
    if (rc > 0) m->revision = revision;
    f->watcher.next = m->revision + 1;
    return rc > 0 ? 0 : E_AGAIN;
}

/* Handles one response. Errors: E_AGAIN there was none that counts. */
static int step(struct following *f)
{
    struct mirror *m = f->m;
    struct client_status st;
    client_poll(m->dest);
    int rc = client_watch_next(&f->watch, POLL_NS, &st);
    if (rc < 0 && rc != E_AGAIN) (void)ctl_fail(m->ctl, rc, &st, m->em);
    if (rc < 0) return rc;
    const Etcdserverpb__WatchResponse *r = f->watch.response;
    if (r->canceled) {
        rc = client_status_error(&st);
        (void)ctl_fail(m->ctl, rc, &st, m->em);
        if (rc != E_COMPACTED)
            errmsg_set(m->em, "the source canceled the watch: %s", r->cancel_reason);
    } else if (r->created) {
        f->watch.wants_progress = m->v->once;
        rc = check_source_revision(m, r->header->revision);
    } else if (r->n_events > 0) {
        rc = apply_events(f, r);
    } else if (r->header->revision > m->revision) {
        rc = take_progress(f, r->header->revision);
    }
    if (rc == 0) f->heard_ns = now_ns();
    return rc;
}

static int keep_following(struct following *f)
{
    struct mirror *m = f->m;
    int rc = 0;
    while (rc == 0 && m->revision < f->until) {
        rc = step(f);
        bool idle = rc == E_AGAIN;
        if (idle) rc = 0;
        mirror_report(m);
        if (rc == 0 && m->v->once && now_ns() - f->heard_ns > m->timeout_ns) {
            rc = E_DEADLINE_EXCEEDED;
            (void)ctl_fail_as(m->ctl, CLI_ERROR, rc, m->em);
        }
        if (rc < 0 || m->revision == m->saved) continue;
        if (idle || m->revision == f->until || now_ns() - f->saved_ns > TICK_NS) {
            rc = mirror_save(m);
            f->saved_ns = now_ns();
        }
    }
    return rc;
}

int mirror_follow(struct mirror *m, int64_t until)
{
    struct following f = {.m = m, .until = until, .heard_ns = now_ns()};
    f.watcher.next = m->revision + 1;
    client_watch_init(&f.watch, m->ctl->client);
    client_watch_add(&f.watch, &f.watcher);
    f.watch.connect_timeout_ns = m->timeout_ns;
    f.watch.progress_interval_ns = m->v->once ? POLL_NS : TICK_NS;
    int rc = key_range_of(m->v->prefix, &m->ctl->arena, &f.watcher.key, &f.watcher.end);
    if (rc == 0) rc = keep_following(&f);
    client_watch_deinit(&f.watch);
    return rc;
}
