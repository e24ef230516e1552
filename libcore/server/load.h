/* Building the index while the store's file is walked: the walk reads, checks and decodes rows in one thread, and another
 * one puts them into the index.
 *
 * What goes from one to the other are batches of what the index takes of a row: keys and numbers, no values. There are a few of them, so the
 * walk waits when the index is behind. A store that fits into one batch needs no thread. */
#ifndef SERVER_LOAD_H
#define SERVER_LOAD_H

#include "base/log.h"
#include "env/clock.h"
#include "mvcc/mvcc.h"

struct load;

enum { LOAD_PROGRESS_MS = 1000 };

/* Gives what mvcc_load_begin() has made its rows; ended by load_end(). Borrows all until then; `log` hears each
 * LOAD_PROGRESS_MS how far the walk is. Errors: E_NOMEM. */
int load_new(struct mvcc *m, const struct alloc *alloc, const struct clock *clock,
             const struct log *log, struct load **out);

/* One row of TABLE_KEY, in order, with the CRC-32C of its whole value. Borrows both. Errors: as
 * mvcc_load_row(), of this row or one before; E_BUSY no thread. */
int load_row(struct load *l, struct bytes rev_key, const struct backend_brief *kv,
             struct errmsg *em);

/* No row comes any more: the other thread sorts them, and the caller is free for what else a start has to do. */
void load_close(struct load *l);

/* Closes if need be, waits until the last row is in the index, and frees `l`. NULL is allowed. Errors: as load_row(). */
int load_end(struct load *l, struct errmsg *em);

#endif
