/* What `etcd-ctl history` and `etcd-utl history` share: their flags, which changes they show, and
 * the output.
 *
 * Changes go through two external sorts, so memory does not grow with their number. Values are not
 * kept, and are fetched only for the changes that -p prints. Thread: one at a time. */
#ifndef TOOL_HISTORY_H
#define TOOL_HISTORY_H

#include "cli/command.h"
#include "offline/replay/changes.h"
#include "print/print.h"

struct offline_history_values {
    int64_t count;
    bool prefix, patch;
};

/* The three rows of these flags, for a struct of values that begins with them. */
/* clang-format off */
#define OFFLINE_HISTORY_ROWS                                                                       \
    {"count", CLI_INT, 'n', offsetof(struct offline_history_values, count), NULL,                  \
     "show only this many of the latest changes; 0 means all", NULL},                              \
    {"patch", CLI_BOOL, 'p', offsetof(struct offline_history_values, patch), NULL,                 \
     "show how each value differs from the previous one", NULL},                                   \
    {"prefix", CLI_BOOL, 0, offsetof(struct offline_history_values, prefix), NULL,                 \
     "select all keys with the given prefix", NULL}
/* clang-format on */

struct offline_history {
    /* Set by the caller, who zeroes the rest; borrowed until offline_history_deinit(): */
    const struct offline_opts *opts;
    const struct offline_history_values *values;
    enum cli_format format;
    bool with_authors; /* the simple format has their columns */
    struct cli_out *out, *err;
    struct errmsg *em;
    /* Appends the value of a put that was added. */
    int (*fetch)(void *arg, struct bytes key, struct offline_event_id id, struct buf *out,
                 struct errmsg *em);
    void *arg;
    int64_t compacted; /* 0: never; needed only by offline_history_print() */
    /* Set by offline_history_init(): */
    struct offline_keys_opts range;
    /* Set by offline_history_print(): */
    uint64_t printed;
    /* private */
    struct offline_sort *by_key, *by_revision;
    struct buf end, record, held, texts[2];
    int revision_width, user_width;
};

/* Checks the flags, the format and `key`, which it borrows. Returns an exit code; call
 * offline_history_deinit() in any case. */
int offline_history_init(struct offline_history *h, struct bytes key);
void offline_history_deinit(struct offline_history *h);

/* Copies a change of a key in `range`; `arg` is the struct offline_history. Changes may come in any
 * order. Errors: those of offline_sort_put(). */
int offline_history_add(void *arg, const struct offline_event *c);

/* Forgets the changes that were added. */
void offline_history_reset(struct offline_history *h);

/* Prints the changes, oldest first. Of those up to `compacted`, it prints only the last put of each
 * key that existed then, whatever else the store has not yet removed. Call it once.
 * Errors: those of offline_sort_next(), `fetch` and cli_put_value_diff(). */
int offline_history_print(struct offline_history *h);

#endif
