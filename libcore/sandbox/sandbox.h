/* Confines a serving process, to contain a bug that nobody has found (doc/decisions/sandbox.md).
 *
 * A program calls sandbox_init(), names what it will write with sandbox_allow(), and calls
 * sandbox_enter(). Landlock binds only the caller and the threads that it starts later, so all
 * functions belong to the main thread, and sandbox_enter() comes before the first other thread. */
#ifndef SANDBOX_SANDBOX_H
#define SANDBOX_SANDBOX_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/errmsg.h"
#include "base/log.h"

enum sandbox_mode {
    SANDBOX_AUTO,     /* uses what the system offers */
    SANDBOX_REQUIRED, /* fails unless every part is in force */
    SANDBOX_OFF
};

/* What the process does at a path. */
enum sandbox_use {
    SANDBOX_DIRECTORY, /* keeps files in it; a missing one is created, with mode 0700 */
    SANDBOX_LINK,      /* lies in such a directory, but may be a symbolic link that leaves it */
    SANDBOX_FILE,      /* appends to it; a missing one is created, with mode 0666 */
    SANDBOX_PRIVATE,   /* the same with mode 0600 */
    SANDBOX_ROTATED,   /* appends to it, and keeps copies beside it */
    SANDBOX_SOCKET     /* listens on it */
};

enum { SANDBOX_MADE_MAX = 2 }; /* the data directory and the WAL directory */

struct sandbox {
    enum sandbox_mode mode;
    bool core_dumps;
    bool no_new_privs, seccomp, landlock; /* what is in force */
    bool may_ask;                         /* no outer filter kills for asking the kernel */
    int ruleset;                          /* Landlock's descriptor, or -1 */
    int abi;                              /* Landlock's version, or 0 */
    uint64_t handled;                     /* the rights that Landlock withholds */
    struct errmsg missing;                /* why parts are not in force */
    struct errmsg writable;               /* the paths that have a rule, for the log */
    struct sandbox_made {
        char path[PATH_MAX];
        size_t kept_len; /* of its prefix that existed before */
    } made[SANDBOX_MADE_MAX];
    size_t made_count;
};

/* Parses the value of --sandbox. Errors: E_CONFIG. */
int sandbox_mode_parse(const char *word, enum sandbox_mode *out, struct errmsg *em);

/* Begins the list of what may be written. Turns core dumps off at once, in every mode, unless
 * `core_dumps` is set. */
void sandbox_init(struct sandbox *s, enum sandbox_mode mode, bool core_dumps);

/* Allows a use of `path`, which is borrowed. Does nothing where Landlock will not be used. A path
 * that cannot be created is left for its user to report. */
void sandbox_allow(struct sandbox *s, enum sandbox_use use, const char *path);

/* Confines the process for good. Errors: E_UNSUPPORTED, in SANDBOX_REQUIRED only. */
int sandbox_enter(struct sandbox *s, struct errmsg *em);

/* Logs one line with what is in force. */
void sandbox_log(const struct sandbox *s, const struct log *log);

/* Removes the directories that sandbox_allow() created, if they are still empty. */
void sandbox_deinit(struct sandbox *s);

/* Returns true if no outer filter kills the process for mincore(). Call it before
 * sandbox_enter(). */
bool sandbox_allows_mincore(const struct sandbox *s);

#endif
