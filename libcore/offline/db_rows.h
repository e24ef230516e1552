/* Shared by the jobs on rows of table `key`: their revisions, and which row is the newest of its key. Inside of the module. */
#ifndef OFFLINE_DB_ROWS_H
#define OFFLINE_DB_ROWS_H

#include "offline/db_file.h"
#include "offline/db_sort.h"
#include "pb/kv.h"

enum { OFFLINE_REV_BYTES = 17, OFFLINE_REV_TOMB_BYTES = 18 };

struct offline__rev {
    int64_t main;
    uint64_t sub;
    bool tomb;
};

/* E_CORRUPT: it is no revision key. */
int offline__rev_parse(struct bytes key, struct offline__rev *out);
/* The key of a row; `out` is what it points into. */
struct bytes offline__rev_key(const struct offline__rev *rev, uint8_t out[OFFLINE_REV_TOMB_BYTES]);

/* Both parts of a row. E_CORRUPT, with words in `em`. */
int offline__row(struct bytes key, struct bytes value, struct offline__rev *rev, struct pb_kv *kv,
                 struct errmsg *em);

/* Main revision of a value of table meta; -1 when it is absent. E_CORRUPT. */
int offline__meta_rev(const struct offline_db *db, const char *name, int64_t *out,
                      struct errmsg *em);
/* A number of 8 bytes of table meta; 0 when it is absent. */
int offline__meta_u64(const struct offline_db *db, const char *name, uint64_t *out,
                      struct errmsg *em);

/* The compact revision, and the least that the current one can be (bbolt-format.md 10). */
struct offline__marks {
    int64_t finished, scheduled; /* -1: never */
    int64_t compacted;           /* the larger; -1: never */
};
int offline__marks_read(const struct offline_db *db, struct offline__marks *out, struct errmsg *em);
/* Returns the revision that a server reports for a store whose last row has `last_row`. */
int64_t offline__revision(const struct offline__marks *marks, int64_t last_row);

/* --- which rows are the newest of their keys ---------------------------------------------------------- */

/* Keys are told apart by 80 bits of SipHash under a key of the run: two of a thousand million keys are
 * taken for one with a chance of less than one in a million. A record is hash, and row number with flags. */
struct offline__newest {
    struct offline_sort *sort;
    uint8_t secret[16];
};

/* Told for each key: the number of its newest row, and whether that is a deletion, or a deletion at the very
 * revision that was asked for came before it. */
typedef int (*offline__newest_fn)(void *arg, uint64_t row, bool deleted, bool ended);

/* The whole hash of a key under `n`'s secret. */
void offline__key_hash(const struct offline__newest *n, struct bytes key, uint8_t out[16]);

int offline__newest_init(struct offline__newest *n, const struct offline_opts *o,
                         struct errmsg *em);
void offline__newest_deinit(struct offline__newest *n);
/* Rows come in their order; `row` < 2^46. `ends`: a deletion behind which no row of the key counts. */
int offline__newest_put(struct offline__newest *n, struct bytes key, uint64_t row, bool tomb,
                        bool ends, struct errmsg *em);
int offline__newest_each(struct offline__newest *n, offline__newest_fn fn, void *arg,
                         struct errmsg *em);

#endif
