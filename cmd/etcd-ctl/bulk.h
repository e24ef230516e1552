/* Many keys from standard input: reading them (bulk_in.c) and sending them in batches (bulk.c). */
#ifndef ETCD_CTL_BULK_H
#define ETCD_CTL_BULK_H

#include "cli/kv.h"
#include "ctl.h"
#include "input.h"
#include "print/jsonl.h"

enum bulk_form {
    BULK_JSONL,
    BULK_NULS,   /* NUL after each key and value */
    BULK_LINES,  /* one key per line */
    BULK_ESCAPED /* as `get --escape` prints */
};

struct bulk_opts {
    bool keys_only; /* there are no values; bulk_run() then deletes the keys */
    enum bulk_form form;
    bool base64;
    bool no_leases, ignore_lease;
    bool if_absent;              /* each put is a txn that requires its key to be absent */
    struct cli_words prefix_map; /* OLD=NEW, as bulk_check_prefix_map() accepts them */
    int64_t lease;               /* of every pair; 0: that of its line */
    size_t batch;
    uint64_t skip;
};

/* --- input (bulk_in.c) ------------------------------------------------------------------------ */

struct bulk_in {
    const struct bulk_opts *o;
    struct cli_out *warnings;
    struct input input;
    struct cli_jsonl json;
    struct buf mapped; /* the last key, with its prefix replaced */
    /* Of the last record, or of the one that failed; from 1. Every line counts, and of a line
     * that holds a list, each pair instead. */
    uint64_t number;
    bool listing; /* inside such a list */
    bool had_list, had_pair, warned;
};

/* Borrows `o` and `warnings` until bulk_in_deinit(). */
void bulk_in_init(struct bulk_in *in, const struct bulk_opts *o, struct cli_out *warnings);
void bulk_in_deinit(struct bulk_in *in);

/* Takes the next record after the skipped ones; it is valid until the next call. Returns 1, or 0
 * at the end. Errors: E_INVAL with the cause in `em`; those of input_line(). */
int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em);

/* Returns what `number` counts, for messages: "line", "pair", ... */
const char *bulk_record_name(const struct bulk_in *in);

/* Checks the values of --prefix-map. Returns an exit code. */
int bulk_check_prefix_map(const struct cli_words *map, struct errmsg *em);

/* --- dry run (bulk_dry_run.c) ----------------------------------------------------------------- */

/* Reads standard input and lists the keys that bulk_run() would write. Returns an exit code. */
int bulk_dry_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o,
                 struct errmsg *em);

/* --- signals (bulk_signal.c) ------------------------------------------------------------------ */

/* From now on SIGINT, SIGTERM and SIGHUP only interrupt the wait of `client` and are noted. */
void bulk_signals_catch(struct client *client);
bool bulk_signals_caught(void);
/* Restores the default actions. If a signal was caught, it now ends the process. */
void bulk_signals_release(void);

/* --- sending (bulk.c) ------------------------------------------------------------------------- */

/* Connects, sends what standard input holds and prints how many keys were written. Returns an exit code; on a failure
 * standard error tells what was written. */
int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em);

/* Checks the flags of bulk and the arguments against them; `other`: a flag that does not go with them was given. Returns an exit
 * code. */
int bulk_opts_of(const struct cli_bulk_values *v, const struct cli_words *args, const char *name,
                 bool other, struct bulk_opts *out, struct errmsg *em);

/* Returns whether a flag asks for keys from standard input. */
bool bulk_wanted(const struct cli_bulk_values *v);

#endif
