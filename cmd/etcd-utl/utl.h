/* etcd-utl: what its commands share. */
#ifndef ETCD_UTL_UTL_H
#define ETCD_UTL_UTL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/errmsg.h"
#include "base/upstream.h"
#include "cli/bar.h"
#include "cli/command.h"
#include "cli/out.h"
#include "os/log.h"
#include "tool/db_tool.h"
#include "tool/du.h"
#include "tool/history.h"

#define UTL_VERSION UPSTREAM_VERSION

/* Exit codes beside those of cli/cli.h and tool/db_tool.h: `check` found faults. */
enum { UTL_EXIT_CORRUPT = 3 };

/* Values of the flags that every command takes. */
struct utl_globals {
    int64_t timeout_ns;
    struct bytes write_out;
    bool quiet;
};

enum { UTL_GLOBAL_ROWS = 3 };
extern const struct cli_flag utl_global_rows[UTL_GLOBAL_ROWS];

/* One run of the program. */
struct utl {
    struct offline_tool tool; /* the first: commands of libcore take it for their argument */
    struct utl_globals globals;
    struct arena arena;
    struct cli_out out, err;
    struct cli_bar bar;
    struct disk disk;   /* of commands that write: see utl_begin_job() */
    struct os_log *log; /* what such a command has done; NULL with --quiet */
};

extern const struct cli_command utl_root;
extern const char *const utl_groups[];
enum { UTL_GROUPS = 3 };

/* --- what commands begin with (run.c) ----------------------------------------------------------------- */

/* Takes the flags of all commands over into the tool. To be called first. */
void utl_begin(struct utl *u, const struct cli_call *call);
/* The same for commands that write files: Ctrl-C makes them take back what they made (os/interrupt.h). */
void utl_begin_job(struct utl *u, const struct cli_call *call);
/* For LOG(): lines on standard error, as upstream's tools have them, once a job is done. Failures are an error, not a line. NULL: none
 * are wanted. */
const struct log *utl_log(const struct utl *u);

/* Whether a flag was given on the command line. */
bool utl_given(const struct cli_call *call, const char *name);

/* The flags of `names` (ended by NULL) must be given. Returns an exit code, with cobra's words. */
int utl_required(struct cli_call *call, const char *const *names, struct errmsg *em);

/* For a command with a flag --data-dir, whose value is `*dir`: without the flag, takes the argument
 * after the command's `own` ones in its place. Returns whether there is either. */
bool utl_take_data_dir(struct cli_call *call, size_t own, struct bytes *dir);

/* Prints `word` so that a shell reads it as one argument (restore_offer.c). */
void utl_put_word(struct cli_out *out, const char *word);

/* A bar on standard error, on a terminal and for long jobs only. */
void utl_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes);
/* Takes the bar away. */
void utl_progress_end(struct utl *u);

/* The exit code of a job that came to `rc`; to words that tell no next step it adds what to do about a disk. */
int utl_job_end(struct utl *u, int rc, struct errmsg *em);

/* --- commands: one function each, with the rows in commands.c ------------------------------------------ */

int utl_status(void *arg, struct cli_call *call, struct errmsg *em);
int utl_hashkv(void *arg, struct cli_call *call, struct errmsg *em);
int utl_get(void *arg, struct cli_call *call, struct errmsg *em);
int utl_export(void *arg, struct cli_call *call, struct errmsg *em);
int utl_diff(void *arg, struct cli_call *call, struct errmsg *em);
int utl_du(void *arg, struct cli_call *call, struct errmsg *em);
int utl_history(void *arg, struct cli_call *call, struct errmsg *em);
int utl_restore(void *arg, struct cli_call *call, struct errmsg *em);
int utl_install(void *arg, struct cli_call *call, struct errmsg *em);
int utl_set_aside(void *arg, struct cli_call *call, struct errmsg *em);
int utl_save(void *arg, struct cli_call *call, struct errmsg *em);
int utl_defrag(void *arg, struct cli_call *call, struct errmsg *em);
int utl_compact(void *arg, struct cli_call *call, struct errmsg *em);
int utl_check(void *arg, struct cli_call *call, struct errmsg *em);
int utl_migrate(void *arg, struct cli_call *call, struct errmsg *em);
int utl_import_v2(void *arg, struct cli_call *call, struct errmsg *em);
int utl_inspect(void *arg, struct cli_call *call, struct errmsg *em);
int utl_compress(void *arg, struct cli_call *call, struct errmsg *em);
int utl_version(void *arg, struct cli_call *call, struct errmsg *em);

/* Their flags. */
struct utl_restore_values {
    struct bytes data_dir, wal_dir, initial_cluster, token, name, output_dir, replay, to_time;
    struct bytes storage, bump_revision;
    struct cli_words peer_urls;
    bool skip_hash_check, mark_compacted, all, only, dry_run;
    int64_t map_bytes, to_revision, to_index;
};

struct utl_install_values {
    struct bytes data_dir, wal_dir, name, config_file, env_file, undo;
    bool empty;
};

enum { UTL_INSTALL_ROWS = 7, UTL_SET_ASIDE_ROWS = 5 /* the first of those */ };
extern const struct cli_flag utl_install_rows[UTL_INSTALL_ROWS];

struct utl_import_values {
    struct bytes data_dir, wal_dir, output;
    bool force;
};

enum { UTL_IMPORT_ROWS = 4 };
extern const struct cli_flag utl_import_rows[UTL_IMPORT_ROWS];

struct utl_dir_values {
    struct bytes data_dir, wal_dir, target, storage, compression;
    struct offline_source source; /* of snapshot save, compact and check */
    int64_t revision, quota_bytes;
    bool force, dry_run, skip_damaged;
};

struct utl_history_values {
    struct offline_history_values history;
    struct offline_source source;
    struct bytes replay;
};

enum { UTL_HISTORY_ROWS = 7 };
extern const struct cli_flag utl_history_rows[UTL_HISTORY_ROWS];

struct utl_du_values {
    struct offline_du_values du;
    struct offline_source source;
};

enum {
    UTL_DU_ROWS = 6,
    UTL_RESTORE_ROWS = 19,
    UTL_DEFRAG_ROWS = 5,
    UTL_MIGRATE_ROWS = 7,
    UTL_COMPACT_ROWS = 4,
    UTL_CHECK_ROWS = 2,
    UTL_SAVE_ROWS = 4
};
extern const struct cli_flag utl_du_rows[UTL_DU_ROWS];
extern const struct cli_flag utl_defrag_rows[UTL_DEFRAG_ROWS];
extern const struct cli_flag utl_migrate_rows[UTL_MIGRATE_ROWS];
extern const struct cli_flag utl_compact_rows[UTL_COMPACT_ROWS];
extern const struct cli_flag utl_check_rows[UTL_CHECK_ROWS];
extern const struct cli_flag utl_save_rows[UTL_SAVE_ROWS];
extern const struct cli_flag utl_restore_rows[UTL_RESTORE_ROWS];

#endif
