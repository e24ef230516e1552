/* Copies a store into a new file of either kind, with some rows replaced or left out.
 *
 * The whole source is validated: for LMDB in the pass that copies it, and for bbolt before the
 * first byte is written. Thread: that of the source. */
#ifndef CONVERT_COPY_H
#define CONVERT_COPY_H

#include "convert/source.h"

/* The SHA-256 that follows a backup. This layer has no implementation of its own. */
struct convert_digest {
    void *(*begin)(void); /* NULL without memory */
    void (*put)(void *state, struct bytes piece);
    void (*end)(void *state, uint8_t *out); /* writes 32 bytes, and frees the state */
};

/* What an LMDB copy does with the rows of an LMDB source. Those of bbolt are always fresh. */
enum convert_rows {
    CONVERT_ROWS_FRESH, /* compresses their values into the newest format */
    CONVERT_ROWS_KEPT,  /* keeps their codecs, and the source's format */
    /* Compresses each again, and takes the smaller result, in the newest format. But format 1 is
     * kept: only the member can compare its rows with its peers' before they get checksums. */
    CONVERT_ROWS_SMALLEST
};

/* Everything is borrowed for the call. */
struct convert_copy {
    struct convert_source *from;
    bool to_bbolt;                        /* otherwise to LMDB */
    enum backend_compression compression; /* LMDB only */
    bool densely;                         /* LMDB only; BACKEND_DENSE, whatever the size */
    enum convert_rows rows;               /* LMDB only */
    uint64_t quota_bytes;                 /* LMDB only; unless 0, backend/quota.h applies */
    const struct convert_digest *trailer; /* bbolt only; NULL: none */
    const struct bbolt_overlay *overlay;  /* as in `struct bbolt_tables` */
    size_t overlay_count;
    bool (*is_revision)(struct bytes key); /* LMDB only; unless NULL, it validates those of `key` */
    /* LMDB only, and with CONVERT_ROWS_FRESH: borrows each row of the source. May be NULL. */
    walk_row_fn observe;
    void *observe_arg;
    /* Rows of `key` that are left out: a bit for each of the first `drop_rows`. */
    const uint8_t *drop;
    uint64_t drop_rows;
    const char *like; /* the file whose owner and mode the copy gets; NULL: 0600 less the umask */
    struct convert_intent intent;
    /* convert_publish() only: called when the copy is durable and checked, before it gets its name.
     * An error leaves the old store. May be NULL. */
    int (*ready)(void *arg, struct errmsg *em);
    void *ready_arg;
};

/* Creates `path` and syncs it, but not its directory. After an error it is deleted again. `result`
 * may be NULL. The file is not read back, so this is for scratch copies; see publish.h.
 * Errors: those of convert_scan(); E_EXIST, E_NOSPACE, E_IO, E_NOMEM. */
int convert_copy(const struct convert_copy *c, const char *path, struct convert_result *result,
                 struct errmsg *em);

/* Borrows the next piece of a file. An error ends the copy. */
typedef int (*convert_put_fn)(void *arg, struct bytes piece);

/* Hands the bytes of a bbolt file to `put` instead. Errors: as above, and those of `put`. */
int convert_copy_out(const struct convert_copy *c, struct convert_result *result, struct errmsg *em,
                     convert_put_fn put, void *arg);

#endif
