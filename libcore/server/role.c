/* Each thread's role (server/role.h). Only assertions read it. */
#include "server/role.h"

static _Thread_local enum server_role own;

enum server_role server__set_role(enum server_role role)
{
    const enum server_role former = own;
    own = role;
    return former;
}

bool server__has_role(unsigned roles)
{
    return (own & roles) != 0;
}
