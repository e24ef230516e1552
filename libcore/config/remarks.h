/* The settings that a member takes without a warning, although they do not act as in upstream. */
#ifndef CONFIG_REMARKS_H
#define CONFIG_REMARKS_H

#include "config/config.h"

enum config_remark_kind {
    CONFIG_IGNORED, /* has no effect here */
    CONFIG_DIFFERS  /* has another effect here, or has none in upstream */
};

/* Borrows `text`, which is "SETTING: explanation". */
typedef void (*config_remark_fn)(void *arg, enum config_remark_kind kind, const char *text);

/* Calls `fn` for each such setting that was given to the parsed `c`, and for each variable of Go's
 * runtime in `envp`. Thread: any. */
void config_remarks(const struct config *c, char *const *envp, config_remark_fn fn, void *arg);

#endif
