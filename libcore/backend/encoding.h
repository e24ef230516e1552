/* The choice of how a store's rows are written: its format, whether values are compressed, and how
 * hard. The server and the tools read their settings with these functions, and "auto" is resolved
 * only here. doc/formats/lmdb.md describes the formats. Thread: any. */
#ifndef BACKEND_ENCODING_H
#define BACKEND_ENCODING_H

#include <stdbool.h>

#include "base/errmsg.h"

/* Format 1 has plain rows, 2 adds checksums and zstd, and 3 adds LZ4 and the dictionary. */
enum { BACKEND_FORMAT_AUTO = 0, BACKEND_FORMAT_MAX = 3 };

enum backend_compression {
    BACKEND_COMPRESSION_AUTO, /* the codec follows from the format and the effort */
    BACKEND_COMPRESSION_ZSTD, /* the same in format 2; in format 3, always BACKEND_DENSE */
    BACKEND_COMPRESSION_NONE
};

/* All zeros is "auto" for both. */
struct backend_encoding {
    unsigned format;
    enum backend_compression compression;
};

enum backend_effort {
    BACKEND_FAST,  /* the quickest to read that takes little more space than in format 2 */
    BACKEND_TIGHT, /* the quickest that takes no more space than BACKEND_DENSE does in format 2 */
    BACKEND_DENSE  /* the least space */
};

/* Returns `wanted` with a definite format, for a store that replaces one of format `previous`.
 * That is 0 for a store that is new, restored, or converted from bbolt. */
struct backend_encoding backend_encoding_after(unsigned previous, struct backend_encoding wanted);

/* Returns true if values that shrink are compressed. */
bool backend_encoding_compresses(struct backend_encoding e);

/* Returns true if a copy in `to` lacks codecs that a store of format `from` may have used. It can
 * then take up to the uncompressed size; otherwise none of its rows is larger than in the store. */
bool backend_encoding_expands(unsigned from, struct backend_encoding to);

/* Returns the first release that opens `format`, in static storage. */
const char *backend_format_release(unsigned format);

/* Both parse the value of a setting, which `name` names in the message. Errors: E_INVAL. */
int backend_format_parse(const char *name, const char *text, unsigned *out, struct errmsg *em);
int backend_compression_parse(const char *name, const char *text, enum backend_compression *out,
                              struct errmsg *em);

#endif
