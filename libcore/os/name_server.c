/* The C library keeps the resolver's settings for each thread, in `_res` (resolver(3)). */
#include "os/name_server.h"

#include <resolv.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "os/sock.h"

int name_server_use(const char *host_port, struct errmsg *em)
{
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count = 0;
    const int rc = sock_resolve(host_port, addrs, &count, em);
    if (rc < 0) return rc;
    /* The list of servers has no space for IPv6. An entry without a family refers to this copy,
     * which the C library frees when the thread ends. */
    struct sockaddr_in6 *copy = malloc(sizeof *copy);
    if (copy == NULL || res_init() < 0) {
        free(copy);
        errmsg_set(em, "name server %s: %s", host_port, err_text(E_NOMEM));
        return E_NOMEM;
    }
    memcpy(copy, &addrs[0].storage, sizeof *copy);
    for (int i = 0; i < _res.nscount; i++) {
        free(_res._u._ext.nsaddrs[i]);
        _res._u._ext.nsaddrs[i] = NULL;
    }
    _res.nscount = 1;
    _res.nsaddr_list[0].sin_family = 0;
    _res._u._ext.nsaddrs[0] = copy;
    return 0;
}
