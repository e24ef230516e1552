/* How a store's rows are written: its format, whether values are compressed, and how hard.
 * doc/formats/lmdb.md describes the formats. Thread: any. */
#ifndef BACKEND_ENCODING_H
#define BACKEND_ENCODING_H

#include <stdbool.h>

#include "base/errmsg.h"

/* Format 1 has plain rows, 2 adds checksums and zstd, and 3 adds LZ4 and the dictionary. Every new
 * store has the last. The others are written only for a store that is not converted yet. */
enum { BACKEND_FORMAT_MAX = 3 };

enum backend_compression {
    BACKEND_COMPRESSION_AUTO, /* the codec follows from the format and the effort */
    BACKEND_COMPRESSION_ZSTD, /* the same in format 2; in format 3, always BACKEND_DENSE */
    BACKEND_COMPRESSION_NONE
};

struct backend_encoding {
    unsigned format;
    enum backend_compression compression;
};

enum backend_effort {
    BACKEND_FAST,  /* the quickest to read that takes little more space than in format 2 */
    BACKEND_TIGHT, /* the quickest that takes no more space than BACKEND_DENSE does in format 2 */
    BACKEND_DENSE  /* the least space */
};

/* Returns true if values that shrink are compressed. */
bool backend_encoding_compresses(struct backend_encoding e);

/* Returns true if a copy with `c` decompresses the rows of a store in `format`. It can then take up
 * to the uncompressed size; otherwise none of its values is larger than in the store. */
bool backend_compression_expands(unsigned format, enum backend_compression c);

/* Parses the value of a setting, which `name` names in the message. Errors: E_INVAL. */
int backend_compression_parse(const char *name, const char *text, enum backend_compression *out,
                              struct errmsg *em);

#endif
