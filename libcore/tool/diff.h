/* What `etcd-utl diff` and `etcd-ctl diff` share: a merge of two sorted streams of keys, in
 * constant memory, and its output. It needs no code that reads a store. Thread: one at a time. */
#ifndef TOOL_DIFF_H
#define TOOL_DIFF_H

#include "pb/kv.h"
#include "tool/db_tool.h"

struct offline_key_stream {
    /* Returns the next key in ascending order, valid until the next call, or E_NOTFOUND. */
    int (*next)(void *arg, struct pb_kv *out, struct errmsg *em);
    void *arg;
};

/* Takes a key; `a` or `b` is NULL where it is missing. Non-zero ends the merge. */
typedef int (*offline_diff_fn)(void *arg, const struct pb_kv *a, const struct pb_kv *b);

/* Calls `each` for every key of either side, in key order.
 * Errors: those of the streams; what `each` returned. */
int offline_merge(const struct offline_key_stream sides[2], offline_diff_fn each, void *arg,
                  struct errmsg *em);

/* The same for only the keys that differ. Revisions, version and lease count too, unless
 * `value_only` is set or one side has no mod revision. */
int offline_diff(const struct offline_key_stream sides[2], bool value_only, offline_diff_fn each,
                 void *arg, struct errmsg *em);

struct offline_diff_out {
    struct cli_out *out;
    enum cli_format format; /* simple, or JSON lines */
    bool null;              /* lines end with NUL */
    bool patch;             /* a value that differs is shown as a unified diff */
    struct errmsg *em;      /* for the errors of that */
    bool different;         /* a difference was printed */
};

/* The row of -p, for a bool at offset `at`. */
#define OFFLINE_PATCH_ROW(at)                                                                      \
    {                                                                                              \
        "patch", CLI_BOOL, 'p', (at), NULL, "show the values that differ, as a unified diff", NULL \
    }

/* Fails if `d` has `patch` with another form of output. Returns an exit code. */
int offline_check_patch(const struct offline_diff_out *d, struct errmsg *em);

/* An offline_diff_fn that prints; `arg` is a struct offline_diff_out.
 * Errors: that of the output; those of cli_put_value_diff(). */
int offline_put_difference(void *arg, const struct pb_kv *a, const struct pb_kv *b);

/* Flushes the output, and returns the exit code of a comparison that ended with `rc`, as diff(1)
 * has them. */
int offline_diff_status(const struct offline_diff_out *d, int rc);

/* Returns the flags for reading argument `side` of a call with offline_diff_rows. --wal-dir belongs
 * to the first data directory among the two arguments. */
struct offline_source offline_diff_source(const struct disk *d, const struct cli_call *call,
                                          unsigned side);

/* Prints a key as a JSON object, without a newline. */
void offline_put_pair(struct cli_out *o, const struct pb_kv *kv, bool with_value);

#endif
