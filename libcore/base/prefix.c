/* The range of a prefix; see prefix.h. */
#include "base/prefix.h"

int prefix_put_end(struct buf *out, struct bytes prefix)
{
    size_t len = prefix.len;
    while (len > 0 && prefix.data[len - 1] == 0xFF)
        len--;
    if (len == 0) return buf_put_u8(out, 0);
    int rc = buf_put(out, prefix.data, len);
    if (rc == 0) out->data[out->len - 1]++;
    return rc;
}
