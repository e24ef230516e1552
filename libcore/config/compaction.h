/* The values of --auto-compaction-mode and --auto-compaction-retention. */
#ifndef CONFIG_COMPACTION_H
#define CONFIG_COMPACTION_H

#include <stdbool.h>
#include <stdint.h>

#include "base/errmsg.h"
#include "maintenance/compaction.h"

struct auto_compact {
    enum maintenance_compaction_mode mode;
    int64_t retention; /* ns, or revisions; 0: off */
    bool mode_ignored; /* the flag asks for revisions, but the retention is a duration */
};

/* Parses the values of the two flags. Errors: E_CONFIG, with upstream's text where it has one. */
int auto_compact_parse(const char *mode, const char *retention, struct auto_compact *out,
                       struct errmsg *em);

#endif
