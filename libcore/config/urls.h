/* URLs in settings, in the one spelling that upstream compares and hashes. Any thread. */
#ifndef CONFIG_URLS_H
#define CONFIG_URLS_H

#include "base/arena.h"
#include "base/errmsg.h"

/* Returns a zero-terminated copy of `url` without surrounding white space and with its scheme in
 * lower case. Does not validate it. The copy's data is NULL when `arena` is exhausted. */
struct bytes config_url_clean(struct arena *arena, struct bytes url);

/* Cleans, validates and sorts `urls` in place; the new texts live in `arena`.
 * Errors: E_CONFIG, with upstream's message; E_NOMEM. */
int config_urls_clean(struct arena *arena, struct bytes *urls, size_t count, struct errmsg *em);

#endif
