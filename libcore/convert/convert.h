/* From the store of upstream to ours and back: files, and whole data directories.
 *
 * The ten tables are the same on both sides, so nothing is translated; rows are checked on the way (the whole
 * reading side is validated page by page), and nothing is lost. A result is written under another
 * name, synced, checked (publish.h), and only then renamed: at every moment the old file or the new
 * one is there, whole.
 *
 * Thread: any that may block; nothing is kept between calls. */
#ifndef CONVERT_CONVERT_H
#define CONVERT_CONVERT_H

#include <stdbool.h>
#include <stdint.h>

#include "backend/encoding.h"
#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "base/upstream.h"
#include "bbolt/bbolt_write.h"
#include "env/backend.h"
#include "env/disk.h"
#include "env/parallel.h"
#include "snap/datadir.h"

struct member;

/* What a command means a new store to say. It is checked before the store is used (publish.h). */
struct convert_intent {
    uint64_t index;               /* the consistent index; 0: that of the source */
    const struct member *members; /* borrowed; NULL: those of the source */
    size_t member_count;
};

struct convert_opts {
    const struct disk *disk;
    const struct alloc *alloc;
    const struct parallel *parallel; /* compresses and verifies rows; may be NULL */
    /* Bytes done and in all; a negative E_... ends the work with that value, and nothing is changed. May be NULL. */
    int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes);
    void *arg;
    bool paced; /* the new file is written with DISK_PACED */
    /* Files only: rows put in place of, or beside, those of the source. Sorted by table, then key; a NULL value.data takes a
     * row out. */
    const struct bbolt_overlay *overlay;
    size_t overlay_count;
    struct convert_intent intent;
    enum backend_compression compression; /* of a new LMDB file */
    uint64_t dense_bytes;                 /* half the member's quota; 0: it is not known */
};

enum convert_kind {
    CONVERT_ABSENT, /* no file */
    CONVERT_EMPTY,  /* no byte in it */
    CONVERT_LMDB,
    CONVERT_BBOLT,
    CONVERT_OTHER /* neither; a damaged one whose first pages are lost is this, too */
};

/* What the file at `path` is, by the magic numbers of its first pages. Errors: of the disk, but no E_NOENT. */
int convert_kind(const struct disk *disk, const char *path, enum convert_kind *out,
                 struct errmsg *em);

/* --- files -------------------------------------------------------------------------------------- */

/* What came over. */
struct convert_result {
    uint64_t row_count[TABLE_COUNT];
    uint64_t bytes; /* size of the new file; of a dry run, an estimate or 0 */
};

/* Either kind to LMDB, in one pass and unchecked, as convert_copy().
 * `to` must not exist; on an error it does not. It gets permissions, and
 * as far as may be the owner, of `from`. `result` may be NULL.
 *
 * Errors: those of bbolt_open() and bbolt_walk(), or backend_walk(); E_UNSUPPORTED a bucket that has no place in our store; E_EXIST;
 *         E_NOSPACE, E_IO, E_NOMEM. Durable when it returns 0, the folder's entry too. */
int convert_to_lmdb(const struct convert_opts *o, const char *from, const char *to,
                    struct convert_result *result, struct errmsg *em);

/* Either kind to bbolt: one pass that checks, one that plans, one that writes. The same rules. */
int convert_to_bbolt(const struct convert_opts *o, const char *from, const char *to,
                     struct convert_result *result, struct errmsg *em);

/* --- data directories ----------------------------------------------------------------------------- */

/* Users whose password upstream cannot check: told once each, before anything is written. */
typedef void (*convert_user_fn)(void *arg, struct bytes name);

struct convert_source;

struct convert_dir_opts {
    struct convert_opts base;
    const struct datadir *dir;
    convert_user_fn user; /* may be NULL */
    void *user_arg;
    /* Unless NULL, users and version are those of this store, which includes the WAL's entries. */
    struct convert_source *current;
    bool force;   /* to bbolt: go on in spite of such users */
    bool dry_run; /* check all, change nothing */
};

/* Makes the data directory one of ours: member/snap/db becomes LMDB. Also finishes what a crash cut short; one that is ours is
 * left alone (`*changed` false).
 *
 * On the way: the new store grows as db.tmp.convert; then db is renamed to db.upstream, the new one to db, the folder
 * synced, and db.upstream deleted. With both db and db.upstream there: an LMDB `db` that is whole wins, anything else
 * is made anew from db.upstream; a bbolt `db` beside db.upstream is refused.
 *
 * Errors: E_NOENT no store at all; E_LOCKED a server runs on the directory; those of convert_to_lmdb(); `em` names the file.
 *         The directory is then as before, or in one of the states above, from which the next call goes on. */
int convert_dir_to_lmdb(const struct convert_dir_opts *o, bool *changed,
                        struct convert_result *result, struct errmsg *em);

/* Returns 1 if a conversion was cut short so that convert_dir_to_lmdb() would take db.upstream for
 * the store, and 0 if it would take db. Locks and changes nothing.
 * Errors: E_EXIST both are upstream's; those of the disk. */
int convert_dir_takes_leftover(const struct convert_dir_opts *o, struct errmsg *em);

/* Makes it one that upstream starts from: db and any INDEX.snap.db become bbolt, our own db-lock
 * and ballast go. A file that is bbolt already is validated, and written again if it has a branch
 * with one child (bbolt/bbolt.h).
 *
 * Errors: the same; E_UNSUPPORTED there are users whose password upstream cannot check, and not `force`. */
int convert_dir_to_bbolt(const struct convert_dir_opts *o, bool *changed,
                         struct convert_result *result, struct errmsg *em);

/* True for a hash that upstream can check: bcrypt's text, or none. */
bool convert_hash_is_portable(struct bytes password);

/* Returns the number of users in `s` with another hash, and passes each to `each` unless NULL.
 * Errors: those of reading the store. */
int convert_count_unportable_users(const struct convert_source *s, convert_user_fn each, void *arg,
                                   struct errmsg *em);

/* --- the storage version: upstream's own `migrate` -------------------------------------------------- */

struct convert_version_result {
    bool changed;        /* false: it was at the target already */
    bool forced;         /* only `force` allowed the change */
    etcd_version before; /* 3.5 when there is no storageVersion but a term */
};

/* What a store says of itself, before anything is done with it. Texts are "" where it says nothing. */
struct convert_peek {
    char storage_version[32]; /* absent before 3.6 */
    char cluster_version[32];
    uint64_t consistent_index;
    bool auth_enabled;
};
int convert_peek(const struct convert_opts *o, const char *path, struct convert_peek *out,
                 struct errmsg *em);
/* Reads the consistent index of a store: 0 if there is none, and UINT64_MAX if it is damaged.
 * Errors: of the disk. */
int convert_applied(const struct convert_opts *o, const char *path, uint64_t *out,
                    struct errmsg *em);
/* Counts the members that a store of either kind lists, and the voters among them. Errors: as
 * convert_peek(). */
int convert_count_members(const struct convert_opts *o, const char *path, size_t *count,
                          size_t *voters, struct errmsg *em);

/* Brings storageVersion of the store (of either kind) to `target`, 3.5 to 3.7, step by step, as upstream's migrate does. Going down it
 * reads the log for entries that the target does not know.
 *
 * Errors: E_UNSUPPORTED no such step, or the log holds newer entries: the text is upstream's; `force` sets (or for 3.5 removes) the
 *         version in spite of both. Others as above. The file is replaced in one step (bbolt) or changed in one
 *         transaction (LMDB). */
int convert_set_version(const struct convert_dir_opts *o, etcd_version target,
                        struct convert_version_result *result, struct errmsg *em);

#endif
