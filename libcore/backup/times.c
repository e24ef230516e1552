/* The times of an archive; see times.h. */
#include "backup/times.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "wal/wal_fs.h"

enum { SEEN_AT = 0, FIRST_AT = 8, LAST_AT = 16, WINDOW_AT = 24, CRC_AT = 28, RECORD_BYTES = 32 };
enum { FROM_AT = 8, KIND_AT = 24 }; /* of a check */
enum { RECORDS_PER_READ = 512 };

#define WINDOW_UNKNOWN UINT32_MAX

static const char SUFFIX[] = ".times";

static void encode(struct backup_sighting s, uint8_t out[RECORD_BYTES])
{
    ASSERT(s.first > 0); /* decode() would skip the record */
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

/* The CRC is inverted, which tells the record from a sighting. */
static void encode_check(struct backup_check c, uint8_t out[RECORD_BYTES])
{
    /* decode_check() would skip a record of another kind. */
    ASSERT(c.kind >= BACKUP_CHECK_CURRENT);
    ASSERT(c.kind <= BACKUP_CHECK_CLOCK);
    endian_store_le64(out + SEEN_AT, (uint64_t)c.at_ms);
    endian_store_le64(out + FROM_AT, (uint64_t)c.from_ms);
    endian_store_le64(out + LAST_AT, c.index);
    endian_store_le32(out + KIND_AT, c.kind);
    endian_store_le32(out + CRC_AT, ~crc32c(bytes_of(out, CRC_AT)));
}

static bool decode_check(const uint8_t in[RECORD_BYTES], struct backup_check *c)
{
    const uint32_t kind = endian_load_le32(in + KIND_AT);
    if (kind < BACKUP_CHECK_CURRENT || kind > BACKUP_CHECK_CLOCK) return false;
    *c = (struct backup_check){.kind = (enum backup_check_kind)kind,
                               .from_ms = (int64_t)endian_load_le64(in + FROM_AT),
                               .at_ms = (int64_t)endian_load_le64(in + SEEN_AT),
                               .index = endian_load_le64(in + LAST_AT)};
    return endian_load_le32(in + CRC_AT) == ~crc32c(bytes_of(in, CRC_AT)) && c->at_ms >= 0;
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

/* Returns the offset for `record` in a file that ends at `end`. If it is a check that extends the
 * last one, it is changed to replace that. */
static uint64_t place(const struct disk *d, struct disk_file *f, uint64_t end,
                      uint8_t record[RECORD_BYTES])
{
    ASSERT(end % RECORD_BYTES == 0);
    uint8_t stored[RECORD_BYTES] = {0};
    struct backup_check last;
    struct backup_check next;
    size_t got = 0;
    if (end == 0 || !decode_check(record, &next) ||
        d->read(d->arg, f, end - RECORD_BYTES, stored, sizeof stored, &got) < 0 ||
        !decode_check(stored, &last))
        return end;
    /* The first check after a pause stays: it is the upper bound for the times in that pause. */
    if (last.kind != next.kind || last.index != next.index || last.at_ms != next.from_ms ||
        last.from_ms == last.at_ms)
        return end;
    next.from_ms = last.from_ms;
    encode_check(next, record);
    return end - RECORD_BYTES;
}

static int write_record(const struct backup_dir *archive, const char *segment,
                        uint8_t record[RECORD_BYTES], struct errmsg *em)
{
    ASSERT(segment[0] != '\0');
    const struct disk *d = archive->disk;
    struct disk_file *f = NULL;
    struct disk_stat st = {0};
    struct wal_path path;
    int rc = path_of(archive, segment, SUFFIX, &path, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, path.text, DISK_WRITE | DISK_CREATE, 0600, &f);
    if (rc == 0) rc = d->file_stat(d->arg, f, &st);
    const uint64_t end = st.size_bytes - st.size_bytes % RECORD_BYTES;
    if (rc == 0) rc = d->write(d->arg, f, place(d, f, end, record), bytes_of(record, RECORD_BYTES));
    if (f != NULL) d->close(d->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : 0;
}

int backup_times_append(const struct backup_dir *archive, const char *segment,
                        struct backup_sighting s, struct errmsg *em)
{
    uint8_t record[RECORD_BYTES];
    encode(s, record);
    return write_record(archive, segment, record, em);
}

int backup_times_check(const struct backup_dir *archive, const char *segment, struct backup_check c,
                       struct errmsg *em)
{
    uint8_t record[RECORD_BYTES];
    encode_check(c, record);
    return write_record(archive, segment, record, em);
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

static void read_record(const uint8_t record[RECORD_BYTES],
                        const struct backup_times_reader *reader)
{
    const uint64_t end = reader->end != 0 ? reader->end : UINT64_MAX;
    struct backup_sighting s;
    struct backup_check c;
    if (decode(record, &s) && s.first - 1 <= end) reader->sighting(reader->arg, &s);
    if (decode_check(record, &c) && c.index <= end) reader->check(reader->arg, &c);
}

static int read_file(const struct disk *d, const char *path,
                     const struct backup_times_reader *reader, struct errmsg *em)
{
    uint8_t records[RECORDS_PER_READ * RECORD_BYTES];
    struct disk_file *f = NULL;
    size_t got = sizeof records;
    int rc = d->open(d->arg, path, DISK_READ, 0, &f);
    for (uint64_t offset = 0; rc == 0 && got == sizeof records; offset += got) {
        rc = d->read(d->arg, f, offset, records, sizeof records, &got);
        for (size_t at = 0; rc == 0 && at + RECORD_BYTES <= got; at += RECORD_BYTES)
            read_record(records + at, reader);
    }
    if (f != NULL) d->close(d->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "read", path) : 0;
}

int backup_times_read(const struct backup_dir *archive, const struct backup_times_reader *reader,
                      struct errmsg *em)
{
    struct wal_fs_names names = {0};
    struct wal_path path;
    int rc = list(archive, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (!wal_fs_has_suffix(names.v[i], SUFFIX)) continue;
        rc = path_of(archive, names.v[i], "", &path, em);
        if (rc == 0) rc = read_file(archive->disk, path.text, reader, em);
    }
    wal_fs_names_deinit(&names);
    return rc;
}
