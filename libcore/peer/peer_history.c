/* The header in which our members name their history: ORIGIN-BRANCH, in 16 hexadecimal digits each.
 * Other members ignore it, and send none. */
#include <inttypes.h>
#include <stdio.h>

#include "base/text.h"
#include "peer/peer_int.h"

enum { DIGITS = PEER_ID_TEXT_BYTES - 1 };

bool peer__history_field(struct peer_transport *t, struct http1_field *out)
{
    if (t->opts.history == NULL) return false;
    const struct peer_history h = t->opts.history(t->opts.handler.arg);
    if (h.origin == 0) return false;
    (void)snprintf(t->history_text, sizeof t->history_text, "%016" PRIx64 "-%016" PRIx64, h.origin,
                   h.branch);
    *out = (struct http1_field){bytes_str(PEER_HISTORY_HEADER), bytes_str(t->history_text)};
    return true;
}

bool peer__history_admits(struct peer_transport *t, raft_id id, struct bytes value)
{
    struct peer_history h = {0, 0};
    if (t->opts.admits_history == NULL || value.len != PEER_HISTORY_TEXT_BYTES - 1 ||
        text_parse_uint(bytes_of(value.data, DIGITS), 16, &h.origin, NULL) < 0 ||
        text_parse_uint(bytes_of(value.data + DIGITS + 1, DIGITS), 16, &h.branch, NULL) < 0)
        return true;
    return t->opts.admits_history(t->opts.handler.arg, id, h);
}
