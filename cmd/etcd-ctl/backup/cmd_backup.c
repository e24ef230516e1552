/* backup: a verified snapshot and its manifest in a directory, from which old ones are deleted.
 *
 * The snapshot is checked in a file without a name. Only its final form, compressed and filtered,
 * gets a name in the directory. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <unistd.h>

#include "backup.h"
#include "backup/archive.h"
#include "backup/change.h"
#include "backup/lineage.h"
#include "backup/retention.h"
#include "base/err.h"
#include "base/text.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/proc.h"
#include "os/signal.h"

/* --- the file --------------------------------------------------------------------------------- */

static int compress(struct backup_run *b, int from, int to, struct errmsg *em)
{
    int status = backup_exec_utl(b, "__compress", from, to, em);
    if (status != CLI_OK) errmsg_prefix(em, "cannot write the backup to %s", b->dir.path);
    return status;
}

static int copy(const struct backup_run *b, int from, int to, struct errmsg *em)
{
    for (off_t at = 0; at < b->manifest.snapshot_bytes;) {
        ssize_t len = sendfile(to, from, &at, INT_MAX);
        if (len > 0 || (len < 0 && errno == EINTR)) continue;
        return cli_fail(em, CLI_ERROR, "cannot write the backup to %s: %s", b->dir.path,
                        err_text(len < 0 ? err_from_errno(errno) : E_EOF));
    }
    return CLI_OK;
}

/* Writes the final form of the snapshot `plain` into `to`. */
static int transform(struct backup_run *b, int plain, int to, struct errmsg *em)
{
    const struct backup_manifest *m = &b->manifest;
    int packed = -1;
    if (!m->filtered && m->compressed) return compress(b, plain, to, em);
    if (!m->filtered)
        return copy(b, plain, to, em) == CLI_OK ? backup_exec_inspect(b, to, em) : CLI_ERROR;
    if (!m->compressed) return backup_exec_filter(b, plain, to, em);
    if (file_open_nameless(b->temp_dir, &packed, em) < 0) return CLI_ERROR;
    int status = compress(b, plain, packed, em);
    if (status == CLI_OK) status = backup_exec_filter(b, packed, to, em);
    (void)close(packed);
    return status;
}

static int write_part(struct backup_run *b, int plain, const char *path, struct errmsg *em)
{
    const struct disk *d = b->dir.disk;
    struct disk_file *f = NULL;
    int rc = d->open(d->arg, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &f);
    if (rc < 0) return cli_fail(em, CLI_ERROR, "cannot create %s: %s", path, err_text(rc));
    int status = transform(b, plain, os_disk_fd(f), em);
    if (status == CLI_OK) rc = d->datasync(d->arg, f);
    d->close(d->arg, f);
    return rc < 0 ? cli_fail(em, CLI_ERROR, "cannot sync %s: %s", path, err_text(rc)) : status;
}

static int store(struct backup_run *b, int plain, struct errmsg *em)
{
    struct backup_manifest *m = &b->manifest;
    struct wal_path path;
    const char *const guarded[] = {path.text};
    backup_manifest_name_file(m);
    const struct backup_name part = backup_part_name(m);
    if (wal_fs_join(b->dir.path, part.text, &path, em) < 0) return CLI_ERROR;
    signals_guard_files(guarded, 1);
    int status = write_part(b, plain, path.text, em);
    if (status == CLI_OK &&
        (backup_file_measure(&b->dir, part.text, m, em) < 0 || backup_publish(&b->dir, m, em) < 0))
        status = CLI_ERROR;
    if (status != CLI_OK) (void)unlink(path.text);
    signals_guard_files(NULL, 0);
    return status;
}

/* --- one run ---------------------------------------------------------------------------------- */

static void describe_shrink(const struct backup_manifest *before, const struct backup_content *now,
                            struct errmsg *out)
{
    const struct backup_content *then = &before->content;
    const bool unleased = backup_compares_unleased(then, now);
    errmsg_set(out,
               "the cluster may have been wiped: it has %" PRId64 " keys%s at revision %" PRId64
               ", but %s has %" PRId64 " at revision %" PRId64 "; the backup is saved and "
               "nothing was deleted; if this is intended, run once with --accept-shrink; "
               "see \"Which backups are deleted\" in backup.md",
               unleased ? now->unleased_keys : now->keys, unleased ? " without a lease" : "",
               now->revision, before->file, unleased ? then->unleased_keys : then->keys,
               then->revision);
}

/* Numbers the backup, and compares it with the earlier ones. `shrunk` gets the run's error. */
static int place(struct backup_run *b, struct errmsg *shrunk, struct errmsg *em)
{
    struct backup_manifest *m = &b->manifest;
    struct backup_catalog c;
    int rc = backup_catalog_read(&b->dir, &c, em);
    const struct backup_manifest *other = NULL;
    m->sequence = c.last_sequence + 1;
    const size_t lineage = backup_lineage_place(&c, m, &other);
    const struct backup_manifest *before = backup_shrunk_since(&c, lineage, m);
    m->accepted = b->v->accept_shrink;
    m->suspect = before != NULL && !m->accepted;
    if (other != NULL)
        cli_warn(&b->ctl->err,
                 "the cluster has the IDs of %s, but another lineage: it was restored, rolled back "
                 "or bootstrapped again",
                 other->file);
    if (m->suspect) describe_shrink(before, &m->content, shrunk);
    backup_catalog_deinit(&c);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

static void report(const struct backup_run *b)
{
    const struct backup_manifest *m = &b->manifest;
    struct cli_out *out = &b->ctl->out;
    char size[TEXT_SIZE_BYTES_MAX];
    if (b->ctl->printer.format != CLI_SIMPLE) {
        out->rc = backup_manifest_put(m, &out->buf);
        return;
    }
    text_size((uint64_t)m->file_bytes, size);
    cli_printf_visible(out, "Backup saved at %s/%s\n", b->dir.path, m->file);
    cli_printf(out, "Revision %" PRId64 ", %" PRId64 " key%s, %s, ", m->content.revision,
               m->content.keys, m->content.keys == 1 ? "" : "s", size);
    if (m->member_id != 0) cli_printf(out, "from member %" PRIx64 ", ", m->member_id);
    if (m->member_id == 0) cli_put(out, "through a gRPC proxy, ");
    if (m->confirmed) cli_printf(out, "cross-checked with member %" PRIx64 "\n", m->confirmed_by);
    if (!m->confirmed) cli_put(out, "not cross-checked\n");
}

static void warn_of_plain_archive(const struct backup_run *b)
{
    struct wal_path beside;
    const bool named = b->v->archive.len > 0;
    if (!b->manifest.filtered || (!named && !backup_archive_beside(&b->dir, &beside))) return;
    cli_warn(&b->ctl->err,
             "--filter does not apply to the archive %s, which has the keys and values in plain "
             "text; keep it on an encrypted volume",
             named ? cli_text(b->v->archive) : beside.text);
}

static int back_up(struct backup_run *b, struct errmsg *em)
{
    struct errmsg shrunk = {""};
    int plain = -1;
    if (backup_recover(&b->dir, em) < 0 || file_open_nameless(b->temp_dir, &plain, em) < 0)
        return CLI_ERROR;
    int status = backup_take(b, plain, em);
    if (status == CLI_OK) status = place(b, &shrunk, em);
    if (status == CLI_OK) status = store(b, plain, em);
    (void)close(plain);
    if (status != CLI_OK) return status;
    report(b);
    warn_of_plain_archive(b);
    if (b->v->archive.len > 0) backup_report_lag(b);
    if (b->v->then.len > 0) status = backup_exec_then(b, em);
    if (!b->manifest.suspect) return status == CLI_OK ? backup_prune(b, em) : status;
    if (status != CLI_OK) cli_warn(&b->ctl->err, "%s", em->text);
    return cli_fail(em, CLI_CONDITION_FALSE, "%s", shrunk.text);
}

/* Creates the directory durably, makes its path absolute in `real`, and locks it. */
static int claim(struct backup_run *b, char real[PATH_MAX], struct disk_file **lock,
                 struct errmsg *em)
{
    const struct disk *d = b->dir.disk;
    struct wal_path parent;
    if (backup_dir_is_member(&b->dir))
        return CLI_INVALID(em, "%s is a data directory; name another one for the backups",
                           b->dir.path);
    int rc = file_mkdir_all(d, b->dir.path, 0700, em);
    if (rc < 0) return rc;
    if (realpath(b->dir.path, real) == NULL)
        return wal_fs_fail(em, err_from_errno(errno), "open", b->dir.path);
    /* The parent need not be readable. */
    if (wal_fs_parent(real, &parent, NULL) == 0) (void)d->sync_dir(d->arg, parent.text);
    b->dir.path = real;
    b->temp_dir = file_temp_dir(real);
    return backup_lock(&b->dir, lock, em);
}

static int parse_age(struct bytes text, int64_t *out_ms, struct errmsg *em)
{
    int64_t ns = 0;
    if (cli_parse_duration(text, &ns, NULL) < 0)
        return cli_fail(em, CLI_ERROR,
                        "--keep-for must be a duration such as 7d or 36h, not \"%s\"",
                        cli_text(text));
    *out_ms = ns / 1000000 + (ns % 1000000 > 0);
    return *out_ms > 0 ? CLI_OK : cli_fail(em, CLI_BAD_ARGS, "--keep-for must be above 0");
}

/* An unset shell variable must not turn off encryption, or change what is deleted. */
static int check_flags(const struct backup_values *v, struct cli_call *call, struct errmsg *em)
{
    const struct {
        const char *flag, *wanted;
        bool valid;
    } checks[] = {{"filter", "a command", v->filter.len > 0},
                  {"then", "a command", v->then.len > 0},
                  {"archive", "a directory", v->archive.len > 0},
                  {"metrics-file", "a file", v->metrics_file.len > 0},
                  {"keep", "1 or more", v->keep > 0},
                  {"stall-timeout", "above 0", v->stall_timeout_ns > 0},
                  {"exec-timeout", "0 or more", v->exec_timeout_ns >= 0},
                  {"compression", "zstd or none",
                   bytes_eq(v->compression, bytes_str("zstd")) ||
                       bytes_eq(v->compression, bytes_str("none"))}};
    if (call->args.count != 1 || call->args.items[0].len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "backup needs one argument, a directory");
    if (bytes_eq(call->args.items[0], bytes_str("-")))
        return cli_fail(em, CLI_BAD_ARGS,
                        "backup needs a directory; `snapshot save -` writes to standard output");
    for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
        if (checks[i].valid || !ctl_flag_given(call, checks[i].flag)) continue;
        return cli_fail(em, CLI_BAD_ARGS, "--%s must be %s", checks[i].flag, checks[i].wanted);
    }
    return CLI_OK;
}

static int settings(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    int status = ctl_settings(ctl, call, em);
    const enum cli_format format = ctl->printer.format;
    ctl->quiet_connects = true;
    if (status != CLI_OK || format == CLI_SIMPLE || format == CLI_JSON || format == CLI_JSONL)
        return status;
    return cli_fail(em, CLI_BAD_FEATURE, "%s not supported as output format",
                    cli_text(ctl->globals.write_out));
}

static int ctl_backup(void *arg, struct cli_call *call, struct errmsg *em)
{
    const uint64_t start_ns = ctl_now_ns();
    const struct backup_values *v = call->values;
    struct disk_file *lock = NULL;
    struct errmsg why = {""};
    char real[PATH_MAX];
    int status = check_flags(v, call, em);
    if (status != CLI_OK) return status;
    const char *given = cli_text(call->args.items[0]);
    struct backup_run b = {.ctl = arg, .v = v, .dir = {os_disk(), &os_heap, given}};
    if (ctl_flag_given(call, "keep-for")) status = parse_age(v->keep_for, &b.keep_for_ms, em);
    if (status != CLI_OK) return status;
    b.manifest.compressed = bytes_eq(v->compression, bytes_str("zstd"));
    b.manifest.filtered = v->filter.len > 0;
    signals_ignore_pipe();
    if (proc_hold_std_fds() < 0) return cli_fail(em, CLI_ERROR, "cannot open /dev/null");
    status = settings(arg, call, em);
    int rc = status == CLI_OK ? claim(&b, real, &lock, em) : 0;
    if (rc == E_LOCKED) return CLI_ERROR; /* the metrics are the other run's */
    if (status == CLI_OK) status = rc < 0 ? CLI_ERROR : back_up(&b, em);
    const uint64_t duration_ns = ctl_now_ns() - start_ns;
    if (v->metrics_file.len > 0 &&
        backup_write_metrics(&b, given, status == CLI_OK, duration_ns, &why) != CLI_OK) {
        if (status != CLI_OK) cli_warn(&b.ctl->err, "%s", why.text);
        if (status == CLI_OK) status = cli_fail(em, CLI_ERROR, "%s", why.text);
    }
    if (lock != NULL) b.dir.disk->close(b.dir.disk->arg, lock);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct backup_values, field)

static const struct cli_flag ROWS[] = {
    {"accept-shrink", CLI_BOOL, 0, AT(accept_shrink), NULL,
     "accept that the revision has fallen or the keys have halved", NULL},
    {"archive", CLI_STRING, 0, AT(archive), NULL,
     "directory of `etcd-wal archive`: report how far it is behind, and delete the segments that "
     "no kept backup needs",
     NULL},
    {"compression", CLI_STRING, 0, AT(compression), "zstd", "compression of the file: zstd or none",
     "zstd none"},
    {"exec-timeout", CLI_DURATION, 0, AT(exec_timeout_ns), "1h",
     "time limit for each of --filter and --then; 0 means none", NULL},
    {"filter", CLI_STRING, 0, AT(filter), NULL,
     "shell command to pipe the verified file through, for example to encrypt it", NULL},
    {"keep", CLI_INT, 0, AT(keep), NULL, "keep this many backups, and delete older ones", NULL},
    {"keep-for", CLI_STRING, 0, AT(keep_for), NULL,
     "delete backups older than this (7d, 36h), unless --keep keeps them", NULL},
    {"metrics-file", CLI_STRING, 0, AT(metrics_file), NULL,
     "write the outcome to this file as Prometheus metrics", NULL},
    {"stall-timeout", CLI_DURATION, 0, AT(stall_timeout_ns), "2m",
     "give up on a member that sends nothing for this long", NULL},
    {"then", CLI_STRING, 0, AT(then), NULL,
     "shell command to run afterwards; \"$1\" is the file, \"$2\" its manifest", NULL}};

const struct cli_command ctl_backup_command = {
    .name = "backup",
    .usage = "[options] <directory>",
    .brief = "Save a verified backup, and delete old ones",
    .details =
        "Save a backup of the cluster into a directory. The snapshot comes from a healthy member, "
        "a follower if possible. It is verified, cross-checked with another member's hash, and "
        "stored compressed beside a JSON manifest.\n\n"
        "--keep and --keep-for delete old backups, but only after everything else has succeeded. "
        "They delete only backups of the same lineage, which is the life of a cluster since it was "
        "bootstrapped or restored.\n\n"
        "If the revision has fallen or the number of keys has halved, the cluster may have lost "
        "data. The backup is then saved, nothing is deleted, and the exit status is 9. If the "
        "change was intended, run the command once with --accept-shrink.\n\n"
        "Examples:\n"
        "  etcd-ctl backup /var/backups/etcd --keep 28\n"
        "  etcd-ctl backup backups --filter 'age -R keys.txt' --then 'scp \"$1\" \"$2\" vault:'",
    .group = CTL_GROUP_CLUSTER,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct backup_values),
    .exact = true,
    .run = ctl_backup,
};
