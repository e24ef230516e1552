/* Refuses the parts of a command line that a command would drop, where upstream's parser accepts
 * them. Both functions borrow their arguments, and return an exit code. Thread: any. */
#ifndef CLI_STRICT_H
#define CLI_STRICT_H

#include "cli/command.h"

/* Checks the command's own flags, which are the first table of `f`: a free text may have only one
 * value, and a revision may not be negative. A number, a choice or a global flag may be repeated,
 * since wrappers set those and let their callers override them. */
int cli_check_flags(const struct cli_flags *f, struct errmsg *em);

/* Checks that the call has no more arguments than the usage line of its command shows. Further
 * arguments that are empty carry nothing, and pass. Call it after the command's own checks, whose
 * errors upstream has worded, and before the command acts. */
int cli_check_arguments(const struct cli_call *call, struct errmsg *em);

#endif
