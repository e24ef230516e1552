/* The watch of make-mirror: each revision of the source becomes one transaction.
 *
 * Progress requests move the revision on while the prefix is quiet, so that the mirror does not
 * fall behind the source's compaction, and --once learns when it has seen everything.
 *
 * Older releases of upstream 3.4 and 3.5 answer such a request at once, even before events that are
 * still to come. So --once checks the answer, and otherwise the mirror ignores theirs. */
#include <inttypes.h>

#include "../following.h"
#include "cli/kv.h"
#include "mirror.h"

enum {
    POLL_NS = 100 * 1000 * 1000, /* the longest wait for a response */
    TICK_NS = 1000 * 1000 * 1000 /* between checkpoints under load, and progress requests */
};

struct following {
    struct mirror *m;
    int64_t until;
    struct follower source;
    uint64_t heard_ns, saved_ns;
    uint64_t checked_ns; /* the last check of the destination's lineage */
    bool ends_with_put;  /* the revision that is being filled */
};

/* Sends a revision, and checks that the destination has the same ID, and that its own revision has
 * not fallen. */
static int flush(struct following *f, int64_t revision, bool has_put)
{
    struct mirror *m = f->m;
    struct plan_op_counts *counts = &m->revisions.counts;
    counts->revision = 0;
    const int rc = writer_flush(&m->revisions);
    if (counts->revision == 0 || m->v->once) return rc; /* --once verifies */
    const bool is_other = counts->revision < m->dest_revision + has_put ||
                          (m->checked_id != 0 && counts->cluster_id != m->checked_id);
    m->dest_revision = counts->revision;
    m->dest_went_back |= is_other;
    /* After a deletion that found no key, the response has the revision of another's write. */
    if (f->ends_with_put && m->own_revision <= revision &&
        counts->cluster_id == f->source.cluster_id)
        m->own_revision = counts->revision;
    return rc == 0 && is_other ? mirror_check_loop(m) : rc;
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
    bool has_put = false;
    size_t i = 0;
    for (; i < r->n_events && rc == 0; i++) {
        const int64_t revision = r->events[i]->kv->mod_revision;
        if (revision != open) rc = flush(f, open, has_put);
        if (rc == 0) rc = mirror_check_event(m, revision);
        f->ends_with_put = r->events[i]->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
        has_put = (has_put && revision == open) || f->ends_with_put;
        open = revision < f->until ? revision : f->until;
        if (revision > f->until) break;
        if (rc == 0) rc = mirror_add(m, r->events[i]);
    }
    if (rc == 0) rc = flush(f, open, has_put);
    if (rc < 0) return rc;
    m->revision = open;
    follow_mark_events(&m->mark, r->events, i);
    m->mark_is_unsaved = true;
    return 0;
}

/* Describes a source that was restored or replaced. Returns the error. */
static int explain_gap(struct mirror *m, const struct follower *source)
{
    /* Each write would come back as an event, and overwrite later values for ever. */
    if (source->gap == FOLLOW_OTHER_CLUSTER && source->cluster_id == m->dest_id)
        return CLI_INVALID(m->em, "the source's endpoints now lead to the destination, as after a "
                                  "failover; do not restart this mirror");
    /* The next run must know how far the destination has come, to see that the source is behind. */
    if (mirror_save(m) < 0) return E_INVAL;
    if (source->gap == FOLLOW_RESTORED)
        errmsg_set(m->em,
                   "the mirror is at revision %" PRId64 ", but the source went back to %" PRId64,
                   m->revision, source->known);
    /* A mirror that does not read its destination does not know that cluster's ID. */
    errmsg_advise(
        m->em, E_FUTURE_REV,
        source->gap == FOLLOW_OTHER_CLUSTER && m->dest_id == 0
            ? "if that is the destination, as after a failover, do not restart this mirror"
            : "if it was restored, --delete-extra copies it again");
    m->source_id = source->cluster_id;
    m->lineages.source = source->lineage;
    return E_FUTURE_REV;
}

/* Returns 1 if the source has the same keys at `revision` as at `m->revision`, 0, or an error. */
static int is_unchanged(struct mirror *m, int64_t revision)
{
    struct key_pager then = mirror_keys(m, false, m->revision);
    struct key_pager keys = mirror_keys(m, false, revision);
    struct pb_kv kv;
    keys.keys_only = true;
    int rc = key_pager_peek(&then, m->em);
    if (rc == E_COMPACTED) { /* a watch may begin at the revision of the compaction */
        ctl_forget_error(m->ctl, m->em);
        then = mirror_keys(m, false, m->revision + 1);
        rc = key_pager_peek(&then, m->em);
    }
    if (rc == 0) rc = key_pager_open(&keys, m->em);
    bool same = keys.total == then.total;
    while (rc == 0 && same && (rc = key_pager_next(&keys, &kv, m->em)) == 0)
        same = kv.mod_revision <= m->revision;
    key_pager_close(&keys);
    return rc < 0 && rc != E_NOTFOUND ? rc : same;
}

/* Errors: E_AGAIN the notice has overtaken events, or may have. */
static int take_progress(struct following *f, int64_t revision)
{
    struct mirror *m = f->m;
    if (revision > f->until) revision = f->until;
    if (!m->v->once && revision >= f->source.range.next) return E_AGAIN;
    const int rc = m->v->once ? is_unchanged(m, revision) : 1;
    if (rc < 0) return rc;
    if (rc > 0) m->revision = revision;
    f->source.range.next = m->revision + 1;
    return rc > 0 ? 0 : E_AGAIN;
}

/* Handles one response. Errors: E_AGAIN there was none that counts. */
static int step(struct following *f)
{
    struct mirror *m = f->m;
    client_poll(m->dest);
    int rc = ctl_follow_next(m->ctl, &f->source, ctl_now_ns() + POLL_NS, m->em);
    const Etcdserverpb__WatchResponse *r = f->source.response;
    if (r == NULL) return f->source.gap == FOLLOW_NO_GAP ? rc : explain_gap(m, &f->source);
    if (r->canceled) {
        if (rc != E_COMPACTED)
            errmsg_set(m->em, "the source canceled the watch: %s", r->cancel_reason);
    } else if (r->created) {
        f->source.watch.wants_progress = m->v->once;
    } else if (r->n_events > 0) {
        const bool has_warned = m->unleased > 0;
        rc = apply_events(f, r);
        if (!has_warned && m->unleased > 0)
            cli_warn(&m->ctl->err,
                     "leases are not mirrored, so the copy of a leased key never expires by "
                     "itself; there are %" PRIu64 " such key(s) so far",
                     m->unleased);
    } else if (r->header->revision > m->revision) {
        rc = take_progress(f, r->header->revision);
    }
    if (rc < 0) return rc;
    f->heard_ns = ctl_now_ns();
    m->lineages.source = f->source.lineage;
    return mirror_save_lineages(m);
}

/* A restore raises the revision by default, so the responses to writes do not show it. */
static int check_lineage(struct following *f)
{
    struct mirror *m = f->m;
    if (m->v->once || ctl_now_ns() - f->checked_ns < TICK_NS) return 0;
    const bool is_other = mirror_dest_was_restored(m);
    f->checked_ns = ctl_now_ns();
    m->dest_went_back |= is_other;
    return is_other ? mirror_check_loop(m) : 0;
}

static int keep_following(struct following *f)
{
    struct mirror *m = f->m;
    int rc = 0;
    while (rc == 0 && m->revision < f->until) {
        rc = step(f);
        bool idle = rc == E_AGAIN;
        if (idle) rc = 0;
        if (rc == 0) rc = check_lineage(f);
        if (m->dest_went_back) break; /* before the checkpoint claims that it is complete */
        mirror_report(m);
        if (rc == 0 && m->v->once && ctl_now_ns() - f->heard_ns > m->timeout_ns) {
            rc = E_DEADLINE_EXCEEDED;
            (void)ctl_fail_as(m->ctl, CLI_ERROR, rc, m->em);
        }
        if (rc < 0 || m->revision == m->saved) continue;
        if (idle || m->revision == f->until || ctl_now_ns() - f->saved_ns > TICK_NS) {
            rc = mirror_save(m);
            f->saved_ns = ctl_now_ns();
        }
    }
    return rc;
}

int mirror_follow(struct mirror *m, int64_t until)
{
    struct following f = {.m = m, .until = until, .heard_ns = ctl_now_ns()};
    struct bytes key = m->v->prefix;
    struct bytes end = BYTES_EMPTY;
    if (cli_widen(&key, true, false, &m->ctl->arena, &end) < 0) return E_NOMEM;
    ctl_follow_init(m->ctl, &f.source);
    follow_range(&f.source, key, end, m->revision);
    if (m->saved == 0 && m->revision < m->v->revision) f.source.known = 0; /* --rev may wait */
    f.source.cluster_id = m->source_id;
    f.source.lineage = m->lineages.source;
    f.source.mark = m->mark;
    f.source.impatient = m->v->once;
    f.source.watch.connect_timeout_ns = m->timeout_ns;
    f.source.watch.progress_interval_ns = m->v->once ? POLL_NS : TICK_NS;
    const int rc = keep_following(&f);
    follow_deinit(&f.source);
    return rc;
}
