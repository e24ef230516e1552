/* The voters that a WAL names (offline/wal_voters.h). A removed ID never returns, so the order of
 * the records does not matter. */
#include "offline/wal_voters.h"

#include "offline/wal_check_int.h"
#include "pb/raftpb.h"
#include "wal/wal_read.h"

enum { IDS_MAX = 1024, CONF_BYTES_MAX = 1024 * 1024 }; /* further IDs are not counted */

struct voters {
    struct {
        uint64_t id;
        bool removed;
    } seen[IDS_MAX];
    size_t count;
    struct arena arena;
};

static void note(struct voters *v, uint64_t id, bool removed)
{
    size_t at = 0;
    while (at < v->count && v->seen[at].id != id)
        at++;
    if (at == IDS_MAX) return;
    if (at == v->count) v->seen[v->count++].id = id;
    v->seen[at].removed |= removed;
}

static void read_record(void *arg, int64_t type, struct bytes data)
{
    struct voters *v = arg;
    struct arena *arena = &v->arena;
    struct pb_wal_snapshot snapshot;
    struct pb_entry entry;
    struct pb_conf_change change;
    if (type == WAL_SNAPSHOT && pb_wal_snapshot_decode(data, arena, &snapshot) == 0) {
        for (size_t i = 0; i < snapshot.conf_state.voters.count; i++)
            note(v, snapshot.conf_state.voters.data[i], false);
        arena_reset(arena);
    }
    if (type != WAL_ENTRY || pb_entry_decode(data, &entry) < 0) return;
    if (entry.type != PB_ENTRY_CONF_CHANGE || pb_conf_change_decode(entry.data, &change) < 0)
        return;
    if (change.type == PB_ADD_NODE || change.type == PB_REMOVE_NODE)
        note(v, change.node_id, change.type == PB_REMOVE_NODE);
}

static void read_members(struct voters *v, const struct membership *members)
{
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (!m->is_learner) note(v, m->id, false);
    }
}

int offline_wal_voters(const struct offline_wal_fix *f, const struct offline_wal_report *damage,
                       size_t *count, struct errmsg *em)
{
    struct voters voters = {.count = 0};
    struct wal_reader *reader = NULL;
    struct wal_view record;
    struct errmsg ignored = {""};
    int rc = wal_reader_open_all(f->wal, f->dir, &reader, em);
    if (rc < 0) return rc;
    arena_init(&voters.arena, f->wal->alloc, CONF_BYTES_MAX);
    if (f->members != NULL) read_members(&voters, f->members);
    while (wal_reader_next(reader, &record, &ignored) == 0)
        read_record(&voters, record.type, record.data);
    wal_reader_close(reader);
    rc = offline__behind_each(f->wal, f->dir, damage->file, damage->offset, read_record, &voters,
                              em);
    arena_deinit(&voters.arena);
    *count = 0;
    for (size_t i = 0; i < voters.count; i++)
        *count += !voters.seen[i].removed;
    return rc;
}
