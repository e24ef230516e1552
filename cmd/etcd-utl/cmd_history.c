/* history: the changes that a store still has, and with a WAL the later ones and their users. */
#include "backup/archive.h"
#include "backup/lineage.h"
#include "base/err.h"
#include "offline/dir/backups.h"
#include "offline/replay/evidence.h"
#include "restore_source.h"

#define AT(field) offsetof(struct utl_history_values, field)

const struct cli_flag utl_history_rows[UTL_HISTORY_ROWS] = {
    OFFLINE_HISTORY_ROWS,
    {"replay", CLI_STRING, 0, AT(replay), NULL,
     "add the changes in this WAL archive or data directory to a backup, with their users", NULL},
    OFFLINE_DATA_DIR_ROW(AT(source)),
    OFFLINE_SOURCE_ROWS(AT(source))};

static bool reaches_further(const struct restore_source *s, const struct backup_entry *e)
{
    const struct wal_opts wal = {.disk = s->archive.disk, .alloc = s->archive.alloc};
    const struct backup_manifest *m = &e->manifest;
    return e->state == BACKUP_PRESENT && !m->suspect && !m->filtered &&
           m->content.index < s->chosen.content.index && backup_same_branch(m, &s->chosen) &&
           backup_archive_holds(&s->archive, &m->content) &&
           !offline_wal_has_gap(&wal, s->archive.path, (raft_index)m->content.index) &&
           backup_file_check(&s->given, e, &(struct errmsg){""}) == 0;
}

/* Only replayed changes have users, so the oldest backup that the WAL continues shows the most. */
static int go_back(struct restore_source *s, struct errmsg *em)
{
    struct backup_catalog backups;
    int rc = backup_catalog_read(&s->given, &backups, em);
    for (size_t i = 0; rc == 0 && i < backups.count; i++) {
        if (!reaches_further(s, &backups.v[i])) continue;
        rc = wal_fs_join(s->given.path, backups.v[i].manifest.file, &s->file, em);
        break;
    }
    backup_catalog_deinit(&backups);
    if (rc == 0) cli_printf_visible(&s->u->err, "note: reading the backup %s\n", s->file.text);
    return rc;
}

/* Opens the backup of `file` to which `wal_dir` is applied, with the checks of a restore. */
static int open_base(struct utl *u, struct bytes file, const char *wal_dir, struct offline_db **out,
                     struct errmsg *em)
{
    struct restore_source s = {.u = u};
    struct offline_restore_replay replay = {.wal_dir = wal_dir};
    struct offline_restore_source source = {.snapshot = cli_text(file), .replay = &replay};
    if (offline_is_data_dir(&u->tool.opts, source.snapshot)) {
        errmsg_set(em, "--replay needs a backup, but %s is a data directory", source.snapshot);
        return E_INVAL;
    }
    int rc = restore_source_find(&s, "/tmp", &source, em);
    if (rc == 0 && s.is_dir) rc = go_back(&s, em);
    return rc < 0 ? rc : offline_tool_open(&u->tool, bytes_str(source.snapshot), out, em);
}

static int fetch_value(void *changes, struct bytes key, struct offline_event_id id, struct buf *out,
                       struct errmsg *em)
{
    return offline_changes_value(changes, id, out, em);
}

/* `wal_dir` may be NULL. */
static int open_changes(struct utl *u, struct bytes file, const char *wal_dir,
                        struct offline_changes *changes, struct errmsg *em)
{
    const int rc = wal_dir != NULL ? open_base(u, file, wal_dir, &changes->db, em)
                                   : offline_tool_open(&u->tool, file, &changes->db, em);
    return rc < 0 ? rc : offline_changes_open(changes, wal_dir, em);
}

/* The archive of a directory of backups has the latest changes. It was not asked for, so a backup
 * is still read if the two do not fit. */
static int open_with_own_archive(struct utl *u, struct bytes file, struct offline_changes *changes,
                                 struct errmsg *em)
{
    const struct offline_opts *o = &u->tool.opts;
    const struct backup_dir backups = {o->disk, o->alloc, cli_text(file)};
    struct wal_path archive;
    if (backup_archive_beside(&backups, &archive) && !offline_is_data_dir(o, backups.path)) {
        const int rc = open_changes(u, file, archive.text, changes, em);
        if (rc == 0 || rc == E_INTR) return rc;
        utl_progress_end(u);
        cli_warn(&u->err, "leaving out %s: %s", archive.text, em->text);
        em->text[0] = '\0';
        offline_changes_close(changes);
    }
    return open_changes(u, file, NULL, changes, em);
}

static int show(struct utl *u, struct bytes file, struct bytes replay, struct offline_history *h)
{
    struct offline_changes *changes = h->arg;
    struct errmsg *em = h->em;
    int rc = replay.len > 0 ? open_changes(u, file, restore_source_segments(u, replay), changes, em)
                            : open_with_own_archive(u, file, changes, em);
    if (rc == 0) rc = offline_changes_scan(changes, &h->range, offline_history_add, h, em);
    utl_progress_end(u);
    h->compacted = changes->compacted;
    if (rc == 0) rc = offline_history_print(h);
    if (changes->db != NULL) rc = offline_db_outcome(changes->db, rc, em);
    offline_changes_close(changes);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

int utl_history(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    const struct utl_history_values *v = call->values;
    struct offline_changes changes = {.db = NULL};
    struct offline_history h = {.opts = &u->tool.opts,
                                .values = &v->history,
                                .with_authors = true,
                                .out = &u->out,
                                .err = &u->err,
                                .em = em,
                                .fetch = fetch_value,
                                .arg = &changes};
    offline_use_data_dir(&u->tool, call, &v->source);
    if (call->args.count != 2) return cli_fail(em, CLI_BAD_ARGS, "history needs a file and a key");
    utl_begin(u, call);
    offline_use_source(&u->tool, &v->source);
    int status = offline_format(&u->tool, ~0U, &h.format, em);
    if (status == CLI_OK) status = offline_history_init(&h, call->args.items[1]);
    if (status == CLI_OK) status = show(u, call->args.items[0], v->replay, &h);
    offline_history_deinit(&h);
    return status;
}
