/* A member that must rejoin its cluster starts again within the process. */
#include "member.h"

#include "discover.h"

int run_member(struct config *c, const struct log *log, struct server_end *end, struct errmsg *em)
{
    int rc = 0;
    do {
        *em = (struct errmsg){""};
        rc = discover_cluster(c, end->rejoins, log, em);
        if (rc < 0) return rc;
        rc = server_run(c, log, end, em);
    } while (end->rejoins);
    return rc;
}
