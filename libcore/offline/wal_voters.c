/* The voters that a WAL names (offline/wal_voters.h). A removed ID never returns, so the order of
 * the records does not matter. */
#include "offline/wal_voters.h"

#include "pb/raftpb.h"
#include "wal/wal_read.h"

enum { IDS_MAX = 1024, CONF_BYTES_MAX = 1024 * 1024 }; /* further IDs are not counted */

struct voters {
    struct {
        uint64_t id;
        bool removed;
    } seen[IDS_MAX];
    size_t count;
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

static void read_record(struct voters *v, const struct wal_view *record, struct arena *arena)
{
    struct pb_wal_snapshot snapshot;
    struct pb_entry entry;
    struct pb_conf_change change;
    if (record->type == WAL_SNAPSHOT &&
        pb_wal_snapshot_decode(record->data, arena, &snapshot) == 0) {
        for (size_t i = 0; i < snapshot.conf_state.voters.count; i++)
            note(v, snapshot.conf_state.voters.data[i], false);
        arena_reset(arena);
    }
    if (record->type != WAL_ENTRY || pb_entry_decode(record->data, &entry) < 0) return;
    if (entry.type != PB_ENTRY_CONF_CHANGE || pb_conf_change_decode(entry.data, &change) < 0)
        return;
    if (change.type == PB_ADD_NODE || change.type == PB_REMOVE_NODE)
        note(v, change.node_id, change.type == PB_REMOVE_NODE);
}

int offline_wal_voters(const struct wal_opts *o, const char *dir, size_t *count, struct errmsg *em)
{
    struct voters voters = {.count = 0};
    struct wal_reader *reader = NULL;
    struct wal_view record;
    struct errmsg damage = {""};
    struct arena arena;
    int rc = wal_reader_open_all(o, dir, &reader, em);
    if (rc < 0) return rc;
    arena_init(&arena, o->alloc, CONF_BYTES_MAX);
    while (wal_reader_next(reader, &record, &damage) == 0)
        read_record(&voters, &record, &arena);
    arena_deinit(&arena);
    wal_reader_close(reader);
    *count = 0;
    for (size_t i = 0; i < voters.count; i++)
        *count += !voters.seen[i].removed;
    return 0;
}
