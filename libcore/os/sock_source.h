/* Connecting from a given local address. */
#ifndef OS_SOCK_SOURCE_H
#define OS_SOCK_SOURCE_H

#include "os/sock.h"

/* As sock_connect(), but binds the socket to `source` first, unless that is NULL or of another
 * address family. Any thread. */
int sock_connect_from(const struct sock_addr *addr, const struct sock_addr *source, int *out,
                      struct errmsg *em);

#endif
