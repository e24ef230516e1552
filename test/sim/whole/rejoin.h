/* Runs with --auto-rejoin, in which disks are wiped and WALs damaged.
 *
 * A host stands for one member ID. A machine is a disk and a peer URL, and moves on to another host
 * with each replacement: the voter step is the number of founders, so the first machine of three
 * has the IDs 1, 4, 7 and so on. */
#ifndef TEST_SIM_REJOIN_H
#define TEST_SIM_REJOIN_H

#include "health/lobby.h"
#include "host.h"

struct plan;
struct world;

enum { REJOIN_MACHINES_MAX = 5 };

struct machine {
    struct sim *sim;
    struct host *host;
    struct bytes url;
    uint32_t losses;
    uint32_t damages; /* of the WAL, since the last wipe */
    bool lost;        /* its data is gone or damaged, and it has not been admitted since */
    bool damaged;     /* and must be set aside */
    bool doomed;      /* the operator has asked for its removal */
    bool stranded;    /* it has lost a ticket, and may stay out */

    /* Of its process. */
    bool resumed;  /* a start has found the damage */
    bool admitted; /* the lobby has let it start */
    bool waits;    /* in the lobby */
    bool has_files;
    uint64_t round; /* answers to an earlier one are late */
    struct health_lobby lobby;
};

struct rejoins {
    struct machine machines[REJOIN_MACHINES_MAX];
    uint32_t ticketed;  /* the IDs for which a ticket was written */
    uint32_t forgetful; /* those that had synced entries of a leader, and have lost them */
    uint32_t banned;    /* removed by the operator before the loss */
    bool reckless;      /* losses may take the majority, */
    bool wrecked;       /* and may have; only safety is required then */
};

/* --- faults and rules (rejoin.c) --- */

/* Turns the plan into one with the flag. */
void rejoin_plan(struct plan *p, struct world *w);
void rejoin_begin(struct sim *s);
/* May strike a machine again that is about to start as a learner. */
void rejoin_aim(struct machine *m);
/* Checks the rule `rejoin` against the model's members. */
void rejoin_check(struct sim *s);
/* Likewise for a machine that is about to start empty as `id`. */
void rejoin_check_start(struct machine *m, raft_id id);
/* A voter has applied the removal of this host. */
void rejoin_removed(struct host *h);
/* Returns true while a machine that has a right to be a voter is not. */
bool rejoin_is_due(const struct sim *s);
struct machine *rejoin_machine(const struct host *h);

/* --- in place of the server (host_rejoin.c) --- */

/* Before a start: returns true if the machine goes into the lobby instead, or is there. */
bool rejoin_holds_back(struct host *h);
/* After a start that has failed with `rc`: returns true if the next one is a rejoin. */
bool rejoin_takes_over(struct host *h, const struct storage_start *st, int rc);
/* Ends the process of a machine, in the lobby or not, and restarts it later. */
void rejoin_crash(struct machine *m, bool power_loss);
/* After a tick of the raft half. */
void rejoin_tick(struct host *h);

#endif
