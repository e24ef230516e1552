/* Parses the settings of automatic compaction. */
#include "config/compaction.h"

#include <string.h>

#include "base/err.h"
#include "base/text.h"

static int check_mode(const char *mode, struct errmsg *em)
{
    if (strcmp(mode, "periodic") == 0 || strcmp(mode, "revision") == 0) return 0;
    if (mode[0] == '\0') {
        errmsg_set(em, "undefined auto-compaction-mode");
    } else {
        errmsg_set(em, "unknown auto-compaction-mode \"%s\"", mode);
    }
    return E_CONFIG;
}

int auto_compact_parse(const char *mode, const char *retention, struct auto_compact *out,
                       struct errmsg *em)
{
    const bool periodic = strcmp(mode, "periodic") == 0;
    struct errmsg why = {""};
    int64_t value = 0;
    if (check_mode(mode, em) < 0) return E_CONFIG;
    if (retention[0] == '\0') retention = "0";
    bool number = text_parse_int(bytes_str(retention), 10, &value, NULL) == 0;
    if (number && periodic && value > 0) {
        value = value > INT64_MAX / HOUR_NS ? INT64_MAX : value * HOUR_NS;
    } else if (!number && text_parse_duration(bytes_str(retention), &value, &why) < 0) {
        errmsg_set(em, "error parsing auto-compaction-retention: %s", why.text);
        return E_CONFIG;
    }
    if (value < 0) {
        errmsg_set(em,
                   "--auto-compaction-retention=%s is negative; give the history to keep, or 0 "
                   "to turn automatic compaction off",
                   retention);
        return E_CONFIG;
    }
    *out = (struct auto_compact){.mode = periodic || !number ? MAINTENANCE_PERIODIC
                                                             : MAINTENANCE_REVISION,
                                 .retention = value,
                                 .mode_ignored = !periodic && !number && value > 0};
    return 0;
}
