/* Runs in which a voter misses several changes of voters (missed.c). */
#ifndef TEST_SIM_MISSED_H
#define TEST_SIM_MISSED_H

#include "host.h"

struct plan;
struct world;

enum missed_phase { MISSED_CALM, MISSED_CHANGES, MISSED_WRITES, MISSED_RETURN, MISSED_OVER };

struct missed {
    enum missed_phase phase;
    raft_id victim;       /* that misses the changes */
    raft_id witness;      /* that misses the writes after them */
    raft_index return_at; /* the victim starts when this is committed */
};

void missed_plan(struct plan *p, struct world *w);
void missed_begin(struct sim *s);
/* Returns after how many entries the host is to be killed in this write, or 0. */
size_t missed_tear(struct host *h, const struct node_persist *p);

#endif
