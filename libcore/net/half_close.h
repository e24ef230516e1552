/* Ending only our side of a connection. */
#ifndef NET_HALF_CLOSE_H
#define NET_HALF_CLOSE_H

#include "net/net.h"

/* Tells the other side that no more bytes follow; input still arrives until net_close(). Nothing
 * may be queued, or sent afterwards. It may be repeated. On the connection's loop. */
void net_half_close(struct net_conn *c);

#endif
