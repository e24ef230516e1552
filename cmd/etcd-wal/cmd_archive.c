/* archive: copies a member's WAL for point-in-time recovery. */
#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "backup/archive.h"
#include "base/err.h"
#include "cli/bar.h"
#include "offline/archive/archive.h"
#include "os/clock.h"
#include "os/disk.h"
#include "os/filelock.h"
#include "os/heap.h"
#include "os/signal.h"
#include "wal.h"

/* Between two passes. Each pass that copies something syncs the member's segment once. */
enum { PAUSE_NS = 100 * 1000 * 1000, SETTLE_PAUSES = 5 };

struct archiving {
    struct wal_tool *tool;
    enum wal_format format;
    struct cli_bar bar;
    bool caught_up;
    bool stopping;
    struct filelock lock;  /* on the destination */
    sigset_t stop_signals; /* blocked, with --follow */
};

static void on_copied(void *arg, const char *segment, uint64_t bytes, raft_index last_index)
{
    struct archiving *a = arg;
    struct cli_out *out = &a->tool->out;
    const char end = wal_line_end(a->tool);
    cli_bar_end(&a->bar);
    if (a->format == WAL_JSON) {
        struct json_writer w = cli_json_begin(out);
        json_put_str(&w, "segment", segment);
        json_put_uint(&w, "bytes", bytes);
        json_put_uint(&w, "last_index", last_index);
        json_end_object(&w);
        cli_json_done(out, &w);
    } else {
        cli_printf(out, "%s, %" PRIu64 ", %" PRIu64, segment, bytes, last_index);
    }
    cli_put_bytes(out, bytes_of(&end, 1));
    (void)cli_out_flush(out);
}

static void on_progress(void *arg, uint64_t done, uint64_t total)
{
    struct archiving *a = arg;
    if (!a->caught_up) cli_bar_tell(&a->bar, done < total ? done : total, total);
}

static bool on_wait(void *arg)
{
    struct archiving *a = arg;
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    cli_bar_end(&a->bar);
    a->caught_up = true;
    a->stopping |= sigtimedwait(&a->stop_signals, NULL, &pause) >= 0;
    return !a->stopping;
}

static int fail_errno(struct errmsg *em, const char *what, const char *path)
{
    (void)wal_fs_fail(em, err_from_errno(errno), what, path);
    return WAL_EXIT_TROUBLE;
}

/* Creates the destination durably, and locks it against other archivers. Returns an exit code. */
static int claim(const char *source, const char *destination, struct filelock *lock,
                 struct errmsg *em)
{
    const struct disk *d = os_disk();
    struct wal_path parent;
    struct stat from;
    struct stat to;
    if (wal_fs_mkdir_all(d, destination, em) < 0 || wal_fs_join(destination, "..", &parent, em) < 0)
        return WAL_EXIT_TROUBLE;
    (void)d->sync_dir(d->arg, parent.text); /* it need not be readable */
    if (stat(destination, &to) < 0) return fail_errno(em, "open", destination);
    if (stat(source, &from) < 0) return fail_errno(em, "stat", source);
    if (from.st_dev == to.st_dev && from.st_ino == to.st_ino) {
        errmsg_set(em, "%s is the member's own WAL directory; name another one", destination);
        return WAL_EXIT_TROUBLE;
    }
    /* NFS cannot lock a directory; there the lock on the last segment has to do. */
    int rc = filelock_take_dir(destination, lock);
    if (rc == 0) return CLI_OK;
    if (rc == E_LOCKED) {
        errmsg_set(em, "%s is in use by another `etcd-wal archive`", destination);
    } else {
        (void)wal_fs_fail(em, rc, "open", destination);
    }
    return WAL_EXIT_TROUBLE;
}

static bool is_broken(int rc)
{
    return rc == E_WAL_SEQUENCE || rc == E_WAL_METADATA || rc == E_CORRUPT;
}

/* Runs the job. A WAL that is being deleted or unpacked looks broken for a moment, so a follower
 * waits until there is one again, and only the next result counts. */
static int archive_settled(struct archiving *a, const struct offline_wal_archive *job,
                           struct errmsg *em)
{
    const struct backup_dir wal = {job->wal->disk, job->wal->alloc, job->source};
    int rc = offline_wal_archive(job, em);
    if (!job->follow || (rc != E_WAL_METADATA && rc != E_WAL_SEQUENCE)) return rc;
    for (int readable = 0; readable < SETTLE_PAUSES;) {
        if (!on_wait(a)) return rc;
        readable = backup_archive_owner(&wal).node_id != 0 ? readable + 1 : 0;
    }
    return offline_wal_archive(job, em);
}

/* Runs the job, and starts a new archive each time that the member has got another WAL. */
static int archive_each_member(struct archiving *a, const struct offline_wal_archive *job,
                               struct errmsg *em)
{
    const struct backup_dir archive = {job->wal->disk, job->wal->alloc, job->destination};
    const struct backup_dir wal = {job->wal->disk, job->wal->alloc, job->source};
    int rc = 0;
    while (is_broken(rc = archive_settled(a, job, em))) {
        const struct pb_metadata old = backup_archive_owner(&archive);
        const struct pb_metadata now = backup_archive_owner(&wal);
        struct wal_path aside;
        const bool replaced = now.node_id != 0 &&
                              (rc == E_WAL_METADATA || old.node_id != now.node_id);
        if (old.node_id == 0 || !replaced) break;
        cli_bar_end(&a->bar);
        rc = backup_archive_set_aside(&archive, old.node_id, &aside, em);
        if (rc < 0) break;
        cli_printf(&a->tool->err,
                   "Warning: the WAL of member %" PRIx64
                   " does not continue the archive of %" PRIx64
                   ", which is now in %s; take a backup for the new archive\n",
                   now.node_id, old.node_id, aside.text);
        (void)cli_out_flush(&a->tool->err);
    }
    return rc;
}

/* Waits until the destination has existed for a moment. Creating it would be in the way of a link
 * or a mount. Returns false if the job is told to end first. */
static bool await_destination(struct archiving *a, const char *destination, const char *cause)
{
    struct stat st;
    cli_printf_visible(&a->tool->err, "Warning: %s; archiving continues once %s exists\n", cause,
                       destination);
    (void)cli_out_flush(&a->tool->err);
    filelock_drop(&a->lock);
    for (int present = 0; present < SETTLE_PAUSES;) {
        const bool more = on_wait(a);
        present = stat(destination, &st) == 0 ? present + 1 : 0;
        if (!more) return present > 0;
    }
    return true;
}

static int run(struct archiving *a, const char *source, const char *destination,
               const struct wal_archive_values *v, struct errmsg *em)
{
    const struct wal_opts o = {.disk = os_disk(), .alloc = &os_heap};
    const struct offline_wal_archive job = {.wal = &o,
                                            .clock = &os_clock,
                                            .source = source,
                                            .destination = destination,
                                            .follow = v->follow,
                                            .copied = on_copied,
                                            .progress = isatty(STDERR_FILENO) ? on_progress : NULL,
                                            .wait = on_wait,
                                            .arg = a};
    a->stop_signals = v->follow ? SIGNALS(SIGINT, SIGTERM) : SIGNALS(0);
    (void)signals_mask(SIG_BLOCK, a->stop_signals);
    int rc = 0;
    do {
        if (claim(source, destination, &a->lock, em) != CLI_OK) return WAL_EXIT_TROUBLE;
        rc = v->set_aside ? archive_each_member(a, &job, em) : offline_wal_archive(&job, em);
        cli_bar_end(&a->bar);
    } while (rc == E_FILES_GONE && v->follow && await_destination(a, destination, em->text));
    if (rc == 0) return CLI_OK;
    wal_words(a->tool, rc, em);
    return is_broken(rc) ? WAL_EXIT_CORRUPT : WAL_EXIT_TROUBLE;
}

int wal_archive(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct wal_tool *tool = arg;
    const struct wal_archive_values *v = call->values;
    struct archiving a = {.tool = tool, .bar.to = &tool->err, .lock = FILELOCK_NONE};
    struct wal_path source;
    if (call->args.count != 2 || call->args.items[1].len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "archive needs a data directory and a destination");
    const char *destination = cli_text(call->args.items[1]);
    int status = wal_format_get(tool, 1U << WAL_SIMPLE | 1U << WAL_JSON, &a.format, em);
    if (status == CLI_OK)
        status = wal_dir_of(tool, cli_text(call->args.items[0]), &source, NULL, em);
    if (status == CLI_OK) status = run(&a, source.text, destination, v, em);
    filelock_drop(&a.lock);
    return status;
}
