/* What the tests of conversions share: a disk with golden files or made stores, and a digest of all tables of either kind. */
#ifndef TEST_CONVERT_FIXTURE_H
#define TEST_CONVERT_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "backend/walk.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/prng.h"
#include "bbolt/bbolt.h"
#include "convert/convert_int.h"
#include "golden.h"
#include "shared.h"
#include "simdisk.h"
#include "test_heap.h"

#define UNUSED_FN __attribute__((unused)) static

struct world {
    struct test_heap heap;
    struct simdisk *disk;
    struct convert_opts o;
    struct errmsg em;
};

UNUSED_FN void world_use(struct world *w, struct simdisk *disk)
{
    w->disk = disk;
    w->o = (struct convert_opts){.disk = simdisk_face(disk), .alloc = &w->heap.alloc};
    w->em.text[0] = '\0';
}

UNUSED_FN void world_init(struct world *w)
{
    memset(w, 0, sizeof *w);
    test_heap_init(&w->heap);
    world_use(w, simdisk_new());
}

UNUSED_FN void world_deinit(struct world *w)
{
    test_heap_check_empty(&w->heap);
    simdisk_free(w->disk);
}

/* --- a digest of a store ----------------------------------------------------------------------------- */

struct digest {
    uint32_t crc[TABLE_COUNT];
    uint64_t rows[TABLE_COUNT];
};

UNUSED_FN int digest_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct digest *d = arg;
    uint64_t lengths[2] = {key.len, value.len};
    d->crc[t] = crc32c_update(d->crc[t], lengths, sizeof lengths);
    d->crc[t] = crc32c_update(d->crc[t], key.data, key.len);
    d->crc[t] = crc32c_update(d->crc[t], value.data, value.len);
    d->rows[t]++;
    return 0;
}

/* Walks, so that the file is validated; its kind is to be `kind`. */
UNUSED_FN int digest_of(struct world *w, const char *path, enum convert_kind kind, struct digest *d)
{
    struct convert_source s = {.o = &w->o, .path = path};
    memset(d, 0, sizeof *d);
    int rc = convert_source_open(&s, &w->em);
    if (rc < 0) return rc;
    assert_int_equal(s.kind, kind);
    const struct convert_scan scan = {
        .row = digest_row, .arg = d, .tables = CONVERT_ALL_TABLES, .for_copy = true};
    rc = convert_scan(&s, &scan, &w->em);
    convert_source_close(&s);
    return rc;
}

UNUSED_FN void expect_digest(struct world *w, const char *path, enum convert_kind kind,
                             const struct digest *want)
{
    struct digest d;
    int rc = digest_of(w, path, kind, &d);
    if (rc != 0) fail_msg("%s: %s", path, w->em.text);
    assert_memory_equal(&d, want, sizeof d);
}

/* --- data directories ----------------------------------------------------------------------------------- */

#define DIR_ROOT "data"
#define DIR_SNAP "data/member/snap/"
#define DIR_DB   "data/member/snap/db"

struct dir_job {
    struct datadir dir;
    struct convert_dir_opts o;
};

UNUSED_FN void dir_job_init(struct dir_job *j, struct world *w)
{
    memset(j, 0, sizeof *j);
    assert_int_equal(datadir_init(&j->dir, DIR_ROOT, NULL), 0);
    j->o = (struct convert_dir_opts){.base = w->o, .dir = &j->dir};
}

UNUSED_FN enum convert_kind kind_of_file(struct world *w, const char *path)
{
    enum convert_kind k = CONVERT_OTHER;
    assert_int_equal(convert_kind(w->o.disk, path, &k, &w->em), 0);
    return k;
}

#endif
