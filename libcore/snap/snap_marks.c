/* The files of snap/marks.h. Each holds one line:
 *
 *      history     ORIGIN BRANCH CRC, in 16, 16 and 8 hexadecimal digits; the CRC-32C is of the
 *                  text before it
 *      diverged    "data", "history" or "refounded"
 *      founded     milliseconds since 1970, in decimal
 *      restored    likewise */
#include <inttypes.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/text.h"
#include "snap/marker.h"
#include "snap/marks.h"

enum { LINE_BYTES_MAX = 64, PART_DIGITS = 16 };

static const char *const DIVERGENCE_LINES[] = {[SNAP_NOT_DIVERGED] = "",
                                               [SNAP_DIVERGED_DATA] = "data\n",
                                               [SNAP_DIVERGED_LINEAGE] = "history\n",
                                               [SNAP_DIVERGED_REFOUNDED] = "refounded\n"};

static int read_line(const struct disk *d, const char *dir, enum snap_marker m,
                     char line[LINE_BYTES_MAX])
{
    const int got = snap_marker_read_line(d, dir, m, line, LINE_BYTES_MAX - 1, NULL);
    line[got < 0 ? 0 : got] = '\0';
    return got;
}

/* An empty line removes the file. */
static int write_line(const struct disk *d, const char *dir, enum snap_marker m, const char *line,
                      struct errmsg *em)
{
    if (line[0] == '\0') return snap_marker_remove(d, dir, m, em);
    return snap_marker_write(d, dir, m, bytes_str(line), em);
}

static void lineage_line(struct snap_lineage h, char line[LINE_BYTES_MAX])
{
    const size_t len = 2 * (PART_DIGITS + (size_t)1);
    (void)snprintf(line, LINE_BYTES_MAX, "%016" PRIx64 " %016" PRIx64 " ", h.origin, h.branch);
    (void)snprintf(line + len, LINE_BYTES_MAX - len, "%08" PRIx32 "\n",
                   crc32c(bytes_of(line, len)));
}

struct snap_lineage snap_lineage_read(const struct disk *d, const char *member_dir)
{
    const struct snap_lineage none = {0, 0};
    struct snap_lineage h = none;
    char line[LINE_BYTES_MAX] = "";
    char expected[LINE_BYTES_MAX];
    if (read_line(d, member_dir, SNAP_MARKER_LINEAGE, line) < 0) return none;
    (void)text_parse_uint(bytes_of(line, PART_DIGITS), 16, &h.origin, NULL);
    (void)text_parse_uint(bytes_of(line + PART_DIGITS + 1, PART_DIGITS), 16, &h.branch, NULL);
    lineage_line(h, expected);
    return strcmp(line, expected) == 0 && h.origin != 0 ? h : none;
}

int snap_lineage_write(const struct disk *d, const char *member_dir, struct snap_lineage lineage,
                       struct errmsg *em)
{
    char line[LINE_BYTES_MAX] = "";
    if (lineage.origin != 0) lineage_line(lineage, line);
    return write_line(d, member_dir, SNAP_MARKER_LINEAGE, line, em);
}

enum snap_divergence snap_divergence_read(const struct disk *d, const char *member_dir)
{
    char line[LINE_BYTES_MAX] = "";
    if (!snap_marker_exists(d, member_dir, SNAP_MARKER_DIVERGED)) return SNAP_NOT_DIVERGED;
    (void)read_line(d, member_dir, SNAP_MARKER_DIVERGED, line);
    for (enum snap_divergence v = SNAP_DIVERGED_LINEAGE; v <= SNAP_DIVERGED_REFOUNDED; v++) {
        if (strcmp(line, DIVERGENCE_LINES[v]) == 0) return v;
    }
    return SNAP_DIVERGED_DATA;
}

int snap_divergence_write(const struct disk *d, const char *member_dir,
                          enum snap_divergence divergence, struct errmsg *em)
{
    return write_line(d, member_dir, SNAP_MARKER_DIVERGED, DIVERGENCE_LINES[divergence], em);
}

int64_t snap_time_read(const struct disk *d, const char *member_dir, enum snap_marker m)
{
    char line[LINE_BYTES_MAX] = "";
    uint64_t wall_ms = 0;
    if (read_line(d, member_dir, m, line) < 0) return 0;
    int rc = text_parse_uint(bytes_of(line, strcspn(line, "\n")), 10, &wall_ms, NULL);
    return rc == 0 && wall_ms <= INT64_MAX ? (int64_t)wall_ms : 0;
}

int snap_time_write(const struct disk *d, const char *member_dir, enum snap_marker m,
                    int64_t wall_ms, struct errmsg *em)
{
    char line[LINE_BYTES_MAX] = "";
    if (wall_ms != 0) (void)snprintf(line, sizeof line, "%" PRId64 "\n", wall_ms);
    return write_line(d, member_dir, m, line, em);
}
