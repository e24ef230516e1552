/* export --dir and --env. Not every key can be a file or a variable, so both check all keys in one
 * pass, and write them in a second one at the same revision. One thread at a time. */
#ifndef ETCD_CTL_EXPORT_H
#define ETCD_CTL_EXPORT_H

#include "../keys/pager.h"
#include "cli/kv.h"
#include "keytext/exclude.h"

struct export_values {
    struct cli_get_values get;
    struct bytes dir, env_format;
    struct cli_words allowed, excluded;
    struct keytext_filter filter;
    bool env, sync, follow, dry_run, allow_empty, allow_root;
};

struct export_job {
    struct ctl *ctl;
    const struct export_values *v;
    struct cli_words command;   /* may be empty */
    bool prefix_may_be_command; /* it came after --, and has not been read yet */
    bool has_checked_patterns;
    /* Describes the keys, and is never opened itself. Its `revision` is 0 for the latest. */
    struct key_pager keys;
};

/* Borrows a name and its value. Returns 0, or an error with its cause in `em` unless the code says
 * it all. */
typedef int (*export_fn)(void *arg, struct bytes name, struct bytes value, struct errmsg *em);

/* Calls `each` for the keys that are not excluded, and sets `revision` and `total` of `job->keys`.
 * It first calls exclude_check(), until that has succeeded. Returns an exit code; an error names
 * the key (cmd_export.c). */
int export_pass(struct export_job *job, struct errmsg *em, export_fn each, void *arg);

/* Keeps what is printed from a pipe until it is complete, since a filter there may drop the marker
 * of a failure and pass on a part of the keys (cmd_export.c). */
void export_hold_output(struct ctl *ctl);

/* Connects, writes the keys as files, and runs the command; with --follow, until a signal arrives
 * (export_follow.c). Returns an exit code. */
int export_files(struct export_job *job, struct cli_call *call, struct errmsg *em);

/* Connects, and prints the keys as variables or replaces this process by the command
 * (export_env.c). Returns an exit code. */
int export_env(struct export_job *job, struct cli_call *call, struct errmsg *em);

#endif
