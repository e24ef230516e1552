/* Many keys from standard input: reading them (bulk_in.c) and sending them in batches (bulk.c). */
#ifndef ETCD_CTL_BULK_H
#define ETCD_CTL_BULK_H

#include "../ctl.h"
#include "../input.h"
#include "cli/kv.h"
#include "print/jsonl.h"

enum bulk_form {
    BULK_JSONL,
    BULK_NULS,    /* NUL after each key and value */
    BULK_LINES,   /* one key per line */
    BULK_ESCAPED, /* as `get --escape` prints */
    BULK_ENV      /* NAME=VALUE */
};

/* What each key's modification revision must be. */
enum bulk_condition {
    BULK_ALWAYS,
    BULK_IF_ABSENT,
    BULK_IF_UNCHANGED, /* that of its record */
    BULK_IF_NOT_NEWER  /* at most `revision` of the options */
};

struct bulk_rule {
    struct bytes from, to; /* prefixes */
};

struct key_sort;

struct bulk_opts {
    bool keys_only; /* there are no values; bulk_run() then deletes the keys */
    enum bulk_form form;
    struct key_sort *sorted; /* is read instead of standard input; may be NULL */
    bool base64;
    bool no_leases, ignore_lease;
    enum bulk_condition condition;
    int64_t revision;
    bool takes_new;       /* for BULK_IF_UNCHANGED, a record without a revision has 0 */
    bool lists_conflicts; /* a false condition is reported; otherwise its key is just skipped */
    const struct bulk_rule *rules; /* of --prefix-map */
    size_t rule_count;
    bool refuses_unmapped;
    struct bytes prefix; /* that every key must have; it is added to the names of BULK_ENV */
    int64_t lease;       /* of every pair; 0: that of its line */
    size_t batch;
    uint64_t skip;
    const char *file; /* that warnings name; may be NULL */
};

struct bulk_result {
    uint64_t changed; /* keys that were put or deleted */
    uint64_t conflicts;
    int64_t revision; /* the highest of any response */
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
    uint64_t continued; /* further lines of the last record */
    bool listing;       /* inside such a list */
    bool had_list, had_pair, warned, had_unmapped;
    unsigned warning_count;
};

/* Borrows `o` and `warnings` until bulk_in_deinit(). */
void bulk_in_init(struct bulk_in *in, const struct bulk_opts *o, struct cli_out *warnings);
void bulk_in_deinit(struct bulk_in *in);

/* Takes the next record after the skipped ones; it is valid until the next call. Returns 1, or 0
 * at the end. Errors: E_INVAL with the cause in `em`; those of input_line(). */
int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em);

/* Returns what `number` counts, for messages: "line", "pair", ... */
const char *bulk_record_name(const struct bulk_in *in);

enum { BULK_WARNINGS_MAX = 20 /* for one input */ };

/* Prints a warning about the current line. */
void bulk_warn(struct bulk_in *in, const char *text);
/* The same, but only the first call counts. */
void bulk_warn_once(struct bulk_in *in, const char *text);

/* Sets the rules of `o` from the values of --prefix-map, in the run's arena. Returns an exit
 * code. */
int bulk_parse_prefix_map(struct ctl *ctl, const struct cli_words *map, struct bulk_opts *o,
                          struct errmsg *em);

/* Parses the assignment that begins with `line`, and reads its further lines (bulk_env.c). Returns
 * 1, or 0 for a blank line or a comment. Errors: as bulk_next(). */
int bulk_env_take(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em);

/* --- dry run (bulk_dry_run.c) ----------------------------------------------------------------- */

/* Lists the keys that bulk_send() would write. Needs the settings, and with a condition also
 * `ctl->client`. Returns an exit code. */
int bulk_dry_run(struct ctl *ctl, const struct bulk_opts *o, struct errmsg *em);

/* --- signals (bulk_signal.c) ------------------------------------------------------------------ */

/* From now on SIGINT, SIGTERM and SIGHUP only interrupt the wait of `client` and are noted. */
void bulk_signals_catch(struct client *client);
bool bulk_signals_caught(void);
/* Restores the default actions. If a signal was caught, it now ends the process. */
void bulk_signals_release(void);

/* --- sending (bulk.c) ------------------------------------------------------------------------- */

/* Fails unless bulk_report() supports the output format. Returns an exit code. */
int bulk_check_format(const struct ctl *ctl, struct errmsg *em);

/* Sends the input through `ctl->client`, and counts in `result`. Returns an exit code, which
 * conflicts do not affect. After a failure, standard error has what was written. */
int bulk_send(struct ctl *ctl, const struct bulk_opts *o, struct bulk_result *result,
              struct errmsg *em);

/* Prints the results, of which one may be NULL. Returns an exit code: 9 if there are conflicts. */
int bulk_report(struct ctl *ctl, const struct bulk_result *written,
                const struct bulk_result *deleted, struct errmsg *em);

/* Connects unless that has been done, and calls the three functions above. */
int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em);

/* Checks the flags of bulk and the arguments against them; `other`: a flag that does not go with them was given. Returns an exit
 * code. */
int bulk_opts_of(const struct cli_bulk_values *v, const struct cli_words *args, const char *name,
                 bool other, struct bulk_opts *out, struct errmsg *em);

/* Returns whether a flag asks for keys from standard input. */
bool bulk_wanted(const struct cli_bulk_values *v);

#endif
