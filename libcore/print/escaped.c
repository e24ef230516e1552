/* Reads back what `get --escape` prints: KEY, a tab, VALUE. */
#include "base/err.h"
#include "base/text.h"
#include "print/jsonl.h"

/* Appends the byte that the escape at the start of `text` stands for. Returns the length of the
 * escape, or an error. */
static int put_escape(struct bytes text, struct buf *out)
{
    static const char NAMES[] = "nrt\\";
    static const char BYTES[] = "\n\r\t\\";
    if (text.len >= 4 && text.data[1] == 'x') {
        int rc = text_get_hex(out, bytes_of(text.data + 2, 2));
        return rc < 0 ? rc : 4;
    }
    const char *name = text.len < 2 ? NULL : memchr(NAMES, text.data[1], sizeof NAMES - 1);
    int rc = name == NULL ? E_INVAL : buf_put_u8(out, (uint8_t)BYTES[name - NAMES]);
    return rc < 0 ? rc : 2;
}

static int unescape(struct bytes text, struct buf *scratch, struct bytes *out)
{
    size_t start = scratch->len;
    while (text.len > 0) {
        const uint8_t *slash = memchr(text.data, '\\', text.len);
        size_t used = slash == NULL ? text.len : (size_t)(slash - text.data);
        int rc = used > 0 ? buf_put(scratch, text.data, used) : put_escape(text, scratch);
        if (rc < 0) return rc;
        used += (size_t)rc;
        text = bytes_of(text.data + used, text.len - used);
    }
    *out = bytes_of(scratch->data + start, scratch->len - start);
    return 0;
}

int cli_escaped_pair(struct bytes line, struct buf *scratch, struct cli_pair *out,
                     struct errmsg *em)
{
    const uint8_t *tab = memchr(line.data, '\t', line.len);
    size_t key_len = tab == NULL ? line.len : (size_t)(tab - line.data);
    struct bytes value = tab == NULL ? BYTES_EMPTY : bytes_of(tab + 1, line.len - key_len - 1);
    struct cli_pair pair = {.has_value = tab != NULL};
    if (value.len > 0 && memchr(value.data, '\t', value.len) != NULL) {
        errmsg_set(em, "more than one tab; write a tab inside a value as \\t");
        return E_INVAL;
    }
    /* Nothing grows when it is unescaped, so the key stays in place while the value is added. */
    buf_reset(scratch);
    int rc = buf_reserve(scratch, line.len + 1);
    if (rc == 0) rc = unescape(bytes_of(line.data, key_len), scratch, &pair.key);
    if (rc == 0) rc = unescape(value, scratch, &pair.value);
    if (rc == E_INVAL)
        errmsg_set(em, "invalid escape; the valid ones are \\n \\r \\t \\xHH and \\\\");
    if (rc == 0) *out = pair;
    return rc;
}
