/* Commands by table: one row makes the parser, the help text, the manual page and the completion of a command.
 *
 * Words are taken apart as Go's cobra does it (cli-etcdctl.md 1): the first words that are no flags name the command, any
 * unambiguous prefix will do, a group without a
 * subcommand shows its help, and a mistyped command gets
 * suggestions. */
#ifndef CLI_COMMAND_H
#define CLI_COMMAND_H

#include <stdbool.h>

#include "base/arena.h"
#include "base/errmsg.h"
#include "cli/cli.h"
#include "cli/flag.h"
#include "cli/out.h"

struct cli_call;

struct cli_command {
    const char *name;
    const char *usage;           /* after the name in the usage line, or NULL; see strict.h */
    const char *brief;           /* one line */
    const char *details;         /* help text, ending in "\n\nExamples:\n  ..."; NULL: `brief` */
    unsigned group;              /* index into the program's `groups`; of top-level commands */
    const struct cli_flag *rows; /* its flags; those of a group are also its subcommands' */
    size_t row_count;
    size_t values_bytes; /* of the struct for the rows' values */
    const struct cli_command *subs;
    size_t sub_count;    /* > 0: a group, `run` is NULL */
    const char *choices; /* for completion: values of the first argument; NULL: anything */
    bool hidden;         /* not in help, suggestions and completion */
    bool exact;          /* not upstream's: no prefix stands for it */
    bool raw;            /* gets its words as they are, flags too */
    /* Does the job. Returns an exit code; an empty `em` then means that all has been said. */
    int (*run)(void *arg, struct cli_call *call, struct errmsg *em);
    /* Prints what `word`, the first argument, could become, one per line. May be NULL. */
    void (*complete)(void *arg, struct cli_call *call, struct bytes word);
};

/* A word that other tools use, and a command that does its job here. */
struct cli_synonym {
    const char *word, *command;
};

struct cli_program {
    const char *name;                   /* as the user called it */
    const struct cli_command *root;     /* its subs are the commands, in the order of suggestions */
    const struct cli_synonym *synonyms; /* suggested in place of similar names */
    size_t synonym_count;
    const char *const *groups; /* headings of help, one a group; the order of help */
    size_t group_count;
    const struct cli_flag *rows; /* flags of every command */
    size_t row_count;
    void *values; /* the zeroed struct for them */
    bool
        says_twice; /* what is wrong with a command line is said before its usage and behind it, as etcdutl does */
    bool strict;            /* every call must pass cli_check_flags() */
    bool groups_in_margin;  /* the index has its headings on the left of the commands */
    bool quiet;             /* errors are not printed: the caller reports `failure` */
    struct errmsg *failure; /* receives the text of the error that ends the run; may be NULL */
    void *arg;              /* handed to the commands */
    struct arena *arena;    /* for the run */
    struct cli_out *out;    /* standard output */
    struct cli_out *err;    /* standard error */
    /* Returns choices that are known only at run time for `word`, which is the value of `flag` or,
     * if that is NULL, an argument; or NULL. May be NULL. */
    const char *(*choices)(void *arg, const struct cli_command *command,
                           const struct cli_flag *flag, struct bytes word);
    /* As a command's `complete`, for the value of --prefix in all commands. May be NULL. */
    void (*complete_prefix)(void *arg, struct cli_call *call, struct bytes word);
};

/* The tables of a call's flags. */
enum { CLI_OF_COMMAND, CLI_OF_GROUP, CLI_OF_PROGRAM, CLI_OF_HELP };

/* One command being run. */
struct cli_call {
    const struct cli_program *program;
    const struct cli_command *group; /* NULL: a top-level command */
    const struct cli_command *command;
    struct cli_flags flags;   /* CLI_OF_... */
    const void *values;       /* of the command's rows */
    const void *group_values; /* of the group's rows */
    bool help;                /* --help was given */
    bool show_usage;          /* set by a command that fails: its usage helps */
    bool has_bad_flag;        /* a hint follows the error */
    struct cli_words args;
    const char *typed; /* in a completion, what goes before each candidate: "--prefix=" or "" */
};

/* Runs the command that `argv` (from the first word behind the program's name) asks for, and says on `err` why it did
 * not go well. Returns the exit code. */
int cli_run(const struct cli_program *p, size_t count, char *const *argv);

/* Prepares `call` for `command` without running it: its tables of flags with their defaults. E_NOMEM. */
int cli_call_init(struct cli_call *call, const struct cli_program *p,
                  const struct cli_command *group, const struct cli_command *command);

/* The sub of `c` that `word` names: exactly, or as the prefix of that one only. NULL: none. */
const struct cli_command *cli_command_find(const struct cli_command *c, struct bytes word);

/* Finds command and group for `words`, and takes the words that named them out. `*command` is `root` when none was
 * named. */
void cli_command_resolve(const struct cli_program *p, struct cli_words *words,
                         const struct cli_command **group, const struct cli_command **command);

/* --- help (help.c) ------------------------------------------------------------------------------- */

/* The whole help text, or from "Usage:" on. `command` may be the root. */
void cli_help(const struct cli_program *p, const struct cli_command *group,
              const struct cli_command *command, struct cli_out *to);
void cli_usage(const struct cli_program *p, const struct cli_command *group,
               const struct cli_command *command, struct cli_out *to);
/* One line that names the help of `command`. */
void cli_hint(const struct cli_program *p, const struct cli_command *group,
              const struct cli_command *command, struct cli_out *to);
/* The flags of every command. */
void cli_options(const struct cli_program *p, struct cli_out *to);
/* The manual page, as scdoc source. */
void cli_manual(const struct cli_program *p, struct cli_out *to);

/* --- rows for any program (builtin.c) -------------------------------------------------------------- */

int cli_run_help(void *arg, struct cli_call *call, struct errmsg *em);       /* help [COMMAND] */
int cli_run_options(void *arg, struct cli_call *call, struct errmsg *em);    /* options */
int cli_run_manual(void *arg, struct cli_call *call, struct errmsg *em);     /* __manual */
int cli_run_completion(void *arg, struct cli_call *call, struct errmsg *em); /* completion SHELL */
/* __complete WORD...: candidates for the last word, one a line with its description behind a tab, then `:4` or `:0`
 * (whether file names would make sense). Raw. __completeNoDesc leaves the descriptions out. */
int cli_run_complete(void *arg, struct cli_call *call, struct errmsg *em);
int cli_run_complete_bare(void *arg, struct cli_call *call, struct errmsg *em);

/* The initializers of those rows. `program` is a string literal, and `in` the group in the help. */
#define CLI_COMPLETION_COMMAND(program, in)                                                        \
    {                                                                                              \
        .name = "completion", .usage = "[bash|zsh|fish|powershell]",                               \
        .brief = "Print a shell completion script",                                                \
        .details = "Print a shell completion script.\n\nExamples:\n"                               \
                   "  source <(" program " completion bash)",                                      \
        .group = (in), .choices = "bash zsh fish powershell", .run = cli_run_completion            \
    }
#define CLI_HELP_COMMAND(in)                                                                       \
    {                                                                                              \
        .name = "help", .usage = "[command]", .brief = "Show help for a command", .group = (in),   \
        .run = cli_run_help                                                                        \
    }
#define CLI_OPTIONS_COMMAND(in)                                                                    \
    {                                                                                              \
        .name = "options", .brief = "Show the global flags", .group = (in), .run = cli_run_options \
    }
#define CLI_COMPLETE_COMMAND                                                                       \
    {                                                                                              \
        .name = "__complete", .brief = "", .hidden = true, .raw = true, .run = cli_run_complete    \
    }
#define CLI_COMPLETE_BARE_COMMAND                                                                  \
    {                                                                                              \
        .name = "__completeNoDesc", .brief = "", .hidden = true, .raw = true,                      \
        .run = cli_run_complete_bare                                                               \
    }
#define CLI_MANUAL_COMMAND                                                                         \
    {                                                                                              \
        .name = "__manual", .brief = "", .hidden = true, .run = cli_run_manual                     \
    }

#endif
