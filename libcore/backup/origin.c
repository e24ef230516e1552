/* The file times/history of an archive; see origin.h. */
#include "backup/origin.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/archive.h"
#include "backup/lineage.h"
#include "backup/times.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/text.h"
#include "os/file_util.h"

#define LINEAGE_FILE BACKUP_TIMES_DIR "/history"

enum { ID_DIGITS = 16, LINE_BYTES = 26, FILE_BYTES_MAX = BACKUP_ORIGIN_IDS_MAX * LINE_BYTES };

static void format_line(uint64_t id, char out[LINE_BYTES + 1])
{
    (void)snprintf(out, LINE_BYTES + 1, "%016" PRIx64, id);
    (void)snprintf(out + ID_DIGITS, LINE_BYTES + 1 - ID_DIGITS, " %08" PRIx32 "\n",
                   crc32c(bytes_of(out, ID_DIGITS)));
}

static bool has_id(const struct backup_origin *o, uint64_t id)
{
    for (size_t i = 0; i < o->count; i++) {
        if (o->lineage_ids[i] == id) return true;
    }
    return false;
}

struct backup_origin backup_origin_read(const struct backup_dir *archive)
{
    struct backup_origin o = {.cluster_id = backup_archive_owner(archive).cluster_id};
    struct wal_path path;
    struct buf text;
    buf_init(&text, archive->alloc, FILE_BYTES_MAX + 1);
    if (wal_fs_join(archive->path, LINEAGE_FILE, &path, NULL) == 0)
        (void)file_read_all(archive->disk, path.text, &text, NULL);
    for (size_t at = 0; at + LINE_BYTES <= text.len; at += LINE_BYTES) {
        char line[LINE_BYTES + 1];
        uint64_t id = 0;
        ASSERT(o.count < BACKUP_ORIGIN_IDS_MAX); /* by the limit of `text` */
        (void)text_parse_uint(bytes_of(text.data + at, ID_DIGITS), 16, &id, NULL);
        format_line(id, line);
        if (memcmp(line, text.data + at, LINE_BYTES) == 0) o.lineage_ids[o.count++] = id;
    }
    buf_deinit(&text);
    return o;
}

int backup_origin_record(const struct backup_dir *archive, uint64_t lineage_id, struct errmsg *em)
{
    ASSERT(lineage_id != 0);
    const struct backup_origin o = backup_origin_read(archive);
    char text[FILE_BYTES_MAX + 1];
    struct wal_path path;
    if (has_id(&o, lineage_id)) return 0;
    format_line(lineage_id, text);
    for (size_t i = 1; i <= o.count && i < BACKUP_ORIGIN_IDS_MAX; i++)
        format_line(o.lineage_ids[i - 1], text + i * LINE_BYTES);
    int rc = backup_times_create(archive, em);
    if (rc == 0) rc = wal_fs_join(archive->path, LINEAGE_FILE, &path, em);
    return rc < 0 ? rc : file_write_atomic(archive->disk, path.text, bytes_str(text), 0600, em);
}

enum backup_match backup_origin_match(const struct backup_origin *o,
                                      const struct backup_manifest *m)
{
    if (o->cluster_id != 0 && o->cluster_id != m->cluster_id) return BACKUP_MATCH_NO;
    if (has_id(o, backup_lineage_id(m))) return BACKUP_MATCH_YES;
    return o->count == 0 || m->lineage_id == 0 ? BACKUP_MATCH_UNKNOWN : BACKUP_MATCH_NO;
}
