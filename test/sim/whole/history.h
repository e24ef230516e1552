/* Runs with --quota-compaction: the size of a store follows its rows, and the rule `quota` judges
 * each proposal by the reference model. */
#ifndef TEST_SIM_HISTORY_H
#define TEST_SIM_HISTORY_H

#include <stdbool.h>
#include <stdint.h>

#include "maintenance/quota.h"

struct backend_memory;
struct host;
struct plan;
struct world;

/* Of one process. It is zeroed on a member without the setting. */
struct history {
    struct maintenance_quota policy;
    int64_t in_use_bytes; /* as of the last commit */
    int64_t started_us;
    int64_t compacted, compacted_us; /* as of the last tick, and since when */
    /* These end when the store, with its compactions finished, is below the threshold. */
    int64_t trimmed_us; /* not 0: it has then proposed less than half */
    bool reported;      /* that the history is exhausted */
    int compactions;    /* that it has seen while exhausted */
    bool switching;     /* to a received store */
    /* While a compaction is pending. */
    struct history_growth {
        int64_t from_bytes; /* the most bytes in use, up to the first entry that followed it */
        bool settled;       /* that entry is applied */
        bool excused;       /* something has held the compaction up */
        int64_t running;    /* the revision of the last job that was handed out */
        uint64_t backlog;   /* the index that it then knew to be committed */
        uint64_t applied;   /* as of the last check; 0: there was none */
        uint64_t beyond;    /* entries in a row that were applied beyond the bound */
    } growth;
};

/* Adds the setting to a plan. */
void history_plan(struct plan *p, struct world *w);

void history_start(struct host *h);
/* Measures the member's store after a change. A `copy` has no free pages. */
void history_measure(struct host *h, struct backend_memory *store, bool copy);
/* Runs the policy for one tick, and checks its action. Returns the revision to compact at, or 0. */
int64_t history_step(struct host *h);
/* Checks, after each run of the apply half, that puts do not outrun a compaction. */
void history_check_growth(struct host *h);
void history_done(struct host *h, int error);
/* Returns true if the member is above its threshold, and has history to discard. */
bool history_is_due(const struct host *h);

#endif
