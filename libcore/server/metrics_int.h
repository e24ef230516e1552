/* Inside the text of /metrics. */
#ifndef SERVER_METRICS_INT_H
#define SERVER_METRICS_INT_H

#include "base/prom.h"
#include "os/proc.h"
#include "rpc/rpc_count.h"
#include "server/server_int.h"

/* What is looked at once for a whole answer. */
struct scrape {
    struct server *s;
    const struct apply_counts *applied;
    struct proc_stats process;
    uint64_t anonymous_bytes;
    uint64_t received_bytes, sent_bytes;
    struct rpc_watch_counts watch;
    struct rpc_times times;
};

/* --- metrics_labels.c, metrics_calls.c: what has labels. `name` is the family's, whose head was put. --- */

#define NUMBER(name, type, help, value)
#define TIMES(name, help, scale, histogram)
#define FAMILY(name, type, help, function)                                                         \
    int function(const struct scrape *c, const char *name_of, struct buf *out);
#include "server/metrics.def"
#undef NUMBER
#undef TIMES
#undef FAMILY

#endif
