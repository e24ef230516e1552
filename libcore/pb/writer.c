/* The writer of pb/writer.h. One byte is set aside for a length; a longer one moves the content. */
#include "pb/writer.h"

#include "pb/wire.h"

struct pb_writer pb_writer_take(const struct buf *out)
{
    return (struct pb_writer){.buf = *out};
}

int pb_writer_give(const struct pb_writer *w, struct buf *out)
{
    *out = w->buf;
    return w->rc;
}

void pb_add_raw(struct pb_writer *w, struct bytes raw)
{
    if (w->rc == 0) w->rc = buf_put_bytes(&w->buf, raw);
}

void pb_add_number(struct pb_writer *w, uint32_t number, int64_t value)
{
    if (w->rc == 0) w->rc = pb_put_uint(&w->buf, number, (uint64_t)value);
}

void pb_add_bytes(struct pb_writer *w, uint32_t number, struct bytes value)
{
    if (w->rc == 0) w->rc = pb_put_bytes(&w->buf, number, value);
}

size_t pb_begin(struct pb_writer *w, uint32_t number)
{
    if (w->rc == 0) w->rc = pb_put_len(&w->buf, number, 0);
    return w->buf.len;
}

void pb_end(struct pb_writer *w, size_t mark)
{
    if (w->rc == 0) w->rc = pb_put_end(&w->buf, mark);
}

int pb_put_end(struct buf *out, size_t mark)
{
    ASSERT(mark > 0 && mark <= out->len);
    size_t len = out->len - mark;
    size_t more = pb_varint_size(len) - 1;
    if (more > 0) {
        int rc = buf_reserve(out, more);
        if (rc < 0) return rc;
        memmove(out->data + mark + more, out->data + mark, len);
        out->len += more;
    }
    (void)pb_write_varint(out->data + mark - 1, len);
    return 0;
}
