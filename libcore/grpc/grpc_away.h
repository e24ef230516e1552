/* Sending a client to another server (doc/decisions/health.md). All functions belong to
 * the connection's thread, and may be called inside the handler's. */
#ifndef GRPC_GRPC_AWAY_H
#define GRPC_GRPC_AWAY_H

#include "grpc/grpc.h"

/* Ends a call that has had no effect with a GOAWAY, so that its client repeats it on another
 * connection. `reason` is copied into the debug data. Calls with lower stream IDs continue. So does
 * each call up to the last one that has had a message: if that lies above this one, this one is
 * reset with REFUSED_STREAM. The remaining calls get no message, and are cancelled. */
void grpc_call_turn_away(struct grpc_call *call, struct bytes reason);

/* As grpc_conn_drain(), at the time of the connection's last input. */
void grpc_conn_see_off(struct grpc_conn *c);

/* Returns true once the connection has been drained, or a call has been turned away. */
bool grpc_conn_is_draining(const struct grpc_conn *c);

/* Makes a new connection send nothing for `delay_ns`. A client uses a connection only once it has
 * the server's SETTINGS, so it tries its other addresses meanwhile. */
void grpc_conn_delay_settings(struct grpc_conn *c, uint64_t delay_ns);

#endif
