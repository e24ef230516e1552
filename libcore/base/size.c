/* Sizes with units. Only the binary units exist, since "GB" means either of two sizes. */
#include "base/size.h"

#include <string.h>

#include "base/err.h"
#include "base/text.h"

static bool ends_with(struct bytes text, const char *suffix)
{
    const size_t len = strlen(suffix);
    return text.len >= len && memcmp(text.data + text.len - len, suffix, len) == 0;
}

int size_parse(struct bytes text, uint64_t *out)
{
    static const struct {
        const char *name;
        unsigned shift;
    } UNITS[] = {{"KiB", 10}, {"MiB", 20}, {"GiB", 30}, {"", 0}};
    if (text.len == 0) return E_INVAL;
    size_t unit = 0;
    while (!ends_with(text, UNITS[unit].name))
        unit++;
    text.len -= strlen(UNITS[unit].name);
    uint64_t value = 0;
    if (text_parse_uint(text, 10, &value, NULL) < 0) return E_INVAL;
    if (value > (uint64_t)INT64_MAX >> UNITS[unit].shift) return E_INVAL;
    *out = value << UNITS[unit].shift;
    return 0;
}

bool size_is_flag(const char *name)
{
    return ends_with(bytes_str(name), "-bytes") || ends_with(bytes_str(name), "-size");
}
