/* `snapshot save` from a stopped data directory: the file that a running server would have sent, for upstream's tools and ours. */
#ifndef OFFLINE_SAVE_H
#define OFFLINE_SAVE_H

#include "convert/copy.h"
#include "offline/db_file.h"

struct offline_save_result {
    uint64_t bytes; /* of the file, its SHA-256 included */
};

/* Writes the store that `from` leads to (a data directory or a store) as a bbolt file with its SHA-256 behind it: as TO.part,
 * renamed to TO when it is durable. For a data directory it includes the tail of the WAL
 * (dir/current.h).
 *
 * Errors: those of offline_db_open_current() and offline_db_scan(); E_UNSUPPORTED; E_NOSPACE, E_IO,
 * ...: TO is as before. */
int offline_save(const struct offline_opts *o, const char *from, const char *to,
                 struct offline_save_result *out, struct errmsg *em);

/* The same bytes, handed to `put` in order. All of the store is looked at before the first one; whoever gets them sees by the
 * SHA-256 at their end that they are whole. Errors: as above, and those of `put`. */
int offline_save_to(const struct offline_opts *o, const char *from, convert_put_fn put, void *arg,
                    struct offline_save_result *out, struct errmsg *em);

#endif
