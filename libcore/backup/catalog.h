/* The backups of a directory, as their manifests describe them. Other files are ignored. Reading
 * takes no lock. Thread: one at a time. */
#ifndef BACKUP_CATALOG_H
#define BACKUP_CATALOG_H

#include "backup/manifest.h"
#include "env/disk.h"

struct backup_dir {
    const struct disk *disk;
    const struct alloc *alloc;
    const char *path;
};

enum backup_state {
    BACKUP_PRESENT,    /* the file is there, and has its size */
    BACKUP_MISSING,    /* only the manifest is there */
    BACKUP_CHANGED,    /* the file has another size, or cannot be examined */
    BACKUP_UNDESCRIBED /* the manifest cannot be read; only `sequence` is set in it */
};

enum { BACKUP_PROBLEM_BYTES = 128 };

struct backup_entry {
    struct backup_name name; /* of the manifest */
    struct backup_manifest manifest;
    enum backup_state state;
    int rc; /* unless present: E_CORRUPT, E_NOENT, E_ACCES, ... */
    char problem[BACKUP_PROBLEM_BYTES];
    size_t lineage; /* from 1, in the order of their first backups' times; 0: it is undescribed */
    bool checked;   /* set by backup_choose(): `rc` covers the checksum */
    bool expired;   /* set by backup_retention_mark() */
};

struct backup_catalog {
    struct backup_entry *v; /* by lineage, then by raft index, then by time */
    size_t count, lineage_count;
    int64_t last_sequence; /* in any name of the directory; 0: none */
    struct buf memory;
};

/* Gives `*out`; call backup_catalog_deinit() in any case. Errors: those of wal_fs_list(). */
int backup_catalog_read(const struct backup_dir *d, struct backup_catalog *out, struct errmsg *em);
void backup_catalog_deinit(struct backup_catalog *c);

/* Returns whether `d` has a subdirectory `member`, which makes it a data directory. */
bool backup_dir_is_member(const struct backup_dir *d);

/* Reads the manifest in the file `name`. Errors: those of backup_manifest_parse() and the disk. */
int backup_manifest_read(const struct backup_dir *d, const char *name, struct backup_manifest *out,
                         struct errmsg *em);

/* Reads the manifest that belongs to a backup's file by its name, also after `unzstd`.
 * Errors: E_NOENT there is none; those of backup_manifest_read(). */
int backup_manifest_of(const struct backup_dir *d, const char *file, struct backup_manifest *out);

/* Sets `m->sha256` and `m->file_bytes` from the file `name`. Errors: E_NOMEM, those of the disk. */
int backup_file_measure(const struct backup_dir *d, const char *name, struct backup_manifest *m,
                        struct errmsg *em);

/* Checks the file of `e` against its checksum. Errors, without a file name in `em`: E_CORRUPT;
 * `e->rc`; those of backup_file_measure(). */
int backup_file_check(const struct backup_dir *d, const struct backup_entry *e, struct errmsg *em);

#endif
