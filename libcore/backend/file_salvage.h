/* A scan of the revisions in a store of format 2 that skips damaged rows and pages.
 *
 * It gives only verified rows, in rising order, and every scan of one file gives the same ones.
 * Thread: one at a time. */
#ifndef BACKEND_FILE_SALVAGE_H
#define BACKEND_FILE_SALVAGE_H

#include "backend/file_int.h"

struct file_salvage {
    struct file_tree *tree;    /* not moved yet; of TABLE_KEY, unless only losses matter */
    struct row_reader *reader; /* for whole values of that table */
    /* Hears of each loss, in words that do not name the file. May be NULL. */
    void (*lost)(void *arg, const char *what);
    void *arg;
    /* The rest starts as zeros. */
    bool begun;
    bool stays;   /* the record at hand has yet to be read */
    bool in_loss; /* pieces belong to a row that was reported */
    struct table_tally seen;
    uint8_t last[ROW_REVISION_BYTES + 1]; /* the key given last */
    size_t last_bytes;
};

/* Gives the next intact row, valid until the next call.
 * Errors: E_NOTFOUND after the last; E_NOMEM; those of the disk. */
int file__salvage_next(struct file_salvage *s, struct row *out);

#endif
