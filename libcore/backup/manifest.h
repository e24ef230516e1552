/* The manifest of a backup, and the names of both files. Format: doc/formats/backup.md. Any thread.
 */
#ifndef BACKUP_MANIFEST_H
#define BACKUP_MANIFEST_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/errmsg.h"

enum { BACKUP_TEXT_BYTES = 80, BACKUP_MANIFEST_BYTES_MAX = 64 * 1024 };

/* A reading of the clock, and of one that cannot be set. */
struct backup_moment {
    int64_t time_ms;
    char boot_id[BACKUP_TEXT_BYTES]; /* "": unknown */
    int64_t uptime_ms;
};

/* What a snapshot itself records. */
struct backup_content {
    int64_t revision;
    int64_t compact_revision; /* -1: never compacted */
    int64_t index, term;
    int64_t keys;
    int64_t unleased_keys; /* -1: unknown, as in the manifests of release 0.3.0 */
    int64_t hash;          /* HashKV at `revision` */
};

struct backup_manifest {
    char file[BACKUP_TEXT_BYTES]; /* in the manifest's directory */
    int64_t sequence;             /* counts the runs into one directory */
    struct backup_moment taken;
    uint64_t cluster_id, member_id;
    uint64_t lineage_id; /* 0: the cluster reported none */
    uint64_t branch;     /* tells lineages with the same IDs apart */
    bool lacks_branch;   /* an earlier release wrote it, without `branch` and `accepted` */
    char server_version[BACKUP_TEXT_BYTES];
    struct backup_content content;
    bool confirmed;        /* another member had the same hash ... */
    uint64_t confirmed_by; /* ... namely this one */
    bool suspect;          /* the revision fell, or the keys halved */
    bool accepted;         /* it was taken with --accept-shrink */
    bool compressed, filtered;
    int64_t snapshot_bytes, file_bytes;
    char sha256[BACKUP_TEXT_BYTES]; /* of the file, in hexadecimal */
};

struct backup_name {
    char text[BACKUP_TEXT_BYTES];
};

void backup_moment_now(struct backup_moment *out);

/* Returns whether the uptimes of two moments can be compared. */
bool backup_same_boot(const struct backup_moment *a, const struct backup_moment *b);

/* Sets `m->file` from the time, the sequence number, `compressed` and `filtered`. */
void backup_manifest_name_file(struct backup_manifest *m);

/* Returns the name of the manifest of `m->file`. */
struct backup_name backup_manifest_name(const struct backup_manifest *m);

/* Returns what follows etcd-TIME-SEQUENCE in `name`, such as ".json", and sets `*sequence`. Returns
 * NULL for a name of another form. */
const char *backup_name_suffix(const char *name, int64_t *sequence);

/* Append one line of JSON. Errors: as buf_put(). */
int backup_manifest_put(const struct backup_manifest *m, struct buf *out);
int backup_content_put(const struct backup_content *c, struct buf *out);

/* Read what those wrote, and skip unknown members. A manifest's file must have the name that
 * backup_manifest_name_file() gives it. Errors: E_CORRUPT; E_UNSUPPORTED a later format. */
int backup_manifest_parse(struct bytes json, struct backup_manifest *out, struct errmsg *em);
int backup_content_parse(struct bytes json, struct backup_content *out, struct errmsg *em);

#endif
