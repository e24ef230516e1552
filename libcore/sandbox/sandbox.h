/* Confines a serving process with seccomp and Landlock, to limit the harm of an exploited bug
 * (doc/decisions/security.md).
 *
 * A program calls sandbox_init(), then sandbox_allow() for each path that will be written, then
 * sandbox_enter().
 *
 * Thread: the main thread. Landlock restricts only the caller and threads that start later, so
 * sandbox_enter() must come before any other thread is started. */
#ifndef SANDBOX_SANDBOX_H
#define SANDBOX_SANDBOX_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/errmsg.h"
#include "base/log.h"

enum sandbox_mode {
    SANDBOX_AUTO,     /* uses the mechanisms that the system offers */
    SANDBOX_REQUIRED, /* fails unless every mechanism is in force */
    SANDBOX_OFF
};

/* How the process uses a path. */
enum sandbox_use {
    SANDBOX_DIRECTORY, /* a directory for files; created with mode 0700 if missing */
    SANDBOX_LINK,      /* an entry of such a directory that may be a symlink to elsewhere */
    SANDBOX_FILE,      /* a file to append to; created with mode 0666 if missing */
    SANDBOX_PRIVATE,   /* as SANDBOX_FILE, with mode 0600 */
    SANDBOX_ROTATED,   /* a file to append to, with rotated copies in the same directory */
    SANDBOX_SOCKET     /* a unix socket to listen on */
};

enum { SANDBOX_MADE_MAX = 2 }; /* the data directory and the WAL directory */

struct sandbox {
    enum sandbox_mode mode;
    bool core_dumps;
    bool no_new_privs, seccomp, landlock; /* the mechanisms in force */
    int ruleset;                          /* Landlock's descriptor, or -1 */
    int abi;                              /* Landlock's version, or 0 */
    uint64_t handled;                     /* the rights that Landlock withholds */
    struct errmsg missing;                /* why some mechanisms are not in force */
    struct errmsg writable;               /* the paths that have a rule, for the log */
    struct sandbox_made {
        char path[PATH_MAX];
        size_t kept_len; /* the length of the prefix of `path` that already existed */
    } made[SANDBOX_MADE_MAX];
    size_t made_count;
};

/* Parses the value of --sandbox. Errors: E_CONFIG. */
int sandbox_mode_parse(const char *word, enum sandbox_mode *out, struct errmsg *em);

/* Initializes `s` with no writable paths. Turns core dumps off at once, in every mode, unless
 * `core_dumps` is set. */
void sandbox_init(struct sandbox *s, enum sandbox_mode mode, bool core_dumps);

/* Allows a use of `path`, which is borrowed. Does nothing if Landlock will not be used. A failure
 * to create the path is ignored, because the code that opens the path reports the error. */
void sandbox_allow(struct sandbox *s, enum sandbox_use use, const char *path);

/* Confines the process irreversibly. Errors: E_UNSUPPORTED, in SANDBOX_REQUIRED only. */
int sandbox_enter(struct sandbox *s, struct errmsg *em);

/* Logs one line that lists the mechanisms in force. */
void sandbox_log(const struct sandbox *s, const struct log *log);

/* Removes the directories that sandbox_allow() created, if they are still empty. */
void sandbox_deinit(struct sandbox *s);

#endif
