/* The keys of an export, in key order: of a file of JSON lines, or of a store or snapshot through
 * `etcd-utl export`. The child keeps the storage code and its libraries out of etcd-ctl, where they
 * would slow down every start. One thread. */
#ifndef ETCD_CTL_EXPORT_READER_H
#define ETCD_CTL_EXPORT_READER_H

#include <sys/types.h>

#include "../ctl.h"
#include "../input.h"
#include "../keys/sort.h"
#include "pb/kv.h"
#include "print/jsonl.h"
#include "tool/db_tool.h"

struct export_reader {
    /* Set by the caller, who zeroes the rest; borrowed until export_reader_close(): */
    const char *path; /* "-": standard input */
    struct bytes prefix;
    int64_t revision;             /* of a store; 0: the latest */
    struct offline_source source; /* of a data directory */
    /* private */
    bool opened, has_count;
    bool prepared, unordered, sorts;
    struct key_sort sorted; /* all keys, if `sorts` */
    pid_t child;            /* 0: none */
    struct input input;
    struct cli_jsonl json;
    struct buf last_key;
    uint64_t line, keys, count;
};

/* Opens the file. Call export_reader_close() in any case.
 * Errors, with the cause in `em`: E_INVAL a revision was asked of an export; those of open(). */
int export_reader_open(struct export_reader *r, struct errmsg *em);
/* Ends the child. A reader that was never opened is allowed. */
void export_reader_close(struct export_reader *r);

/* Returns the next key of the struct export_reader `arg`, valid until the next call, or E_NOTFOUND.
 * Errors: E_INVAL a bad line, fewer keys than the header counts, or a failure of etcd-utl, which
 * has printed its cause; those of input_line() and key_sort_put(). Of a repeated key the last line
 * counts, as in an import. */
int export_reader_next(void *arg, struct pb_kv *out, struct errmsg *em);

#endif
