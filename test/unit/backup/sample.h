/* Manifests for the tests of this module. */
#ifndef TEST_BACKUP_SAMPLE_H
#define TEST_BACKUP_SAMPLE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "backup/catalog.h"
#include "base/err.h"
#include "os/heap.h"

#define HOUR_MS INT64_C(3600000)

/* Returns the manifest of a file of four bytes, taken `sequence` hours after the first. */
static inline struct backup_manifest sample(int64_t sequence)
{
    struct backup_manifest m = {.sequence = sequence,
                                .taken.time_ms = (500000 + sequence) * HOUR_MS + 7,
                                .cluster_id = UINT64_MAX,
                                .lineage_id = 5,
                                .content = {.revision = 9, .compact_revision = -1, .keys = 10},
                                .compressed = true,
                                .file_bytes = 4};
    backup_manifest_name_file(&m);
    return m;
}

#endif
