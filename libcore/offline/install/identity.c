/* Identifying members and generations; see identity.h. */
#include "offline/install/identity.h"

#include <stdio.h>

#include "backup/archive.h"
#include "backup/clock.h"
#include "base/assert.h"
#include "offline/db_rows.h"
#include "offline/dir/dir.h"
#include "offline/install/data_name.h"
#include "offline/restore_int.h"
#include "wal/wal_log.h"

/* Takes the members at the end of the WAL. Damaged files must stay replaceable, so the store's rows
 * count if the WAL cannot be read. */
static void correct_members(const struct offline_opts *o, const char *store, const char *wal,
                            struct storage_state *state)
{
    struct datadir paths;
    struct wal_path snap;
    struct v2_correction c;
    struct errmsg ignored = {""};
    const struct v2_legacy_dir dir = {o->disk, o->alloc, &paths};
    if (wal_fs_parent(store, &snap, NULL) < 0 || datadir_init(&paths, snap.text, wal) < 0) return;
    memcpy(paths.snap, paths.root, sizeof paths.snap); /* set aside, it has another name */
    v2_correction_init(&c, o->alloc, state->members, UINT64_MAX);
    (void)v2_correct_by_wal(&c, &dir, &ignored);
    membership_unref(state->members);
    state->members = membership_ref(c.members);
    v2_correction_deinit(&c);
}

static void read_store(const struct offline_opts *o, const char *path, const char *wal,
                       struct offline__identity *out, struct membership **members)
{
    struct offline_db *db = NULL;
    struct storage_state state = {0};
    struct offline__marks marks;
    struct errmsg ignored = {""};
    out->has_store = offline_db_open(o, path, &db, &ignored) == 0 &&
                     offline_dir_read_state(db, &state, &ignored) == 0 &&
                     offline__marks_read(db, &marks, &ignored) == 0;
    if (out->has_store) {
        if (members == NULL && offline_db_info(db)->kind == OFFLINE_BBOLT)
            correct_members(o, path, wal, &state);
        const struct member *m = membership_find(state.members, out->ids.node_id);
        if (m != NULL && m->name.len > 0)
            (void)snprintf(out->name, sizeof out->name, "%.*s", (int)m->name.len, m->name.data);
        out->applied = state.consistent_index;
        out->applied_term = state.consistent_term;
        out->member_count = membership_count(state.members);
        out->compacted = marks.compacted;
        (void)offline__seek_latest(offline_db_face(db), &out->revision);
        out->revision = offline__revision(&marks, out->revision);
    }
    if (out->has_store && members != NULL) {
        membership_unref(*members);
        *members = membership_ref(state.members);
    }
    storage_state_deinit(&state);
    offline_db_close(db);
}

/* Ends the scan at a term after the first, which only an election begins. */
static int find_election(void *arg, const struct wal_step *step, struct errmsg *em)
{
    return step->record.type == WAL_STATE && step->state.term > 1;
}

static bool has_voted(const struct offline_opts *o, const char *wal)
{
    const struct wal_opts wal_opts = {.disk = o->disk, .alloc = o->alloc};
    struct wal_log_reader log;
    struct errmsg ignored = {""};
    int rc = wal_log_open(&log, &wal_opts, wal, 0, &ignored);
    if (rc == 0) rc = wal_log_scan(&log, find_election, NULL, &ignored);
    wal_log_close(&log);
    return rc > 0;
}

struct offline__identity offline__identify(const struct offline_opts *o, const char *store,
                                           const char *wal, struct membership **members)
{
    const struct backup_dir dir = {o->disk, o->alloc, wal};
    struct offline__identity id = {.ids = backup_archive_owner(&dir)};
    (void)backup_archive_end(&dir, &id.wal_end, NULL);
    id.has_voted = id.wal_end <= RAFT_MEMBERS_MAX && has_voted(o, wal);
    read_store(o, store, wal, &id, members);
    return id;
}

struct offline__identity offline__identify_aside(const struct offline_opts *o,
                                                 const struct offline_swap *s, unsigned generation)
{
    struct wal_path store = {""};
    (void)wal_fs_join(offline_swap_path(s, OFFLINE_SNAP, generation).text, "db", &store, NULL);
    return offline__identify(o, store.text, offline_swap_path(s, s->wal, generation).text, NULL);
}

bool offline__can_undo(const struct offline_swap *s, unsigned generation)
{
    ASSERT(generation != OFFLINE_STAGED);
    return offline_swap_absent(s, generation) == OFFLINE_PLACES &&
           offline_swap_has_files(s, generation);
}

static void note_files(const struct offline_swap *s, enum offline_place place,
                       struct offline_generation *g)
{
    const struct wal_path dir = offline_swap_path(s, place, g->number);
    struct wal_fs_names names = {0};
    (void)wal_fs_list(s->disk, s->alloc, dir.text, &names, NULL);
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.v[i];
        struct wal_path path;
        if (strcmp(name, "db") != 0 && !wal_fs_has_suffix(name, ".wal")) continue;
        if (wal_fs_join(dir.text, name, &path, NULL) < 0) continue;
        const int64_t written_ms = backup_time_modified_ms(path.text);
        if (written_ms > g->written_ms) g->written_ms = written_ms;
    }
    wal_fs_names_deinit(&names);
}

/* A founding or a restore writes one entry for each member, and only a leader adds more. */
static bool had_leader(const struct offline__identity *id)
{
    return !id->has_store || id->applied > id->member_count ||
           id->wal_end > (int64_t)id->member_count;
}

void offline__name_in_place(struct offline_installed *out, const struct offline__identity *id)
{
    const uint64_t cluster_id = had_leader(id) ? id->ids.cluster_id : 0;
    out->in_place = offline_data_name(out->swap.disk, cluster_id, out->swap.paths.member);
}

int offline__list_generations(const struct offline_opts *o, struct offline_installed *out,
                              struct errmsg *em)
{
    const struct offline_swap *s = &out->swap;
    unsigned last = 0;
    const int rc = offline_swap_last(s, &last, em);
    out->generation_count = 0;
    for (unsigned n = last; n > 0 && last - n < OFFLINE_GENERATIONS_MAX; n--) {
        if (!offline__can_undo(s, n)) continue;
        const struct offline__identity id = offline__identify_aside(o, s, n);
        ASSERT(out->generation_count < OFFLINE_GENERATIONS_MAX);
        struct offline_generation *g = &out->generations[out->generation_count++];
        *g = (struct offline_generation){.number = n,
                                         .cluster_id = id.ids.cluster_id,
                                         .term = id.applied_term,
                                         .last_index = id.wal_end,
                                         .revision = id.revision,
                                         .had_leader = had_leader(&id)};
        g->name =
            offline_data_name(s->disk, g->cluster_id, offline_swap_path(s, OFFLINE_MEMBER, n).text);
        note_files(s, OFFLINE_SNAP, g);
        note_files(s, s->wal, g);
    }
    return rc;
}
