/* The times of an archive; see times.h. */
#include "backup/times.h"

#include <stdio.h>

#include "backup/clock.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "wal/wal_fs.h"

enum { SEEN_AT = 0, FIRST_AT = 8, LAST_AT = 16, WINDOW_AT = 24, CRC_AT = 28, RECORD_BYTES = 32 };
enum { RECORDS_PER_READ = 512 };

#define WINDOW_UNKNOWN UINT32_MAX

static const char SUFFIX[] = ".times";

static void encode(struct backup_sighting s, uint8_t out[RECORD_BYTES])
{
    const int64_t window_ms = s.seen_ms - s.since_ms;
    bool known = s.since_ms != 0 && window_ms >= 0 && window_ms < WINDOW_UNKNOWN;
    endian_store_le64(out + SEEN_AT, (uint64_t)s.seen_ms);
    endian_store_le64(out + FIRST_AT, s.first);
    endian_store_le64(out + LAST_AT, s.last);
    endian_store_le32(out + WINDOW_AT, known ? (uint32_t)window_ms : WINDOW_UNKNOWN);
    endian_store_le32(out + CRC_AT, crc32c(bytes_of(out, CRC_AT)));
}

static bool decode(const uint8_t in[RECORD_BYTES], struct backup_sighting *s)
{
    const uint32_t window_ms = endian_load_le32(in + WINDOW_AT);
    s->seen_ms = (int64_t)endian_load_le64(in + SEEN_AT);
    s->first = endian_load_le64(in + FIRST_AT);
    s->last = endian_load_le64(in + LAST_AT);
    if (endian_load_le32(in + CRC_AT) != crc32c(bytes_of(in, CRC_AT)) || s->seen_ms < 0)
        return false;
    s->since_ms = window_ms == WINDOW_UNKNOWN ? 0 : s->seen_ms - window_ms;
    return s->first > 0;
}

/* Makes the path of the file for `segment`, or of the file with that name if `suffix` is "". */
static int path_of(const struct backup_dir *archive, const char *segment, const char *suffix,
                   struct wal_path *out, struct errmsg *em)
{
    struct wal_path name;
    (void)snprintf(name.text, sizeof name.text, BACKUP_TIMES_DIR "/%s%s", segment, suffix);
    return wal_fs_join(archive->path, name.text, out, em);
}

int backup_times_create(const struct backup_dir *archive, struct errmsg *em)
{
    struct wal_path path;
    int rc = wal_fs_join(archive->path, BACKUP_TIMES_DIR, &path, em);
    return rc < 0 ? rc : wal_fs_mkdir_all(archive->disk, path.text, em);
}

int backup_times_append(const struct backup_dir *archive, const char *segment,
                        struct backup_sighting s, struct errmsg *em)
{
    const struct disk *d = archive->disk;
    uint8_t record[RECORD_BYTES];
    struct disk_file *f = NULL;
    struct disk_stat st = {0};
    struct wal_path path;
    int rc = path_of(archive, segment, SUFFIX, &path, em);
    if (rc < 0) return rc;
    encode(s, record);
    rc = d->open(d->arg, path.text, DISK_WRITE | DISK_CREATE, 0600, &f);
    if (rc == 0) rc = d->file_stat(d->arg, f, &st);
    const uint64_t end = st.size_bytes - st.size_bytes % RECORD_BYTES;
    if (rc == 0) rc = d->write(d->arg, f, end, bytes_of(record, sizeof record));
    if (f != NULL) d->close(d->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : 0;
}

static int list(const struct backup_dir *archive, struct wal_fs_names *out, struct errmsg *em)
{
    struct wal_path path;
    int rc = wal_fs_join(archive->path, BACKUP_TIMES_DIR, &path, em);
    if (rc == 0) rc = wal_fs_list(archive->disk, archive->alloc, path.text, out, em);
    return rc == E_NOENT ? 0 : rc;
}

int backup_times_prune(const struct backup_dir *archive, const char *first_segment,
                       struct errmsg *em)
{
    const struct disk *d = archive->disk;
    struct wal_fs_names names = {0};
    struct wal_path path;
    int rc = list(archive, &names, em);
    for (size_t i = 0; rc == 0 && i < names.count && strcmp(names.v[i], first_segment) < 0; i++) {
        if (!wal_fs_has_suffix(names.v[i], ".wal.times")) continue;
        rc = path_of(archive, names.v[i], "", &path, em);
        if (rc == 0) rc = d->unlink(d->arg, path.text);
        if (rc < 0) (void)wal_fs_fail(em, rc, "delete", names.v[i]);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

/* --- finding a time --------------------------------------------------------------------------- */

struct search {
    int64_t time_ms;
    int64_t earliest_ms; /* of the first record; 0: there is none */
    struct backup_cut cut;
};

/* Records are taken in the order in which they were written, so that the first one after the time
 * ends the cut even if the clock went back later. Those after it can only replace entries. */
static void consider(struct search *s, const struct backup_sighting *r)
{
    struct backup_cut *cut = &s->cut;
    if (s->earliest_ms == 0) s->earliest_ms = r->seen_ms;
    if (cut->at_end && r->seen_ms <= s->time_ms) {
        cut->index = r->last;
        if (r->since_ms > cut->complete_ms) cut->complete_ms = r->since_ms;
        return;
    }
    if (cut->at_end && r->first <= cut->index + 1 && r->since_ms > cut->complete_ms)
        cut->complete_ms = r->since_ms < s->time_ms ? r->since_ms : s->time_ms;
    cut->at_end = false;
    if (r->first <= cut->index) cut->index = r->first - 1;
}

static int search_file(const struct disk *d, const char *path, struct search *s, struct errmsg *em)
{
    uint8_t records[RECORDS_PER_READ * RECORD_BYTES];
    struct disk_file *f = NULL;
    size_t got = sizeof records;
    int rc = d->open(d->arg, path, DISK_READ, 0, &f);
    for (uint64_t offset = 0; rc == 0 && got == sizeof records; offset += got) {
        rc = d->read(d->arg, f, offset, records, sizeof records, &got);
        for (size_t at = 0; rc == 0 && at + RECORD_BYTES <= got; at += RECORD_BYTES) {
            struct backup_sighting r;
            if (decode(records + at, &r)) consider(s, &r);
        }
    }
    if (f != NULL) d->close(d->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "read", path) : 0;
}

int backup_times_find(const struct backup_dir *archive, int64_t time_ms, struct backup_cut *out,
                      struct errmsg *em)
{
    struct search s = {.time_ms = time_ms, .cut.at_end = true};
    struct wal_fs_names names = {0};
    struct wal_path path;
    int rc = list(archive, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (!wal_fs_has_suffix(names.v[i], SUFFIX)) continue;
        rc = path_of(archive, names.v[i], "", &path, em);
        if (rc == 0) rc = search_file(archive->disk, path.text, &s, em);
    }
    wal_fs_names_deinit(&names);
    if (rc < 0) return rc;
    if (s.cut.index > 0) {
        *out = s.cut;
        return 0;
    }
    if (s.earliest_ms == 0) {
        errmsg_set(em, "%s has no times, which only `etcd-wal archive` records", archive->path);
    } else {
        errmsg_set(em, "the times of %s begin at %s", archive->path,
                   backup_time_text(s.earliest_ms).text);
    }
    errmsg_advise(em, E_NOTFOUND, "use --to-revision or --to-index");
    return E_NOTFOUND;
}
