/* A store file of either kind, ours (LMDB) or upstream's (bbolt), opened for reading without a server.
 *
 * FILE on a command line is a store, a file of `snapshot save` (with or without its SHA-256 behind it), or a data
 * directory, which stands for its member/snap/db. A zstd-compressed file is read through a
 * temporary copy. Nothing else is written or made; memory does not grow with the file.
 *
 * Thread: one at a time. */
#ifndef OFFLINE_DB_FILE_H
#define OFFLINE_DB_FILE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "convert/source.h"
#include "env/backend.h"
#include "env/disk.h"

/* What every job of this module gets. */
struct offline_opts {
    const struct disk *disk;
    const struct alloc *alloc;
    /* A folder for what has to be sorted and does not fit into memory; the files have no name while they are used.
     * NULL: /tmp. */
    const char *temp_dir;
    /* How long to wait for a store that a server holds, in ns: 0 not at all, < 0 for ever. */
    int64_t lock_wait_ns;
    /* Of a long job, now and then; NULL: nobody asks. */
    void (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes);
    void *progress_arg;
    /* What is no store at all is told in upstream's bare words, for commands that are given one file. */
    bool unnamed;
    /* Only for a copy of the store: damaged revisions of format 2 are left out, and a scan tells
     * `warn` of them. */
    bool skips_damaged;
    /* A store that may only be read is locked for a change too, since there may be none to make. */
    bool locks_readable;
    /* For offline_db_open_current(): */
    const char *wal_dir; /* NULL or "": member/wal of the data directory */
    bool store_only;     /* the WAL is not read */
    bool keeps_kind;     /* a copy with the WAL's entries has the store's kind */
    bool lists_members;  /* the caller prints or copies the rows of members */
    bool names_member;   /* the user has called the path a data directory */
    bool takes_newest;   /* of a directory of backups, even if an older backup is better */
    void (*warn)(void *arg, const char *text); /* may be NULL */
    void (*note)(void *arg, const char *text); /* gets `warn_arg` too; may be NULL */
    void *warn_arg;
};

enum offline_kind { OFFLINE_LMDB, OFFLINE_BBOLT };

struct offline_db_info {
    enum offline_kind kind;
    unsigned format; /* of an LMDB store: 1 or 2 */
    uint32_t page_bytes;
    uint64_t total_bytes; /* pages in use or free: what etcd calls the size of the db */
    uint64_t file_bytes;  /* as the file system says */
    bool has_trailer;     /* 32 bytes stand behind the pages: the SHA-256 of `snapshot save` */
    bool compressed;      /* by zstd; the sizes and the handle are those of the temporary copy */
    bool has_losses;      /* a scan has skipped damaged rows */
    const char *path;     /* of the file itself */
};

struct offline_db;

/* Opens FILE after a look at its first pages.
 *
 * Owner:   borrows `o` until offline_db_close(), `path` for the call; gives `*out`.
 * Errors:  E_NOENT (`stat FILE: no such file or directory`); E_LOCKED a server has it open; E_UNSUPPORTED or E_CORRUPT it is no
 *          store, or a damaged one (`em` says what is wrong); E_NOMEM, E_IO, ... */
int offline_db_open(const struct offline_opts *o, const char *path, struct offline_db **out,
                    struct errmsg *em);

/* The same, but messages about the content call the file `name`, which is borrowed as `o` is. */
int offline_db_open_as(const struct offline_opts *o, const char *path, const char *name,
                       struct offline_db **out, struct errmsg *em);

/* Waits, as long as `o` allows, until no server has the store `path` open. Errors: E_LOCKED. */
int offline_db_wait(const struct offline_opts *o, const char *path, struct errmsg *em);

/* Readers take no lock, so a server can start at any time. Returns `rc`, the result of reading the
 * store so far, or E_LOCKED if a server has opened it since offline_db_open(). */
int offline_db_outcome(struct offline_db *db, int rc, struct errmsg *em);

/* Notes that the caller holds the store's lock, so that it is not taken for a server's. */
void offline_db_locked(struct offline_db *db);

/* A NULL `db` is allowed. */
void offline_db_close(struct offline_db *db);

/* Valid until the file is closed. */
const struct offline_db_info *offline_db_info(const struct offline_db *db);
const struct offline_opts *offline_db_opts(const struct offline_db *db);
struct disk_file *offline_db_handle(const struct offline_db *db);

/* The read side of `struct backend` over the file, valid until it is closed. Spans of a cursor are valid until that cursor
 * moves, spans of get() until the next get(). */
const struct backend *offline_db_face(const struct offline_db *db);

/* The source of a copy (convert/copy.h), valid until the file is closed. */
struct convert_source *offline_db_source(struct offline_db *db);

/* As convert_scan(), followed by offline_db_outcome(). */
int offline_db_scan(struct offline_db *db, const struct convert_scan *s, struct errmsg *em);

/* That the SHA-256 behind the file, if it has one, is that of its content. Errors: E_CORRUPT it is
 * not, or the pages are followed by something else; E_NOMEM, of the disk. A member's store passes
 * if upstream's server may have written to it. */
int offline_db_check_digest(struct offline_db *db, struct errmsg *em);

/* After a mismatch: returns whether one of upstream's programs is shown to have written to the
 * file, which outdates the SHA-256. It may read the file several times. */
bool offline_db_was_rewritten(const struct offline_db *db);

/* Where FILE leads: itself, or member/snap/db of a data directory. `out` has DATADIR_PATH_BYTES_MAX bytes. Errors: E_NOENT with
 * upstream's words (`stat FILE: no such file or directory`), E_TOOBIG, of the disk. */
int offline_db_path(const struct disk *disk, const char *given, char *out, struct errmsg *em);

#endif
