/* A bar of progress for long jobs, on a terminal. */
#ifndef CLI_BAR_H
#define CLI_BAR_H

#include <stdint.h>

#include "cli/out.h"

struct cli_bar {
    struct cli_out *to; /* standard error, if that is a terminal; NULL: nothing is shown */
    uint64_t start_ns;  /* 0: nothing was told yet */
    int shown;          /* changes with what the terminal shows; 0: nothing */
};

/* Returns a bar that is shown if `err` is a terminal, and is not for JSON. */
struct cli_bar cli_bar_for(struct cli_out *err);

/* Shows how far a job is, in bytes or any other measure, once it has taken a second. The cursor
 * stays before the bar, so that a warning replaces it. */
void cli_bar_tell(struct cli_bar *b, uint64_t done, uint64_t total);
/* The same for a job of unknown size: shows `done` and its `unit`. */
void cli_bar_count(struct cli_bar *b, uint64_t done, const char *unit);
/* Takes the bar away: before other words, and at the end. */
void cli_bar_end(struct cli_bar *b);

#endif
