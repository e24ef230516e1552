/* The simulator of operators' stories (test/sim/README.md): machines with volumes, on which the
 * real node runs. Unlike in whole/, several clusters with the same IDs may exist at once.
 *
 * Everything is allocated from the story's region, and freed with it. */
#ifndef TEST_SIM_STORY_H
#define TEST_SIM_STORY_H

#include "backend_memory.h"
#include "base/err.h"
#include "base/prng.h"
#include "health/condition.h"
#include "health/verdict.h"
#include "node/node_raft.h"
#include "region.h"
#include "simdisk.h"
#include "storage/tables.h"

enum {
    MACHINES = 6,      /* named a to f; a set of them has a bit for each */
    LOG_ENTRIES = 512, /* of one volume */
    WRITES_MAX = 64,   /* a set of writes has a bit for each */
    ELECTION_TICKS = 10,
    TICK_NS = 100000000,
    STORY_BYTES_MAX = 512,
    CODE_BYTES_MAX = 64
};

/* A data directory. All of it is durable. */
struct volume {
    raft_id id; /* 0: it is empty */
    uint64_t cluster_id;
    struct raft_hard_state hard_state;
    raft_index snapshot_index;
    raft_term snapshot_term;
    struct raft_entry entries[LOG_ENTRIES]; /* after the snapshot */
    size_t entry_count;
    struct backend_memory *store;
    struct simdisk *marks;
    uint64_t snapshot_writes; /* those that are not in `entries` */
    /* For the judge. */
    bool claimed; /* empty, it has heard a leader that it does not list */
    bool rewound;
};

struct tables {
    struct backend backend;
    struct mvcc *mvcc;
    struct lease_table *leases;
    struct storage_state state;
};

/* What a crash loses. */
struct process {
    struct node_ids ids;
    struct node_status status;
    struct node_raft *raft;
    struct node_apply *apply;
    struct tables *tables;
    struct membership *joined;       /* the list with which it has joined; may be NULL */
    struct backend_memory *received; /* the store of a snapshot, until it is installed */
    uint64_t received_writes;
    struct node_persist persists[LOG_ENTRIES];
    size_t persist_count;
    raft_id callers[MACHINES]; /* the ID with which each machine has sent a request */
    bool ready, forced, exits;
    unsigned number;                       /* in the order of the story's starts */
    char isolation_advice[CODE_BYTES_MAX]; /* the field advice-code; empty unless isolated */
    int64_t informed_tick; /* when it could last learn that the data is elsewhere; 0: never */
};

struct machine {
    struct story *story;
    struct volume *volume;
    struct volume *unmounted; /* its own, while `volume` is the directory beneath */
    struct volume *old;       /* as it was after the setup */
    struct process *p;        /* NULL: down */
    bool used, supervised;    /* a supervisor starts it again after an exit */
    /* Its settings. */
    unsigned initial_cluster;
    uint64_t token;
    bool existing;
    bool forces;      /* the next start is forced on purpose, with --allow-repeated-force */
    bool keeps_force; /* --force-new-cluster has stayed in the settings */
    /* Faults. */
    bool blocked; /* nobody can dial it */
    bool stalled; /* no write to its WAL returns */
    struct log log;
    char advice[CODE_BYTES_MAX]; /* the field advice-code of its last verdict or exit */
};

struct story {
    struct region region;
    struct prng prng;
    struct machine machines[MACHINES];
    struct simdisk *disks[256];
    size_t disk_count;
    bool tracing, pre_vote;
    bool with_majority; /* --bootstrap-with-majority */
    int64_t tick;
    raft_id last_id;
    unsigned starts;
    unsigned members; /* the machines that the operator means to be the cluster */
    /* Of the judge. */
    unsigned write_count;
    uint64_t wanted;   /* acknowledged, and neither given up nor destroyed */
    uint64_t given_up; /* by a restore or a rebuild */
    bool mishap;       /* a step was not a correct one */
    bool unknowable;   /* writes were lost of which no voter could know */
    struct errmsg failure;
};

/* --- machine.c --- */

extern const struct rwlock story_lock;
struct volume *volume_new(struct story *s);
struct volume *volume_copy(struct story *s, const struct volume *v);
/* Gives what a restore makes of the store of `backup` for machine `m`, whose settings it reads. */
struct volume *volume_restore(struct machine *m, const struct volume *backup);
/* Returns the writes that are in its store or log. */
uint64_t volume_writes(const struct volume *v);
struct backend_memory *store_copy(struct story *s, struct backend_memory *from);

size_t machine_number(const struct machine *m);
struct bytes machine_url(size_t number);
/* Starts the member unless it runs. A start that is refused leaves its advice. */
void machine_start(struct machine *m);
void machine_kill(struct machine *m);
/* Carries out the outputs of both halves. Returns false if there were none. */
bool machine_work(struct machine *m);
const struct membership *machine_members(const struct machine *m);
bool machine_serves(const struct machine *m);
/* Returns the writes that its clients can read. */
uint64_t machine_writes(const struct machine *m);
/* Propose a request, and run the story until it is answered. Return false if it has failed. */
bool machine_put(struct machine *m, unsigned write);
bool machine_change(struct machine *m, enum pb_conf_change_type type, raft_id id, size_t number);

/* --- network.c --- */

/* Returns the ID that `members` lists with the URL of that machine, or 0. */
raft_id listed_id(const struct membership *members, size_t number);
/* Sends a message, a snapshot included. */
void network_send(struct machine *from, struct raft_message *m);
/* Asks the members of --initial-cluster as a start on an empty directory does. Returns false if the
 * start is refused; otherwise sets the IDs, and for a member that joins `*joined`. */
bool network_ask_cluster(struct machine *m, struct volume *v, struct membership **joined);
/* Does all that needs no time, and then lets ticks pass. */
void story_run(struct story *s, int ticks);

/* --- judge.c --- */

void story_fail(struct story *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
void story_note(const struct story *s, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* A request with the cluster's ID has passed from one running member to another. */
void judge_contact(const struct machine *from, struct machine *to);
void judge_claim(const struct machine *leader, struct machine *to);
/* After a step has settled. */
void judge_reads(struct story *s);
void judge_election(struct machine *leader);
/* A client writes through the machine, if it serves. */
void judge_write(struct machine *m);
/* Forgets the writes of which no volume has a copy. */
void judge_count_copies(struct story *s);
bool judge_serves_wanted(const struct machine *m);
/* Ends the faults, follows the advice, and checks that every member serves the data. */
void judge_end(struct story *s);

/* --- verbs.c --- */

struct story_outcome {
    struct errmsg failure; /* empty if all checks have passed */
    bool unknowable;
};

struct story_outcome story_play(const char *text, uint64_t seed, bool tracing);
/* Steps that advice also takes. `story_replace()` returns false if no member serves `wanted`. */
void story_mount(struct machine *m);
bool story_replace(struct machine *m);
void story_force(struct machine *m);
void story_rebuild(struct story *s, unsigned machines);
void story_restore(struct story *s, unsigned machines, const struct volume *backup, bool token);

/* --- generate.c --- */

/* Calls `play` for every story with one mishap on up to three members, in every order of starts. */
void stories_enumerate(void (*play)(void *arg, const char *text), void *arg);
/* Writes the longer story that `seed` decides. */
void stories_draw(uint64_t seed, char text[STORY_BYTES_MAX]);

/* --- rules.c --- */

/* The name of the rule that health_judge() leaves out, or NULL. */
extern const char *story_without;
/* Returns the name of a rule, or NULL after the last one that can be left out. */
const char *story_rule(size_t i);

#endif
