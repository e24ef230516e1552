/* What could refuse a start on a store that is not in use yet, looked at before anything is changed: its versions, what of it this
 * server cannot serve, and that it and the log fit. */
#include "server/convert_check.h"

#include <stdio.h>

#include "base/err.h"
#include "convert/convert.h"
#include "server/server_int.h"
#include "storage/start.h"
#include "wal/wal_log.h"

/* How far a log leads. */
struct reach {
    raft_index last;     /* of its entries and snapshots */
    raft_index snapshot; /* the newest record of one */
};

/* --- the log -------------------------------------------------------------------------------------------- */

static int read_failed(const struct server *s, int rc, struct errmsg *em)
{
    errmsg_prefix(em, "cannot read the WAL in %s", s->dir.wal);
    return rc;
}

static int note_snapshot(void *arg, const struct wal_step *step, struct errmsg *em)
{
    struct reach *reach = arg;
    if (step->snapshot.index > reach->snapshot) reach->snapshot = step->snapshot.index;
    return 0;
}

/* From the segment on that holds `index`: those before it say nothing of what lies behind. Not all of these snapshots need be
 * committed. */
static int look_behind(struct server *s, raft_index index, struct reach *out, struct errmsg *em)
{
    struct wal_log_reader r;
    int rc = wal_log_open(&r, &s->wal.opts, s->dir.wal, index, em);
    if (rc == 0) rc = wal_log_scan(&r, note_snapshot, out, em);
    out->last = r.log.last;
    wal_log_close(&r);
    return rc == 0 || rc == E_EOF ? 0 : read_failed(s, rc, em);
}

/* All of it; of the snapshots those that are committed. */
static int survey(struct server *s, struct reach *out, struct errmsg *em)
{
    struct wal_survey log;
    int rc = wal_survey(&s->wal.opts, s->dir.wal, NULL, &log, em);
    if (rc < 0) return read_failed(s, rc, em);
    *out = (struct reach){.last = log.last_index};
    for (size_t i = 0; i < log.snapshot_count; i++) {
        if (log.snapshots[i].index > out->snapshot) out->snapshot = log.snapshots[i].index;
    }
    wal_survey_deinit(&log);
    return 0;
}

/* A log that starts with a snapshot at the store's own index may hold no entry yet. */
static int check_log(struct server *s, const char *path, uint64_t consistent_index,
                     struct errmsg *em)
{
    struct reach reach = {0, 0};
    int rc = look_behind(s, consistent_index, &reach, em);
    if (rc < 0) return rc;
    if (reach.last >= consistent_index && reach.snapshot <= consistent_index) return 0;
    rc = survey(s, &reach, em);
    if (rc < 0) return rc;
    return storage_check_reach(path, consistent_index, reach.last, reach.snapshot, em);
}

/* --- the store ----------------------------------------------------------------------------------------- */

static int check_content(const struct convert_peek *peek, struct errmsg *em)
{
    return storage_check_versions(bytes_str(peek->storage_version),
                                  bytes_str(peek->cluster_version), em);
}

int server__convert_check(struct server *s, const char *path, struct errmsg *em)
{
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    struct convert_peek peek;
    int rc = convert_peek(&o, path, &peek, em);
    if (rc == 0) rc = check_content(&peek, em);
    return rc == 0 ? check_log(s, path, peek.consistent_index, em) : rc;
}

/* A store that is absent has applied nothing. One that is damaged is left to the start, which tells what to do. */
int server__convert_applied(void *server, raft_index *out, struct errmsg *em)
{
    struct server *s = server;
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    return convert_applied(&o, s->dir.db, out, em);
}
