/* A bar of progress. */
#include "cli/bar.h"

#include <inttypes.h>
#include <unistd.h>

#include "os/clock.h"

/* When a job counts as long. */
#define LONG_NS UINT64_C(1000000000)
enum { WIDTH = 40, COUNTS_PER_S = 4 };

struct cli_bar cli_bar_for(struct cli_out *err)
{
    return (struct cli_bar){.to = isatty(err->fd) == 1 && !err->json_messages ? err : NULL};
}

static uint64_t elapsed_ns(struct cli_bar *b)
{
    if (b->to == NULL) return 0;
    uint64_t now = os_clock.mono_ns(os_clock.arg);
    if (b->start_ns == 0) b->start_ns = now;
    return now - b->start_ns;
}

void cli_bar_count(struct cli_bar *b, uint64_t done, const char *unit)
{
    const int tick = (int)(elapsed_ns(b) / (LONG_NS / COUNTS_PER_S));
    if (tick < COUNTS_PER_S || -tick == b->shown) return;
    b->shown = -tick;
    CLI_SAY(b->to, "\r%" PRIu64 " %s\033[K\r", done, unit);
}

void cli_bar_tell(struct cli_bar *b, uint64_t done, uint64_t total)
{
    if (elapsed_ns(b) < LONG_NS || total == 0) return;
    int percent = (int)((double)done * 100 / (double)total);
    if (percent + 1 == b->shown) return;
    b->shown = percent + 1;
    char bar[WIDTH + 1];
    for (int i = 0; i < WIDTH; i++)
        bar[i] = i < percent * WIDTH / 100 ? '#' : '.';
    bar[WIDTH] = '\0';
    CLI_SAY(b->to, "\r[%s] %3d %%\r", bar, percent);
}

void cli_bar_end(struct cli_bar *b)
{
    /* At once, before the words that another stream has for this line. */
    if (b->shown != 0) CLI_SAY(b->to, "\r\033[K");
    b->shown = 0;
    b->start_ns = 0;
}
