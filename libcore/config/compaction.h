/* The values of --auto-compaction-mode and --auto-compaction-retention. */
#ifndef CONFIG_COMPACTION_H
#define CONFIG_COMPACTION_H

#include <stdint.h>

#include "base/errmsg.h"
#include "maintenance/compaction.h"

/* Reads the two flags' words. Errors: E_CONFIG, with upstream's text. */
int auto_compact_parse(const char *mode, const char *retention,
                       enum maintenance_compaction_mode *out_mode, int64_t *out_retention,
                       struct errmsg *em);

#endif
