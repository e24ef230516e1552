/* Growth doubles, within the bound; a failure changes nothing.
 *
 * Under AddressSanitizer, the capacity is poisoned until it is written or reserved. */
#include "base/buf.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/poison.h"

enum { BUF_CAP_MIN = 64 };

void buf_init(struct buf *b, const struct alloc *alloc, size_t bytes_max)
{
    ASSERT(alloc != NULL);
    *b = (struct buf){.alloc = alloc, .bytes_max = bytes_max};
}

static void open_room(const struct buf *b, size_t more)
{
    if (POISON_ON && more > 0) poison_lift(b->data + b->len, more);
}

void buf_deinit(struct buf *b)
{
    poison_lift(b->data, b->cap);
    if (b->data != NULL) alloc_free(b->alloc, b->data, b->cap);
    *b = BUF_EMPTY;
}

static int grow(struct buf *b, size_t more)
{
    if (b->bytes_max < b->len || more > b->bytes_max - b->len) return E_TOOBIG;
    size_t want = b->len + more;
    size_t cap = b->cap > b->bytes_max / 2 ? b->bytes_max : 2 * b->cap;
    if (cap < BUF_CAP_MIN) cap = b->bytes_max < BUF_CAP_MIN ? b->bytes_max : BUF_CAP_MIN;
    if (cap < want) cap = want;
    poison_lift(b->data, b->cap);
    uint8_t *data = b->alloc->resize(b->alloc->arg, b->data, b->cap, cap);
    if (data == NULL) return E_NOMEM;
    b->data = data;
    b->cap = cap;
    poison(data + want, cap - want);
    return 0;
}

int buf_reserve(struct buf *b, size_t more)
{
    ASSERT(b->alloc != NULL);
    ASSERT(b->len <= b->cap);
    if (more > b->cap - b->len) return grow(b, more);
    open_room(b, more);
    return 0;
}

int buf_put(struct buf *b, const void *data, size_t len)
{
    int rc = len <= b->cap - b->len ? 0 : buf_reserve(b, len);
    if (rc < 0) return rc;
    open_room(b, len);
    if (len > 0) memcpy(b->data + b->len, data, len);
    b->len += len;
    return 0;
}

int buf_put_bytes(struct buf *b, struct bytes s)
{
    return buf_put(b, s.data, s.len);
}

int buf_put_u8(struct buf *b, uint8_t v)
{
    if (b->len == b->cap) return buf_put(b, &v, 1);
    open_room(b, 1);
    b->data[b->len++] = v;
    return 0;
}

int buf_put_str(struct buf *b, const char *text)
{
    return buf_put(b, text, strlen(text));
}

/* Short texts, nearly all, are printed once and copied. A longer one is printed again in place,
 * where vsnprintf's terminating zero needs one byte of room more than is kept. */
int buf_printf(struct buf *b, const char *format, ...)
{
    char small[256];
    va_list ap;
    va_start(ap, format);
    int n = vsnprintf(small, sizeof small, format, ap);
    va_end(ap);
    if (n < 0) return E_INVAL;
    size_t len = (size_t)n;
    if (len < sizeof small) return buf_put(b, small, len);
    if (b->bytes_max < SIZE_MAX && len + 1 > b->bytes_max - b->len) return E_TOOBIG;
    int rc = buf_reserve(b, len + 1);
    if (rc < 0) return rc;
    va_start(ap, format);
    (void)vsnprintf((char *)b->data + b->len, len + 1, format, ap);
    va_end(ap);
    b->len += len;
    return 0;
}

void buf_consume(struct buf *b, size_t n)
{
    ASSERT(n <= b->len);
    if (n == 0) return;
    memmove(b->data, b->data + n, b->len - n);
    b->len -= n;
    poison(b->data + b->len, n);
}

#ifdef __SANITIZE_ADDRESS__
void buf_reset_and_poison(struct buf *b)
{
    enum { PROBE_BYTES = 64 };
    size_t open = b->len; /* The rest of a large buffer is poisoned already. */
    while (open < b->cap && !__asan_address_is_poisoned(b->data + open))
        open += PROBE_BYTES;
    poison(b->data, open < b->cap ? open : b->cap);
    b->len = 0;
}
#endif
