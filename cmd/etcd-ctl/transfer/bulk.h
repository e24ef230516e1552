/* Many keys from a file or a pipe: reading them (bulk_in.c), and giving them to the engine
 * (bulk.c). One thread. */
#ifndef ETCD_CTL_BULK_H
#define ETCD_CTL_BULK_H

#include "../change/change.h"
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

struct bulk_rule {
    struct bytes from, to; /* prefixes */
};

struct bulk_opts {
    const char *file; /* that bulk_run() reads, and that warnings name; NULL: standard input */
    const char *dir;  /* that bulk_run() reads instead; may be NULL */
    bool keys_only;   /* there are no values; bulk_run() then deletes the keys */
    enum bulk_form form;
    enum keytext_dialect dialect;
    bool base64;
    bool takes_new;                /* for PLAN_IF_UNCHANGED, a record without a revision has 0 */
    const struct bulk_rule *rules; /* of --prefix-map */
    size_t rule_count;
    bool keeps_unmapped;
    uint64_t skip;
    /* Every key must have its prefix, which is added to the names of BULK_ENV and of `dir`. */
    struct plan_rules plan;
    size_t batch;
    bool skips_present; /* with PLAN_IF_ABSENT, a key that exists is not a conflict */
    bool shows_values;  /* as in struct change */
    bool reports_drift; /* the exit code of a dry run is that of `diff` */
};

/* --- input (bulk_in.c) ------------------------------------------------------------------------ */

struct bulk_in {
    const struct bulk_opts *o;
    struct input_warnings warnings;
    struct input input;
    struct cli_jsonl json;
    struct buf mapped;    /* the last key, with its prefix replaced */
    struct bytes old_key; /* the same before that; empty if it was not renamed */
    /* Of the last record, or of the one that failed; from 1. Every line counts, and of a line
     * that holds a list, each pair instead. */
    uint64_t number;
    uint64_t continued; /* further lines of the last record */
    bool listing;       /* inside such a list */
    bool had_list, had_pair;
};

/* Borrows `o` and `warnings` until bulk_in_deinit(). */
void bulk_in_init(struct bulk_in *in, const struct bulk_opts *o, struct cli_out *warnings);
void bulk_in_deinit(struct bulk_in *in);

/* Takes the next record after the skipped ones; it is valid until the next call. Returns 1, or 0
 * at the end. Errors: E_INVAL with the cause in `em`; those of input_line(). */
int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em);

static inline struct pb_kv bulk_pair(const struct cli_pair *p)
{
    return (struct pb_kv){p->key,     p->create_revision, p->mod_revision,
                          p->version, p->value,           p->lease};
}

/* Returns what `number` counts, for messages: "line", "pair", ... */
const char *bulk_record_name(const struct bulk_in *in);

/* Fails with E_INVAL if the last line read, which ends a record of `record_bytes`, may be a part of
 * what a killed command meant to print (cli/cut.h). Only for formats that cannot show that. */
int bulk_check_end(const struct bulk_in *in, size_t record_bytes, struct errmsg *em);

/* Sets the rules of `o` from the values of --prefix-map, in the run's arena. Returns an exit
 * code. */
int bulk_parse_prefix_map(struct ctl *ctl, const struct cli_words *map, struct bulk_opts *o,
                          struct errmsg *em);

/* Parses the assignment that begins with `line`, and reads its further lines (bulk_env.c). Returns
 * 1, or 0 for a blank line or a comment. Errors: as bulk_next(). */
int bulk_env_take(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em);

/* Gives `change` each file below `dir`, with the plan's prefix before its relative path
 * (import_dir.c). Errors, with the path in its `em`: E_INVAL an entry is neither a file nor
 * a directory, or a mounted volume has changed; those of the file system and of the plan. */
int import_dir(const char *dir, struct change *change);

/* --- the command (bulk.c) --------------------------------------------------------------------- */

/* Fails unless bulk_report() supports the output format. Returns an exit code. */
int bulk_check_format(const struct ctl *ctl, struct errmsg *em);

/* Prints the numbers of keys, of which one may be NULL. */
void bulk_report(struct ctl *ctl, const uint64_t *written, const uint64_t *deleted,
                 int64_t revision);

/* Connects unless that has been done, makes the changes, and prints the result. Returns an exit
 * code. After a failure, standard error has what was written. */
int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em);

/* Checks the flags of bulk and the arguments against them; `other`: a flag that does not go with them was given. Returns an exit
 * code. */
int bulk_opts_of(const struct cli_bulk_values *v, const struct cli_words *args, const char *name,
                 bool other, struct bulk_opts *out, struct errmsg *em);

/* Returns whether a flag asks for keys from standard input. */
bool bulk_wanted(const struct cli_bulk_values *v);

#endif
