/* What `etcd-utl du` and `etcd-ctl du` share: sums of sorted keys by prefix, printed largest first.
 *
 * Only the prefixes of the current key are in memory; finished ones go to an external sort. It
 * needs no code that reads a store. Thread: one at a time. */
#ifndef TOOL_DU_H
#define TOOL_DU_H

#include "cli/command.h"
#include "offline/db_sort.h"
#include "print/print.h"

enum { OFFLINE_DU_DEPTH_MAX = 64 };

struct offline_du_values {
    int64_t depth;
    struct bytes separator;
    bool null;
};

/* The three rows of these flags, for a struct of values that begins with them. */
#define OFFLINE_DU_ROWS                                                                            \
    {"depth", CLI_INT,                                                                             \
     0,       offsetof(struct offline_du_values, depth),                                           \
     "1",     "number of levels to show below the prefix",                                         \
     NULL},                                                                                        \
        {"separator", CLI_STRING,                                                                  \
         0,           offsetof(struct offline_du_values, separator),                               \
         "/",         "character that ends a level",                                               \
         NULL},                                                                                    \
    {                                                                                              \
        "null", CLI_BOOL, '0', offsetof(struct offline_du_values, null), NULL,                     \
            "print prefixes unescaped, and end lines with NUL", NULL                               \
    }

struct offline_du_sum {
    uint64_t bytes, keys, history_bytes, history_rows;
};

struct offline_du {
    /* Set by the caller, and borrowed until offline_du_deinit(): */
    const struct offline_opts *opts;
    const struct offline_du_values *values;
    struct bytes prefix; /* of all keys */
    enum cli_format format;
    bool with_history;
    struct errmsg *em;
    /* private */
    struct offline_sort *finished;
    struct buf path; /* the longest open prefix */
    struct buf record;
    size_t open; /* levels; the first is `prefix` */
    size_t lengths[OFFLINE_DU_DEPTH_MAX + 1];
    struct offline_du_sum sums[OFFLINE_DU_DEPTH_MAX + 1];
};

/* Checks the flags and the format. Returns an exit code; call offline_du_deinit() in any case. */
int offline_du_init(struct offline_du *du);
void offline_du_deinit(struct offline_du *du);

/* Counts a key, or with `history` an old revision of one; `arg` is the struct offline_du. Keys come
 * in ascending order and begin with the prefix. Errors: those of offline_sort_put(). */
int offline_du_add(void *arg, struct bytes key, uint64_t bytes, bool history);

/* Prints the sums. Only a table is held in memory. Errors: those of offline_sort_next(). */
int offline_du_print(struct offline_du *du, struct cli_out *out);

#endif
