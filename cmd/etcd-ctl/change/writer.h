/* Sends changes in transactions. A write whose outcome is unknown is never repeated, since another
 * client may have written meanwhile. One thread.
 *
 * The first failure is final: it sets `rc`, `status` and the text of `em`, and every later call
 * only returns `rc`. */
#ifndef ETCD_CTL_CHANGE_WRITER_H
#define ETCD_CTL_CHANGE_WRITER_H

#include "../ctl.h"
#include "base/map.h"
#include "cli/bar.h"
#include "plan/op.h"

enum writer_mode {
    /* Several txns are in flight. A false guard concerns only its key, and a refused txn is applied
     * up to the key that is to blame. */
    WRITER_PARALLEL,
    /* One txn at a time, which is split only if it is too large. A false guard is a failure. */
    WRITER_ORDERED,
    /* The same with a single txn, which is never split. */
    WRITER_ATOMIC
};

struct writer_batch;

struct writer {
    /* Set by the caller, who zeroes the rest; borrowed until writer_deinit(): */
    struct ctl *ctl;
    struct client *client;
    struct errmsg *em;
    enum writer_mode mode;
    size_t keys_max;        /* of a txn; 0: no limit */
    bool any_size;          /* only `keys_max` and writer_flush() end a txn of WRITER_ORDERED */
    bool no_timeout;        /* --command-timeout counts only if it was given */
    bool skips_unmet;       /* a false guard is not a conflict */
    bool blames_key;        /* an error names the first key of its txn */
    const uint64_t *number; /* of the record that is being read; may be NULL */
    /* Borrows each txn of WRITER_ORDERED once it is applied; may be NULL. */
    void (*on_applied)(void *arg, struct bytes ops, size_t count);
    void *arg;
    struct cli_bar bar; /* the caller may use it too */
    uint64_t total;     /* operations, for the bar; 0: not known */
    /* Results: */
    uint64_t done; /* operations, also those that were unmet or replaced by a later one */
    uint64_t conflicts;
    bool name_was_taken;   /* a key that had to be absent was not */
    bool key_was_repeated; /* a guarded operation had the key of an unfinished one */
    struct plan_op_counts counts;
    int rc, status;
    uint64_t failed_at;    /* the record that `em` is about */
    uint64_t first_unsure; /* all records before it are done */
    uint64_t doubt_until;  /* the last record of a failed txn that may have been applied, or 0 */
    /* private */
    struct writer_batch *batches, *filling;
    struct map_bytes keys; /* of unfinished operations, to the end of the key's last one */
    size_t flight_count, flight_bytes, flight_bytes_max;
    size_t optional_bytes; /* of the guards of writer_prefer(), with which the txn begins */
    uint64_t signal_ns;    /* when a signal was noticed; 0: none */
};

/* `w` must not move. writer_deinit() drops what is not sent, and accepts a zeroed writer. */
void writer_init(struct writer *w);
void writer_deinit(struct writer *w);

/* Copies `op` into a txn, and sends the previous txn if that is full. Of a repeated key the last
 * value counts; with guards, each depends on the outcome of the earlier ones. */
int writer_add(struct writer *w, const struct plan_op *op);

/* Adds only the guard of `op` to the txn of WRITER_ATOMIC. */
int writer_require(struct writer *w, const struct plan_op *op);

/* The same, but before any other call. These guards are left out if the server refuses the txn with
 * them for its size, or for the number of its comparisons. */
int writer_prefer(struct writer *w, const struct plan_op *op);

/* Sends what has been added, and waits for all responses. */
int writer_flush(struct writer *w);

/* Takes responses until `fd` is readable. If its writer pauses, a txn is sent although it is not
 * full. */
int writer_wait(struct writer *w, int fd);

/* Fails at the present record, with the text that `em` has or else with that of `rc`. */
int writer_fail(struct writer *w, int status, int rc);

/* Counts `key` as a conflict, and lists it on standard error. */
void writer_conflict(struct writer *w, struct bytes key);

#endif
