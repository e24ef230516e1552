/* What a member writes, as its settings name it. */
#ifndef ETCD_SERVER_CONFINE_H
#define ETCD_SERVER_CONFINE_H

#include "config/config.h"
#include "sandbox/sandbox.h"

/* Initializes and enters the sandbox; call it before the first thread starts. `*s` needs
 * sandbox_deinit() whatever the result. Errors: as sandbox_enter(). */
int confine_member(const struct config *c, struct sandbox *s, struct errmsg *em);

/* Likewise for --check-config, which may write none of the member's files. */
int confine_check(const struct config *c, struct sandbox *s, struct errmsg *em);

/* Allows listening on `url`, if it names the file of a unix socket. */
void confine_allow_listener(struct sandbox *s, const char *url);

/* Allows a data directory, and the targets of symbolic links in it. */
void confine_allow_data(struct sandbox *s, const char *data_dir);

#endif
