/* Removes temporary files when SIGHUP, SIGINT or SIGTERM ends the program. The program still ends
 * at once, by that signal. For files that need a name; others should be unlinked when opened.
 *
 * Thread: one at a time; there is one guard per process. */
#ifndef OS_TEMP_GUARD_H
#define OS_TEMP_GUARD_H

#include <stddef.h>

/* Guards `count` paths, which need not exist yet. Signals that are ignored, blocked or handled
 * stay so. Borrows `paths` and its strings until temp_guard_end(). */
void temp_guard_begin(const char *const *paths, size_t count);

/* Ends the guard and removes nothing. Call it after removing or renaming the files. */
void temp_guard_end(void);

#endif
