/* Inside config: other names of settings, which the help does not list.
 *
 * They are the --experimental-* flags of etcd 3.6 and earlier, and the keys by which upstream's
 * file reaches into its TLS structs. Their values are collected while the input is read, and
 * applied afterwards, so that a setting's own name wins wherever it stands. */
#ifndef CONFIG_FORMER_H
#define CONFIG_FORMER_H

#include "config/config.h"

struct config_former {
    const char *name;  /* of a flag and its key, or a path with ": " that is only a key */
    enum config_id id; /* of the successor */
    const char *gate;  /* or NULL; the name is then a boolean for this feature gate */
};

/* Returns the rows one by one, and NULL after the last. Static. */
const struct config_former *config__former_at(size_t i);

bool config__former_is_flag(const struct config_former *f);
enum config_kind config__former_kind(const struct config_former *f);

/* Records a copy of `value` for config__former_apply(). Errors: E_NOMEM; E_CONFIG a variable
 * beside its flag. */
int config__former_note(struct config *c, const struct config_former *f, const char *value,
                        enum config_origin origin, struct errmsg *em);

/* Sets the successors, with a warning for each. Errors: as config__set(). */
int config__former_apply(struct config *c, struct errmsg *em);

/* Returns whether the setting `id` was given under another name. */
bool config__former_is_given(const struct config *c, enum config_id id);

#endif
