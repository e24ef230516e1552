/* Windows on a range; see window.h. */
#include "client/window.h"

#include <limits.h>

#include "base/err.h"

/* Counting this many keys costs upstream about as much as sending a full page. The pages of a
 * reader that skips are short. */
enum { COUNTED_KEYS_MAX = 32 * 1024, SKIPPED_KEYS_MAX = 1024 };

void client_window_init(struct client_window *w, const struct alloc *alloc, struct bytes end)
{
    *w = (struct client_window){.end = end};
    buf_init(&w->until, alloc, INT32_MAX);
}

void client_window_deinit(struct client_window *w)
{
    buf_deinit(&w->until);
}

/* Turns the first `bits` of a key into the least key above all that begin with them, or into
 * nothing if there is none. */
static void increment(struct buf *key, size_t bits)
{
    key->data[key->len - 1] |= (uint8_t)((1U << (key->len * CHAR_BIT - bits)) - 1);
    while (key->len > 0 && key->data[key->len - 1] == UINT8_MAX)
        key->len--;
    if (key->len > 0) key->data[key->len - 1]++;
}

int client_window_place(struct client_window *w, struct bytes from, struct bytes *end)
{
    if (w->bits > from.len * CHAR_BIT) w->bits = from.len * CHAR_BIT;
    buf_reset(&w->until);
    if (buf_put(&w->until, from.data, (w->bits + CHAR_BIT - 1) / CHAR_BIT) < 0) return E_NOMEM;
    if (w->bits > 0) increment(&w->until, w->bits);
    const bool is_open = bytes_eq(w->end, bytes_of("", 1));
    if (!is_open && bytes_cmp(buf_bytes(&w->until), w->end) >= 0) buf_reset(&w->until);
    *end = client_window_has_next(w) ? buf_bytes(&w->until) : w->end;
    return 0;
}

static size_t common_bits(struct bytes a, struct bytes b)
{
    size_t n = 0;
    while (n < a.len && n < b.len && a.data[n] == b.data[n])
        n++;
    if (n == a.len || n == b.len) return n * CHAR_BIT;
    return n * CHAR_BIT + (size_t)__builtin_clz((uint32_t)(a.data[n] ^ b.data[n]) << 24);
}

/* The widest window that is cheap to count lies between the present one and the page's own. */
void client_window_note_page(struct client_window *w, struct bytes first, struct bytes last,
                             int64_t count)
{
    w->widening = 0;
    if (count <= COUNTED_KEYS_MAX) return;
    const size_t of_range = common_bits(first, w->end), of_page = common_bits(first, last);
    if (w->bits < of_range) w->bits = of_range;
    w->bits += 1 + (of_page > w->bits ? (of_page - w->bits) / 2 : 0);
}

void client_window_note_skip(struct client_window *w, size_t prefix_bytes, int64_t count)
{
    if (count <= SKIPPED_KEYS_MAX) return;
    const size_t bytes = w->bits / CHAR_BIT;
    w->bits = ((bytes > prefix_bytes ? bytes : prefix_bytes) + 1) * CHAR_BIT;
    w->by_bytes = true;
}

/* The steps grow, so that a long gap between keys takes few requests. */
int client_window_advance(struct client_window *w, struct buf *from)
{
    const size_t step = w->by_bytes ? CHAR_BIT : w->widening++;
    w->bits -= step < w->bits ? step : w->bits;
    buf_reset(from);
    return buf_put_bytes(from, buf_bytes(&w->until));
}
