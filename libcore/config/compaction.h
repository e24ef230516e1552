/* The values of --auto-compaction-mode and --auto-compaction-retention. */
#ifndef CONFIG_COMPACTION_H
#define CONFIG_COMPACTION_H

#include <stdint.h>

#include "base/errmsg.h"

#define HOUR_NS INT64_C(3600000000000)

enum auto_compact_mode { AUTO_COMPACT_PERIODIC, AUTO_COMPACT_REVISION };

/* Reads the two flags' words. Errors: E_CONFIG, with upstream's text. */
int auto_compact_parse(const char *mode, const char *retention, enum auto_compact_mode *out_mode,
                       int64_t *out_retention, struct errmsg *em);

#endif
