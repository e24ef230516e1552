/* Reads a long row part by part, so that a response needs neither all of it in memory nor a read
 * transaction between two parts. Thread: that of the cursor. */
#ifndef BACKEND_ROW_PART_H
#define BACKEND_ROW_PART_H

#include "backend/row_cursor.h"

/* Completes backend_get_part() for the row that `c` has just got with ROW_WANT_SHORT, or for a
 * glance with ROW_WANT_BRIEF. The spans of its source must stay valid when that moves.
 * `part->bytes` is valid until the next use of `c`.
 * Errors: E_CORRUPT; E_NOMEM; those of the source. */
int row_part_read(struct row_cursor *c, size_t offset, struct backend_part *part);

/* Writes the whole value of `c->row`, which is brief and incomplete, as row_expand() does. The
 * cursor can then go on to the next row. Errors: E_CORRUPT; E_NOMEM; those of the source. */
int row_part_read_all(struct row_cursor *c, uint8_t *to);

#endif
