/* Splits a file of certificates, keys or revocation lists into its items.
 *
 * The reader takes every block that Go's encoding/pem takes. Unlike that and OpenSSL's reader, it
 * skips only plain commentary: whatever else the file holds is returned, so that the caller can use
 * it or report it. Any thread. */
#ifndef BASE_PEM_H
#define BASE_PEM_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"

enum pem_form {
    PEM_FORM_BLOCK,     /* a PEM block */
    PEM_FORM_MISPLACED, /* a block whose BEGIN or END is not on a line of its own; Go skips it */
    PEM_FORM_COMMENTED, /* a block after '#'; it always has a fault */
    PEM_FORM_DER,       /* a binary SEQUENCE */
    PEM_FORM_OTHER      /* neither an item nor commentary; it always has a fault */
};

struct pem_item {
    enum pem_form form;
    size_t line;        /* where it begins, from 1 */
    struct bytes label; /* of a block: "CERTIFICATE" */
    bool has_headers;   /* as a key has that is encrypted by RFC 1421 */
    struct bytes der;   /* valid until the next item is read */
    const char *fault;  /* NULL, or why there is no `der`; static */
};

struct pem_reader {
    struct bytes content;
    size_t at;
    size_t lines;        /* line ends before `at` */
    struct buf *decoded; /* its limit must be at least the content's size */
};

/* Returns a reader that borrows both arguments. A caller that reads keys reserves the size of
 * `content` in `decoded` first, and wipes it afterwards. */
static inline struct pem_reader pem_reader_of(struct bytes content, struct buf *decoded)
{
    return (struct pem_reader){.content = content, .decoded = decoded};
}

/* Reads the next item. Returns 1, or 0 at the end. Errors: E_NOMEM. */
int pem_next(struct pem_reader *r, struct pem_item *out);

/* Returns whether the label ends in "PRIVATE KEY", which is all that Go demands of a key's. */
bool pem_is_private_key(const struct pem_item *item);

/* For a file that lacks what was expected: returns what it is and what to do, to follow "it is ",
 * or NULL if that is unknown. The text is static. */
const char *pem_explain(struct bytes content);

#endif
