/* The sums of the rows that a compaction has kept (mvcc/mvcc_stretch_int.h). */
#include "mvcc/mvcc_stretch_int.h"

#include "base/assert.h"
#include "base/crc32c.h"

enum {
    /* What is read again for one deleted row. */
    STRETCH_ROWS_MAX = 64,
    STRETCH_BYTES_MAX = 128 * 1024,
    SUMS_BYTES_MAX = 256 * 1024 * 1024 /* enough for 500 million rows, or 500 GB */
};

static size_t count_of(const struct mvcc_stretches *s)
{
    ASSERT(s->all.len % sizeof(struct mvcc_stretch) == 0);
    return s->all.len / sizeof(struct mvcc_stretch);
}

static struct mvcc_stretch *nth(const struct mvcc_stretches *s, size_t i)
{
    ASSERT(i < count_of(s));
    return (struct mvcc_stretch *)(void *)s->all.data + i;
}

static bool is_before(struct mvcc_rev a, struct mvcc_rev b)
{
    return mvcc__rev_less(a.main, a.sub, b.main, b.sub);
}

void mvcc__stretches_init(struct mvcc_stretches *s, const struct alloc *alloc, int64_t rev,
                          uint32_t crc)
{
    *s = (struct mvcc_stretches){.rev = rev, .open_crc = crc};
    buf_init(&s->all, alloc, SUMS_BYTES_MAX);
}

void mvcc__stretches_deinit(struct mvcc_stretches *s)
{
    buf_deinit(&s->all);
    *s = (struct mvcc_stretches){0};
}

void mvcc__stretches_close(struct mvcc_stretches *s, uint32_t crc)
{
    if (s->open.rows == 0) return;
    /* Joining is its own inverse, so this takes the earlier bytes out of the hash. */
    s->open.crc = crc32c_combine(s->open_crc, crc, s->open.bytes);
    s->lost = s->lost || buf_put_bytes(&s->all, bytes_of(&s->open, sizeof s->open)) < 0;
    s->open = (struct mvcc_stretch){0};
    s->open_crc = crc;
}

void mvcc__stretches_add(struct mvcc_stretches *s, struct mvcc_stretch more, uint32_t crc)
{
    ASSERT(more.rows > 0);
    ASSERT(more.rows <= STRETCH_ROWS_MAX);
    if (s->open.rows + more.rows > STRETCH_ROWS_MAX ||
        s->open.bytes + more.bytes > STRETCH_BYTES_MAX)
        mvcc__stretches_close(s, crc);
    s->open.end = more.end;
    s->open.bytes += more.bytes;
    s->open.rows += more.rows;
    s->open.stale |= more.stale;
}

/* The last compaction has left only the key's oldest row in a stretch. */
void mvcc__stretches_mark(struct mvcc_stretches *s, const struct mvcc_item *it, int64_t rev)
{
    struct mvcc_ent e;
    if (it->mod < s->rev || !mvcc__item_from(it, (struct mvcc_rev){0, 0}, &e)) return;
    if (e.main > s->rev || mvcc__item_is_newest(it, rev, e.main, e.sub)) return;
    size_t lo = 0;
    for (size_t hi = count_of(s); lo < hi;) {
        const size_t mid = lo + (hi - lo) / 2;
        if (is_before((struct mvcc_rev){e.main, e.sub}, nth(s, mid)->end)) {
            hi = mid;
        } else {
            lo = mid + 1;
        }
    }
    if (lo < count_of(s)) nth(s, lo)->stale = true;
}

const struct mvcc_stretch *mvcc__stretches_at(struct mvcc_stretches *s, struct mvcc_rev next)
{
    while (s->at < count_of(s) && !is_before(next, nth(s, s->at)->end))
        s->at++;
    if (s->at == count_of(s) || nth(s, s->at)->stale) return NULL;
    const struct mvcc_rev start = s->at == 0 ? (struct mvcc_rev){0, 0} : nth(s, s->at - 1)->end;
    return start.main == next.main && start.sub == next.sub ? nth(s, s->at) : NULL;
}
