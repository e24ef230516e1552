/* What the proxy knows of the cluster's authentication: its own login, and whether callers without
 * a token are admitted. */
#ifndef PROXY_IDENTITY_H
#define PROXY_IDENTITY_H

#include "client/login.h"
#include "proxy/proxy_int.h"

/* --- proxy_login.c ---------------------------------------------------------------------------- */

/* Leaves `p->login` NULL without --user. Errors: E_NOMEM; those of the password file, in `em`. */
int proxy__login_open(struct proxy *p, struct errmsg *em);
void proxy__login_close(struct proxy *p);

/* Returns whether a call of the proxy's own can start. If not, a login is in flight, and
 * proxy__forwards_wake() follows it. */
bool proxy__login_ready(struct proxy *p);
/* Returns the token, which may be empty and is valid until the loop continues. */
struct bytes proxy__own_token(const struct proxy *p, uint64_t *generation);
/* Has the token of that generation replaced before the next call. */
void proxy__token_refused(struct proxy *p, uint64_t generation);

/* --- proxy_anonymous.c ------------------------------------------------------------------------ */

/* Errors: E_NOMEM. */
int proxy__anonymous_open(struct proxy *p);
/* No event of a call may follow. */
void proxy__anonymous_close(struct proxy *p);

enum verdict {
    VERDICT_SERVE,
    VERDICT_WAITS,  /* the call will be handled again from the start */
    VERDICT_UNKNOWN /* authentication may be on; the cluster has to judge this call */
};

/* Decides whether a call without a token may get a response that such a call has got before. */
enum verdict proxy__judge_anonymous(struct call *c);

/* These report what was seen: the end of any call to the cluster, a read without a token that has
 * succeeded, and other evidence that authentication is or may be on. */
void proxy__note_outcome(struct proxy *p, const char *path, const struct outcome *o);
void proxy__note_anonymous_read(struct proxy *p);
void proxy__auth_is_on(struct proxy *p);

#endif
