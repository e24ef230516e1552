/* The choice of how a store's rows are written. doc/formats/lmdb.md describes both formats. */
#ifndef BACKEND_ENCODING_H
#define BACKEND_ENCODING_H

enum backend_encoding {
    BACKEND_ZSTD,         /* format 2, and values that shrink are compressed; the default */
    BACKEND_UNCOMPRESSED, /* format 2 */
    BACKEND_FORMAT_1      /* no checksums and no compression */
};

/* Returns the encoding that is closest to `wanted` among those of `format`. */
static inline enum backend_encoding backend_encoding_in(unsigned format,
                                                        enum backend_encoding wanted)
{
    if (format == 1) return BACKEND_FORMAT_1;
    return wanted == BACKEND_FORMAT_1 ? BACKEND_UNCOMPRESSED : wanted;
}

#endif
