/* The server's settings as its unit's environment file gives them. Any thread. */
#ifndef CONFIG_ENV_FILE_H
#define CONFIG_ENV_FILE_H

#include "config/config.h"

/* Reads NAME=VALUE lines as systemd's EnvironmentFile= does, and passes them to config_parse(),
 * with the words of DAEMON_ARGS as the command line. So "export NAME=VALUE" sets nothing.
 *
 * Owner:  `scratch` must outlive `*c`; config_deinit() follows in any case.
 * Errors: those of config_parse() and of the disk; E_TOOBIG. */
int config_parse_env_file(struct config *c, const struct alloc *alloc, const char *path,
                          struct arena *scratch, struct errmsg *em);

#endif
