/* The v2 store of etcd 3.5 and older, read from a data directory.
 *
 * Those versions keep v2 keys only in their .snap files and as requests in the WAL. Both are purged
 * once this server runs, so a take-over saves the keys to member/v2-keys, where they stay until
 * `etcd-utl import-v2` carries them into the prefix. Formats: doc/formats/v2.md.
 *
 * Thread: any that may block. */
#ifndef V2_LEGACY_H
#define V2_LEGACY_H

#include "membership/membership.h"
#include "snap/datadir.h"
#include "v2/layout.h"

struct v2_legacy_dir {
    const struct disk *disk;
    const struct alloc *alloc;
    const struct datadir *dir;
};

struct v2_legacy_node {
    struct bytes path;       /* as clients see it; it may exceed the limits of layout.h */
    struct v2_record record; /* `created` is an index of the old store */
};

struct v2_legacy {
    struct v2_legacy_node *nodes; /* in the order of their creation, so parents come first */
    size_t node_count;
    uint64_t index;          /* of the old store */
    raft_index last_request; /* the last committed entry that apply would refuse; 0: none */
    bool has_users;          /* v2's own authentication was enabled */
    struct v2_store *store;  /* private */
};

/* Replays the newest .snap file and the committed WAL entries after it, or without `with_wal` only
 * reads that file. `applied` is the store's consistent index. Changes nothing. Gives `*out`; call
 * v2_legacy_deinit() in any case.
 * Errors: E_CORRUPT, E_NOMEM, and those of the WAL and .snap readers. */
int v2_legacy_scan(const struct v2_legacy_dir *d, bool with_wal, raft_index applied,
                   struct v2_legacy *out, struct errmsg *em);

/* As v2_legacy_scan(), but if that finds neither keys nor writes, reads the saved keys.
 * Errors: also E_UNSUPPORTED the writes follow a snapshot that lacks the saved keys. */
int v2_legacy_load(const struct v2_legacy_dir *d, raft_index applied, struct v2_legacy *out,
                   struct errmsg *em);

/* A zeroed `l` is allowed. */
void v2_legacy_deinit(struct v2_legacy *l);

/* Gives the members at the entry `applied` as the newest .snap file and the WAL have them.
 * `stored` are those of the store; a later
 * change that they show may be included, if applying the entries up to it again changes nothing.
 * Drop `*out` in any case.
 * Errors: as v2_legacy_scan(); E_NOTFOUND that file is newer, or lists no member. */
int v2_legacy_members(const struct v2_legacy_dir *d, const struct membership *stored,
                      raft_index applied, struct membership **out, struct errmsg *em);

/* Saves the keys durably, if there are any. Errors: E_NOMEM, and those of the disk. */
int v2_legacy_save(const struct v2_legacy_dir *d, const struct v2_legacy *l, struct errmsg *em);

/* For a store of upstream that is about to be converted: scans the directory and saves its keys.
 * Unless `unapplied` is NULL, it is set, and nothing is saved, if the WAL has v2 requests after
 * `applied`. If the scan fails, `em` says so and the result is 1. Errors: as v2_legacy_save(). */
int v2_legacy_keep(const struct v2_legacy_dir *d, bool with_wal, raft_index applied,
                   bool *unapplied, struct errmsg *em);

/* Returns whether saved keys wait for their import, and then says what to do in `advice`. */
bool v2_legacy_pending(const struct v2_legacy_dir *d, struct errmsg *advice);

/* Writes the command that imports the keys of the directory. */
void v2_legacy_command(const struct v2_legacy_dir *d, struct errmsg *out);

/* Renames the saved keys, if there are any, to member/v2-keys.imported. Errors: of the disk. */
int v2_legacy_retire(const struct v2_legacy_dir *d, struct errmsg *em);

/* Returns the v2 request in the data of a normal raft entry; it is empty for a v3 request. */
struct bytes v2_legacy_request(struct bytes entry);

#endif
