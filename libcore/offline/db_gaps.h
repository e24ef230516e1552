/* Gaps that lost rows leave in the histories of keys. Internal to the module.
 *
 * A server, ours or upstream's, takes a key's version and create revision from its oldest row, and
 * counts the later ones. Across a gap, the result depends on whether the store was compacted before
 * that start, so members would differ at the next put. A rescue omits the rows before a gap. */
#ifndef OFFLINE_DB_GAPS_H
#define OFFLINE_DB_GAPS_H

#include "offline/db_file.h"

struct offline__history_row {
    int64_t main, create, version, lease;
    bool tomb;
};

/* Returns why `now` cannot be the next row of the key after `before`, or NULL if it can. */
const char *offline__gap_between(const struct offline__history_row *before,
                                 const struct offline__history_row *now);

struct offline__gaps {
    uint8_t *drop; /* as in `struct convert_copy` */
    size_t drop_bytes;
    uint64_t rows, dropped;
};

/* Marks each key's rows before its last gap. `*out` starts zeroed; free `out->drop` with the
 * allocator of `o` in any case. Errors: those of offline_db_scan() and offline_sort_put(). */
int offline__gaps_find(const struct offline_opts *o, struct offline_db *db,
                       struct offline__gaps *out, struct errmsg *em);

#endif
