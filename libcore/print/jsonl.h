/* Lines of JSON as input: the inverse of what cli_put_pair() writes. */
#ifndef PRINT_JSONL_H
#define PRINT_JSONL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/errmsg.h"

/* One pair of a line, or of two fields that end with a zero byte. */
struct cli_pair {
    struct bytes key, value;
    bool has_value;
    int64_t lease; /* 0: none */
};

/* Takes key or key_b64, value or value_b64, and lease from the object in `line`; all other members are passed over. The spans point into
 * `scratch`, whose content is replaced. Strict where data could be lost: what is not UTF-8, half a surrogate pair,
 * or a member given twice is an error.
 * Errors: E_INVAL with the reason in `em`; E_NOMEM, E_TOOBIG. */
int cli_jsonl_pair(struct bytes line, struct buf *scratch, struct cli_pair *out, struct errmsg *em);

#endif
