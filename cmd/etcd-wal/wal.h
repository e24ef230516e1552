/* What the commands of etcd-wal share. */
#ifndef ETCD_WAL_WAL_H
#define ETCD_WAL_WAL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/upstream.h"
#include "cli/command.h"
#include "wal/wal_fs.h"

#define WAL_TOOL_VERSION UPSTREAM_VERSION

/* Exit codes beside those of cli/cli.h, told by verify, stat and repair. */
enum { WAL_EXIT_TORN = 1, WAL_EXIT_TROUBLE = 2, WAL_EXIT_CORRUPT = 3 };

enum wal_format { WAL_SIMPLE, WAL_TABLE, WAL_JSON, WAL_FIELDS };

struct wal_globals {
    struct bytes write_out;
    struct bytes store;
    struct bytes wal_dir;
    bool null; /* -0 */
};

struct wal_tool {
    struct arena arena;
    struct cli_out out;
    struct cli_out err;
    struct wal_globals globals;
};

struct wal_dump_values {
    struct bytes start_snap;
    int64_t start_index;
    int64_t end_index;
    struct bytes entry_type;
    struct bytes decoder;
    bool raw;
    bool show_secrets;
};

struct wal_repair_values {
    bool dry_run;
    bool force;
};

struct wal_tail_values {
    bool follow;
    int64_t lines;
    int64_t timeout_ns;
};

struct wal_archive_values {
    bool follow;
    bool set_aside;
};

enum { WAL_GROUPS = 1, WAL_GLOBAL_ROWS = 4 };
extern const char *const wal_groups[WAL_GROUPS];
extern const struct cli_flag wal_global_rows[WAL_GLOBAL_ROWS];
extern const struct cli_command wal_root;

/* The output format, one of those in the set `allowed` (1u << enum wal_format). Returns an exit code. */
int wal_format_get(const struct wal_tool *tool, unsigned allowed, enum wal_format *out,
                   struct errmsg *em);

/* Puts words for `rc` into `em` when it has none: the output's, if that is what failed. */
void wal_words(const struct wal_tool *tool, int rc, struct errmsg *em);

/* What ends a line: a newline, or with -0 a zero byte. */
char wal_line_end(const struct wal_tool *tool);

struct storage_state;

/* Returns whether `dir` is the destination of `etcd-wal archive`. */
bool wal_is_archive(const char *dir);

/* Finds the WAL that `dir` means: --wal-dir, its member/wal, itself if it holds segments, or the
 * archive beside its backups.
 * Unless `store` is NULL, it also reads the member's store, as offline_dir_read_state() does; one
 * that cannot be read is reported on standard error. Returns an exit code. */
int wal_dir_of(struct wal_tool *tool, const char *dir, struct wal_path *out,
               struct storage_state *store, struct errmsg *em);

/* The one argument of a call, a folder. Returns an exit code. */
int wal_one_argument(struct cli_call *call, const char **out, struct errmsg *em);

/* etcd-dump-logs as upstream's: its flags, its words, its exit codes. Returns the exit code. */
int wal_dump_logs(struct wal_tool *tool, int argc, char **argv);

/* --- reports (report.c) ------------------------------------------------------------------------------ */

struct offline_wal_report;
/* The exit code of a verdict. */
int wal_report_exit(const struct offline_wal_report *r);
/* The verdict as text, fields or JSON. */
void wal_report_print(struct wal_tool *tool, const struct offline_wal_report *r,
                      enum wal_format format);

int wal_dump(void *arg, struct cli_call *call, struct errmsg *em);
int wal_verify_command(void *arg, struct cli_call *call, struct errmsg *em);
int wal_stat_command(void *arg, struct cli_call *call, struct errmsg *em);
int wal_repair_command(void *arg, struct cli_call *call, struct errmsg *em);
int wal_tail(void *arg, struct cli_call *call, struct errmsg *em);
int wal_archive(void *arg, struct cli_call *call, struct errmsg *em);

/* --- the program that decodes entries (decoder.c) ---------------------------------------------------- */

struct wal_decoder;

/* Starts it; `command` is split at blanks. Gives `*out` (wal_decoder_close()). Returns an exit code. */
int wal_decoder_open(struct wal_tool *tool, const char *command, struct wal_decoder **out,
                     struct errmsg *em);
/* For struct offline_wal_dump: `arg` is the decoder. */
int wal_decoder_ask(void *arg, struct bytes data, struct buf *answer, struct errmsg *em);
/* Ends its input, waits for it, shows what it said on its standard error. Returns an exit code. */
int wal_decoder_close(struct wal_decoder *d, struct errmsg *em);

#endif
