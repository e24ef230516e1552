/* Ordered tables with one write transaction: the store below the heart.
 *
 * Implementations: LMDB and an in-memory one with a crash model (ring 2). Tables are upstream's buckets, keyed
 * as they are (bbolt-format.md 8), so that both forms convert one to one; what a store cannot hold as it
 * is (LMDB: keys over 511 bytes) is its own affair. */
#ifndef ENV_BACKEND_H
#define ENV_BACKEND_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/errmsg.h"

/* In name order, as hashes walk them. */
enum table {
    TABLE_ALARM,
    TABLE_AUTH,
    TABLE_AUTH_ROLES,
    TABLE_AUTH_USERS,
    TABLE_CLUSTER,
    TABLE_KEY,
    TABLE_LEASE,
    TABLE_MEMBERS,
    TABLE_MEMBERS_REMOVED,
    TABLE_META,
    TABLE_COUNT
};

struct backend_tx;     /* the one write transaction */
struct backend_read;   /* a read transaction: one consistent state */
struct backend_cursor; /* inside a read transaction */

struct backend_size {
    uint64_t total_bytes;  /* last used page x page size; Status reports it as dbSize */
    uint64_t in_use_bytes; /* the same without free pages; what the quota counts */
    uint64_t plain_bytes;  /* about what would be in use without compression; 0: not known */
};

/* A value of TABLE_KEY as far as it can be had without decompression. */
struct backend_brief {
    struct bytes bytes;   /* the KeyValue; it may lack its field `value` */
    size_t whole_bytes;   /* with that field */
    uint32_t whole_crc;   /* the CRC-32C of those bytes; if `in_place`, it may be 0 for unknown */
    uint32_t saved_bytes; /* of those, by compression in the store */
    bool in_place; /* `bytes` lacks nothing, and is valid as long as values of other tables are */
};

enum backend_need {
    BACKEND_NEED_FIELDS,   /* all but the value */
    BACKEND_NEED_VERIFIED, /* the same, and the stored value has passed its checksums */
    /* Only `whole_bytes`, which may be unverified: for a caller that reads the row later. */
    BACKEND_NEED_LENGTH
};

enum backend_ask {
    BACKEND_ASK_LEAVES,
    BACKEND_ASK_OVERFLOW, /* waits for the row's leaves, which tell where those pages are */
    BACKEND_ASK_FOLLOWING /* a few dozen leaves from the row on; may wait as a job's reads do */
};

/* A long value of TABLE_KEY is read in parts of about this size. One that was compressed as a
 * single frame is a single part. */
enum { BACKEND_PART_BYTES = 64 * 1024 };
/* About so many bytes at the start of the field `value` can be had at little cost. */
enum { BACKEND_GLANCE_BYTES = 384 };
/* Space after a decompressed value: zstd copies in strides, and is slower near a buffer's end. */
enum { BACKEND_SLACK_BYTES = 64 };

/* Where a part begins or ends. Only the backend looks inside. */
struct backend_mark {
    uint32_t value_at, value_crc, stored_at;
};

/* Some bytes of a value of TABLE_KEY. It is all zeros before a row's first part, and is handed back
 * for the next one, which may be read in another transaction. */
struct backend_part {
    /* Set by a caller that wants, from offset 0, only what is cheap. That may be little, and the
     * part is not handed back. */
    bool glance;
    struct bytes bytes; /* from the offset that was asked for */
    size_t whole_bytes;
    bool in_place;     /* nothing was decoded or copied */
    uint32_t encoding; /* the marks are void if the row has been stored in another way since */
    struct backend_mark start, end;
};

static inline struct backend_brief backend_brief_of(struct bytes whole)
{
    return (struct backend_brief){.bytes = whole, .whole_bytes = whole.len, .in_place = true};
}

struct backend {
    /* --- write side: the backend thread only --- */
    /* Errors: E_NOMEM; others end the process. Never waits: there is one writer. */
    int (*begin)(void *arg, struct backend_tx **out, struct errmsg *em);
    /* Keys of TABLE_KEY that only grow are appended; a put of a present key replaces. Both spans are copied.
     * After any error of put() or del() the transaction takes no more: abort() it. E_NOSPACE, E_NOMEM: the same
     * content may be tried again in a new transaction. Any other error: the process must end. */
    int (*put)(struct backend_tx *tx, enum table t, struct bytes key, struct bytes value,
               struct errmsg *em);
    int (*del)(struct backend_tx *tx, enum table t, struct bytes key,
               struct errmsg *em); /* absent: 0 */
    /* Durable when it returns 0. Always ends the transaction. E_NOSPACE: nothing changed and the same content
     * may be tried again in a new transaction. Any other error: the process must end. */
    int (*commit)(struct backend_tx *tx, struct errmsg *em);
    void (*abort)(struct backend_tx *tx);

    /* --- read side: any thread; a transaction and its cursors stay on one thread at a time --- */
    /* E_BUSY: too many read transactions at once, try later; E_NOMEM. */
    int (*read_begin)(void *arg, struct backend_read **out, struct errmsg *em);
    void (*read_end)(struct backend_read *r);
    /* E_NOTFOUND when absent; E_CORRUPT the row is damaged; E_INTR only in this transaction;
     * E_NOMEM. `*value` is valid until read_end(), but one of TABLE_KEY, which may have been
     * decompressed, only until the transaction's next look-up. */
    int (*get)(struct backend_read *r, enum table t, struct bytes key, struct bytes *value);
    /* Cursors are closed before read_end(). */
    int (*cursor_open)(struct backend_read *r, enum table t, struct backend_cursor **out);
    void (*cursor_close)(struct backend_cursor *c);
    /* To the first key >= `key` (empty: the first of all), then on; E_NOTFOUND behind the last, and again
     * after that. next() follows a seek(). Either of `k` and `v` may be NULL. Spans are valid until
     * read_end(), but those of TABLE_KEY only until the cursor moves or is closed. Errors as get();
     * a scan of a whole table also ends with E_CORRUPT if its rows are not all those that were
     * committed. */
    int (*seek)(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v);
    int (*next)(struct backend_cursor *c, struct bytes *k, struct bytes *v);

    int (*size)(void *arg, struct backend_size *out); /* any thread; of the last committed state */

    /* --- optional, may be NULL; most have a function below that allows for that --- */
    int (*get_brief)(struct backend_read *r, struct bytes key, enum backend_need need,
                     struct backend_brief *out);
    int (*get_part)(struct backend_read *r, struct bytes key, size_t offset,
                    struct backend_part *part);
    /* Starts to read pages of a row of TABLE_KEY from the disk, without waiting for those pages. */
    void (*ask)(struct backend_read *r, struct bytes key, enum backend_ask what);
    /* Returns true if the beginning of such a row can be read without the disk. Never waits. */
    bool (*is_cached)(struct backend_read *r, struct bytes key);
    void (*cursor_brief)(struct backend_cursor *c, enum backend_need need,
                         const struct backend_brief **current);
    /* Writes all of the incomplete value that a brief cursor gave last to `to`, which has space for
     * BACKEND_SLACK_BYTES more. Once for a row; after an error the cursor can only be closed.
     * Errors: as get(). */
    int (*cursor_whole)(struct backend_cursor *c, uint8_t *to);
    const char *(*fault)(struct backend_read *r);
    void (*damaged)(struct backend_read *r, const char *what);
    void *arg;
};

/* Tells the store's owner of damage that only the reader can see, such as a missing row. */
void backend_read_damaged(const struct backend *b, struct backend_read *r, const char *what);

/* Like get() on TABLE_KEY, but decompresses nothing. */
int backend_get_brief(const struct backend *b, struct backend_read *r, struct bytes key,
                      enum backend_need need, struct backend_brief *out);

/* Like get() on TABLE_KEY, but decodes only the part that has the byte at `offset`. The offsets of
 * one row do not decrease. Errors: as get(); E_CORRUPT also if the value ends before `offset`. */
int backend_get_part(const struct backend *b, struct backend_read *r, struct bytes key,
                     size_t offset, struct backend_part *part);

/* Makes `*part` the rest of a value that is at hand. Errors: E_CORRUPT it ends before `offset`. */
int backend_part_of(struct bytes whole, size_t offset, struct backend_part *part);

/* Lets a cursor that has not moved yet give brief values. Returns where it describes the row that
 * it gave last, valid until it is closed, or NULL if its values are always whole. */
const struct backend_brief *backend_cursor_brief(const struct backend *b, struct backend_cursor *c);
/* The same with BACKEND_NEED_VERIFIED. */
const struct backend_brief *backend_cursor_verified(const struct backend *b,
                                                    struct backend_cursor *c);

/* Describes the error `rc` of a read in `r`; for damage, with file, table and row. Returns `rc`. */
int backend_read_failed(const struct backend *b, struct backend_read *r, int rc, struct errmsg *em);

/* The bucket's name upstream: "alarm", "authRoles", ... Static storage. */
const char *table_name(enum table t);

#endif
