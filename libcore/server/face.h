/* What requests see of the member; any io thread. */
#ifndef SERVER_FACE_H
#define SERVER_FACE_H

#include "os/thread.h"
#include "rpc/rpc.h"

struct server;

struct face {
    struct rpc_member member;
    struct otlp *exporter; /* of spans; NULL without tracing */
    struct rpc_health_counts health;
    struct rpc_job_times job_times;
    bool health_tells;         /* gate StopGRPCServiceOnDefrag */
    atomic_bool defragmenting; /* at a client's request */

    /* versions that io threads look at */
    struct mutex versions_mutex;
    struct membership *members;
    struct alarms *alarms;
};

void server__face_init(struct server *s);
void server__publish_members(struct server *s, struct membership *m); /* takes the reference */
void server__publish_alarms(struct server *s, struct alarms *a);      /* takes the reference */
int server__metrics(void *arg, struct buf *out);
int server__vars(void *arg, struct buf *out); /* vars.c */

#endif
