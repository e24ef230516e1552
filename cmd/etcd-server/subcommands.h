/* The subcommands of etcd-server, which run something other than a member. They use the command
 * tables of libcore/cli and read no environment variables. Main thread only. */
#ifndef ETCD_SERVER_SUBCOMMANDS_H
#define ETCD_SERVER_SUBCOMMANDS_H

#include "base/log.h"
#include "cli/command.h"
#include "sandbox/sandbox.h"

/* The `arg` of each command's run(). */
struct subcommand {
    struct cli_words argv; /* the whole command line */
    struct os_log *log;    /* closed after the command has returned */
    int stop_signal;       /* set by a command that a signal stopped; the process ends by it */
    struct sandbox sandbox;
};

/* The flags of every serving subcommand, and their rows for a field `at` bytes into its values. */
struct subcommand_flags {
    bool core_dumps;
    struct bytes sandbox;
};
/* clang-format off */
#define SUBCOMMAND_CORE_DUMPS_FLAG(at) \
    {"enable-core-dumps", CLI_BOOL, 0, (at) + offsetof(struct subcommand_flags, core_dumps), NULL, \
     "allow core dumps, which hold keys, values and tokens", NULL}
#define SUBCOMMAND_SANDBOX_FLAG(at) \
    {"sandbox", CLI_STRING, 0, (at) + offsetof(struct subcommand_flags, sandbox), "auto", \
     "confine the process: auto, required or off", "auto required off"}
/* clang-format on */

extern const struct cli_command gateway_command;
extern const struct cli_command grpc_proxy_command;

/* Returns whether `word`, the program's first argument, names a subcommand. */
bool subcommand_exists(const char *word);

/* Runs the subcommand that argv[1] names, and returns the exit status. `shown` is `argv` without
 * its secrets. */
int subcommand_run(int argc, char **argv, char **shown, int *stop_signal);

/* Enters the sandbox, before the log is opened. The command may then write only in `data_dir`, and
 * listen on `url`; either may be "". Errors: E_CONFIG; as sandbox_enter(). */
int subcommand_confine(struct subcommand *s, const struct subcommand_flags *f, const char *data_dir,
                       const char *url, struct errmsg *em);

/* Opens the log on standard error and logs the command line. Returns NULL without memory. */
const struct log *subcommand_open_log(struct subcommand *s, enum log_level level);

/* Returns `words` as a zero-terminated JSON array in `arena`, for LOGF_JSON(). */
const char *subcommand_json_list(struct arena *arena, struct cli_words words);

#endif
