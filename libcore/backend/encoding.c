/* The settings of a store's encoding, and the meaning of "auto" (backend/encoding.h).
 *
 * A new store gets the newest format. A store that replaces another keeps its format, so that the
 * release before an upgrade can still open it. Only format 1 is left, since it has no checksums. */
#include "backend/encoding.h"

#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"

enum { FORMAT_OF_NEW_STORES = 3 };

struct backend_encoding backend_encoding_after(unsigned previous, struct backend_encoding wanted)
{
    ASSERT(previous <= BACKEND_FORMAT_MAX);
    if (wanted.format != BACKEND_FORMAT_AUTO) return wanted;
    wanted.format = previous == 1 ? 2 : previous;
    if (previous == 0) wanted.format = FORMAT_OF_NEW_STORES;
    return wanted;
}

bool backend_encoding_compresses(struct backend_encoding e)
{
    return e.format != 1 && e.compression != BACKEND_COMPRESSION_NONE;
}

bool backend_encoding_expands(unsigned from, struct backend_encoding to)
{
    ASSERT(to.format != BACKEND_FORMAT_AUTO);
    return from >= 2 && (to.format < from || !backend_encoding_compresses(to));
}

const char *backend_format_release(unsigned format)
{
    static const char *const RELEASES[BACKEND_FORMAT_MAX] = {"0.1.0", "0.2.0", "0.6.0"};
    ASSERT(format >= 1);
    ASSERT(format <= BACKEND_FORMAT_MAX);
    return RELEASES[format - 1];
}

int backend_format_parse(const char *name, const char *text, unsigned *out, struct errmsg *em)
{
    int64_t number = BACKEND_FORMAT_AUTO;
    if (strcmp(text, "auto") != 0 && (text_parse_int(bytes_str(text), 0, &number, NULL) < 0 ||
                                      number < 1 || number > BACKEND_FORMAT_MAX)) {
        errmsg_set(em, "%s=\"%s\" is not supported; use auto, 1, 2 or 3", name, text);
        return E_INVAL;
    }
    *out = (unsigned)number;
    return 0;
}

int backend_compression_parse(const char *name, const char *text, enum backend_compression *out,
                              struct errmsg *em)
{
    static const char *const NAMES[] = {[BACKEND_COMPRESSION_AUTO] = "auto",
                                        [BACKEND_COMPRESSION_ZSTD] = "zstd",
                                        [BACKEND_COMPRESSION_NONE] = "none"};
    for (size_t i = 0; i < sizeof NAMES / sizeof *NAMES; i++) {
        if (strcmp(text, NAMES[i]) != 0) continue;
        *out = (enum backend_compression)i;
        return 0;
    }
    errmsg_set(em, "%s=\"%s\" is not supported; use auto, zstd or none", name, text);
    return E_INVAL;
}
