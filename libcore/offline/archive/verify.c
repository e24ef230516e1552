/* Verifying a WAL archive; see verify.h. */
#include "offline/archive/verify.h"

#include <inttypes.h>

#include "backup/origin.h"
#include "backup/times.h"
#include "base/err.h"
#include "offline/replay/log.h"
#include "offline/restore_int.h"
#include "offline/wal_check.h"
#include "os/filelock.h"
#include "wal/wal_fs.h"

static void skip_sighting(void *arg, const struct backup_sighting *s)
{
}

/* A sighting is written before its entries, but a check only once they are synced. */
static void note_check(void *arg, const struct backup_check *c)
{
    uint64_t *copied = arg;
    *copied = c->index;
}

int offline__archive_copied(const struct backup_dir *archive, uint64_t *out, struct errmsg *em)
{
    const struct backup_times_reader reader = {skip_sighting, note_check, out, 0};
    *out = 0;
    return backup_times_read(archive, &reader, em);
}

bool offline__archive_is_cut(const struct offline__archive_end *end, struct errmsg *em)
{
    if (end->last < end->copied && end->highest < end->copied) {
        errmsg_set(em,
                   "it has been truncated: it ends at index %" PRIu64
                   ", but the archiver had reached %" PRIu64,
                   end->last, end->copied);
        return true;
    }
    if (end->torn != NULL)
        errmsg_set(em, "%s ends inside a record, and no archiver is running", end->torn);
    return end->torn != NULL;
}

static int judge(const struct offline_wal_report *r, uint64_t copied, bool running,
                 struct errmsg *em)
{
    /* A pruned archive begins at a backup, which need not be at a raft snapshot. */
    const bool whole = r->fault == OFFLINE_WAL_SOUND || r->fault == OFFLINE_WAL_START;
    const struct offline__archive_end end = {copied, r->last_index, r->all.last_index,
                                             whole || running ? NULL : r->file};
    if (!whole && r->fault != OFFLINE_WAL_TORN)
        errmsg_set(em, "%s, offset %" PRIu64 ": %s", r->file, r->offset, r->words);
    else if (!offline__archive_is_cut(&end, em))
        return 0;
    errmsg_advise(em, E_CORRUPT, "run `etcd-wal archive` again, and take a backup");
    return E_CORRUPT;
}

int offline_archive_check(const struct backup_dir *archive, struct errmsg *em)
{
    const struct wal_opts o = {.disk = archive->disk, .alloc = archive->alloc};
    struct offline_wal_report report = {.fault = OFFLINE_WAL_SOUND};
    uint64_t copied = 0;
    int rc = offline__archive_copied(archive, &copied, em);
    if (rc == 0) rc = offline_wal_check(&o, archive->path, 0, NULL, NULL, &report, em);
    if (rc == E_WAL_FILE_NOT_FOUND) {
        errmsg_set(em, "its segments are missing; run `etcd-wal archive` again, and take a backup");
        return copied > 0 ? E_CORRUPT : 0;
    }
    if (rc < 0) return rc;
    const bool torn = report.fault == OFFLINE_WAL_TORN;
    const bool running = torn && filelock_test(archive->path) == E_LOCKED;
    /* An archiver may have completed the record and ended since. */
    if (torn && !running) rc = offline_wal_check(&o, archive->path, 0, NULL, NULL, &report, em);
    return rc < 0 ? rc : judge(&report, copied, running, em);
}

/* --- whether a replay can use it -------------------------------------------------------------- */

/* Returns the newest backup whose IDs do not rule the archive out, or NULL. */
static const struct backup_entry *base_of(const struct backup_dir *archive,
                                          const struct backup_catalog *c)
{
    const struct backup_origin origin = backup_origin_read(archive);
    for (size_t i = c->count; i-- > 0;) {
        const struct backup_entry *e = &c->v[i];
        if (e->lineage != 0 && backup_origin_match(&origin, &e->manifest) != BACKUP_MATCH_NO)
            return e;
    }
    return NULL;
}

/* Judges by the manifest alone. Returns 1 if the archive is behind: entries that are not known to
 * be committed may yet be replaced by those of the backup. */
static int check_log(const struct offline__replay_log *rl, const struct backup_content *saved,
                     struct errmsg *em)
{
    const bool same_term = rl->start_term == (raft_term)saved->term;
    if (rl->gap.text[0] != '\0') {
        *em = rl->gap;
    } else if (!same_term && rl->commit < (raft_index)saved->index) {
        return 1;
    } else if (!same_term && saved->term != 0) {
        errmsg_set(em, "the lineages differ at index %" PRId64, saved->index);
    } else if (offline__replay_log_changes(rl, rl->last).imported > saved->revision) {
        errmsg_set(em, "it lacks the keys that `etcd-utl import-v2` wrote");
    } else {
        return 0;
    }
    return E_INVAL;
}

/* A file that cannot be opened is no fault of the archive. A doubt is only a remark: a sound WAL
 * raises it too, if it begins after the last write, and another backup would not end it. */
static int compare_with_file(const struct offline_opts *o, const char *backups, const char *archive,
                             const struct backup_manifest *m, struct errmsg *em)
{
    struct offline_db *db = NULL;
    struct errmsg ignored = {""};
    struct wal_path path;
    if (m->filtered || m->content.term == 0) return 0;
    int rc = wal_fs_join(backups, m->file, &path, em);
    if (rc == 0 && offline_db_open(o, path.text, &db, &ignored) == 0)
        rc = offline__replay_check(archive, db, m->content.revision, em);
    offline_db_close(db);
    if (rc <= 0) return rc;
    errmsg_set(em,
               "it may not continue %s, whose last write it lacks; a replay has to name that file",
               m->file);
    return 0;
}

int offline_archive_continues(const struct offline_opts *o, const char *archive,
                              const char *backups, const struct backup_catalog *c,
                              struct errmsg *em)
{
    const struct wal_opts wal = {.disk = o->disk, .alloc = o->alloc};
    struct offline__replay_log rl;
    if (c->lineage_count == 0) return 0;
    const struct backup_entry *base = base_of(&(struct backup_dir){o->disk, o->alloc, archive}, c);
    if (base == NULL) {
        errmsg_set(em, "all backups are of another lineage; take a backup, and run `etcd-wal "
                       "archive` with --set-aside");
        return E_CORRUPT;
    }
    const struct backup_manifest *m = &base->manifest;
    int rc = offline__replay_log_open(&rl, &wal, archive, (raft_index)m->content.index, em);
    if (rc == 0) rc = check_log(&rl, &m->content, em);
    offline__replay_log_close(&rl);
    if (rc == 0) rc = compare_with_file(o, backups, archive, m, em);
    if (rc == E_INVAL) {
        errmsg_prefix(em, "it does not continue %s", m->file);
        errmsg_advise(em, E_CORRUPT, "take a backup");
        return E_CORRUPT;
    }
    if (rc < 0 && rc != E_WAL_FILE_NOT_FOUND) return rc;
    if (rc != 0) errmsg_set(em, "it does not reach %s yet", m->file);
    if (base != &c->v[c->count - 1])
        errmsg_set(em, "it is of an earlier lineage than the newest backup");
    return 0;
}
