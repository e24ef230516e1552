/* --enable-distributed-tracing: the member's exporter of spans. Control thread. */
#ifndef SERVER_TRACING_H
#define SERVER_TRACING_H

#include "base/errmsg.h"

struct server;

/* Starts the exporter if tracing is enabled. Call it before server__face_init(), which gives its
 * tracer to requests. Errors: those of otlp_start(). */
int server__tracing_start(struct server *s, struct errmsg *em);

/* Sends the last spans and ends the exporter, after all calls have ended. */
void server__tracing_stop(struct server *s);

#endif
