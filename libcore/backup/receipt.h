/* What a restore with --all records about the cluster that it has prepared, so that
 * the result can be confirmed. Format: doc/formats/backup.md. Any thread. */
#ifndef BACKUP_RECEIPT_H
#define BACKUP_RECEIPT_H

#include <stdint.h>

#include "base/buf.h"
#include "base/errmsg.h"

/* The file's name in the output directory. */
#define BACKUP_RECEIPT_NAME "restore.json"

enum { BACKUP_RECEIPT_BYTES_MAX = 4096 };

struct backup_receipt {
    uint64_t cluster_id;
    uint64_t revision;
    uint64_t voters;
};

/* Appends one line of JSON. Errors: as buf_put(). */
int backup_receipt_put(const struct backup_receipt *r, struct buf *out);

/* Reads that line, which is from `path`. Errors: as small_file_members(). */
int backup_receipt_parse(struct bytes json, const char *path, struct backup_receipt *out,
                         struct errmsg *em);

#endif
