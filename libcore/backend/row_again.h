/* Compresses a row that is compressed already, in search of a smaller form (backend/row.h).
 *
 * All functions borrow their arguments for the call. Thread: that of the writer. */
#ifndef BACKEND_ROW_AGAIN_H
#define BACKEND_ROW_AGAIN_H

#include "backend/row.h"

/* As row_pack(), for a row that has `*head` and the body `old`, which `r` decompresses. Changes
 * neither `*head` nor `body` unless the new body is smaller.
 * Errors: E_CORRUPT, E_TOOBIG, E_NOMEM. */
int row_pack_again(struct row_writer *w, struct row_reader *r, struct bytes old,
                   struct row_head *head, struct buf *body);

/* Both return true if row_compress() would try no other codec, and so only repeat the work on a row
 * that has this one. The first takes the middle as LZ4 has written it. */
bool row_settles_for_lz4(const struct row_writer *w, struct bytes packed);
bool row_settles_for_zstd_dictionary(struct row_writer *w, struct bytes middle);

#endif
