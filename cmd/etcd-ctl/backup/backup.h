/* The parts of `backup`. Functions return an exit code, unless their comment says otherwise. */
#ifndef ETCD_CTL_BACKUP_H
#define ETCD_CTL_BACKUP_H

#include "../ctl.h"
#include "backup/catalog.h"

struct backup_values {
    struct bytes compression, filter, then, archive, metrics_file, keep_for;
    int64_t keep, stall_timeout_ns, exec_timeout_ns;
    bool accept_shrink;
};

struct backup_lag {
    bool measured;
    bool usable;     /* the archive exists, and is of the backup's lineage */
    int64_t entries; /* that the backup has, and the archive lacks */
    int64_t ms;      /* since the archive was last known to be current */
};

/* One run of the command. */
struct backup_run {
    struct ctl *ctl;
    const struct backup_values *v;
    struct backup_dir dir; /* its path is absolute */
    const char *temp_dir;  /* for the snapshot while it is checked */
    int64_t keep_for_ms;
    struct backup_manifest manifest;
    struct backup_lag lag; /* of --archive */
};

/* Saves a snapshot of the best member into the empty file `fd`, verifies it, compares its hash, and
 * describes it in `b->manifest` (take.c). */
int backup_take(struct backup_run *b, int fd, struct errmsg *em);

/* --- other programs (exec.c) --- */

/* Runs a hidden command of etcd-utl from the file `in` to the file `out`. */
int backup_exec_utl(struct backup_run *b, const char *command, int in, int out, struct errmsg *em);

/* Verifies the snapshot in the file `fd` with etcd-utl, and sets `b->manifest.content`. */
int backup_exec_inspect(struct backup_run *b, int fd, struct errmsg *em);

/* Pipes the file `in` through --filter into the file `out`. */
int backup_exec_filter(struct backup_run *b, int in, int out, struct errmsg *em);

int backup_exec_then(struct backup_run *b, struct errmsg *em);

/* --- afterwards --- */

/* Sets `b->lag`, and prints it (lag.c). */
void backup_report_lag(struct backup_run *b);

/* Deletes the backups and WAL segments that are not kept (prune.c). */
int backup_prune(struct backup_run *b, struct errmsg *em);

/* Writes --metrics-file (metrics.c). `dir` is the directory as the user named it. */
int backup_write_metrics(const struct backup_run *b, const char *dir, bool succeeded,
                         uint64_t duration_ns, struct errmsg *em);

#endif
