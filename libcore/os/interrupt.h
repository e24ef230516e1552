/* Jobs on files that take back what they made when somebody ends them: Ctrl-C, a hangup, kill.
 *
 * Until a job makes its first file or folder these signals end the program as they always do. From then on they wait, and the
 * next step that would go on with the work fails with E_INTR: the job ends by its own way for errors, which
 * cleans up. What only finishes is let through (renames, syncs of folders, deletions), so that a job is undone or done, never left
 * in the middle of its names. */
#ifndef OS_INTERRUPT_H
#define OS_INTERRUPT_H

#include "env/disk.h"

/* Makes `*out` the disk of os_disk() with these rules. Valid as long as `*out` is; the thread that uses it is the one that
 * waits, so it is for programs of one thread. */
void interrupt_disk(struct disk *out);

/* Returns E_INTR if a signal waits, for long work that bypasses that disk; else 0. */
int interrupt_check(void);

/* Lets the signals through again: one that has come ends the program here, by that signal. To be called when all is cleaned up
 * and said. */
void interrupt_end(void);

#endif
