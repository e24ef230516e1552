/* Verifying a WAL archive; see archive_check.h. */
#include "offline/archive_check.h"

#include <inttypes.h>

#include "backup/times.h"
#include "base/err.h"
#include "offline/wal_check.h"
#include "os/filelock.h"

static void skip_sighting(void *arg, const struct backup_sighting *s)
{
}

/* A sighting is written before its entries, but a check only once they are synced. */
static void note_check(void *arg, const struct backup_check *c)
{
    uint64_t *copied = arg;
    *copied = c->index;
}

static int judge(const struct offline_wal_report *r, uint64_t copied, bool running,
                 struct errmsg *em)
{
    /* A pruned archive begins at a backup, which need not be at a raft snapshot. */
    const bool whole = r->fault == OFFLINE_WAL_SOUND || r->fault == OFFLINE_WAL_START;
    if (!whole && r->fault != OFFLINE_WAL_TORN) {
        errmsg_set(em, "%s, offset %" PRIu64 ": %s", r->file, r->offset, r->words);
    } else if (r->last_index < copied && r->all.last_index < copied) {
        errmsg_set(em,
                   "it has been truncated: it ends at index %" PRIu64
                   ", but the archiver had reached %" PRIu64,
                   r->last_index, copied);
    } else if (!whole && !running) {
        errmsg_set(em, "%s ends inside a record, and no archiver is running", r->file);
    } else {
        return 0;
    }
    errmsg_advise(em, E_CORRUPT, "run `etcd-wal archive` again, and take a backup");
    return E_CORRUPT;
}

int offline_archive_check(const struct backup_dir *archive, struct errmsg *em)
{
    const struct wal_opts o = {.disk = archive->disk, .alloc = archive->alloc};
    struct offline_wal_report report = {.fault = OFFLINE_WAL_SOUND};
    uint64_t copied = 0;
    const struct backup_times_reader reader = {skip_sighting, note_check, &copied, 0};
    int rc = backup_times_read(archive, &reader, em);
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
