/* Defragmentation while the store goes on; see backend/defrag.h.
 *
 * The copy goes through three phases: it is built from the first held state; it is checked by the start-up walk, since LMDB
 * believes what it maps, and opened; and then it is an LMDB store of its own that takes up differences. Its transactions are not
 * synced one by one (MDB_NOSYNC): nobody reads the copy before it is synced as a whole.
 *
 * What is written is synced in pieces, on the thread that copies: a sync of the log behind one of ours then waits for one
 * piece, and the last sync, on the writer's thread, has little left to do.
 *
 * Rejected: LMDB's own copy, which goes through the map (all of the store counts as memory of the process) and cannot be caught up
 * with; keeping the batches that were committed meanwhile, which needs a bound, and an answer for when it is reached. */
#include "backend/backend_int.h"
#include "backend/build.h"
#include "backend/defrag.h"
#include "backend/diff.h"
#include "backend/file_int.h"
#include "backend/row_cursor.h"
#include "base/assert.h"
#include "base/err.h"
#include "env/failpoint.h"

enum phase { PHASE_BUILD, PHASE_OPEN, PHASE_CHANGES, PHASE_DONE };

/* A committed state that stays readable. */
struct state {
    struct backend_read *read;
    struct backend_file *file;
    struct backend_read *rows; /* of `file` */
};

struct backend_defrag {
    struct backend_lmdb *b;
    struct backend_defrag_opts opts;
    char path[BACKEND_PATH_BYTES_MAX];
    char lock[BACKEND_PATH_BYTES_MAX];
    enum phase phase;
    struct backend_encoding encoding; /* of the copy */
    enum backend_effort effort;
    unsigned retried_codecs;
    uint64_t expected_bytes;
    struct disk_file *file; /* the copy; holds its lock */
    uint64_t unsynced_bytes;
    struct state now; /* what the copy holds, or will at the end of PHASE_BUILD */
    /* PHASE_BUILD */
    struct backend_build *build;
    struct backend face;           /* of `now.file` */
    struct backend_cursor *cursor; /* in `table`; NULL: not opened yet */
    unsigned table;
    uint64_t built_bytes; /* at the last sync */
    /* from PHASE_OPEN on */
    MDB_env *env;
    MDB_dbi dbi[TABLE_COUNT];
    struct row_tx tx;
    /* PHASE_CHANGES */
    struct state next; /* what the copy will hold */
    struct backend_diff *diff;
    unsigned rounds;
    uint64_t round_bytes;
};

static int failed(struct errmsg *em, const char *path, int rc)
{
    errmsg_set(em, "%s: %s", path, err_text(rc));
    return rc;
}

/* What a failpoint said, as an error. */
static int injected(const char *text, struct errmsg *em)
{
    if (text == NULL) return 0;
    errmsg_set(em, "%s", text);
    return E_IO;
}

/* --- held states ----------------------------------------------------------------------------------------- */

static void state_drop(struct state *s)
{
    if (s->rows != NULL) file__read_end(s->rows);
    backend_file_close(s->file);
    if (s->read != NULL) backend__read_end(s->read);
    *s = (struct state){NULL, NULL, NULL};
}

/* Holds the last committed state. The writer is here, so that the meta page which counts is that of this state. */
static int state_hold(struct backend_defrag *d, struct state *s, struct errmsg *em)
{
    struct backend_lmdb *b = d->b;
    ASSERT(b->tx.rows.txn == NULL && s->read == NULL);
    int rc = backend__read_begin(b, &s->read, em);
    if (rc < 0) return rc;
    const struct backend_file_opts o = {.alloc = &b->alloc,
                                        .disk = b->disk,
                                        .path = b->path,
                                        .file = b->file,
                                        .scans_itself = true};
    rc = backend_file_open(&o, &s->file, em);
    if (rc == 0) ASSERT(s->file->meta.txn_id == mdb_txn_id(s->read->txn));
    if (rc == 0) rc = file__read_begin(s->file, &s->rows, em);
    if (rc < 0) state_drop(s);
    return rc;
}

/* --- the copy is built ------------------------------------------------------------------------------------- */

static int sync_copy(struct backend_defrag *d, struct errmsg *em)
{
    d->unsynced_bytes = 0;
    int rc = d->b->disk->datasync(d->b->disk->arg, d->file);
    return rc < 0 ? failed(em, d->path, rc) : 0;
}

uint64_t backend_defrag_bytes(struct backend_lmdb *b)
{
    struct backend_size size = {0};
    (void)backend__size(b, &size);
    const bool expands = backend_compression_expands(backend_lmdb_format(b), b->compression);
    return expands ? size.plain_bytes : size.in_use_bytes;
}

/* Rows are compressed as new ones would be. But a conversion may have to replace those that were
 * dense, so it is tight unless even the largest possible copy is far from the quota. */
static void choose_compression(struct backend_defrag *d)
{
    struct backend_lmdb *b = d->b;
    struct backend_size size = {0};
    (void)backend__size(b, &size);
    const bool densely = b->dense_bytes != 0 && size.in_use_bytes > b->dense_bytes;
    d->effort = d->expected_bytes > b->dense_bytes ? BACKEND_TIGHT : BACKEND_FAST;
    if (densely) d->effort = BACKEND_DENSE;
    d->retried_codecs = row_retried_codecs(backend_lmdb_format(b), d->encoding, densely);
}

/* The space is reserved at once, so that a disk that is too small says so before anything was written, and a sync has no
 * new size to make durable. */
static int make_file(struct backend_defrag *d, struct errmsg *em)
{
    const struct disk *disk = d->b->disk;
    FAILPOINT("defragBeforeCopy");
    int rc = injected(FAILPOINT_TEXT("defragOpenFileError"), em);
    if (rc < 0) return rc;
    (void)disk->unlink(disk->arg, d->path); /* of a server that was killed */
    (void)disk->unlink(disk->arg, d->lock);
    rc = disk->open(disk->arg, d->path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE,
                    BACKEND_FILE_MODE, &d->file);
    if (rc == 0) rc = disk->lock(disk->arg, d->file, false);
    if (rc == 0) rc = disk->allocate(disk->arg, d->file, d->expected_bytes);
    return rc < 0 ? failed(em, d->path, rc) : 0;
}

static int begin_build(struct backend_defrag *d, struct errmsg *em)
{
    int rc = make_file(d, em);
    if (rc < 0) return rc;
    d->face = backend_file_face(d->now.file);
    rc = backend_build_new(&d->b->alloc, d->b->disk, d->file, d->encoding, &d->build);
    if (rc < 0) return failed(em, d->path, rc);
    backend_build_set_effort(d->build, d->effort);
    backend_build_set_retried(d->build, d->retried_codecs, d->effort);
    if (d->expected_bytes < d->b->roomy_bytes && d->retried_codecs == 0)
        backend_build_set_spare(d->build, d->b->roomy_bytes);
    return 0;
}

static void end_build(struct backend_defrag *d)
{
    if (d->cursor != NULL) d->face.cursor_close(d->cursor);
    backend_build_free(d->build);
    d->cursor = NULL;
    d->build = NULL;
}

/* An error of reading the store, in words. */
static int read_failed(struct backend_defrag *d, int rc, struct errmsg *em)
{
    const char *fault = backend_file_fault(d->now.file);
    if (fault[0] == 0 && d->next.file != NULL) fault = backend_file_fault(d->next.file);
    if (fault[0] == 0) return failed(em, d->b->path, rc);
    errmsg_set(em, "%s", fault);
    return rc;
}

/* The next row of the table, or E_NOTFOUND. */
static int next_row(struct backend_defrag *d, struct bytes *key, struct bytes *value)
{
    if (d->cursor != NULL) return d->face.next(d->cursor, key, value);
    int rc = d->face.cursor_open(d->now.rows, (enum table)d->table, &d->cursor);
    if (rc < 0) return rc;
    struct row_reader *reader = &file__cursor_rows(d->cursor)->reader;
    reader->want = ROW_WANT_PACKED;
    reader->kept_codecs = row_kept_codecs(d->encoding);
    return d->face.seek(d->cursor, BYTES_EMPTY, key, value);
}

/* The same for all tables. E_NOTFOUND: behind the last. */
static int next_of_all(struct backend_defrag *d, struct bytes *key, struct bytes *value,
                       struct errmsg *em)
{
    while (d->table < TABLE_COUNT) {
        int rc = next_row(d, key, value);
        if (rc == 0) return 0;
        if (rc != E_NOTFOUND) return read_failed(d, rc, em);
        d->face.cursor_close(d->cursor);
        d->cursor = NULL;
        d->table++;
    }
    return E_NOTFOUND;
}

static int end_of_rows(struct backend_defrag *d, struct errmsg *em)
{
    const struct disk *disk = d->b->disk;
    int rc = injected(FAILPOINT_TEXT("defragdbFail"), em);
    if (rc == 0) rc = backend_build_end(d->build, em);
    if (rc < 0) return rc;
    rc = disk->truncate(disk->arg, d->file, backend_build_bytes(d->build));
    if (rc < 0) return failed(em, d->path, rc);
    end_build(d);
    d->phase = PHASE_OPEN;
    return 1;
}

/* A row that keeps its codec is verified and copied, at a fraction of the cost of compression. */
static int build_row(struct backend_defrag *d, struct bytes key, struct bytes value,
                     struct errmsg *em)
{
    const struct row_cursor *rows = file__cursor_rows(d->cursor);
    if (row_is_packed(&rows->row))
        return backend_build_put_packed(d->build, &rows->row, &rows->reader.head, em);
    return backend_build_put(d->build, (enum table)d->table, key, value, em);
}

static int build_on(struct backend_defrag *d, size_t rows_max, struct errmsg *em)
{
    int begun = d->build == NULL ? begin_build(d, em) : 0;
    if (begun < 0) return begun;
    uint64_t read_bytes = 0;
    for (size_t i = 0; i < rows_max && read_bytes < DEFRAG_PORTION_BYTES; i++) {
        struct bytes key = BYTES_EMPTY, value = BYTES_EMPTY;
        int rc = next_of_all(d, &key, &value, em);
        if (rc == E_NOTFOUND) return end_of_rows(d, em);
        if (rc == 0) rc = build_row(d, key, value, em);
        if (rc < 0) return rc;
        read_bytes += value.len;
    }
    uint64_t bytes = backend_build_bytes(d->build);
    if (bytes - d->built_bytes < DEFRAG_SYNC_BYTES) return 1;
    d->built_bytes = bytes;
    int rc = sync_copy(d, em);
    return rc < 0 ? rc : 1;
}

/* --- the copy is opened ------------------------------------------------------------------------------------ */

static int walked(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct backend_defrag *d = arg;
    (void)t;
    (void)key;
    (void)value;
    return d->opts.stop != NULL && d->opts.stop(d->opts.arg) ? E_INTR : 0;
}

static int open_copy(struct backend_defrag *d, struct errmsg *em)
{
    struct backend_lmdb *b = d->b;
    MDB_envinfo info;
    struct walk_stats stats;
    size_t map_bytes = 0;
    const struct walk_opts check = {
        .row = walked, .arg = d, .tables = 1u << TABLE_KEY, .brief = true};
    int rc = backend__error(mdb_env_info(d->now.read->env, &info), d->path, em);
    if (rc == 0) rc = backend_walk_file(b->disk, d->file, d->path, &b->alloc, &check, &stats, em);
    if (rc == 0) {
        uint64_t used = stats.page_count * stats.page_bytes;
        uint64_t wanted = b->map_fixed || used <= info.me_mapsize / 2 ? info.me_mapsize
                                                                      : backend_map_bytes(used);
        rc = backend__map_fit(d->path, used, wanted, &map_bytes, em);
    }
    if (rc == 0) rc = backend__env_open(b, d->path, map_bytes, b->reader_count + 1, &d->env, em);
    if (rc == 0) backend__env_set_format(d->env, stats.format);
    if (rc == 0) rc = backend__tables_open(d->env, d->dbi, d->path, em);
    if (rc == 0) rc = backend__error(mdb_env_set_flags(d->env, MDB_NOSYNC, 1), d->path, em);
    if (rc < 0) return rc;
    /* Cursors look a handle up without asking which environment it is of. */
    ASSERT(memcmp(d->dbi, b->dbi, sizeof d->dbi) == 0);
    d->phase = PHASE_DONE;
    return 0;
}

/* --- the copy catches up ------------------------------------------------------------------------------------- */

static int copy_failed(struct backend_defrag *d, int mdb_rc, struct errmsg *em)
{
    if (mdb_rc != MDB_CORRUPTED || d->tx.damage.text[0] == '\0')
        return backend__error(mdb_rc, d->path, em);
    errmsg_set(em, "%s is damaged: %s", d->path, d->tx.damage.text);
    return E_CORRUPT;
}

/* Carries over the row whose first record has changed, and adds its size to `*bytes`. */
static int put_change(struct backend_defrag *d, const struct backend_change *c, uint64_t *bytes,
                      struct errmsg *em)
{
    struct record row = {c->key, BYTES_EMPTY};
    if (d->next.file->info.format >= 2 && row_is_piece(c->table, c->key)) return 0;
    int rc = c->del ? 0 : file__find(d->next.rows, c->table, c->key, &row.bytes);
    if (rc < 0) return read_failed(d, rc == E_NOTFOUND ? E_CORRUPT : rc, em);
    *bytes += row.key.len + row.bytes.len;
    rc = d->tx.txn == NULL ? row_tx_begin(&d->tx, d->env, d->dbi, d->encoding.compression) : 0;
    if (rc == 0)
        rc = c->del ? row_tx_del(&d->tx, c->table, c->key) : row_tx_put(&d->tx, c->table, row);
    if (rc != MDB_NOTFOUND) return copy_failed(d, rc, em);
    errmsg_set(em, "%s: a row is missing from the copy", d->path);
    return E_CORRUPT;
}

/* Puts changes in until there are enough, in one transaction. Returns as backend_diff_next(). */
static int put_changes(struct backend_defrag *d, size_t rows_max, struct errmsg *em)
{
    struct backend_change c;
    uint64_t bytes = 0;
    int rc = 1;
    for (size_t i = 0; rc == 1 && i < rows_max && bytes < DEFRAG_PORTION_BYTES; i++) {
        rc = backend_diff_next(d->diff, &c);
        if (rc < 0) (void)read_failed(d, rc, em);
        if (rc != 1) break;
        int put = put_change(d, &c, &bytes, em);
        if (put < 0) rc = put;
    }
    if (rc < 0 && d->tx.txn != NULL) {
        row_tx_abort(&d->tx);
    } else if (d->tx.txn != NULL) {
        int done = backend__error(row_tx_commit(&d->tx), d->path, em);
        /* LMDB reports a short write as EIO. */
        if (done == E_IO && backend__free_below(d->b->disk, d->path, DEFRAG_PORTION_BYTES))
            done = failed(em, d->path, E_NOSPACE);
        if (done < 0) rc = done;
    }
    d->round_bytes += bytes;
    d->unsynced_bytes += bytes;
    return rc;
}

/* Checks table `t` of the copy against the state that it now holds: by the digest if both have one,
 * and otherwise by the number of rows. `d->tx` is open. */
static int compare_table(struct backend_defrag *d, enum table t, struct errmsg *em)
{
    const struct backend_file *f = d->next.file;
    struct table_tally expected = {.rows = f->info.row_count[t]};
    struct table_tally found = {.rows = d->tx.tally.table[t].rows};
    if (d->encoding.format == 1) {
        MDB_stat st = {0};
        (void)mdb_stat(d->tx.txn, d->dbi[t], &st);
        found.rows = st.ms_entries;
    } else if (f->info.format >= 2) {
        expected = f->tally.table[t];
        found = d->tx.tally.table[t];
    }
    int rc = tally_check(t, &expected, &found, em);
    if (rc < 0) errmsg_prefix(em, "%s differs from the store", d->path);
    return rc;
}

static int compare_tables(struct backend_defrag *d, struct errmsg *em)
{
    int rc = copy_failed(d, row_tx_begin(&d->tx, d->env, d->dbi, d->encoding.compression), em);
    if (rc < 0) return rc;
    for (unsigned t = 0; rc == 0 && t < TABLE_COUNT; t++)
        rc = compare_table(d, (enum table)t, em);
    row_tx_abort(&d->tx);
    return rc;
}

static int begin_round(struct backend_defrag *d, struct errmsg *em)
{
    ASSERT(d->phase == PHASE_DONE);
    int rc = state_hold(d, &d->next, em);
    if (rc < 0) return rc;
    rc = backend_diff_new(&d->b->alloc, d->now.file, d->next.file, &d->diff);
    if (rc < 0) return failed(em, d->path, rc);
    d->rounds++;
    d->round_bytes = 0;
    d->phase = PHASE_CHANGES;
    return 0;
}

static int end_round(struct backend_defrag *d, struct errmsg *em)
{
    int rc = compare_tables(d, em);
    if (rc == 0) rc = sync_copy(d, em);
    if (rc < 0) return rc;
    backend_diff_free(d->diff);
    d->diff = NULL;
    state_drop(&d->now);
    d->now = d->next;
    d->next = (struct state){NULL, NULL, NULL};
    d->phase = PHASE_DONE;
    return 0;
}

static int change_on(struct backend_defrag *d, size_t rows_max, struct errmsg *em)
{
    int rc = put_changes(d, rows_max, em);
    if (rc == 0) return end_round(d, em);
    if (rc == 1 && d->unsynced_bytes >= DEFRAG_SYNC_BYTES) rc = sync_copy(d, em);
    return rc < 0 ? rc : 1;
}

/* --- face ------------------------------------------------------------------------------------------------------ */

int backend_defrag_begin(struct backend_lmdb *b, const struct backend_defrag_opts *o,
                         struct backend_defrag **out, struct errmsg *em)
{
    ASSERT(b->tx.rows.txn == NULL);
    struct backend_defrag *d = alloc_zero(&b->alloc, sizeof *d);
    if (d == NULL) return E_NOMEM;
    d->b = b;
    if (o != NULL) d->opts = *o;
    d->encoding.format = d->opts.converts ? BACKEND_FORMAT_MAX : backend_lmdb_format(b);
    d->encoding.compression = b->compression;
    d->expected_bytes = backend_defrag_bytes(b);
    choose_compression(d);
    row_tx_init(&d->tx, &b->alloc);
    /* Rows that change meanwhile are compressed again, and those that were dense must not grow. */
    d->tx.writer.effort = d->effort == BACKEND_DENSE ? BACKEND_DENSE : BACKEND_TIGHT;
    int rc = backend__path_join(d->path, b->path, ".tmp.defrag", em);
    if (rc == 0) rc = backend__path_join(d->lock, b->path, ".tmp.defrag-lock", em);
    backend__retired_close(b);
    if (rc == 0 && (b->retired != NULL || (d->opts.automatic && b->retired_auto != NULL))) {
        errmsg_set(em, "%s: reads from before the last defragmentation are still open", b->path);
        rc = E_BUSY;
    }
    if (rc == 0) rc = state_hold(d, &d->now, em);
    if (rc < 0) {
        backend_defrag_drop(d);
        return rc;
    }
    *out = d;
    return 0;
}

int backend_defrag_step(struct backend_defrag *d, size_t rows_max, struct errmsg *em)
{
    ASSERT(rows_max > 0);
    if (d->opts.stop != NULL && d->opts.stop(d->opts.arg)) return E_INTR;
    switch (d->phase) {
    case PHASE_BUILD: return build_on(d, rows_max, em);
    case PHASE_OPEN: return open_copy(d, em);
    case PHASE_CHANGES: return change_on(d, rows_max, em);
    case PHASE_DONE: return 0;
    }
    return 0;
}

int backend_defrag_next(struct backend_defrag *d, struct errmsg *em)
{
    ASSERT(d->phase == PHASE_DONE);
    if (d->rounds >= DEFRAG_ROUNDS_MAX) return 0;
    if (d->rounds > 0 && d->round_bytes < DEFRAG_SWAP_BYTES) return 0;
    int rc = begin_round(d, em);
    return rc < 0 ? rc : 1;
}

/* The rest of the changes, at once. */
static int catch_up(struct backend_defrag *d, struct errmsg *em)
{
    int rc = begin_round(d, em);
    if (rc == 0) rc = 1;
    while (rc == 1)
        rc = change_on(d, SIZE_MAX, em);
    if (rc == 0) rc = backend__error(mdb_env_set_flags(d->env, MDB_NOSYNC, 0), d->path, em);
    return rc;
}

static int check_quota(const struct backend_defrag *d, struct errmsg *em)
{
    struct backend_size size = {0};
    const int rc = backend__size(d->b, &size);
    if (rc < 0) return failed(em, d->b->path, rc);
    return backend_quota_check(&d->b->quota, size.in_use_bytes, backend_defrag_copy_bytes(d), em);
}

/* Gives back what `d` holds but the copy's file. */
static void drop_states(struct backend_defrag *d)
{
    end_build(d);
    backend_diff_free(d->diff);
    d->diff = NULL;
    state_drop(&d->next);
    state_drop(&d->now);
    row_tx_deinit(&d->tx);
}

static void drop_copy(struct backend_defrag *d)
{
    ASSERT(d->env == NULL || d->env != d->b->env);
    backend__env_close(d->b, d->env);
    if (d->file != NULL) d->b->disk->close(d->b->disk->arg, d->file);
    d->env = NULL;
}

int backend_defrag_swap(struct backend_defrag *d, bool *must_end, struct errmsg *em)
{
    ASSERT(d->phase == PHASE_DONE && d->b->tx.rows.txn == NULL);
    struct backend_lmdb *b = d->b;
    *must_end = false;
    int rc = catch_up(d, em);
    if (rc == 0) rc = check_quota(d, em);
    if (rc == 0) FAILPOINT("defragBeforeRename");
    if (rc == 0) rc = backend__take_place(b, d->path, d->lock, must_end, em);
    if (rc < 0 && !*must_end) {
        backend_defrag_drop(d);
        return rc;
    }
    drop_states(d);
    if (rc == 0) {
        backend__switch_to(b, d->env, d->file, d->opts.automatic);
    } else {
        drop_copy(d); /* the file has its new name and keeps it */
    }
    alloc_free(&b->alloc, d, sizeof *d);
    return rc;
}

void backend_defrag_drop(struct backend_defrag *d)
{
    if (d == NULL) return;
    struct backend_lmdb *b = d->b;
    bool made = d->file != NULL;
    drop_states(d);
    drop_copy(d);
    if (made) (void)b->disk->unlink(b->disk->arg, d->path);
    if (made) (void)b->disk->unlink(b->disk->arg, d->lock);
    alloc_free(&b->alloc, d, sizeof *d);
}

uint64_t backend_defrag_copy_bytes(const struct backend_defrag *d)
{
    MDB_envinfo info = {0};
    MDB_txn *txn = NULL;
    uint64_t pages = 0;
    ASSERT(d->phase == PHASE_DONE);
    (void)mdb_env_info(d->env, &info);
    int rc = mdb_txn_begin(d->env, NULL, MDB_RDONLY, &txn);
    if (rc == 0) rc = backend__count_used(txn, d->dbi, &pages);
    if (txn != NULL) mdb_txn_abort(txn);
    return (rc == 0 ? pages : (uint64_t)info.me_last_pgno + 1) * WALK_PAGE_BYTES_MIN;
}

unsigned backend_defrag_rounds(const struct backend_defrag *d)
{
    return d->rounds;
}
