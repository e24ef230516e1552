/* extract: the payload of a snapshot: of a .snap file the tree of members it carries, of a file of `snapshot save` the store
 * without the digest behind it. The digest is checked before a byte is given out. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "offline/advice.h"
#include "offline/dir/current.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/part_file.h"
#include "os/sha256.h"
#include "os/signal.h"
#include "snap.h"
#include "wal/wal_fs.h"

enum { PIECE_BYTES = 1 << 18 };

/* A span of a file, or bytes in memory. */
struct payload {
    struct disk_file *file; /* NULL: `bytes` */
    uint64_t size_bytes;
    struct bytes bytes;
    struct offline_db *db; /* whose file it is */
};

typedef int (*piece_fn)(void *arg, struct bytes piece);

static int each_piece(const struct payload *p, piece_fn fn, void *arg)
{
    const struct disk *d = os_disk();
    if (p->file == NULL) return fn(arg, p->bytes);
    uint8_t *piece = alloc_lined(&os_heap, PIECE_BYTES);
    int rc = piece == NULL ? E_NOMEM : 0;
    for (uint64_t at = 0; at < p->size_bytes && rc == 0;) {
        uint64_t left = p->size_bytes - at;
        size_t got = 0;
        size_t want = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
        rc = d->read(d->arg, p->file, at, piece, want, &got);
        if (rc == 0 && got < want) rc = E_EOF;
        rc = offline_db_outcome(p->db, rc, NULL);
        if (rc == 0) rc = fn(arg, bytes_of(piece, got));
        at += got;
    }
    alloc_lined_free(&os_heap, piece, PIECE_BYTES);
    return rc;
}

/* ---- writing ---------------------------------------------------------------------------------------- */

static int to_stdout(void *arg, struct bytes piece)
{
    (void)arg;
    return file_write_fd(STDOUT_FILENO, piece);
}

static int to_file(void *arg, struct bytes piece)
{
    return part_file_append(arg, piece);
}

static int put_in_place(const struct payload *p, const char *path, bool force, struct errmsg *em)
{
    const struct disk *d = os_disk();
    struct part_file part;
    struct disk_stat st;
    if (!force && d->stat(d->arg, path, &st) == 0) {
        errmsg_set(em, "\"%s\" already exists; use --force to replace it", path);
        return E_EXIST;
    }
    int rc = part_file_open(&part, d, path, em);
    if (rc < 0) return rc;
    const char *const files[] = {part.name};
    signals_guard_files(files, 1);
    rc = each_piece(p, to_file, &part);
    rc = rc < 0 ? wal_fs_fail(em, rc, "write", part.name) : part_file_commit(&part, em);
    part_file_close(&part);
    signals_guard_files(NULL, 0);
    return rc;
}

/* ---- the command ------------------------------------------------------------------------------------ */

static int give(const struct payload *p, const struct snap_extract_values *v, struct errmsg *em)
{
    const char *path = cli_text(v->output);
    bool file = *path != '\0' && strcmp(path, "-") != 0;
    int rc = file ? put_in_place(p, path, v->force, em) : each_piece(p, to_stdout, NULL);
    if (rc < 0 && file) offline_advise(rc, em);
    if (file) return rc;
    if (rc < 0 && rc != E_CLOSED) errmsg_set(em, "cannot write the output: %s", err_text(rc));
    return rc;
}

static int extract_snap(const char *path, const struct snap_extract_values *v, struct errmsg *em)
{
    struct offline_snap s;
    int rc = offline_snap_read(os_disk(), &os_heap, path, &s, em);
    if (rc < 0) return rc;
    const struct payload p = {.bytes = s.file.data};
    rc = give(&p, v, em);
    offline_snap_deinit(&s);
    return rc;
}

static int extract_db(struct snap_tool *t, const char *path, const struct snap_extract_values *v,
                      struct errmsg *em)
{
    struct offline_db *db;
    offline_use_source(&t->tool, &v->source);
    t->tool.opts.keeps_kind = true;
    int rc = offline_db_open_current(&t->tool.opts, path, &db, em);
    if (rc < 0) return rc;
    const struct offline_db_info *info = offline_db_info(db);
    struct payload p = {.file = offline_db_handle(db), .db = db};
    p.size_bytes = info->file_bytes - (info->has_trailer ? SHA256_BYTES : 0);
    rc = offline_db_check_digest(db, em);
    if (rc == 0) rc = give(&p, v, em);
    if (rc < 0) rc = offline_db_outcome(db, rc, em);
    offline_db_close(db);
    return rc;
}

static int extract(struct snap_tool *t, struct bytes file, const struct snap_extract_values *v,
                   struct errmsg *em)
{
    bool is_snap = false;
    const char *path;
    if (snap_path_of(t, file, &path, em) != CLI_OK) return E_IO;
    int rc = snap_is_snap_file(path, &is_snap, em);
    if (rc != 0) return rc;
    return is_snap ? extract_snap(path, v, em) : extract_db(t, path, v, em);
}

int snap_extract_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct snap_tool *t = arg;
    snap_begin(t, call);
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "extract needs exactly one argument, a file");
    int rc = extract(t, call->args.items[0], call->values, em);
    if (rc == 0 || rc == E_CLOSED) return CLI_OK;
    if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    bool corrupt = rc == E_CORRUPT || rc == E_FILE_TYPE || rc == E_SNAP_CRC || rc == E_SNAP_EMPTY;
    return corrupt ? SNAP_EXIT_CORRUPT : SNAP_EXIT_TROUBLE;
}
