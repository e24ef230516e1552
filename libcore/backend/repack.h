/* Refills the leaves that a compaction leaves partly empty.
 *
 * Compressed rows share leaves, and LMDB merges a leaf only when it is less than a quarter full. So
 * the deletion of a compressed row opens a span: the next pages of the table, which are counted.
 * When the deletions leave the span, its rows are written again if that frees enough pages. This
 * happens in the transaction that deletes, which has to write many of those leaves anyway.
 *
 * Rows keep their keys, values and sums. Only the places where they are split change, and nothing
 * is decompressed. Functions return LMDB's codes; after an error, only abort is left.
 *
 * Thread: that of the transaction. */
#ifndef BACKEND_REPACK_H
#define BACKEND_REPACK_H

#include "backend/row_tx.h"

enum {
    REPACK_SPAN_PAGES = 64, /* about one page is lost at the ends of a span */
    /* A transaction rewrites no further span after so many pages, to keep its sync short. */
    REPACK_TX_PAGES = 512
};

struct repack {
    const struct alloc *alloc;
    size_t written_pages; /* in this transaction */
    /* The span: the rows from revision `from` to just before revision `until`. */
    bool open;
    uint8_t from[ROW_REVISION_BYTES], until[ROW_REVISION_BYTES];
    size_t span_pages, table_pages; /* when it was opened */
};

/* Prepares `p` for a new transaction. It holds no memory between calls. */
void repack_begin(struct repack *p, const struct alloc *alloc);

/* Leaves all spans of this transaction as they are. Call it before the first repack_del(). */
void repack_skip(struct repack *p);

/* Deletes the row of `key` from TABLE_KEY, as row_tx_del() does. Keys should ascend. */
int repack_del(struct repack *p, struct row_tx *x, struct bytes key);

/* Ends the open span, if any. Call it before a put into TABLE_KEY, and before the commit. A span
 * stays as it is if it has a damaged row, or if there is no memory for a copy. */
int repack_finish(struct repack *p, struct row_tx *x);

#endif
