/* One pass over a log that judges all it can: the crc chain, the sequence of segments, heads, indexes, terms, commit
 * indexes, snapshot records; and what there is of each, segment by segment.
 *
 * Nothing is locked or written, so a live log can be looked at; its end may then seem torn for a moment. Memory does not
 * grow with the log. The first fault ends the pass. */
#ifndef OFFLINE_WAL_CHECK_H
#define OFFLINE_WAL_CHECK_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/wal_read.h"

enum offline_wal_fault {
    OFFLINE_WAL_SOUND,
    OFFLINE_WAL_TORN,  /* the last segment ends inside a record, as a power cut leaves it */
    OFFLINE_WAL_LOST,  /* the same, but behind it lies what shows that committed entries are hit */
    OFFLINE_WAL_CRC,   /* a record, or the chain from one segment to the next */
    OFFLINE_WAL_SHORT, /* a segment that is not the last ends inside a record */
    OFFLINE_WAL_ZEROS, /* such a segment has zeros where the chain shows that records were */
    OFFLINE_WAL_PARSE, /* a record whose bytes are as written, but that means nothing */
    OFFLINE_WAL_SIZE,  /* a record that is larger than any can be */
    OFFLINE_WAL_SEQUENCE, /* a segment in the middle is missing */
    OFFLINE_WAL_HEAD,     /* the first segment does not begin with a head */
    OFFLINE_WAL_METADATA, /* heads of different members */
    OFFLINE_WAL_HOLE,     /* entries are missing in between */
    OFFLINE_WAL_TERM,     /* a term goes back */
    OFFLINE_WAL_VOTE,     /* two votes in one term */
    OFFLINE_WAL_COMMIT, /* the commit index goes back, lies behind the log, or a committed entry is replaced */
    OFFLINE_WAL_SNAPSHOT, /* a snapshot record does not fit the entries */
    OFFLINE_WAL_START,    /* what came before the first segment is in no snapshot */
    OFFLINE_WAL_FAULTS
};

/* A short word for scripts: "clean", "torn", "crc", ... */
const char *offline_wal_fault_name(enum offline_wal_fault f);

enum { OFFLINE_WAL_TYPES = 6, OFFLINE_WAL_NAME_BYTES = 64, OFFLINE_WAL_WORDS_BYTES = 512 };

/* What was met in a segment, or in all. */
struct offline_wal_sum {
    uint64_t records;
    uint64_t by_type[OFFLINE_WAL_TYPES]; /* by enum wal_type */
    uint64_t first_index, last_index;    /* of entries; 0: there are none */
    uint64_t first_term, last_term;      /* the lowest and highest of entries and states */
    uint64_t file_bytes;
    uint64_t used_bytes; /* up to the end of the last good record */
};

struct offline_wal_segment {
    const char *name;
    uint64_t seq;
    struct offline_wal_sum sum;
};

struct offline_wal_report {
    enum offline_wal_fault fault;
    char file[OFFLINE_WAL_NAME_BYTES]; /* where it is */
    uint64_t offset;
    bool in_last;                        /* the file is the last segment */
    char words[OFFLINE_WAL_WORDS_BYTES]; /* what it is */

    struct offline_wal_sum all;
    uint64_t segment_count;
    bool has_metadata;
    uint64_t node_id, cluster_id;
    struct raft_hard_state state;
    uint64_t last_index; /* that the good part reaches: of the last entry, or of a later snapshot */
    uint64_t last_term;  /* at that index; `state.term` is later if no entry has followed a vote */
    /* Behind the end of the good part of the last segment: */
    uint64_t behind_records;  /* that can still be read */
    uint64_t behind_bytes;    /* up to the last one that is not zero */
    uint64_t committed_index; /* the highest index that anything shows to be committed */
};

/* Called for each segment, in order, with what was met of it before the first fault. Non-zero ends the pass with that
 * value. */
typedef int (*offline_wal_segment_fn)(void *arg, const struct offline_wal_segment *s);

/* Fills `*out`, also for a log with faults. `committed` is what the caller knows to be committed (of a store), or 0.
 *
 * Errors: E_WAL_FILE_NOT_FOUND no segment is there; E_NOENT, E_ACCES, E_IO, ... of the disk; E_NOMEM; what `each` (may be
 *         NULL) returned. */
int offline_wal_check(const struct wal_opts *o, const char *dir, uint64_t committed,
                      offline_wal_segment_fn each, void *arg, struct offline_wal_report *out,
                      struct errmsg *em);

#endif
