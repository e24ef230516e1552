/* What could refuse a start on a store, looked at before anything of it is changed. Inside of the module. */
#ifndef SERVER_CONVERT_CHECK_H
#define SERVER_CONVERT_CHECK_H

#include <stdint.h>

#include "base/errmsg.h"
#include "raft/raft.h"

struct server;

/* Whether a start on the store at `path` could be refused for what it holds, or for the log; changes nothing. E_UNSUPPORTED,
 * E_CORRUPT, E_NOENT, those of the reader. */
int server__convert_check(struct server *s, const char *path, struct errmsg *em);

/* Reads the consistent index of the server's store, as struct storage_format describes. */
int server__convert_applied(void *server, raft_index *out, struct errmsg *em);

#endif
