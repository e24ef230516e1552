/* The values under which proxies register themselves, in the format of upstream's
 * client/v3/naming/endpoints. Pure; any thread. */
#ifndef PROXY_REGISTRY_H
#define PROXY_REGISTRY_H

#include "proxy/wire.h"

/* Appends {"Op":0,"Addr":URL,"Metadata":"{\"name\":NAME}"}. */
void proxy__put_registration(struct pb_writer *w, const char *url, const char *name);

/* Appends a member of a MemberListResponse that has only a name and a client URL. */
void proxy__put_member(struct pb_writer *w, struct bytes url, struct bytes name);

/* Appends the member that a registration describes. Appends nothing if `value` has no address. */
void proxy__put_registered(struct pb_writer *w, struct bytes value);

enum { LIST_MEMBERS = 2, MEMBER_NAME = 2, MEMBER_CLIENT_URLS = 4, MEMBER_IS_LEARNER = 5 };

#endif
