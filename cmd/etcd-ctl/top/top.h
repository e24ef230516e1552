/* top: samples of a cluster (sample.c), their text (draw.c), and the live view on a
 * terminal (screen.c). */
#ifndef ETCD_CTL_TOP_H
#define ETCD_CTL_TOP_H

#include "../survey/survey.h"

enum { TOP_SAMPLES = 64, TOP_CLIENTS_MAX = 10 };

/* What is measured. A negative figure is unknown. */
enum top_figure {
    TOP_READS,  /* Range requests per second */
    TOP_WRITES, /* Put, DeleteRange and Txn requests per second */
    TOP_READ_S, /* the latency of one linearizable read */
    TOP_SYNC_S, /* the mean duration of the WAL syncs since the last sample */
    TOP_SIZE,   /* of the store, in bytes */
    TOP_IN_USE,
    TOP_FIGURES
};

/* A member's counters at one time. */
struct top_counters {
    uint64_t at_ns; /* 0: there are none */
    double reads, writes, syncs, sync_s;
};

/* A user on one host, with its rates per second. */
struct top_client {
    char user[DIAGNOSIS_NAME_BYTES], host[DIAGNOSIS_NAME_BYTES];
    double requests, bytes;
};

struct top_member {
    uint64_t id;
    char name[DIAGNOSIS_NAME_BYTES];
    char endpoint[DIAGNOSIS_ENDPOINT_BYTES];
    const char *role;
    bool short_of_memory;                         /* it refuses work for its --memory-limit */
    char memory_use[DIAGNOSIS_MEMORY_TEXT_BYTES]; /* only then */
    struct diagnosis_build build;
    struct top_counters counters;
    double samples[TOP_FIGURES][TOP_SAMPLES];   /* the latest first */
    struct top_client clients[TOP_CLIENTS_MAX]; /* the busiest first */
    size_t client_count;
};

/* The latest samples. A frame holds no resources, so it can be copied to another thread. */
struct top_frame {
    uint64_t number; /* from 1 */
    uint64_t time_s; /* Unix time */
    uint64_t cluster_id, term;
    int64_t revision;
    size_t count, up;
    struct top_member members[DIAGNOSIS_MEMBERS_MAX];
};

struct top {
    struct survey survey;
    struct top_frame frame;
    uint64_t interval_ns;
    uint64_t frames_max; /* 0: no limit */
    uint64_t due_ns;     /* of the next sample */
};

/* Queries the members and advances the frame. Fails if no member has ever responded. Returns an
 * exit code. */
int top_sample(struct top *t, struct errmsg *em);

/* Returns the time until the next sample is due. */
uint64_t top_pause_ns(const struct top *t);

enum top_graphs { TOP_NO_GRAPHS, TOP_ASCII_GRAPHS, TOP_BLOCK_GRAPHS };

/* Prints the frame as lines of text, with graphs that fit `columns`. */
void top_draw(const struct top_frame *f, enum top_graphs graphs, size_t columns,
              struct cli_out *out);

/* Prints one JSON line for each member. */
void top_print_jsonl(const struct top_frame *f, struct cli_out *out);

/* The busiest clients (clients.c): take those of a member's status, which may be NULL; print
 * those of the cluster as a table; and add those of a member to its JSON line. */
void top_take_clients(struct top_member *m, const Etcdserverpb__StatusResponse *status);
void top_draw_clients(const struct top_frame *f, struct cli_out *out);
void top_put_clients(const struct top_member *m, struct json_writer *w);

/* Shows the frame, and then new ones, on the terminal of standard output until the user quits or
 * `frames_max` is reached. Restores the terminal, also before a signal ends or suspends the
 * process. Must be called on the only thread. Returns an exit code. */
int top_run_screen(struct top *t, struct cli_out *out, struct errmsg *em);

#endif
