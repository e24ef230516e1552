/* check perf and check datascale: puts by many clients at once (check_load.c), and what is made of them (cmd_check.c). */
#ifndef ETCD_CTL_CHECK_H
#define ETCD_CTL_CHECK_H

#include "ctl.h"

enum { CHECK_ERRORS_MAX = 16, CHECK_TEXT_BYTES = 256 };

/* What to put, and how fast. */
struct check_load {
    const char *prefix;
    size_t key_bytes, value_bytes; /* of a key what follows the prefix */
    size_t clients;                /* calls under way at once, on as many connections */
    uint64_t rate;                 /* puts a second; 0: as fast as they are answered */
    uint64_t duration_ns;          /* 0: until ... */
    uint64_t count;                /* ... so many were put */
    uint64_t seed;
};

/* How it went. */
struct check_report {
    uint64_t good;
    double seconds, slowest_s, stddev_s;
    struct {
        char text[CHECK_TEXT_BYTES];
        uint64_t count;
    } errors[CHECK_ERRORS_MAX];
    size_t error_kinds;
    bool interrupted;
};

/* Puts random keys with `c`, which has a connection for each client. An interrupt from the terminal ends it early. Returns an exit
 * code. */
int check_run(struct ctl *ctl, struct client *c, const struct check_load *load,
              struct check_report *out, struct errmsg *em);

/* The resident memory of the server at `endpoint` as its /metrics say; 0, with the reason on standard output, when that cannot
 * be had. */
double check_memory(struct ctl *ctl);

#endif
