/* Commands on stopped data directories: defrag, compact, check, migrate, snapshot save. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "apply/apply.h"
#include "base/err.h"
#include "base/text.h"
#include "convert/convert.h"
#include "offline/check.h"
#include "offline/compact.h"
#include "offline/defrag.h"
#include "offline/downgrade.h"
#include "offline/save.h"
#include "os/filelock.h"
#include "os/heap.h"
#include "os/parallel.h"
#include "print/rows.h"
#include "snap/datadir.h"
#include "utl.h"
#include "v2/legacy.h"
#include "v2/takeover.h"

/* --- flags ------------------------------------------------------------------------------------------------ */

#define DIRS(field) offsetof(struct utl_dir_values, field)

const struct cli_flag utl_defrag_rows[UTL_DEFRAG_ROWS] = {
    {"data-dir", CLI_STRING, 0, DIRS(data_dir), NULL, "data directory, unless it is the argument",
     NULL},
    {"wal-dir", CLI_STRING, 0, DIRS(wal_dir), NULL,
     "the member's WAL directory; accepted and ignored, since no WAL is needed", NULL},
    {"store-compression", CLI_STRING, 0, DIRS(compression), "auto",
     "compression of values: auto, zstd or none", "auto zstd none"},
    {"quota-backend-bytes", CLI_INT, 0, DIRS(quota_bytes), NULL,
     "the member's quota; a store above half of it is compressed harder, and the result may not "
     "grow beyond it",
     NULL},
    {"dry-run", CLI_BOOL, 0, DIRS(dry_run), NULL, "run all checks but write nothing", NULL}};

const struct cli_flag utl_migrate_rows[UTL_MIGRATE_ROWS] = {
    {"data-dir", CLI_STRING, 0, DIRS(data_dir), NULL, "data directory, unless it is the argument",
     NULL},
    {"wal-dir", CLI_STRING, 0, DIRS(wal_dir), NULL,
     "WAL directory, if it is not member/wal in the data directory", NULL},
    {"target-version", CLI_STRING, 0, DIRS(target), NULL,
     "storage version to migrate to, X.Y (required without --to-storage)", NULL},
    {"to-storage", CLI_STRING, 0, DIRS(storage), NULL,
     "storage engine to convert to: bbolt (upstream) or lmdb (etcd-server)", "bbolt lmdb"},
    {"quota-backend-bytes", CLI_INT, 0, DIRS(quota_bytes), NULL,
     "with --to-storage bbolt: warn if the result exceeds this quota; 0 means 2 GiB", NULL},
    {"force", CLI_BOOL, 0, DIRS(force), NULL,
     "continue even if the WAL has entries that prevent the migration, the member has diverged, or "
     "upstream cannot check a password",
     NULL},
    {"dry-run", CLI_BOOL, 0, DIRS(dry_run), NULL,
     "with --to-storage: run all checks but write nothing", NULL}};

const struct cli_flag utl_compact_rows[UTL_COMPACT_ROWS] = {
    OFFLINE_DATA_DIR_ROW(DIRS(source)),
    {"rev", CLI_INT, 0, DIRS(revision), NULL, "revision to compact to (required)", NULL},
    {"wal-dir", CLI_STRING, 0, DIRS(source.wal_dir), NULL,
     "WAL directory, if it is not member/wal in the data directory", NULL},
    {"dry-run", CLI_BOOL, 0, DIRS(dry_run), NULL,
     "report how much would be removed but write nothing", NULL}};

const struct cli_flag utl_check_rows[UTL_CHECK_ROWS] = {
    OFFLINE_DATA_DIR_ROW(DIRS(source)),
    {"wal-dir", CLI_STRING, 0, DIRS(wal_dir), NULL,
     "WAL directory, if it is not member/wal in the data directory", NULL}};

const struct cli_flag utl_save_rows[UTL_SAVE_ROWS] = {
    {"data-dir", CLI_STRING, 0, DIRS(data_dir), NULL,
     "data directory of a stopped member, unless it is the second argument", NULL},
    {"skip-damaged", CLI_BOOL, 0, DIRS(skip_damaged), NULL,
     "rescue a damaged store: leave out the revisions that fail their checksum, and list them",
     NULL},
    OFFLINE_SOURCE_ROWS(DIRS(source))};

/* --data-dir: not empty, not too long, and no file. Returns an exit code. */
static int check_data_dir(const struct utl *u, const char *path, struct errmsg *em)
{
    const struct disk *d = u->tool.opts.disk;
    struct disk_stat st;
    struct datadir dir;
    if (path[0] == '\0')
        return cli_fail(em, CLI_ERROR,
                        "--data-dir is empty: give the data directory of a stopped member");
    if (datadir_init(&dir, path, NULL) < 0)
        return cli_fail(em, CLI_ERROR, "the path is too long: %s", path);
    if (d->stat(d->arg, path, &st) < 0 || st.is_dir) return CLI_OK;
    return cli_fail(em, CLI_ERROR, "%s is a file: --data-dir must be a data directory", path);
}

/* --- defrag ------------------------------------------------------------------------------------------------- */

static void log_defragmented(struct utl *u, const char *path, const struct offline_defrag_result *r)
{
    struct datadir dir;
    if (offline_dir_paths(u->tool.opts.disk, path, NULL, &dir, NULL) < 0) return;
    utl_progress_end(u);
    LOG(utl_log(u), LOG_INFO, "finished defragmenting directory", LOGF_STR("path", dir.db),
        LOGF_INT("current-db-size-bytes-diff", (int64_t)(r->after_bytes - r->before_bytes)),
        LOGF_UINT("current-db-size-bytes", r->after_bytes));
}

/* Returns an exit code. */
static int defrag_how(const struct utl_dir_values *v, struct offline_defrag_how *out,
                      struct errmsg *em)
{
    *out = (struct offline_defrag_how){.quota_bytes = v->quota_bytes, .dry_run = v->dry_run};
    const int rc = backend_compression_parse("--store-compression", cli_text(v->compression),
                                             &out->compression, em);
    return rc < 0 ? CLI_BAD_ARGS : CLI_OK;
}

/* Without the flag, the quota is not known, and so has not been enforced. */
static void warn_of_growth(struct utl *u, const struct offline_defrag_result *r)
{
    if (r->after_bytes <= r->before_bytes || r->after_bytes <= APPLY_QUOTA_BYTES_DEFAULT) return;
    cli_printf(&u->err,
               "warning: the store has grown to %" PRIu64 " bytes; start the member with a "
               "--quota-backend-bytes above that size\n",
               r->after_bytes);
}

int utl_defrag(void *arg, struct cli_call *call, struct errmsg *em)
{
    static const char *const needed[] = {"data-dir", NULL};
    struct utl *u = arg;
    struct utl_dir_values values = *(const struct utl_dir_values *)call->values;
    const struct utl_dir_values *v = &values;
    struct offline_defrag_result r;
    struct offline_defrag_how how;
    int status = utl_take_data_dir(call, 0, &values.data_dir) ? CLI_OK
                                                              : utl_required(call, needed, em);
    if (status == CLI_OK) status = offline_wrong_count(call, 0, em);
    if (status == CLI_OK) status = defrag_how(v, &how, em);
    if (status == CLI_OK) status = check_data_dir(u, cli_text(v->data_dir), em);
    if (status != CLI_OK) return status;
    utl_begin_job(u, call);
    struct errmsg why = {{0}};
    int rc = offline_defrag(&u->tool.opts, cli_text(v->data_dir), how, &r, &why);
    if (rc == 0 && !v->dry_run) log_defragmented(u, cli_text(v->data_dir), &r);
    if (rc == 0 && v->dry_run && v->quota_bytes > 0)
        cli_printf(&u->err,
                   "warning: a dry run does not check whether the result fits the quota\n");
    if (rc == 0 && v->quota_bytes == 0) warn_of_growth(u, &r);
    if (utl_job_end(u, rc, &why) == CLI_OK) return CLI_OK;
    return cli_fail(em, CLI_ERROR, "Failed to defragment etcd data[%s] (%s)", cli_text(v->data_dir),
                    why.text);
}

/* --- compact -------------------------------------------------------------------------------------------------- */

static int put_compacted(struct utl *u, enum cli_format format,
                         const struct offline_compact_result *r)
{
    enum { COUNT = 5 };
    static const struct cli_column COLUMNS[COUNT] = {
        {"revision", "REVISION", "Revision", true},
        {"rows", "ROWS", "Rows", true},
        {"droppedRows", "DROPPED ROWS", "DroppedRows", true},
        {"bytesBefore", "BYTES BEFORE", "BytesBefore", true},
        {"bytesAfter", "BYTES AFTER", "BytesAfter", true}};
    const uint64_t numbers[COUNT] = {(uint64_t)r->revision, r->rows, r->dropped_rows,
                                     r->before_bytes, r->after_bytes};
    char digits[COUNT][24];
    const char *texts[COUNT];
    struct cli_rows rows;
    for (size_t i = 0; i < COUNT; i++) {
        (void)snprintf(digits[i], sizeof digits[i], "%" PRIu64, numbers[i]);
        texts[i] = digits[i];
    }
    cli_rows_begin(&rows, &u->out, &u->arena, COLUMNS, COUNT);
    rows.format = format;
    int rc = cli_rows_put(&rows, texts);
    cli_rows_end(&rows);
    return rc;
}

int utl_compact(void *arg, struct cli_call *call, struct errmsg *em)
{
    static const char *const needed[] = {"rev", NULL};
    struct utl *u = arg;
    const struct utl_dir_values *v = call->values;
    struct offline_compact_result r;
    enum cli_format format = CLI_SIMPLE;
    offline_use_data_dir(&u->tool, call, &v->source);
    int status = utl_required(call, needed, em);
    if (status == CLI_OK) status = offline_wrong_count(call, 1, em);
    if (status == CLI_OK) status = offline_format(&u->tool, CLI_ROW_FORMATS, &format, em);
    if (status != CLI_OK) return status;
    utl_begin_job(u, call);
    offline_use_source(&u->tool, &v->source);
    int rc = offline_compact(&u->tool.opts, cli_text(call->args.items[0]), v->revision, v->dry_run,
                             &r, em);
    if (utl_job_end(u, rc, em) != CLI_OK) return CLI_ERROR;
    rc = put_compacted(u, format, &r);
    return rc == E_NOMEM ? cli_fail(em, CLI_ERROR, "%s", err_text(rc)) : CLI_OK;
}

/* --- check ------------------------------------------------------------------------------------------------------ */

struct check_out {
    struct utl *u;
    struct cli_rows rows;
    bool no_memory;
};

static void put_finding(void *arg, enum offline_finding kind, const char *part, const char *text)
{
    static const char *const KINDS[] = {[OFFLINE_SOUND] = "info",
                                        [OFFLINE_WARNING] = "warning",
                                        [OFFLINE_FLAW] = "fault",
                                        [OFFLINE_FAULT] = "fault"};
    struct check_out *c = arg;
    utl_progress_end(c->u);
    if (c->rows.format == CLI_SIMPLE) {
        cli_printf(&c->u->out, "%s: %s: ", KINDS[kind], part);
        cli_put_visible(&c->u->out, bytes_str(text));
        cli_put(&c->u->out, "\n");
        return;
    }
    const char *texts[] = {KINDS[kind], part, text};
    if (cli_rows_put(&c->rows, texts) == E_NOMEM) c->no_memory = true;
}

int utl_check(void *arg, struct cli_call *call, struct errmsg *em)
{
    static const struct cli_column COLUMNS[] = {{"kind", "KIND", "Kind", false},
                                                {"part", "PART", "Part", false},
                                                {"text", "TEXT", "Text", false}};
    struct utl *u = arg;
    const struct utl_dir_values *v = call->values;
    struct check_out out = {.u = u};
    enum cli_format format = CLI_SIMPLE;
    unsigned faults = 0;
    offline_use_data_dir(&u->tool, call, &v->source);
    int status = offline_wrong_count(call, 1, em);
    if (status == CLI_OK) status = offline_format(&u->tool, CLI_ROW_FORMATS, &format, em);
    if (status != CLI_OK) return status;
    utl_begin(u, call);
    cli_rows_begin(&out.rows, &u->out, &u->arena, COLUMNS, sizeof COLUMNS / sizeof *COLUMNS);
    out.rows.format = format;
    const struct offline_check c = {.opts = &u->tool.opts,
                                    .path = cli_text(call->args.items[0]),
                                    .wal_dir = cli_text(v->wal_dir),
                                    .finding = put_finding,
                                    .arg = &out};
    int rc = offline_check(&c, &faults, em);
    utl_progress_end(u);
    cli_rows_end(&out.rows);
    if (rc < 0) return CLI_ERROR;
    if (out.no_memory) return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
    return faults > 0 ? UTL_EXIT_CORRUPT : CLI_OK;
}

/* --- snapshot save ------------------------------------------------------------------------------------------------ */

static int put_out(void *arg, struct bytes piece)
{
    struct cli_out *out = arg;
    cli_put_bytes(out, piece);
    return cli_out_flush(out);
}

static int save_to_pipe(struct utl *u, struct cli_call *call, const char *from, struct errmsg *em)
{
    struct offline_save_result r;
    if (isatty(STDOUT_FILENO) == 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "refusing to write a snapshot to a terminal: redirect standard output");
    utl_begin_job(u, call);
    int rc = offline_save_to(&u->tool.opts, from, put_out, &u->out, &r, em);
    if (rc == E_CLOSED) { /* a reader that goes away is no error */
        em->text[0] = '\0';
        rc = 0;
    }
    return utl_job_end(u, rc, em) == CLI_OK ? CLI_OK : CLI_ERROR;
}

int utl_save(void *arg, struct cli_call *call, struct errmsg *em)
{
    static const char *const needed[] = {"data-dir", NULL};
    struct utl *u = arg;
    struct utl_dir_values values = *(const struct utl_dir_values *)call->values;
    const struct utl_dir_values *v = &values;
    struct offline_save_result r;
    int status = utl_take_data_dir(call, 1, &values.data_dir) ? CLI_OK
                                                              : utl_required(call, needed, em);
    if (status == CLI_OK && call->args.count != 1) {
        status = cli_fail(em, CLI_BAD_ARGS, "snapshot save requires exactly one argument");
    }
    if (status != CLI_OK) return status;
    const char *to = cli_text(call->args.items[0]);
    if (to[0] == '\0') return cli_fail(em, CLI_BAD_ARGS, "snapshot save needs a file name");
    offline_use_source(&u->tool, &v->source);
    u->tool.opts.skips_damaged = v->skip_damaged;
    u->tool.opts.lists_members = true;
    u->tool.opts.names_member = true;
    if (strcmp(to, "-") == 0) return save_to_pipe(u, call, cli_text(v->data_dir), em);
    utl_begin_job(u, call);
    int rc = offline_save(&u->tool.opts, cli_text(v->data_dir), to, &r, em);
    if (utl_job_end(u, rc, em) != CLI_OK) return CLI_ERROR;
    cli_printf_visible(&u->out, "Snapshot saved at %s\n", to);
    return CLI_OK;
}

/* --- migrate -------------------------------------------------------------------------------------------------------- */

/* Takes only "X.Y", and words its errors as upstream does. Returns an exit code. */
static int parse_version(struct bytes text, etcd_version *out, struct errmsg *em)
{
    const uint8_t *dot = memchr(text.data, '.', text.len);
    size_t at = dot == NULL ? 0 : (size_t)(dot - text.data);
    int64_t part[2] = {0, 0};
    if (dot == NULL || memchr(dot + 1, '.', text.len - at - 1) != NULL) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "wrong target version format, expected \"X.Y\", got \"%s\"",
                        cli_text(text));
    }
    const struct bytes texts[2] = {bytes_of(text.data, at), bytes_of(dot + 1, text.len - at - 1)};
    for (unsigned i = 0; i < 2; i++) {
        struct errmsg why = {{0}};
        int rc = text_parse_int(texts[i], 10, &part[i], &why);
        if (rc < 0 || part[i] < 0 || part[i] > ETCD_VERSION_PART_MAX) {
            return cli_fail(em, CLI_BAD_ARGS, "failed to parse target version: %s",
                            rc < 0 ? why.text : "value out of range");
        }
    }
    *out = ETCD_VERSION(part[0], part[1]);
    if (*out >= ETCD_VERSION_UNSTORED) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "target version \"%s\" not supported. Minimal \"3.5\"",
                    cli_text(text));
}

static void name_user(void *arg, struct bytes name)
{
    struct utl *u = arg;
    utl_progress_end(u);
    cli_put(&u->err, "user ");
    cli_put_quoted(&u->err, name);
    cli_put(&u->err, " has a password that upstream cannot check\n");
}

static int convert_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct utl *u = arg;
    if (u->tool.opts.progress != NULL) utl_progress(u, done_bytes, total_bytes);
    return 0;
}

/* As the server does before its conversion. Unapplied v2 requests are left to its start. */
static int keep_v2_keys(struct utl *u, const struct convert_dir_opts *o, struct errmsg *em)
{
    const struct v2_legacy_dir dir = {o->base.disk, o->base.alloc, o->dir};
    enum convert_kind kind = CONVERT_OTHER;
    struct errmsg text = {""};
    struct convert_peek peek;
    (void)convert_kind(dir.disk, o->dir->db, &kind, NULL);
    if (kind != CONVERT_BBOLT || o->dry_run) return 0;
    int rc = convert_peek(&o->base, o->dir->db, &peek, &text);
    if (rc == 0) rc = v2_legacy_keep(&dir, true, peek.consistent_index, NULL, &text);
    if (rc < 0) {
        *em = text;
        return rc;
    }
    if (rc > 0 && v2_takeover_is_old(peek.storage_version, bytes_str(peek.cluster_version))) {
        cli_printf_visible(&u->err,
                           "warning: cannot check for v2 keys: %s; if the member has any, run "
                           "`etcd-utl import-v2` before you start it, or they are lost\n",
                           text.text);
    }
    if (v2_legacy_pending(&dir, &text))
        cli_printf_visible(&u->err, "warning: the directory holds v2 keys; %s\n", text.text);
    return 0;
}

/* The data directory does not record the quota that its member runs with. */
static void warn_of_quota(struct utl *u, const struct utl_dir_values *v, uint64_t bytes)
{
    char size[TEXT_SIZE_BYTES_MAX];
    char most[TEXT_SIZE_BYTES_MAX];
    int64_t quota = apply_quota_bytes(v->quota_bytes);
    if (quota < 0 || bytes <= (uint64_t)quota) return;
    text_size(bytes, size);
    text_size((uint64_t)quota, most);
    cli_printf_visible(&u->err,
                       "warning: the store takes %s uncompressed, more than a quota of %s; start "
                       "the member with a --quota-backend-bytes above that size\n",
                       size, most);
}

static void warn_of_members(struct utl *u, const struct errmsg *doubt)
{
    if (doubt->text[0] == '\0') return;
    cli_printf_visible(&u->err, "warning: " V2_TAKEOVER_DOUBT ": %s; " V2_TAKEOVER_REMEDY "\n",
                       doubt->text);
}

static int to_storage(struct utl *u, const struct utl_dir_values *v,
                      const struct convert_dir_opts *o, struct errmsg *em)
{
    struct convert_result result = {.bytes = 0};
    struct errmsg doubt = {""};
    bool changed = false;
    bool bbolt = bytes_eq(v->storage, bytes_str("bbolt"));
    int rc = bbolt ? convert_dir_to_bbolt(o, &changed, &result, em) : keep_v2_keys(u, o, em);
    if (rc == 0 && !bbolt) rc = v2_takeover(o, &changed, NULL, &doubt, em);
    utl_progress_end(u);
    bool trial = o->dry_run && !v->dry_run; /* the real step follows */
    if (bbolt && o->current != NULL && o->current->plain_bytes > result.bytes)
        result.bytes = o->current->plain_bytes;
    if (rc == 0 && !trial) warn_of_members(u, &doubt);
    if (rc == 0 && !trial) warn_of_quota(u, v, result.bytes);
    if (rc == 0 && !changed && !o->dry_run) cli_put(&u->err, "nothing to convert\n");
    return rc;
}

static int check_migrate(struct utl_dir_values *v, struct cli_call *call, etcd_version *target,
                         struct errmsg *em)
{
    static const char *const both[] = {"data-dir", "target-version", NULL};
    bool storage = utl_given(call, "to-storage"), version = utl_given(call, "target-version");
    int status = CLI_OK;
    bool has_dir = utl_take_data_dir(call, 0, &v->data_dir);
    if (!storage || !has_dir) status = utl_required(call, has_dir ? both + 1 : both, em);
    if (status == CLI_OK) status = offline_wrong_count(call, 0, em);
    if (status == CLI_OK && version) status = parse_version(v->target, target, em);
    if (status != CLI_OK || !storage) return status;
    if (bytes_eq(v->storage, bytes_str("bbolt")) || bytes_eq(v->storage, bytes_str("lmdb")))
        return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "--to-storage must be bbolt or lmdb, not \"%s\"",
                    cli_text(v->storage));
}

static void log_version(struct utl *u, etcd_version target, const struct convert_version_result *r)
{
    char text[32];
    bool planned = r->changed && !r->forced;
    (void)snprintf(text, sizeof text, "%u.%u%s", etcd_version_major(target),
                   etcd_version_minor(target), planned ? ".0" : "");
    utl_progress_end(u);
    if (planned) {
        LOG(utl_log(u), LOG_INFO, "updated storage version", LOGF_STR("new-storage-version", text));
    } else if (r->changed) {
        LOG(utl_log(u), LOG_WARN, "forcefully set storage version",
            LOGF_STR("storage-version", text));
    } else {
        LOG(utl_log(u), LOG_INFO, "storage version up-to-date", LOGF_STR("storage-version", text));
    }
}

/* Keeps servers out during one step, which may put another file in the store's place. */
struct step_lock {
    struct filelock lock;
    enum convert_kind kind;
};

/* With `opens_lmdb`, the step locks a store of ours by itself. It also reports any other trouble
 * with the file, and needs no write access if it has nothing to do. */
static int step_begin(struct step_lock *s, const struct convert_dir_opts *o, bool opens_lmdb,
                      struct errmsg *em)
{
    *s = (struct step_lock){FILELOCK_NONE, CONVERT_OTHER};
    (void)convert_kind(o->base.disk, o->dir->db, &s->kind, NULL);
    if (o->dry_run || (opens_lmdb && s->kind == CONVERT_LMDB)) return 0;
    if (filelock_take_readable(o->dir->db, &s->lock) != E_LOCKED) return 0;
    errmsg_set(em, "%s is in use by a running server: stop it first", o->dir->db);
    return E_LOCKED;
}

static void step_end(struct step_lock *s)
{
    (s->kind == CONVERT_BBOLT ? filelock_drop_bbolt : filelock_drop)(&s->lock);
}

static int change_store(struct utl *u, const struct utl_dir_values *v,
                        const struct convert_dir_opts *o, etcd_version target, struct errmsg *em)
{
    struct convert_version_result result;
    struct step_lock step;
    int rc = 0;
    if (target != 0) {
        rc = step_begin(&step, o, true, em);
        if (rc == 0) rc = convert_set_version(o, target, &result, em);
        step_end(&step);
        if (rc == 0 && !o->dry_run && v->storage.len == 0) log_version(u, target, &result);
    }
    if (rc < 0 || v->storage.len == 0) return rc;
    rc = step_begin(&step, o, false, em);
    if (rc == 0) rc = to_storage(u, v, o, em);
    step_end(&step);
    return rc;
}

static int migrate(struct utl *u, const struct utl_dir_values *v, struct offline_dir *d,
                   const struct offline_migration *m, struct errmsg *em)
{
    struct convert_dir_opts o = {.base = {.disk = &u->disk,
                                          .alloc = &os_heap,
                                          .parallel = &os_parallel,
                                          .progress = convert_progress,
                                          .arg = u},
                                 .dir = &d->paths,
                                 .user = name_user,
                                 .user_arg = u,
                                 .force = v->force,
                                 .dry_run = v->dry_run};
    int rc = offline_migration_check(d, m, em);
    if (d->current != NULL && (d->current != d->store.db || d->work == OFFLINE_DIR_INSTALLING))
        o.current = offline_db_source(d->current);
    const bool sets_version = m->target != 0 && !v->dry_run;
    if (rc == 0 && sets_version) {
        /* Several steps: each has its say before the first one writes. */
        struct convert_dir_opts trial = o;
        trial.dry_run = true;
        rc = change_store(u, v, &trial, m->target, em);
        o.user = NULL;
    }
    const bool hands_over = m->to_upstream && !v->dry_run;
    if (rc == 0 && hands_over) rc = offline_dir_cover_hazards(d, em);
    if (rc == 0 && sets_version) rc = offline_downgrade(d, m, em);
    offline_dir_unlock(d);
    if (rc == 0) rc = change_store(u, v, &o, m->target, em);
    return rc == 0 && hands_over ? offline_dir_record_commit(d, em) : rc;
}

int utl_migrate(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    struct utl_dir_values values = *(const struct utl_dir_values *)call->values;
    const struct utl_dir_values *v = &values;
    struct offline_migration m = {.to_upstream = bytes_eq(v->storage, bytes_str("bbolt")),
                                  .to_lmdb = bytes_eq(v->storage, bytes_str("lmdb")),
                                  .force = v->force};
    struct offline_dir d;
    int status = check_migrate(&values, call, &m.target, em);
    if (status == CLI_OK) status = check_data_dir(u, cli_text(v->data_dir), em);
    if (status != CLI_OK) return status;
    utl_begin_job(u, call);
    offline_use_source(&u->tool, &(struct offline_source){.wal_dir = v->wal_dir});
    const bool plain = m.target == 0;
    enum offline_dir_use use = plain || v->dry_run ? OFFLINE_DIR_READ : OFFLINE_DIR_WRITE;
    u->tool.opts.locks_readable = true; /* a store that has the version needs no write access */
    int rc =
        offline_dir_open(&d, &u->tool.opts, cli_text(v->data_dir), cli_text(v->wal_dir), use, em);
    /* With two stores of upstream's, there is nothing to convert for it. */
    if (rc == E_EXIST && plain) {
        em->text[0] = '\0';
        rc = 0;
    }
    if (rc == 0) rc = migrate(u, v, &d, &m, em);
    offline_dir_close(&d);
    return utl_job_end(u, rc, em);
}
