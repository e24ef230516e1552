/* The member's interface to request handlers: the `struct rpc_member` and the state that its
 * callbacks read.
 *
 * Thread: any I/O thread may use the interface. */
#ifndef SERVER_FACE_H
#define SERVER_FACE_H

#include "audit/audit.h"
#include "os/thread.h"
#include "rpc/admit/away.h"
#include "rpc/observe/clients.h"
#include "rpc/rpc.h"

struct server;

struct face {
    struct rpc_member member;
    struct otlp *exporter; /* the exporter of spans; NULL without tracing */
    struct audit *audit;   /* NULL without --audit-log */
    struct rpc_clients clients;
    struct rpc_tries tries;
    struct rpc_slow_lines slow_lines;
    struct rpc_health_counts health;
    struct rpc_job_times job_times;
    bool health_tells;         /* the feature gate StopGRPCServiceOnDefrag is on */
    atomic_bool defragmenting; /* a defragmentation that a client requested is running */

    /* The newest versions of the member and alarm tables. The apply actor replaces them, and other
     * threads take a reference under the mutex. */
    struct mutex versions_mutex;
    struct membership *members;
    struct alarms *alarms;
};

/* Opens the audit log, if the settings name one. Errors: as audit_open(). */
int server__audit_open(struct server *s, struct errmsg *em);

/* Fills `s->face.member` from the settings, once, during the start. Control thread. */
void server__face_init(struct server *s);
/* Make a new version of a table visible to other threads. Apply actor. */
void server__publish_members(struct server *s, struct membership *m); /* takes the reference */
void server__publish_alarms(struct server *s, struct alarms *a);      /* takes the reference */
/* Append the body of /metrics or of /debug/vars. `arg` is the server. Errors: as buf_put(). */
int server__metrics(void *arg, struct buf *out);
int server__vars(void *arg, struct buf *out); /* vars.c */

#endif
