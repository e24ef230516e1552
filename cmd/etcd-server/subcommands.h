/* The subcommands of etcd-server, which run something other than a member. They use the command
 * tables of libcore/cli and read no environment variables. Main thread only. */
#ifndef ETCD_SERVER_SUBCOMMANDS_H
#define ETCD_SERVER_SUBCOMMANDS_H

#include "base/log.h"
#include "cli/command.h"

/* The `arg` of each command's run(). */
struct subcommand {
    struct cli_words argv; /* the whole command line */
    struct os_log *log;    /* closed after the command has returned */
    int stop_signal;       /* set by a command that a signal stopped; the process ends by it */
};

extern const struct cli_command gateway_command;
extern const struct cli_command grpc_proxy_command;

/* Returns whether `word`, the program's first argument, names a subcommand. */
bool subcommand_exists(const char *word);

/* Runs the subcommand that argv[1] names, and returns the exit status. */
int subcommand_run(int argc, char **argv, int *stop_signal);

/* Opens the log on standard error and logs the command line. Returns NULL without memory. */
const struct log *subcommand_open_log(struct subcommand *s, enum log_level level);

/* Returns `words` as a zero-terminated JSON array in `arena`, for LOGF_JSON(). */
const char *subcommand_json_list(struct arena *arena, struct cli_words words);

#endif
