/* A WAL on a simulated disk, which a case creates and writes to. */
#ifndef TEST_UNIT_WAL_WORLD_H
#define TEST_UNIT_WAL_WORLD_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "simdisk.h"
#include "test_heap.h"
#include "wal/wal.h"

#define DIR      "m/wal"
#define SEG0     DIR "/0000000000000000-0000000000000000.wal"
#define METADATA "\x08\x01\x10\x02"

enum { SEGMENT_BYTES = 4096, HEAD_BYTES = 64 };

struct world {
    struct test_heap heap;
    struct simdisk *disk;
    struct wal_opts o;
    struct clock clock;
    struct wal *log;
    struct errmsg em;
    raft_index next;
};

static inline int64_t wall(void *arg)
{
    (void)arg;
    return INT64_C(1700000000120000000);
}

static inline int setup(void **state)
{
    struct world *w = calloc(1, sizeof *w);
    assert_non_null(w);
    test_heap_init(&w->heap);
    w->disk = simdisk_new();
    w->clock.wall_ns = wall;
    w->next = 1;
    w->o = (struct wal_opts){.disk = simdisk_face(w->disk),
                             .alloc = &w->heap.alloc,
                             .clock = &w->clock,
                             .segment_bytes = SEGMENT_BYTES};
    *state = w;
    return 0;
}

static inline int teardown(void **state)
{
    struct world *w = *state;
    wal_abandon(w->log);
    test_heap_check_empty(&w->heap);
    simdisk_free(w->disk);
    free(w);
    return 0;
}

static inline void create(struct world *w)
{
    int rc = wal_create(&w->o, DIR, bytes_of(METADATA, 4), &w->log, &w->em);
    if (rc < 0) fail_msg("%s", w->em.text);
}

static inline void shut(struct world *w)
{
    assert_int_equal(wal_close(w->log, &w->em), 0);
    w->log = NULL;
}

/* Saves one entry of `bytes`. */
static inline int save(struct world *w, size_t bytes)
{
    struct raft_entry e = {1, w->next++, RAFT_ENTRY_NORMAL, NULL};
    struct raft_hard_state s = {1, 1, e.index};
    e.data = rcbuf_new(&w->heap.alloc, bytes);
    assert_non_null(e.data);
    memset(e.data->data, 7, bytes);
    int rc = wal_save(w->log, &s, &e, 1, &w->em);
    rcbuf_unref(e.data);
    return rc;
}

static inline void save_synced(struct world *w, size_t bytes)
{
    assert_int_equal(save(w, bytes), 0);
    assert_int_equal(wal_sync(w->log, &w->em), 0);
}

#endif
