/* The parts of the sandbox. Each that cannot be had says why with sandbox__lacks(). */
#ifndef SANDBOX_SANDBOX_INT_H
#define SANDBOX_SANDBOX_INT_H

#include "sandbox/sandbox.h"

/* Appends an item to a list in text form; what does not fit is cut. */
void sandbox__list_add(struct errmsg *list, const char *item);

/* Records that `part` is not in force, and why. */
void sandbox__lacks(struct sandbox *s, const char *part, const char *why);

/* Loads the seccomp filter. `for_sanitizer` leaves it the calls that its reports need. */
void sandbox__deny_calls(struct sandbox *s, bool for_sanitizer);

/* Opens Landlock's ruleset. `for_sanitizer` leaves programs executable. */
void sandbox__files_begin(struct sandbox *s, bool for_sanitizer);

/* Allows creating, writing and deleting files in the directory of `path`, if that exists. */
void sandbox__allow_beside(struct sandbox *s, const char *path);

/* Puts the ruleset in force, and closes it. */
void sandbox__files_enter(struct sandbox *s);

/* Keeps the kernel from dumping the process's memory. */
void sandbox__forbid_core(void);

/* Allows the directory in which the kernel would write a core file: it does so with the rights of
 * the process. */
void sandbox__allow_core(struct sandbox *s);

#endif
