/* Parses the settings of automatic compaction. */
#include "config/compaction.h"

#include <string.h>

#include "base/err.h"
#include "base/text.h"

int auto_compact_parse(const char *mode, const char *retention,
                       enum maintenance_compaction_mode *out_mode, int64_t *out_retention,
                       struct errmsg *em)
{
    bool periodic = strcmp(mode, "periodic") == 0;
    struct errmsg why = {""};
    int64_t value = 0;
    if (mode[0] == '\0') {
        errmsg_set(em, "undefined auto-compaction-mode");
        return E_CONFIG;
    }
    if (!periodic && strcmp(mode, "revision") != 0) {
        errmsg_set(em, "unknown auto-compaction-mode \"%s\"", mode);
        return E_CONFIG;
    }
    if (retention[0] == '\0') retention = "0";
    bool number = text_parse_int(bytes_str(retention), 10, &value, NULL) == 0 && value >= 0;
    if (number && periodic) {
        value = value > INT64_MAX / HOUR_NS ? INT64_MAX : value * HOUR_NS;
    } else if (!number && text_parse_duration(bytes_str(retention), &value, &why) < 0) {
        errmsg_set(em, "error parsing CompactionRetention: %s", why.text);
        return E_CONFIG;
    }
    *out_mode = periodic ? MAINTENANCE_PERIODIC : MAINTENANCE_REVISION;
    *out_retention = value > 0 ? value : 0;
    return 0;
}
