/* Pairs of numbers as byte-range locks; see pulse.h.
 *
 * The pair (A, B) in slot N is a read lock of B + 1 bytes at offset N * 2^60 + A.
 * - WANTED, from an archiver with --follow: 1 plus the number of the segment that it is copying; 0.
 * - INTERVAL, from the member: its heartbeat interval in milliseconds; 0.
 * - LINEAGE, from the member once WANTED is held: the upper and the lower half of its lineage ID.
 * - BEAT, likewise: when its last linearizable read began, in milliseconds of CLOCK_MONOTONIC; the
 *   index that it had applied at the read's end. */
#include "os/pulse.h"

#include <fcntl.h>
#include <unistd.h>

/* Each slot has a range of offsets with at most one lock of a process in it. */
enum slot { WANTED, INTERVAL, LINEAGE, BEAT };

enum { ARCHIVERS_MAX = 16 }; /* of one member, whose positions are compared */

#define SLOT_BYTES (INT64_C(1) << 60)
#define NUMBER_MAX ((uint64_t)SLOT_BYTES / 4)

struct pair {
    uint64_t first, second;
};

static struct flock whole(enum slot slot, short type)
{
    return (struct flock){.l_type = type, .l_start = slot * SLOT_BYTES, .l_len = SLOT_BYTES};
}

/* The old lock goes first, because the kernel would merge the two. */
static void put(const struct pulse *p, enum slot slot, struct pair pair)
{
    struct flock range = whole(slot, F_UNLCK);
    if (!p->is_open || fcntl(p->fd, F_OFD_SETLK, &range) < 0) return;
    if (pair.first > NUMBER_MAX || pair.second > NUMBER_MAX) return;
    range.l_type = F_RDLCK;
    range.l_start += (off_t)pair.first;
    range.l_len = (off_t)pair.second + 1;
    (void)fcntl(p->fd, F_OFD_SETLK, &range);
}

/* Returns any pair of the slot whose first number is less than `below`. Returns zeros if there is
 * none, and for another program's lock on the whole directory. */
static struct pair get_below(const struct pulse *p, enum slot slot, uint64_t below)
{
    struct flock range = whole(slot, F_WRLCK);
    range.l_len = (off_t)below;
    const off_t base = range.l_start;
    if (!p->is_open || fcntl(p->fd, F_OFD_GETLK, &range) < 0 || range.l_type == F_UNLCK ||
        range.l_start < base || range.l_len <= 0)
        return (struct pair){0, 0};
    return (struct pair){(uint64_t)(range.l_start - base), (uint64_t)range.l_len - 1};
}

static struct pair get(const struct pulse *p, enum slot slot)
{
    return get_below(p, slot, SLOT_BYTES);
}

static void open_with(struct pulse *p, const char *dir, enum slot slot, uint64_t number)
{
    const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct pulse opened = {fd >= 0, fd};
    put(&opened, slot, (struct pair){number, 0});
    pulse_close(p);
    *p = opened;
}

void pulse_close(struct pulse *p)
{
    if (p->is_open) (void)close(p->fd);
    p->is_open = false;
}

void pulse_offer(struct pulse *p, const char *wal_dir, uint32_t interval_ms)
{
    open_with(p, wal_dir, INTERVAL, interval_ms);
}

/* The kernel reports any one lock, so each further query excludes those that were found. */
bool pulse_wanted(const struct pulse *p, uint64_t *segment)
{
    uint64_t found = get(p, WANTED).first;
    const bool wanted = found != 0;
    for (int i = 0; found != 0 && i < ARCHIVERS_MAX; i++) {
        *segment = found - 1;
        found = get_below(p, WANTED, found).first;
    }
    return wanted;
}

void pulse_publish(const struct pulse *p, struct pulse_beat beat)
{
    put(p, LINEAGE, (struct pair){beat.lineage_id >> 32, (uint32_t)beat.lineage_id});
    put(p, BEAT, (struct pair){(uint64_t)beat.mono_ms, beat.index});
}

void pulse_want(struct pulse *p, const char *wal_dir, uint64_t segment)
{
    open_with(p, wal_dir, WANTED, segment + 1);
}

int64_t pulse_interval_ms(const struct pulse *p)
{
    return (int64_t)get(p, INTERVAL).first;
}

struct pulse_beat pulse_read(const struct pulse *p)
{
    const struct pair beat = get(p, BEAT);
    const struct pair lineage = get(p, LINEAGE);
    return (struct pulse_beat){(int64_t)beat.first, beat.second,
                               lineage.first << 32 | lineage.second};
}
