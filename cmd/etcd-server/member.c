/* A member that must rejoin its cluster starts again within the process. */
#include "member.h"

#include "../version.h"
#include "advertise.h"
#include "discover.h"
#include "own_values.h"

int check_member(struct config *c, const struct log *log, struct errmsg *em)
{
    const bool is_new = is_new_member(c);
    int rc = check_own_values(c, is_new, log, em);
    if (rc == 0 && is_new) rc = discover_check(c, log, em);
    if (rc == 0 && is_new) rc = check_founders(c, em);
    return rc < 0 ? rc : server_check(c, log, em);
}

int run_member(struct config *c, const struct log *log, struct server_end *end, struct errmsg *em)
{
    const bool is_new = is_new_member(c);
    int rc = advertise_default_host(c, log);
    if (rc == 0) rc = check_own_values(c, is_new, log, em);
    if (rc < 0) return rc;
    do {
        *em = (struct errmsg){""};
        rc = discover_cluster(c, end->rejoins, log, em);
        if (rc == 0 && is_new && !end->rejoins) rc = check_founders(c, em);
        if (rc < 0) return rc;
        rc =
            server_run(c, (struct server_build){version_release(), version_commit()}, log, end, em);
    } while (end->rejoins);
    return rc;
}
