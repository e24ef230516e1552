/* Keeps make-mirror from copying a source that has lost its data over the only remaining copy.
 *
 * Such a source keeps its cluster ID, and clients soon write to it again. It differs from a source
 * whose keys were deleted only in its history: its revision is below the mirror's, or no event has
 * those keys. Once that history is compacted, only the revision is left as a sign.
 *
 * A restore, or another writer at the destination, also leaves keys that the source never had.
 * Those are what --delete-extra is for, so they are deleted unless they are the majority. */
#include <inttypes.h>

#include "base/map.h"
#include "client/watch.h"
#include "key_pager.h"
#include "mirror.h"
#include "offline/key_diff.h"
#include "os/clock.h"
#include "os/heap.h"

enum {
    SAMPLE_KEYS = 100 * 1000,       /* of a larger destination, about this many are examined */
    SILENCE_NS = 1000 * 1000 * 1000 /* before a progress request; see mirror_follow.c */
};

int mirror_check_loss(struct mirror *m, int64_t current)
{
    if (current > 1 || m->revision <= 1) return 0;
    errmsg_set(m->em,
               "the mirror is at revision %" PRId64 ", but the source is new and empty, as if it "
               "had lost its data; the destination is left as it is; restore the source first",
               m->revision);
    return E_INVAL;
}

struct strangers {
    struct key_pager dest;
    struct map_u64 hashes; /* of the sampled keys that the source is not known to have had */
    uint64_t stride;       /* one key in so many is sampled */
};

static int64_t estimate(const struct strangers *s)
{
    const int64_t count = (int64_t)(s->hashes.count * s->stride);
    return count < s->dest.total ? count : s->dest.total;
}

static bool are_most(const struct strangers *s)
{
    return estimate(s) > s->dest.total / 2;
}

static int note_extra(void *arg, const struct pb_kv *source, const struct pb_kv *dest)
{
    struct strangers *s = arg;
    if (source != NULL) return 0;
    const uint64_t hash = map_hash_bytes(0, dest->key);
    return hash % s->stride == 0 ? map_u64_put(&s->hashes, hash, s) : 0;
}

/* Finds the destination's keys that the source lacks at its latest revision, which it gives. */
static int find_extra(struct mirror *m, struct strangers *s, int64_t *revision)
{
    struct key_pager source = s->dest;
    source.client = m->ctl->client;
    source.prefix = m->v->prefix;
    const struct offline_key_stream sides[2] = {{key_pager_next, &source},
                                                {key_pager_next, &s->dest}};
    int rc = key_pager_open(&source, m->em);
    *revision = source.revision;
    if (rc == 0) rc = key_pager_open(&s->dest, m->em);
    s->stride = (uint64_t)s->dest.total / SAMPLE_KEYS + 1;
    if (rc == 0 && s->dest.total > 0) rc = offline_diff(sides, true, note_extra, s, m->em);
    key_pager_close(&source);
    return rc;
}

static void forget_events(struct strangers *s, const Etcdserverpb__WatchResponse *r, size_t skip)
{
    for (size_t i = 0; i < r->n_events; i++) {
        const ProtobufCBinaryData key = r->events[i]->kv->key;
        if (key.len < skip) continue;
        (void)map_u64_remove(&s->hashes,
                             map_hash_bytes(0, bytes_of(key.data + skip, key.len - skip)));
    }
}

/* Forgets the keys of the next response. After a compaction the source may have had any key.
 * Errors: E_AGAIN there was no response; others. */
static int read_history(struct mirror *m, struct strangers *s, struct client_watch *watch)
{
    struct client_status st;
    client_poll(m->dest);
    int rc = client_watch_next(watch, SILENCE_NS, &st);
    if (rc == 0 && watch->response->canceled) rc = client_status_error(&st);
    if (rc == E_COMPACTED) {
        map_u64_deinit(&s->hashes);
        return 0;
    }
    if (rc == 0) forget_events(s, watch->response, m->v->prefix.len);
    if (rc < 0 && rc != E_AGAIN) (void)ctl_fail(m->ctl, rc, &st, m->em);
    return rc;
}

/* Forgets the keys that the source has had up to revision `until`, until few enough are left. */
static int search_history(struct mirror *m, struct strangers *s, int64_t until)
{
    struct client_watch watch;
    struct client_watcher watcher = {.next = 2}; /* the first write */
    uint64_t heard_ns = os_clock.mono_ns(os_clock.arg);
    client_watch_init(&watch, m->ctl->client);
    client_watch_add(&watch, &watcher);
    watch.connect_timeout_ns = m->timeout_ns;
    watch.progress_interval_ns = SILENCE_NS;
    int rc = key_range_of(m->v->prefix, &m->ctl->arena, &watcher.key, &watcher.end);
    while (rc == 0 && watcher.next <= until && are_most(s)) {
        rc = read_history(m, s, &watch);
        const uint64_t now_ns = os_clock.mono_ns(os_clock.arg);
        if (rc == 0) heard_ns = now_ns;
        if (rc == E_AGAIN) rc = 0;
        if (rc == 0 && m->timeout_ns > 0 && now_ns - heard_ns > m->timeout_ns + SILENCE_NS) {
            rc = E_DEADLINE_EXCEEDED;
            (void)ctl_fail_as(m->ctl, CLI_ERROR, rc, m->em);
        }
    }
    client_watch_deinit(&watch);
    return rc;
}

int mirror_check_deletions(struct mirror *m)
{
    struct strangers s = {.dest = {.ctl = m->ctl,
                                   .client = m->dest,
                                   .prefix = m->dest_prefix,
                                   .strip = true,
                                   .keys_only = true,
                                   .no_timeout = !m->v->once}};
    int64_t current = 0;
    map_u64_init(&s.hashes, &os_heap, 0);
    int rc = find_extra(m, &s, &current);
    if (rc == 0 && are_most(&s) && current >= m->revision) rc = search_history(m, &s, current);
    if (rc == 0 && are_most(&s)) {
        errmsg_set(m->em,
                   "the source lacks %s%" PRId64 " of the destination's %" PRId64
                   " keys but has not deleted them, as if it had lost its data; nothing was "
                   "changed; restore the source, or remove the keys with `etcd-ctl del`",
                   s.stride > 1 ? "about " : "", estimate(&s), s.dest.total);
        rc = E_INVAL;
    }
    m->revision = current;
    key_pager_close(&s.dest);
    map_u64_deinit(&s.hashes);
    return rc;
}
