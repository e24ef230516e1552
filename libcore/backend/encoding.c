/* The settings of a store's encoding (backend/encoding.h). */
#include "backend/encoding.h"

#include <string.h>

#include "base/err.h"

bool backend_encoding_compresses(struct backend_encoding e)
{
    return e.format != 1 && e.compression != BACKEND_COMPRESSION_NONE;
}

bool backend_compression_expands(unsigned format, enum backend_compression c)
{
    return format >= 2 && c == BACKEND_COMPRESSION_NONE;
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
