/* Birth and rebirth of a member: what is on its disk becomes raft and machine again. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cluster.h"
#include "member.h"

static const char wal_dir[] = "wal";

static struct wal_opts log_opts(struct member *m)
{
    return (struct wal_opts){.disk = simdisk_face(m->disk),
                             .alloc = &m->w->alloc,
                             .segment_bytes = MEMBER_SEGMENT_BYTES};
}

/* What a start finds. */
struct found {
    struct wal_contents contents;
    struct wal_snapshot snapshot; /* 0: none */
    struct machine image;
    bool bare; /* nothing was ever written but the log's head */
};

/* The newest snapshot that the log knows and whose file is whole. */
static int find_snapshot(struct member *m, const struct wal_opts *o, struct found *f,
                         struct errmsg *em)
{
    struct wal_snapshot *list = NULL;
    size_t n = 0;
    int rc = wal_snapshots(o, wal_dir, &list, &n, em);
    if (rc < 0) return rc;
    /* The records need not ascend: one of our own may come behind one that was received meanwhile. */
    for (size_t i = 0; i < n; i++)
        if (list[i].index > f->snapshot.index && member__load_image(m, list[i].index, &f->image))
            f->snapshot = list[i];
    wal_snapshots_free(o, list, n);
    return 0;
}

static int open_log(struct member *m, struct found *f, struct errmsg *em)
{
    struct wal_opts o = log_opts(m);
    bool exists = false;
    int rc = wal_exists(&o, wal_dir, &exists, em);
    if (rc < 0) return rc;
    if (!exists) {
        f->bare = true;
        return wal_create(&o, wal_dir, bytes_of(&m->id, sizeof m->id), &m->wal, em);
    }
    rc = find_snapshot(m, &o, f, em);
    if (rc == 0) rc = wal_open_repair(&o, wal_dir, f->snapshot, &f->contents, NULL, &m->wal, em);
    /* Entries without a state record are a first boot that was cut off: it is done again from the start. */
    f->bare = f->snapshot.index == 0 && raft_hard_state_empty(f->contents.hard_state);
    return rc;
}

/* --- what the disk must give back ---------------------------------------------------------------- */

static void check_state_kept(struct member *m, const struct found *f)
{
    const struct member_shadow *s = &m->shadow;
    const struct raft_hard_state *hs = &f->contents.hard_state;
    if (hs->term < s->term || (hs->term == s->term && s->vote != 0 && hs->vote != s->vote))
        world_fail(m->w,
                   "durability: member %" PRIu64 " lost its term %" PRIu64 " or its vote %" PRIu64,
                   m->id, s->term, s->vote);
    if (f->snapshot.index < s->snapshot)
        world_fail(m->w, "durability: member %" PRIu64 " lost its snapshot at entry %" PRIu64,
                   m->id, s->snapshot);
}

static void check_entries_kept(struct member *m, const struct found *f)
{
    const struct member_shadow *s = &m->shadow;
    raft_index last = s->last < m->unsynced_from ? s->last : m->unsynced_from - 1;
    for (raft_index i = f->snapshot.index + 1; i <= last; i++) {
        size_t at = (size_t)(i - f->snapshot.index - 1);
        if (at < f->contents.entry_count && f->contents.entries[at].term == s->term_at[i]) continue;
        world_fail(m->w,
                   "durability: member %" PRIu64 " lost entry %" PRIu64 " of term %" PRIu64
                   ", which was synced",
                   m->id, i, s->term_at[i]);
        return;
    }
}

/* The disk was found like this: from now on it is what must be kept. */
static void shadow_restart(struct member *m, const struct found *f)
{
    struct raft_persist p = {.entries = f->contents.entries,
                             .entry_count = f->bare ? 0 : f->contents.entry_count,
                             .hard_state = f->contents.hard_state};
    m->shadow.snapshot = f->snapshot.index;
    m->shadow.last = f->snapshot.index;
    member__shadow_write(m, &p);
    m->shadow.commit = p.hard_state.commit;
    raft_term before = f->snapshot.term;
    for (size_t i = 0; i < p.entry_count; i++) {
        check_saw(&m->c->check, m->id, &p.entries[i], before);
        before = p.entries[i].term;
    }
}

/* --- raft ---------------------------------------------------------------------------------------- */

static struct raft_conf_state first_conf(const struct member *m)
{
    struct model_conf none = {0};
    return model_state(m->joined ? none : m->c->check.confs[0].conf);
}

static int make_raft(struct member *m, const struct found *f, struct errmsg *em)
{
    struct raft_restored in = {.hard_state = f->contents.hard_state,
                               .snapshot = {f->snapshot.index, f->snapshot.term, first_conf(m)},
                               .entries = f->contents.entries,
                               .entry_count = f->bare ? 0 : f->contents.entry_count};
    if (f->snapshot.index > 0) in.snapshot.conf = model_state(f->image.conf);
    struct raft_opts o = m->c->plan.raft;
    o.id = m->id;
    o.seed = prng_next(&m->w->prng);
    o.alloc = &m->w->alloc;
    o.log = m->w->tracing ? &m->w->log : NULL;
    return raft_new(&o, &in, &m->raft, em);
}

static void bootstrap(struct member *m)
{
    struct raft_entry *es = NULL;
    size_t n = cluster_first_entries(m->c, &es);
    (void)raft_bootstrap(m->raft, es, n);
    raft_entries_free(&m->w->alloc, es, n);
}

static void come_up(struct member *m, const struct found *f)
{
    m->conf = *raft_conf(m->raft);
    m->machine = (struct machine){.conf = model_of(&m->conf)};
    m->snapshot = (struct machine){0};
    if (f->snapshot.index > 0) {
        member__restore(m, &f->image);
        struct rcbuf *data = rcbuf_copy(&m->w->alloc, bytes_of(&f->image, sizeof f->image));
        if (raft_set_snapshot(m->raft, f->snapshot.index, &m->conf, data) == 0)
            m->snapshot = f->image;
        rcbuf_unref(data);
    }
    m->up = true;
    m->led = false;
    m->life++;
    raft_status(m->raft, &m->seen);
    m->seen.hard_state.commit =
        f->snapshot.index; /* what it takes for committed is looked at again */
    if (f->bare && !m->joined) bootstrap(m);
}

static void tick(void *arg, uint64_t life, void *payload)
{
    struct member *m = arg;
    (void)payload;
    if (m->life != life || m->dying) return;
    if (!m->paused) {
        (void)raft_tick(m->raft);
        member__drain(m);
    }
    world_at(m->w, m->times.tick_us, (struct world_event){.fn = tick, .arg = m, .life = life});
}

int member__read_log(struct member *m, const struct raft_load *load, struct raft_entry **out,
                     size_t *n)
{
    struct wal_opts o = log_opts(m);
    struct errmsg em = {""};
    return wal_read_entries(&o, wal_dir, load->lo, load->hi, load->bytes_max, NULL, out, n, &em);
}

void member_purge(struct member *m, raft_index index)
{
    struct wal_opts o = log_opts(m);
    struct errmsg em = {""};
    wal_release(m->wal, index);
    (void)wal_purge(&o, wal_dir, 1 + world_below(m->w, 3), NULL, &em);
}

bool member_start(struct member *m)
{
    struct found f = {.contents = WAL_CONTENTS_EMPTY};
    struct errmsg em = {""};
    if (m->disk == NULL) m->disk = simdisk_new();
    m->dying = false;
    int rc = open_log(m, &f, &em);
    if (rc == 0) {
        check_state_kept(m, &f);
        check_entries_kept(m, &f);
        shadow_restart(m, &f);
        rc = make_raft(m, &f, &em);
    }
    world_note(m->w, "starts", m->id, f.snapshot.index, f.contents.entry_count);
    if (rc == 0) {
        come_up(m, &f);
        world_at(m->w, world_between(m->w, 0, m->times.tick_us),
                 (struct world_event){.fn = tick, .arg = m, .life = m->life});
    } else {
        if (!m->disk_bad || rc == E_CORRUPT || rc == E_WAL_CRC)
            world_fail(m->w, "member %" PRIu64 " does not start: %s: %s", m->id, err_symbol(rc),
                       em.text);
        wal_abandon(m->wal);
        m->wal = NULL;
    }
    wal_contents_deinit(&f.contents);
    if (rc == 0) member__drain(m);
    return rc == 0;
}
