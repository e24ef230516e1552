/* A store file of either kind, LMDB or bbolt, opened for reading and scanned.
 *
 * Thread: any that may block, one at a time. The file must not change while it is open. */
#ifndef CONVERT_SOURCE_H
#define CONVERT_SOURCE_H

#include <stdbool.h>
#include <stdint.h>

#include "backend/walk.h"
#include "convert/convert.h"

struct bbolt;
struct backend_file;

struct convert_source {
    /* Set by the caller, and borrowed until convert_source_close(). */
    const struct convert_opts *o; /* its disk, allocator and progress */
    const char *path;             /* only for messages if `file` is given */
    struct disk_file *file;       /* NULL: `path` is opened */
    /* Unless NULL, damaged revisions of format 2 are left out. A scan that asks for no rows reports
     * each of them here, with `o->arg`. */
    void (*lost)(void *arg, const char *what);

    /* Set by convert_source_open(). */
    enum convert_kind kind; /* also if the file then fails to open */
    unsigned format;        /* of an LMDB store; 0 for bbolt */
    uint32_t page_bytes;
    uint64_t total_bytes;  /* of all pages, used or free */
    uint64_t in_use_bytes; /* about the same without free pages; for bbolt, with them */
    uint64_t plain_bytes;  /* format 2: about the size as a bbolt file */
    /* The read side. A cursor's spans are valid until it moves, those of get() until the next. */
    struct backend face;

    struct bbolt *bbolt;
    struct backend_file *lmdb;
    bool owns_file;
    bool copyable;        /* a scan `for_copy` has passed */
    bool has_lone_branch; /* a scan has found one (bbolt/bbolt.h); a copy has none */
};

/* Opens `s`, and validates its meta pages. After an error nothing is open.
 * Errors: those of bbolt_open() and backend_file_open(). */
int convert_source_open(struct convert_source *s, struct errmsg *em);

/* May be called again, and on a source that was never opened. */
void convert_source_close(struct convert_source *s);

enum { CONVERT_ALL_TABLES = (1 << TABLE_COUNT) - 1 };

/* Spans are valid for the call. A function that returns anything but 0 ends the scan. */
struct convert_scan {
    walk_row_fn row;       /* may be NULL */
    walk_packed_fn packed; /* unless NULL, it gets the rows of `kept_codecs` as they are stored */
    unsigned kept_codecs;  /* from row_kept_codecs() */
    /* One fault; the scan continues where the format allows it. NULL: the first fault ends it. */
    int (*fault)(void *arg, const char *what);
    void *arg;
    uint32_t *hash;  /* unless NULL, gets the CRC-32C of the names, keys and values of all tables */
    uint32_t tables; /* whose rows are handed out: bits 1 << enum table */
    bool for_copy;   /* refuse rows in unknown buckets, which a copy would lose */
};

/* Validates the whole file in one pass, and hands out its rows in key order. Tables come in name
 * order, but `key` comes last (with `hash` it may be in its place).
 * Errors: E_CORRUPT with page and reason in `em`; E_UNSUPPORTED; E_NOMEM, E_IO; what a function of
 * `scan` or the progress function returned. */
int convert_scan(struct convert_source *s, const struct convert_scan *scan, struct errmsg *em);

#endif
