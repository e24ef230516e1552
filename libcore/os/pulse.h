/* How a running member tells an archiver on its machine how current its WAL is, and
 * learns which segments that archiver has not copied yet.
 *
 * The numbers are the ranges of read locks on the WAL directory (doc/formats/backup.md). Unlike a
 * file, these never wait for a disk, need no write access, and end with their process.
 *
 * Thread: one at a time for each handle. Only the two functions that open one may block. */
#ifndef OS_PULSE_H
#define OS_PULSE_H

#include <stdbool.h>
#include <stdint.h>

/* Begins zeroed. If it cannot be opened, it publishes and reads nothing. */
struct pulse {
    bool is_open;
    int fd;
};

/* Every write that the cluster acknowledged before `mono_ms` has at most this raft index. */
struct pulse_beat {
    int64_t mono_ms; /* of CLOCK_MONOTONIC; 0: there is none */
    uint64_t index;
    uint64_t lineage_id; /* 0: unknown */
};

void pulse_close(struct pulse *p);

/* --- the member --- */

/* Announces a member that calls pulse_wanted() every `interval_ms`. */
void pulse_offer(struct pulse *p, const char *wal_dir, uint32_t interval_ms);
/* Returns whether an archiver wants beats, and then the oldest segment that any of them needs. */
bool pulse_wanted(const struct pulse *p, uint64_t *segment);
void pulse_publish(const struct pulse *p, struct pulse_beat beat);

/* --- the archiver --- */

/* Requests beats, and that the segments from number `segment` on stay, until the handle is closed.
 * Another call finds the directory by its name again. */
void pulse_want(struct pulse *p, const char *wal_dir, uint64_t segment);

/* Returns the member's interval, or 0 if no running member offers beats. */
int64_t pulse_interval_ms(const struct pulse *p);

/* Returns the latest beat, which may be old. While it is being replaced there is none. */
struct pulse_beat pulse_read(const struct pulse *p);

#endif
