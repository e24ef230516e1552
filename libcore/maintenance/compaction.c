/* The schedule of automatic compaction. The noted revisions are a queue, whose front is the one
 * that is old enough. */
#include "maintenance/compaction.h"

#include <string.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

#define REVISION_NS     INT64_C(300000000000) /* between two checks by revision */
#define REVS_BYTES_MAX  ((size_t)64 << 20)    /* 8 million checks: a century of them */
#define SAVE_NS         INT64_C(10000000000)  /* between two saves, at least */
#define SAVE_NS_PER_REV INT64_C(8000000)      /* a long schedule is saved at 1 kB a second */
#define YOUNG_NS        INT64_C(30000000000)  /* after a start, saves need no write */

enum { CHECKS_PER_PERIOD = 10 };
enum { UPTIME_SHARE = 8 }; /* saves become rarer, since a crash may lose this part of the uptime */

/* A saved schedule is a list of little-endian 64-bit numbers: these, then the noted revisions, and
 * then the CRC-32C of all that. Bytes after it are left from a longer one. */
enum { MODE, RETENTION, WAIT_NS, SINCE_LAST_NS, SINCE_NOTED_NS, REV_COUNT, HEAD_NUMBERS };
enum { NUMBER_BYTES = 8 };

static int64_t hour_at_most(int64_t ns)
{
    return ns < HOUR_NS ? ns : HOUR_NS;
}

void maintenance_compaction_init(struct maintenance_compaction *a, const struct alloc *alloc,
                                 enum maintenance_compaction_mode mode, int64_t retention,
                                 int64_t now_ns)
{
    ASSERT(retention > 0);
    *a = (struct maintenance_compaction){.mode = mode,
                                         .retention = retention,
                                         .interval_ns = REVISION_NS,
                                         .last_ns = now_ns,
                                         .noted_ns = now_ns,
                                         .started_ns = now_ns,
                                         .saved_ns = now_ns};
    buf_init(&a->saved, alloc, REVS_BYTES_MAX);
    buf_init(&a->revs, alloc, REVS_BYTES_MAX);
    if (mode == MAINTENANCE_REVISION) return;
    a->wait_ns = retention;
    a->interval_ns = hour_at_most(retention) / CHECKS_PER_PERIOD;
    if (a->interval_ns == 0) a->interval_ns = 1;
    a->keep = (size_t)(retention / a->interval_ns) + 1;
}

void maintenance_compaction_deinit(struct maintenance_compaction *a)
{
    buf_deinit(&a->revs);
    buf_deinit(&a->saved);
}

static size_t noted(const struct maintenance_compaction *a)
{
    return a->revs.len / sizeof(int64_t);
}

static int64_t rev_at(const struct maintenance_compaction *a, size_t i)
{
    int64_t rev;
    ASSERT(i < noted(a));
    memcpy(&rev, a->revs.data + i * sizeof rev, sizeof rev);
    return rev;
}

/* Drops the front once it is the larger half. */
static void forget(struct maintenance_compaction *a)
{
    if (noted(a) - a->first > a->keep) a->first++;
    if (a->first <= noted(a) / 2) return;
    size_t left = a->revs.len - a->first * sizeof(int64_t);
    memmove(a->revs.data, a->revs.data + a->first * sizeof(int64_t), left);
    a->revs.len = left;
    a->first = 0;
}

int maintenance_compaction_note(struct maintenance_compaction *a, int64_t rev, int64_t now_ns)
{
    a->noted_ns = now_ns;
    if (a->mode == MAINTENANCE_REVISION) return 0;
    int rc = buf_put(&a->revs, &rev, sizeof rev);
    if (rc == 0) forget(a);
    return rc;
}

int64_t maintenance_compaction_check(struct maintenance_compaction *a, int64_t rev, int64_t now_ns)
{
    if (a->mode == MAINTENANCE_REVISION) {
        int64_t at = rev - a->retention;
        return at <= 0 || at == a->last_rev ? 0 : at;
    }
    if (noted(a) == a->first) return 0;
    const int64_t at = rev_at(a, a->first);
    if (now_ns - a->last_ns < a->wait_ns || at == a->last_rev) return 0;
    a->wait_ns = hour_at_most(a->retention);
    return at;
}

void maintenance_compaction_done(struct maintenance_compaction *a, int64_t rev, int64_t now_ns)
{
    a->last_rev = rev;
    a->last_ns = now_ns;
}

/* --- restarts --------------------------------------------------------------------------------- */

static int64_t smaller(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

size_t maintenance_compaction_saved_bytes_max(const struct maintenance_compaction *a)
{
    return (HEAD_NUMBERS + a->keep + 1) * NUMBER_BYTES;
}

static int put_number(struct buf *out, int64_t number)
{
    uint8_t raw[NUMBER_BYTES];
    endian_store_le64(raw, (uint64_t)number);
    return buf_put(out, raw, sizeof raw);
}

bool maintenance_compaction_save_due(const struct maintenance_compaction *a, int64_t rev,
                                     int64_t now_ns)
{
    const int64_t count = (int64_t)(noted(a) - a->first);
    const int64_t uptime_ns = now_ns - a->started_ns;
    const int64_t share_ns = uptime_ns / UPTIME_SHARE;
    const int64_t pause_ns = (share_ns > SAVE_NS ? share_ns : SAVE_NS) + count * SAVE_NS_PER_REV;
    return (rev != a->saved_rev || uptime_ns < YOUNG_NS) &&
           now_ns - a->saved_ns >= smaller(a->interval_ns, pause_ns);
}

bool maintenance_compaction_save(struct maintenance_compaction *a, int64_t rev, int64_t now_ns)
{
    const int64_t count = (int64_t)(noted(a) - a->first);
    const int64_t head[HEAD_NUMBERS] = {
        [MODE] = a->mode,
        [RETENTION] = a->retention,
        [WAIT_NS] = a->wait_ns,
        [SINCE_LAST_NS] = smaller(now_ns - a->last_ns, a->wait_ns),
        [SINCE_NOTED_NS] = smaller(now_ns - a->noted_ns, a->interval_ns),
        [REV_COUNT] = count};
    int rc = 0;
    a->saved_ns = now_ns;
    a->saved_rev = rev;
    buf_reset(&a->saved);
    for (size_t i = 0; i < HEAD_NUMBERS && rc == 0; i++)
        rc = put_number(&a->saved, head[i]);
    for (size_t i = a->first; i < noted(a) && rc == 0; i++)
        rc = put_number(&a->saved, rev_at(a, i));
    return rc == 0 && put_number(&a->saved, crc32c(buf_bytes(&a->saved))) == 0;
}

static uint64_t number_at(struct bytes saved, size_t i)
{
    ASSERT(i < saved.len / NUMBER_BYTES);
    return endian_load_le64(saved.data + i * NUMBER_BYTES);
}

static bool can_resume(const struct maintenance_compaction *a, struct bytes saved)
{
    const size_t numbers = saved.len / NUMBER_BYTES;
    if (numbers <= HEAD_NUMBERS || number_at(saved, REV_COUNT) >= numbers - HEAD_NUMBERS)
        return false;
    const size_t end = HEAD_NUMBERS + (size_t)number_at(saved, REV_COUNT);
    return number_at(saved, end) == crc32c(bytes_of(saved.data, end * NUMBER_BYTES)) &&
           number_at(saved, MODE) == a->mode &&
           number_at(saved, RETENTION) == (uint64_t)a->retention &&
           number_at(saved, REV_COUNT) <= a->keep &&
           number_at(saved, WAIT_NS) <= (uint64_t)a->wait_ns &&
           number_at(saved, SINCE_LAST_NS) <= number_at(saved, WAIT_NS) &&
           number_at(saved, SINCE_NOTED_NS) <= (uint64_t)a->interval_ns;
}

int maintenance_compaction_resume(struct maintenance_compaction *a, struct bytes saved, int64_t rev,
                                  int64_t now_ns)
{
    ASSERT(noted(a) == 0);
    if (!can_resume(a, saved)) return E_INVAL;
    int rc = 0;
    for (size_t i = 0; i < number_at(saved, REV_COUNT) && rc == 0; i++) {
        /* After a crash, the store can be behind the last notes. */
        const int64_t at = smaller((int64_t)number_at(saved, HEAD_NUMBERS + i), rev);
        rc = buf_put(&a->revs, &at, sizeof at);
    }
    if (rc < 0) {
        buf_reset(&a->revs);
        return rc;
    }
    a->wait_ns = (int64_t)number_at(saved, WAIT_NS);
    a->last_ns = now_ns - (int64_t)number_at(saved, SINCE_LAST_NS);
    a->noted_ns = now_ns - (int64_t)number_at(saved, SINCE_NOTED_NS);
    return 0;
}
