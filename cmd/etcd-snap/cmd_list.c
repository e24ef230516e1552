/* list: the snapshots of a member, and what each is good for. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "offline/dir/backups.h"
#include "offline/dir/dir.h"
#include "os/disk.h"
#include "os/heap.h"
#include "snap.h"
#include "wal/wal_fs.h"
#include "wal/wal_read.h"

enum { NAME, KIND, TERM, INDEX, BYTES, STATE, RECORD, COLUMNS };

static const struct cli_column CELLS[COLUMNS] = {
    [NAME] = {"name", "NAME", "Name", false},        [KIND] = {"kind", "KIND", "Kind", false},
    [TERM] = {"term", "TERM", "Term", true},         [INDEX] = {"index", "INDEX", "Index", true},
    [BYTES] = {"bytes", "BYTES", "Bytes", true},     [STATE] = {"state", "STATE", "State", false},
    [RECORD] = {"record", "RECORD", "Record", false}};

struct lister {
    struct snap_tool *t;
    struct cli_rows rows;
    struct wal_path dir; /* of the snapshots */
    /* Those that the log beside them knows and that are committed; NULL: there is no log. */
    struct wal_snapshot *records;
    size_t record_count;
    bool has_log;
    size_t shown;
};

struct shown {
    const char *kind;
    uint64_t term, index;
    const char *state;
    struct errmsg why;
    const char *record;
};

/* ---- one file each ---------------------------------------------------------------------------------- */

static const char *record_of(const struct lister *l, uint64_t term, uint64_t index)
{
    if (!l->has_log) return "unknown";
    for (size_t i = 0; i < l->record_count; i++)
        if (l->records[i].index == index && l->records[i].term == term) return "yes";
    return "no";
}

static void look_at_snap(const struct lister *l, const char *path, struct shown *out)
{
    struct offline_snap s;
    out->kind = "snap";
    int rc = offline_snap_read(os_disk(), &os_heap, path, &s, &out->why);
    if (rc < 0) {
        out->state = out->why.text;
        return;
    }
    out->term = s.file.term;
    out->index = s.file.index;
    out->state = offline_snap_named(&s, path) ? "ok" : "ok, under another name";
    out->record = record_of(l, out->term, out->index);
    offline_snap_deinit(&s);
}

/* Its kind and index; that it is whole is what `verify` finds out. */
static void look_at_db(const struct lister *l, const char *path, struct shown *out)
{
    struct offline_db *db;
    const struct offline_opts *o = &l->t->tool.opts;
    out->kind = "db";
    int rc = offline_db_open(o, path, &db, &out->why);
    out->state = rc == E_LOCKED ? "in use" : snap_words(path, out->why.text);
    if (rc < 0) return;
    bool lmdb = offline_db_info(db)->kind == OFFLINE_LMDB;
    out->kind = lmdb ? "lmdb" : "bbolt";
    struct storage_state state = {.members = NULL};
    rc = offline_dir_read_state(db, &state, &out->why);
    out->index = state.consistent_index;
    out->term = state.consistent_term;
    storage_state_deinit(&state);
    offline_db_close(db);
    out->state = rc < 0 ? snap_words(path, out->why.text) : "ok";
}

static int show_file(struct lister *l, const char *name, struct errmsg *em)
{
    struct wal_path path;
    struct disk_stat st;
    struct shown s = {.state = "", .record = "-"};
    char term[24], index[24], size[24];
    bool db = strcmp(name, "db") == 0 || wal_fs_has_suffix(name, ".snap.db");
    bool snap = wal_fs_has_suffix(name, ".snap") || wal_fs_has_suffix(name, ".snap.broken");
    if (!db && !snap) return 0;
    int rc = wal_fs_join(l->dir.text, name, &path, em);
    if (rc < 0) return rc;
    if (os_disk()->stat(os_disk()->arg, path.text, &st) < 0 || st.is_dir) return 0;
    if (db) look_at_db(l, path.text, &s);
    if (!db) look_at_snap(l, path.text, &s);
    (void)snprintf(term, sizeof term, "%" PRIu64, s.term);
    (void)snprintf(index, sizeof index, "%" PRIu64, s.index);
    (void)snprintf(size, sizeof size, "%" PRIu64, st.size_bytes);
    const char *const texts[COLUMNS] = {
        [NAME] = name,  [KIND] = s.kind,   [TERM] = term,      [INDEX] = index,
        [BYTES] = size, [STATE] = s.state, [RECORD] = s.record};
    l->shown++;
    return cli_rows_put(&l->rows, texts);
}

/* ---- the folder ------------------------------------------------------------------------------------- */

/* DATADIR/member/snap, else the folder itself; and the log beside it. */
static int find_folder(struct lister *l, const char *given, struct errmsg *em)
{
    const struct disk *d = os_disk();
    const struct wal_opts wal = {.disk = d, .alloc = &os_heap};
    struct wal_path log;
    struct disk_stat st;
    struct datadir dir;
    int rc = offline_dir_paths(d, given, NULL, &dir, em);
    if (rc < 0) return rc;
    const bool is_member = d->stat(d->arg, dir.snap, &st) == 0 && st.is_dir;
    memcpy(l->dir.text, is_member ? dir.snap : dir.root, sizeof l->dir.text);
    memcpy(log.text, dir.wal, sizeof log.text);
    rc = is_member ? 0 : wal_fs_join(given, "../wal", &log, em);
    if (rc < 0) return rc;
    struct errmsg why = {""};
    l->has_log = wal_snapshots(&wal, log.text, &l->records, &l->record_count, &why) == 0;
    return 0;
}

static int list(struct lister *l, const char *given, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = find_folder(l, given, em);
    if (rc == 0) rc = wal_fs_list(os_disk(), &os_heap, l->dir.text, &names, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < names.count && rc == 0; i++)
        rc = show_file(l, names.v[i], em);
    wal_fs_names_deinit(&names);
    if (rc == 0 && l->shown == 0)
        cli_printf_visible(&l->t->err, "no snapshots found in %s\n", l->dir.text);
    return rc;
}

int snap_list_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct snap_tool *t = arg;
    const struct snap_null_values *v = call->values;
    struct lister l = {.t = t};
    snap_begin(t, call);
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "list needs exactly one argument, a directory");
    cli_rows_begin(&l.rows, &t->out, &t->arena, CELLS, COLUMNS);
    l.rows.null = v->null;
    int status = offline_format(&t->tool, CLI_ROW_FORMATS, &l.rows.format, em);
    const struct backup_dir dir = {os_disk(), &os_heap, cli_text(call->args.items[0])};
    struct backup_catalog backups;
    int rc = status == CLI_OK ? offline_check_unmixed(&t->tool.opts, dir.path, em) : 0;
    snap_find_backups(&dir, &backups);
    if (status == CLI_OK && backups.count > 0) {
        rc = snap_list_backups(t, &dir, &backups, &l.rows);
    } else if (rc == 0) {
        if (status == CLI_OK) rc = list(&l, dir.path, em);
        cli_rows_end(&l.rows);
    }
    backup_catalog_deinit(&backups);
    const struct wal_opts wal = {.disk = os_disk(), .alloc = &os_heap};
    wal_snapshots_free(&wal, l.records, l.record_count);
    if (rc == 0 || rc == E_CLOSED) return status;
    if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return SNAP_EXIT_TROUBLE;
}
