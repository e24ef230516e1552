/* Many keys from standard input: reading them (bulk_in.c) and sending them in batches (bulk.c). */
#ifndef ETCD_CTL_BULK_H
#define ETCD_CTL_BULK_H

#include "cli/kv.h"
#include "ctl.h"
#include "print/jsonl.h"

/* --- input ----------------------------------------------------------------------------------------- */

enum bulk_form { BULK_JSONL, BULK_NULS };

struct bulk_in {
    enum bulk_form form;
    bool keys_only; /* no values; of BULK_NULS: one field a record */
    int fd;
    struct buf have; /* read, not yet taken from `at` on */
    size_t at;
    bool ended;
    struct buf scratch;
    uint64_t number; /* of the last record: a line, or a pair; from 1 */
    uint64_t skip;   /* so many are passed over unseen */
    /* Waits until there is something to read, in place of the read itself; false: read no more. NULL: nobody wants to. */
    bool (*wait)(void *arg);
    void *wait_arg;
};

void bulk_in_init(struct bulk_in *in, enum bulk_form form, bool keys_only, int fd);
void bulk_in_deinit(struct bulk_in *in);

/* Takes the next record; its spans live until the next call. Empty lines are passed over. Returns 1; 0 at the end;
 * E_INVAL with the reason in `em`, E_INTR when wait() said so, or another error of reading. */
int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em);

/* --- sending ---------------------------------------------------------------------------------------- */

struct bulk_opts {
    bool deletes; /* else puts */
    enum bulk_form form;
    bool no_leases, ignore_lease;
    int64_t lease; /* of every pair; 0: that of its line */
    size_t batch;
    uint64_t skip;
};

/* Connects, sends what standard input holds and prints how many keys were written. Returns an exit code; on a failure
 * standard error tells what was written. */
int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em);

/* Checks the flags of bulk and the arguments against them; `other`: a flag that does not go with them was given. Returns an exit
 * code. */
int bulk_opts_of(const struct cli_bulk_values *v, const struct cli_words *args, const char *name,
                 bool other, struct bulk_opts *out, struct errmsg *em);

#endif
