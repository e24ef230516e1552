/* What requests see of the member; any io thread. */
#ifndef SERVER_FACE_H
#define SERVER_FACE_H

#include "audit/audit.h"
#include "os/thread.h"
#include "rpc/rpc.h"
#include "rpc/rpc_away.h"
#include "rpc/rpc_clients.h"

struct server;

struct face {
    struct rpc_member member;
    struct otlp *exporter; /* of spans; NULL without tracing */
    struct audit *audit;   /* NULL without --audit-log */
    struct rpc_clients clients;
    struct rpc_tries tries;
    struct rpc_health_counts health;
    struct rpc_job_times job_times;
    bool health_tells;         /* gate StopGRPCServiceOnDefrag */
    atomic_bool defragmenting; /* at a client's request */

    /* versions that io threads look at */
    struct mutex versions_mutex;
    struct membership *members;
    struct alarms *alarms;
};

/* Opens the audit log, if the settings name one. Errors: as audit_open(). */
int server__audit_open(struct server *s, struct errmsg *em);

void server__face_init(struct server *s);
void server__publish_members(struct server *s, struct membership *m); /* takes the reference */
void server__publish_alarms(struct server *s, struct alarms *a);      /* takes the reference */
int server__metrics(void *arg, struct buf *out);
int server__vars(void *arg, struct buf *out); /* vars.c */

#endif
