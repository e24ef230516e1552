/* The warnings of settings that have no effect beside the others, and what they ask of the checks.
 * Shared inside the module. All functions borrow their arguments. Thread: any. */
#ifndef CONFIG_INEFFECTIVE_H
#define CONFIG_INEFFECTIVE_H

#include "config/config.h"

/* Adds the warnings to the validated `c`. Errors: E_NOMEM. */
int config__warn_ineffective(struct config *c);

/* Returns the first URL of `list` that needs TLS, or NULL. */
const char *config__tls_url(const struct config_list *list);

/* Returns the first listener that uses the clients' TLS flags, or NULL. */
const char *config__client_tls_url(const struct config *c);

/* Returns how many of --log-outputs are files. */
size_t config__log_file_count(const struct config *c);

#endif
