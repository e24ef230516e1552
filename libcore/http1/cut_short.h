/* For the owner of a socket, who decides how to close it. */
#ifndef HTTP1_CUT_SHORT_H
#define HTTP1_CUT_SHORT_H

#include "http1/http1.h"

/* Returns whether the connection ended with a complete response before the end of the request's
 * body, so that the client may still be sending. On the connection's thread. */
bool http1_conn_cut_short(const struct http1_conn *c);

#endif
