/* Reads old entries back from the WAL, on a worker, for a follower that lags. */
#include "base/err.h"
#include "server/role.h"
#include "server/server_int.h"
#include "wal/wal_read.h"

struct read_back {
    struct call_item done; /* first */
    struct work work;
    struct server *s;
    struct raft_load load;
    struct wal_place place;
    int rc;
    struct raft_entry *entries;
    size_t count;
};

static void on_done(struct server *s, struct call_item *call)
{
    struct read_back *r = (struct read_back *)(void *)call;
    wal_places_add(&s->raft.places, r->place);
    if (node_raft_loaded(s->raft.node, &r->load, r->rc, r->entries, r->count) < 0)
        (void)server__need(s, SIZE_MAX);
    alloc_free(s->alloc, r, sizeof *r);
}

static void read_entries(struct work *w)
{
    struct read_back *r = LIST_OBJECT(w, struct read_back, work);
    struct server *s = r->s;
    struct errmsg em = {""};
    r->rc = wal_read_entries(&s->wal.opts, s->dir.wal, r->load.lo, r->load.hi, r->load.bytes_max,
                             &r->place, &r->entries, &r->count, &em);
    server__raft_call(s, &r->done, on_done);
}

void server__read_back(struct server *s, const struct raft_load *load)
{
    ASSERT(server__has_role(ROLE_RAFT));
    if (atomic_load(&s->status.stopped)) return;
    struct read_back *r = server__need(s, sizeof *r);
    *r = (struct read_back){.work = {.run = read_entries}, .s = s, .load = *load};
    r->place = wal_places_find(&s->raft.places, load->lo);
    workers_put(s->workers, &r->work);
}
