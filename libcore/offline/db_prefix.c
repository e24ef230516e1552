/* The end of a prefix's range. It stands alone, so that etcd-ctl links no store with it. */
#include "offline/db_keys.h"

int offline_prefix_end(struct bytes prefix, struct buf *out)
{
    size_t len = prefix.len;
    while (len > 0 && prefix.data[len - 1] == 0xFF)
        len--;
    if (len == 0) return buf_put_u8(out, 0);
    int rc = buf_put(out, prefix.data, len);
    if (rc == 0) out->data[out->len - 1]++;
    return rc;
}
