/* A name server other than the system's, for gRPC's address dns://SERVER/HOST:PORT. */
#ifndef OS_NAME_SERVER_H
#define OS_NAME_SERVER_H

#include "base/errmsg.h"

/* Sends the DNS queries of the calling thread to `host_port` (borrowed) for the rest of its life,
 * so call it only on a thread of os/sock_lookup.h. Blocks if the server is given by name.
 * Errors: those of sock_resolve(); E_NOMEM. */
int name_server_use(const char *host_port, struct errmsg *em);

#endif
