/* Choosing the local address of outgoing connections. */
#ifndef NET_SOURCE_H
#define NET_SOURCE_H

#include "net/net.h"

/* Makes all later TCP dials of `n` come from `source`, whose port must be 0; NULL lets the kernel
 * choose. Borrows `source` for the life of `n`. On the loop's thread. */
void net_set_source(struct net *n, const struct sock_addr *source);

#endif
