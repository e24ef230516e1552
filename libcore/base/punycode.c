/* The encoder of RFC 3492, section 6.3, with its names for the parameters. */
#include "base/punycode.h"

enum { BASE = 36, TMIN = 1, TMAX = 26, SKEW = 38, DAMP = 700, FIRST_BIAS = 72, FIRST_N = 0x80 };
/* As in the DNS. With code points below 2^21, no delta can overflow. */
enum { LABEL_POINTS_MAX = 63 };

struct output {
    char *text;
    size_t size;
    size_t len; /* goes on counting beyond `size` */
};

static void put(struct output *o, uint32_t c)
{
    if (o->len < o->size) o->text[o->len] = (char)c;
    o->len++;
}

static void put_digit(struct output *o, uint32_t digit)
{
    put(o, digit < 26 ? 'a' + digit : '0' + digit - 26);
}

static void put_delta(struct output *o, uint32_t q, uint32_t bias)
{
    for (uint32_t k = BASE;; k += BASE) {
        const uint32_t t = k <= bias ? TMIN : k >= bias + TMAX ? TMAX : k - bias;
        if (q < t) break;
        put_digit(o, t + (q - t) % (BASE - t));
        q = (q - t) / (BASE - t);
    }
    put_digit(o, q);
}

static uint32_t adapt(uint32_t delta, uint32_t points, bool first)
{
    uint32_t k = 0;
    delta /= first ? DAMP : 2;
    for (delta += delta / points; delta > (BASE - TMIN) * TMAX / 2; k += BASE)
        delta /= BASE - TMIN;
    return k + (BASE - TMIN + 1) * delta / (delta + SKEW);
}

static uint32_t least_from(const uint32_t *points, uint32_t count, uint32_t n)
{
    uint32_t least = UINT32_MAX;
    for (uint32_t i = 0; i < count; i++) {
        if (points[i] >= n && points[i] < least) least = points[i];
    }
    return least;
}

static void put_points(struct output *o, const uint32_t *points, uint32_t count)
{
    uint32_t basic = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (points[i] >= FIRST_N) continue;
        put(o, points[i] >= 'A' && points[i] <= 'Z' ? points[i] | 0x20 : points[i]);
        basic++;
    }
    if (basic > 0) put(o, '-');
    uint32_t delta = 0;
    uint32_t bias = FIRST_BIAS;
    for (uint32_t n = FIRST_N, done = basic; done < count; n++, delta++) {
        const uint32_t next = least_from(points, count, n);
        delta += (next - n) * (done + 1);
        n = next;
        for (uint32_t i = 0; i < count; i++) {
            delta += points[i] < n;
            if (points[i] != n) continue;
            put_delta(o, delta, bias);
            bias = adapt(delta, done + 1, done == basic);
            delta = 0;
            done++;
        }
    }
}

/* Returns the code point at offset `*at`, and moves `*at` past it. */
static uint32_t next_point(struct bytes s, size_t *at)
{
    const uint8_t lead = s.data[(*at)++];
    unsigned more = lead >= 0xf0 ? 3 : lead >= 0xe0 ? 2 : lead >= 0xc0;
    uint32_t point = more == 0 ? lead : lead & (0x3fU >> more);
    for (; more > 0 && *at < s.len; more--)
        point = point << 6 | (s.data[(*at)++] & 0x3fU);
    return point < FIRST_N && lead >= FIRST_N ? 0xfffd : point;
}

static bool put_label(struct output *o, struct bytes label)
{
    bool ascii = true;
    for (size_t i = 0; i < label.len; i++)
        ascii &= label.data[i] < FIRST_N;
    const struct bytes plain = ascii ? label : bytes_str("xn--");
    for (size_t i = 0; i < plain.len; i++)
        put(o, plain.data[i]);
    if (ascii) return true;
    uint32_t points[LABEL_POINTS_MAX];
    uint32_t count = 0;
    for (size_t at = 0; at < label.len; count++) {
        if (count == LABEL_POINTS_MAX) return false;
        points[count] = next_point(label, &at);
    }
    put_points(o, points, count);
    return true;
}

bool punycode_host(struct bytes host, char *out, size_t size)
{
    struct output o = {.size = size};
    o.text = out;
    size_t start = 0;
    for (size_t at = 0; at <= host.len; at++) {
        if (at < host.len && host.data[at] != '.') continue;
        if (!put_label(&o, bytes_of(host.data + start, at - start))) return false;
        put(&o, at < host.len ? '.' : '\0');
        start = at + 1;
    }
    return o.len <= size;
}
