/* The one way in which a changed store takes the place of a user's data.
 *
 * The result is synced, read back and validated page by page. It must have exactly the rows that
 * were meant, the intended index and members, and no row that a start refuses. A fault of that
 * last kind passes if the source has one too, so that a damaged store can still be rescued.
 *
 * A result that fails is E_IO, and never E_CORRUPT, which would blame the source.
 * Thread: that of the source. */
#ifndef CONVERT_PUBLISH_H
#define CONVERT_PUBLISH_H

#include "convert/copy.h"

struct membership;

/* Returns the intent of a store at `index` with `members`, which it borrows. */
struct convert_intent convert_intent_of(uint64_t index, const struct membership *members);

/* Writes the copy as the new file `path`, and checks it. After an error the file is deleted again.
 * The caller publishes it, and syncs its directory. Errors: as convert_copy(). */
int convert_stage(const struct convert_copy *c, const char *path, struct convert_result *result,
                  struct errmsg *em);

/* The same for a plain copy of the file `from` as LMDB. Also syncs the directory. */
int convert_stage_lmdb(const struct convert_opts *o, const char *from, const char *to,
                       struct errmsg *em);

/* Replaces the store `path` by the copy, durably and in one step. The copy gets the owner and mode
 * of `c->like`, or else of `path`. It is staged as `temp`, which a killed run may have left.
 * Errors: as convert_copy(); `path` is then the old store or the new one. */
int convert_publish(const struct convert_copy *c, const char *path, const char *temp,
                    struct convert_result *result, struct errmsg *em);

/* Sets or removes one row of the LMDB store `path`, which it locks. This takes a transaction in
 * place of a copy, so it needs no space; a result that fails the check is taken back.
 * Errors: those of backend_lmdb_open() and of the disk; E_IO. */
int convert_publish_row(const struct convert_opts *o, const char *path,
                        const struct bbolt_overlay *row, struct errmsg *em);

#endif
