/* See light_frame.h. Matches are found greedily through a hash table, and written with raw
 * literals and the predefined tables. Sections are those of RFC 8878. */
#include "backend/light_frame.h"

#include "base/assert.h"
#include "base/endian.h"

enum {
    WORD_BYTES = 8,
    MATCH_BYTES_MIN = 6, /* a whole word in a long frame, where that costs no space */
    LONG_FRAME_BYTES = 16 * 1024,
    MATCH_COST_BYTES = 2, /* a match is not worth keeping for so few */
    MATCHES_MAX = LIGHT_PLAIN_BYTES_MAX / MATCH_BYTES_MIN,
    HASH_BITS_MIN = 10,
    HASH_BITS_MAX = 13,
    MISSES_PER_STEP = 64, /* the search speeds up in what does not repeat */
    CODES_MAX = 53,
    STATES_MAX = 64,
    SHORT_VALUES = 128, /* from here on, each power of two has one code */
    SEQUENCE_BYTES_MAX = 9,
    STRIDE_BYTES = 32,
    SPARE_BYTES = 64 + STRIDE_BYTES /* for all headers, and for writes in words and strides */
};

/* --- the predefined tables -------------------------------------------------------------------- */

enum { LITERALS, MATCH, OFFSET, FIELDS }; /* of a sequence */

/* Sections 3.1.1.3.2.1.1 and 3.1.1.3.2.2. The values of a code follow those of the one before.
 * Codes without a share have one state each, at the end of the table. */
static const struct alphabet {
    uint8_t codes, state_bits, least_value;
    uint8_t extra_bits[CODES_MAX], share[CODES_MAX];
} ALPHABETS[FIELDS] = {
    [LITERALS] = {.codes = 36,
                  .state_bits = 6,
                  .extra_bits = {[16] = 1, 1, 1, 1,  2,  2,  3,  3,  4,  6,
                                 7,        8, 9, 10, 11, 12, 13, 14, 15, 16},
                  .share = {4, 3, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 1, 1, 1,
                            2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 2, 1, 1, 1, 1, 1}},
    [MATCH] = {.codes = 53,
               .state_bits = 6,
               .extra_bits = {[32] = 1, 1, 1, 1,  2,  2,  3,  3,  4,  4, 5,
                              7,        8, 9, 10, 11, 12, 13, 14, 15, 16},
               .share = {1, 4, 3, 2, 2, 2, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1,
                         1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1}},
    [OFFSET] = {.codes = 29,
                .state_bits = 5,
                .least_value = 1,
                .extra_bits = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16},
                .share = {1, 1, 1, 1, 1, 1, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1}}};

/* A decoder's table, inverted. */
struct table {
    uint8_t code_of[SHORT_VALUES];
    uint8_t before[CODES_MAX]
                  [STATES_MAX]; /* the state that yields a code and can lead to a state */
    uint8_t bits[STATES_MAX];   /* of the next state, which a state reads */
};

struct match {
    uint16_t at, len, distance;
};

struct light_writer {
    const struct alloc *alloc;
    struct table tables[FIELDS];
    unsigned hash_bits, match_bytes_min;
    uint16_t seen[1 << HASH_BITS_MAX]; /* the last place of each hash */
    size_t count;                      /* in the present block */
    struct match matches[MATCHES_MAX];
};

static unsigned high_bit(size_t n)
{
    return 63 ^ (unsigned)__builtin_clzll(n);
}

/* Gives each state its code (section 4.1.1). */
static void spread_codes(const struct alphabet *a, uint8_t code_at[STATES_MAX])
{
    const unsigned size = 1U << a->state_bits;
    unsigned shared = size;
    unsigned at = 0;
    for (uint8_t code = 0; code < a->codes; code++) {
        if (a->share[code] == 0) code_at[--shared] = code;
    }
    for (uint8_t code = 0; code < a->codes; code++) {
        for (unsigned i = 0; i < a->share[code]; i++) {
            code_at[at] = code;
            do {
                at = (at + size / 2 + size / 8 + 3) % size;
            } while (at >= shared);
        }
    }
    ASSERT(at == 0);
}

static void table_init(struct table *t, const struct alphabet *a)
{
    const unsigned size = 1U << a->state_bits;
    uint8_t code_at[STATES_MAX] = {0};
    uint8_t met[CODES_MAX] = {0};
    spread_codes(a, code_at);
    for (unsigned state = 0; state < size; state++) {
        const uint8_t code = code_at[state];
        const size_t rank = (a->share[code] == 0 ? 1U : a->share[code]) + met[code]++;
        const unsigned bits = a->state_bits - high_bit(rank);
        t->bits[state] = (uint8_t)bits;
        memset(&t->before[code][(rank << bits) - size], (int)state, (size_t)1 << bits);
    }
    for (size_t code = 0, value = a->least_value; value < SHORT_VALUES; code++) {
        const size_t values = (size_t)1 << a->extra_bits[code];
        ASSERT(value % values == 0); /* so the extra bits are the value's lowest */
        memset(&t->code_of[value], (int)code, values);
        value += values;
    }
}

struct light_writer *light_writer_new(const struct alloc *alloc)
{
    struct light_writer *w = alloc_new(alloc, sizeof *w);
    if (w == NULL) return NULL;
    w->alloc = alloc;
    for (size_t i = 0; i < FIELDS; i++)
        table_init(&w->tables[i], &ALPHABETS[i]);
    return w;
}

void light_writer_free(struct light_writer *w)
{
    if (w != NULL) alloc_free(w->alloc, w, sizeof *w);
}

/* --- matches ---------------------------------------------------------------------------------- */

/* Returns the bytes that a match at `p` must have at least. */
static uint64_t start_of(const struct light_writer *w, const uint8_t *p)
{
    return endian_load_le64(p) << 8 * (WORD_BYTES - w->match_bytes_min);
}

/* Notes the place `at`, and returns the last one with the same hash. */
static size_t note(struct light_writer *w, const uint8_t *text, size_t at)
{
    uint16_t *slot = &w->seen[start_of(w, text + at) * 0x9E3779B97F4A7C15U >> (64 - w->hash_bits)];
    const size_t last = *slot;
    *slot = (uint16_t)at;
    return last;
}

static size_t match_end(struct bytes text, size_t at, size_t distance)
{
    const uint8_t *p = text.data;
    for (; at + WORD_BYTES <= text.len; at += WORD_BYTES) {
        const uint64_t differ = endian_load_le64(p + at) ^ endian_load_le64(p + at - distance);
        if (differ != 0) return at + (size_t)__builtin_ctzll(differ) / 8;
    }
    while (at < text.len && p[at] == p[at - distance])
        at++;
    return at;
}

static size_t match_start(const uint8_t *p, size_t at, size_t distance, size_t least)
{
    if (least < distance) least = distance;
    while (at > least && p[at - 1] == p[at - 1 - distance])
        at--;
    return at;
}

/* Drops the last matches if the one at `at` extends back over them. Returns its new start. */
static size_t absorb(struct light_writer *w, const uint8_t *p, size_t at, size_t distance)
{
    for (; w->count > 0; w->count--) {
        const size_t before = w->matches[w->count - 1].at;
        const size_t start = match_start(p, at, distance, before);
        if (start > before + MATCH_COST_BYTES) break;
        at = start;
    }
    return at;
}

/* Finds the matches of `text` after its first `done` bytes. */
static void find_matches(struct light_writer *w, struct bytes text, size_t done)
{
    const uint8_t *p = text.data;
    w->count = 0;
    for (size_t at = done + 1; at + WORD_BYTES <= text.len;) {
        const size_t last = note(w, p, at);
        if (start_of(w, p + last) != start_of(w, p + at)) {
            at += 1 + (at - done) / MISSES_PER_STEP;
            continue;
        }
        ASSERT(last < at);
        const size_t distance = at - last;
        const size_t end = match_end(text, at + w->match_bytes_min, distance);
        at = match_start(p, at, distance, done);
        if (at == done) at = absorb(w, p, at, distance);
        w->matches[w->count++] =
            (struct match){(uint16_t)at, (uint16_t)(end - at), (uint16_t)distance};
        if (end + WORD_BYTES <= text.len) (void)note(w, p, end - 2);
        at = done = end;
    }
}

/* --- blocks: these write at `to`, and return where they have ended ---------------------------- */

struct block {
    struct bytes text; /* of the frame, to the block's end */
    size_t from;
    const struct match *matches;
    size_t count;
};

static uint8_t *put_number(uint8_t *to, size_t value, size_t bytes)
{
    ASSERT(value >> 8 * bytes == 0);
    for (size_t i = 0; i < bytes; i++)
        *to++ = (uint8_t)(value >> 8 * i);
    return to;
}

/* Section 3.1.1.3.1. */
static uint8_t *put_literals(const struct block *b, uint8_t *to)
{
    enum { HEAD_BYTES = 3, RAW_WITH_LONG_HEAD = 0xc };
    uint8_t *literals = to + HEAD_BYTES;
    size_t count = 0;
    size_t at = b->from;
    for (const struct match *m = b->matches; m < b->matches + b->count; m++) {
        const size_t len = m->at - at;
        if (len <= STRIDE_BYTES && at + STRIDE_BYTES <= b->text.len) {
            memcpy(literals + count, b->text.data + at, STRIDE_BYTES);
        } else {
            memcpy(literals + count, b->text.data + at, len);
        }
        count += len;
        at += len + m->len;
    }
    memcpy(literals + count, b->text.data + at, b->text.len - at);
    count += b->text.len - at;
    return put_number(to, count << 4 | RAW_WITH_LONG_HEAD, HEAD_BYTES) + count;
}

struct bits {
    uint64_t word;
    unsigned count;
};

static void add_bits(struct bits *b, size_t value, unsigned count)
{
    b->word |= (value & ((UINT64_C(1) << count) - 1)) << b->count;
    b->count += count;
}

/* Keeps the bits of an incomplete byte, which is written too. */
static inline uint8_t *put_bits(struct bits *b, uint8_t *to)
{
    ASSERT(b->count < 64);
    const unsigned bytes = b->count / 8;
    endian_store_le64(to, b->word);
    b->word >>= 8 * bytes;
    b->count %= 8;
    return to + bytes;
}

/* Moves to the state that yields `value`, adds the bits that lead back, and returns the code. */
static inline size_t step_back(const struct table *t, size_t value, size_t *state, struct bits *b)
{
    const unsigned doublings = high_bit(value | (SHORT_VALUES - 1)) - high_bit(SHORT_VALUES - 1);
    const size_t code = t->code_of[value < SHORT_VALUES ? value : SHORT_VALUES - 1] + doublings;
    const size_t next = *state;
    *state = t->before[code][next];
    add_bits(b, next, t->bits[*state]);
    return code;
}

/* Section 3.1.1.3.2. A decoder reads the bits backwards, so the last sequence comes first. */
static uint8_t *put_sequences(const struct table t[FIELDS], const struct block *b, uint8_t *to)
{
    enum { LONG_COUNT = 0x80, ALL_PREDEFINED = 0, LEAST_MATCH = 3, REPEAT_OFFSETS = 3 };
    size_t state[FIELDS] = {0};
    struct bits bits = {0, 0};
    ASSERT(b->count > 0);
    if (b->count >= LONG_COUNT) *to++ = (uint8_t)(LONG_COUNT + (b->count >> 8));
    *to++ = (uint8_t)b->count;
    *to++ = ALL_PREDEFINED;
    for (size_t i = b->count; i-- > 0;) {
        const struct match *m = &b->matches[i];
        const size_t literals = m->at - (i == 0 ? b->from : (size_t)m[-1].at + m[-1].len);
        const size_t match = (size_t)m->len - LEAST_MATCH;
        const size_t offset = (size_t)m->distance + REPEAT_OFFSETS;
        const size_t offset_code = step_back(&t[OFFSET], offset, &state[OFFSET], &bits);
        const size_t match_code = step_back(&t[MATCH], match, &state[MATCH], &bits);
        const size_t literals_code = step_back(&t[LITERALS], literals, &state[LITERALS], &bits);
        if (i + 1 == b->count) bits = (struct bits){0, 0}; /* no state follows */
        to = put_bits(&bits, to);
        add_bits(&bits, literals, ALPHABETS[LITERALS].extra_bits[literals_code]);
        add_bits(&bits, match, ALPHABETS[MATCH].extra_bits[match_code]);
        add_bits(&bits, offset, ALPHABETS[OFFSET].extra_bits[offset_code]);
        to = put_bits(&bits, to);
    }
    add_bits(&bits, state[MATCH], ALPHABETS[MATCH].state_bits);
    add_bits(&bits, state[OFFSET], ALPHABETS[OFFSET].state_bits);
    add_bits(&bits, state[LITERALS], ALPHABETS[LITERALS].state_bits);
    add_bits(&bits, 1, 8); /* the end mark, and zeros to fill its byte */
    return put_bits(&bits, to);
}

/* Section 3.1.1.2. The block is `text` after its first `from` bytes. */
static uint8_t *put_block(struct light_writer *w, struct bytes text, size_t from, bool last,
                          uint8_t *to)
{
    enum { HEAD_BYTES = 3, TYPE_RAW = 0, TYPE_COMPRESSED = 2 };
    ASSERT(from < text.len);
    find_matches(w, text, from);
    const struct block b = {text, from, w->matches, w->count};
    uint8_t *body = to + HEAD_BYTES;
    size_t len = SIZE_MAX;
    size_t type = TYPE_COMPRESSED;
    if (b.count > 0) len = (size_t)(put_sequences(w->tables, &b, put_literals(&b, body)) - body);
    if (len >= text.len - from) {
        len = text.len - from;
        type = TYPE_RAW;
        memcpy(body, text.data + from, len);
    }
    return put_number(to, len << 3 | type << 1 | last, HEAD_BYTES) + len;
}

/* --- frames ----------------------------------------------------------------------------------- */

/* Section 3.1.1.1. */
static uint8_t *put_frame_head(size_t len, uint8_t *to)
{
    enum { SINGLE_SEGMENT = 0x20, TWO_BYTES = 0x40, TWO_BYTES_MIN = 256 };
    static const uint32_t MAGIC = 0xFD2FB528;
    to = put_number(to, MAGIC, sizeof MAGIC);
    *to++ = len < TWO_BYTES_MIN ? SINGLE_SEGMENT : SINGLE_SEGMENT | TWO_BYTES;
    return len < TWO_BYTES_MIN ? put_number(to, len, 1) : put_number(to, len - TWO_BYTES_MIN, 2);
}

static void begin_search(struct light_writer *w, size_t len)
{
    w->hash_bits = HASH_BITS_MIN;
    while (w->hash_bits < HASH_BITS_MAX && (size_t)1 << w->hash_bits < len)
        w->hash_bits++;
    memset(w->seen, 0, sizeof *w->seen << w->hash_bits);
    w->match_bytes_min = len > LONG_FRAME_BYTES ? WORD_BYTES : MATCH_BYTES_MIN;
}

int light_frame_put(struct light_writer *w, struct bytes plain, size_t first_bytes, struct buf *out)
{
    ASSERT(first_bytes < plain.len);
    ASSERT(plain.len <= LIGHT_PLAIN_BYTES_MAX);
    int rc = buf_reserve(out, plain.len * SEQUENCE_BYTES_MAX / MATCH_BYTES_MIN + SPARE_BYTES);
    if (rc < 0) return rc;
    begin_search(w, plain.len);
    uint8_t *to = put_frame_head(plain.len, out->data + out->len);
    if (first_bytes > 0) to = put_block(w, bytes_of(plain.data, first_bytes), 0, false, to);
    out->len = (size_t)(put_block(w, plain, first_bytes, true, to) - out->data);
    return 0;
}
