/* The output of --version, for all programs.
 *
 * The Makefile passes the version and the commit to version.c alone. That file is outside libcore,
 * so a new commit relinks the programs but no test. */
#ifndef CMD_VERSION_H
#define CMD_VERSION_H

#include <stdbool.h>

/* Returns whether --version is the only argument of a tool's command line. */
bool version_requested(int argc, char *const *argv);

/* Prints "NAME LABEL: " with upstream's version, then our version and commit, to standard output.
 * Returns the exit code: 1 if the output cannot be written. */
int version_print(const char *name, const char *label);

/* Returns our version and commit, as a constant text of one line. */
const char *version_text(void);

/* Return each of the two alone, as constant texts. */
const char *version_release(void);
const char *version_commit(void);

#endif
