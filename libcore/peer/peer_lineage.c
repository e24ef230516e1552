/* The headers in which our members name their lineage, ORIGIN-BRANCH, and the extent of their data,
 * REVISION-KEYS-WRITTEN, in 16 hexadecimal digits each. Other members ignore them. */
#include <inttypes.h>
#include <stdio.h>

#include "base/text.h"
#include "peer/peer_int.h"

enum { DIGITS = PEER_ID_TEXT_BYTES - 1 };

size_t peer__lineage_fields(struct peer_transport *t, struct http1_field out[PEER_LINEAGE_FIELDS])
{
    if (t->opts.lineage == NULL) return 0;
    const struct peer_lineage h = t->opts.lineage(t->opts.handler.arg);
    if (h.origin == 0 && h.revision == 0) return 0;
    (void)snprintf(t->lineage_text, sizeof t->lineage_text, "%016" PRIx64 "-%016" PRIx64, h.origin,
                   h.branch);
    (void)snprintf(t->data_text, sizeof t->data_text, "%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64,
                   h.revision, h.keys, h.written);
    out[0] = (struct http1_field){bytes_str(PEER_LINEAGE_HEADER), bytes_str(t->lineage_text)};
    out[1] = (struct http1_field){bytes_str(PEER_DATA_HEADER), bytes_str(t->data_text)};
    return PEER_LINEAGE_FIELDS;
}

static void parse_numbers(struct bytes text, uint64_t *out, size_t count)
{
    bool valid = text.len == count * (DIGITS + 1) - 1;
    for (size_t i = 0; i < count && valid; i++) {
        const struct bytes digits = bytes_of(text.data + i * (DIGITS + 1), DIGITS);
        valid = text_parse_uint(digits, 16, &out[i], NULL) == 0;
    }
    if (!valid) memset(out, 0, count * sizeof *out);
}

struct peer_lineage peer__lineage_parse(struct bytes lineage, struct bytes data)
{
    uint64_t h[2] = {0};
    uint64_t d[3] = {0};
    parse_numbers(lineage, h, sizeof h / sizeof *h);
    parse_numbers(data, d, sizeof d / sizeof *d);
    return (struct peer_lineage){h[0], h[1], d[0], d[1], d[2]};
}

bool peer__admits(struct peer_transport *t, const struct peer_contact *contact)
{
    return t->opts.admits == NULL || t->opts.admits(t->opts.handler.arg, contact);
}
