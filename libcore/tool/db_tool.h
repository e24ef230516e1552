/* The commands on store files that more than one program has: status, hashkv, get, export, diff. A program puts the rows into
 * its table of commands and hands a `struct offline_tool` to them.
 *
 * Data goes to `out`, words to `err`. Formats: simple, table, json, fields where they make sense, JSON lines for keys. */
#ifndef TOOL_DB_TOOL_H
#define TOOL_DB_TOOL_H

#include "cli/command.h"
#include "offline/db_file.h"
#include "offline/spool.h"
#include "print/print.h"

/* Exit codes beside those of cli/cli.h; `diff` is like diff(1). */
enum { OFFLINE_EXIT_DIFFERENT = 1, OFFLINE_EXIT_TROUBLE = 2, OFFLINE_EXIT_NOT_FOUND = 6 };

enum { OFFLINE_WORDS_MAX = 4 }; /* more than any command takes */

struct offline_tool {
    struct offline_opts opts;
    struct cli_out *out, *err;
    const struct bytes *write_out;         /* the value of -w */
    struct offline_spool input;            /* what FILE `-` stands for, once it has been read */
    struct bytes words[OFFLINE_WORDS_MAX]; /* see offline_use_data_dir() */
};

/* What -w asks for; `allowed` has bits 1 << enum cli_format. Returns an exit code. */
int offline_format(const struct offline_tool *t, unsigned allowed, enum cli_format *out,
                   struct errmsg *em);
/* CLI_OK, or CLI_ERROR with cobra's words when there are not `wanted` arguments. */
int offline_wrong_count(struct cli_call *call, size_t wanted, struct errmsg *em);

/* The flags of every command that reads the content of a data directory. */
struct offline_source {
    struct bytes wal_dir;
    struct bytes data_dir; /* only with OFFLINE_DATA_DIR_ROW */
    bool store_only;
};

/* Their two rows, for a struct of values with a `struct offline_source` at offset `at`. */
#define OFFLINE_SOURCE_ROWS(at)                                                                    \
    {"wal-dir", CLI_STRING,                                                                        \
     0,         (at) + offsetof(struct offline_source, wal_dir),                                   \
     NULL,      "directory of the WAL, if it is not member/wal of the data directory",             \
     NULL},                                                                                        \
    {                                                                                              \
        "store-only", CLI_BOOL, 0, (at) + offsetof(struct offline_source, store_only), NULL,       \
            "in a data directory, read only the store, and ignore later writes in the WAL", NULL   \
    }

/* One more row, for a command whose first argument may be given as a flag. */
#define OFFLINE_DATA_DIR_ROW(at)                                                                   \
    {                                                                                              \
        "data-dir", CLI_STRING, 0, (at) + offsetof(struct offline_source, data_dir), NULL,         \
            "data directory, in place of the first argument", NULL                                 \
    }

/* Makes --data-dir, if it is given, the first argument of the call. */
void offline_use_data_dir(struct offline_tool *t, struct cli_call *call,
                          const struct offline_source *source);

/* Sets `t->opts` for offline_db_open_current(), with warnings to `t->err`. Borrows `source`. */
void offline_use_source(struct offline_tool *t, const struct offline_source *source);

/* Opens FILE as offline_db_open_current() does, or standard input for `-`. A snapshot with a wrong
 * SHA-256 is E_CORRUPT. */
int offline_tool_open(struct offline_tool *t, struct bytes file, struct offline_db **out,
                      struct errmsg *em);

/* `run` functions of commands; their `arg` is a `struct offline_tool`. */
int offline_run_status(void *arg, struct cli_call *call, struct errmsg *em); /* FILE */
int offline_run_hashkv(void *arg, struct cli_call *call, struct errmsg *em); /* FILE */
int offline_run_get(void *arg, struct cli_call *call, struct errmsg *em);    /* FILE KEY [END] */
int offline_run_export(void *arg, struct cli_call *call, struct errmsg *em); /* FILE [PREFIX] */
int offline_run_diff(void *arg, struct cli_call *call, struct errmsg *em);   /* FILE FILE */

/* Their rows of flags. */
struct offline_hashkv_values {
    struct offline_source source;
    int64_t revision;
};
struct offline_get_values {
    struct offline_source source;
    int64_t revision, limit;
    bool prefix, from_key, keys_only, count_only, value_only, raw, null, must_exist;
};
struct offline_export_values {
    struct offline_source source;
    int64_t revision;
    struct bytes prefix;
    bool null;
};
struct offline_diff_values {
    struct offline_source source;
    struct bytes wal_dir_b;
    int64_t revision, revision_b;
    struct bytes prefix;
    bool value_only, null, patch;
};

enum {
    OFFLINE_STATUS_ROWS = 3, /* its values are a struct offline_source */
    OFFLINE_HASHKV_ROWS = 4,
    OFFLINE_GET_ROWS = 13,
    OFFLINE_EXPORT_ROWS = 6,
    OFFLINE_DIFF_ROWS = 9
};
extern const struct cli_flag offline_status_rows[OFFLINE_STATUS_ROWS];
extern const struct cli_flag offline_hashkv_rows[OFFLINE_HASHKV_ROWS];
extern const struct cli_flag offline_get_rows[OFFLINE_GET_ROWS];
extern const struct cli_flag offline_export_rows[OFFLINE_EXPORT_ROWS];
extern const struct cli_flag offline_diff_rows[OFFLINE_DIFF_ROWS];

#endif
