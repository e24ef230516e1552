/* A log for people and pipes: what etcd-dump-logs of 3.6 prints, byte for byte, or JSON lines.
 *
 * The plain dump shows the entries that a member would start with, behind a head with the last hard state; so the
 * log is read twice, and memory stays that of one record. The raw one shows all records as they lie in the files. */
#ifndef TOOL_WAL_DUMP_H
#define TOOL_WAL_DUMP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/errmsg.h"
#include "cli/out.h"
#include "env/disk.h"

#define OFFLINE_ENTRY_TYPES_DEFAULT "Normal,ConfigChange"

/* Borrowed for the call. */
struct offline_wal_dump {
    const struct disk *disk;
    const struct alloc *alloc;
    const char *wal_dir;    /* where the segments lie */
    const char *snap_dir;   /* where the .snap files lie; not looked at with `from_index` */
    const char *start_snap; /* NULL: the newest one that a start could use */
    bool from_index; /* start at `start_index` instead of a snapshot; entries below are left out */
    uint64_t start_index; /* inclusive */
    bool from_first;      /* start at the first segment, if `start_index` is before it */
    /* A raw dump that ends at a broken record is not an error. */
    bool as_upstream;
    uint64_t end_index;      /* exclusive; UINT64_MAX: none */
    const char *entry_types; /* NULL: OFFLINE_ENTRY_TYPES_DEFAULT */
    bool raw;
    bool show_secrets; /* otherwise passwords, hashes and tokens are overwritten */
    bool json;
    char line_end; /* '\n', or 0 with -0 */
    /* Decodes an entry's data: appends one line to `answer`, its end too. NULL: no decoder. */
    int (*decode)(void *arg, struct bytes data, struct buf *answer, struct errmsg *em);
    void *decode_arg;
    /* Takes a remark for people, a line or more. */
    void (*say)(void *arg, const char *text);
    void *say_arg;
};

/* Returns the first name in a list for `entry_types` that a dump would ignore, as a part of `list`,
 * or an empty text. Thread: any. */
struct bytes offline_wal_unknown_type(const char *list);

/* Prints to `out`. Stops early, without an error, when nobody reads `out` any more.
 *
 * Errors: what the log and the disk say, with upstream's words in `em` ("Failed opening WAL: ..."). What was printed
 *         before stands. */
int offline_wal_dump(const struct offline_wal_dump *o, struct cli_out *out, struct errmsg *em);

#endif
