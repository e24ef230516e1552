/* The resume file and its identity. Its first line has seven hexadecimal numbers of 16 digits:
 *
 *   the cluster ID; a checksum of the range;
 *   the revision that the file had, and the one that it was about to get;
 *   0, or the file's modification time when a watch refused it in another or a restored cluster;
 *   0, or the revision again if it stands for a --rev that the cluster had not reached;
 *   the cluster's lineage, or 0.
 *
 * The second line has the last event (follow/mark.h). That holds a key and a checksum of its value,
 * so only the owner may read the identity.
 *
 * The identity does not apply to a file that a script has written since, which these revisions and
 * this time reveal. Otherwise a script that starts over in another cluster would never succeed. */
#include "follow/resume.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/small_file.h"
#include "base/text.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"

enum {
    FILE_BYTES_MAX = 64,
    DIGITS = 16,
    IDENTITY_BYTES_MAX = RESUME_FIELDS * (DIGITS + 1) + FOLLOW_MARK_TEXT_BYTES_MAX,
    IDENTITY_MODE = 0600
};

static void warn_of_reuse(const struct resume *r, const char *what)
{
    struct errmsg text = {""};
    errmsg_set(&text, "%s was last used for %s; continuing after it", r->path, what);
    r->warn(r->warn_arg, text.text);
}

struct identity_path {
    char text[PATH_MAX + 1]; /* a name that is cut is still too long */
};

static struct identity_path identity_path(const struct resume *r)
{
    struct identity_path path;
    (void)snprintf(path.text, sizeof path.text, "%s.identity", r->path);
    return path;
}

static int open_identity(const struct resume *r, int flags)
{
    const struct identity_path name = identity_path(r);
    const char *path = name.text;
    const int fd = open(path, flags | O_NOFOLLOW | O_CLOEXEC, IDENTITY_MODE);
    /* One that another user has left is replaced, as the resume file is. */
    if (fd >= 0 || errno != EACCES || flags == O_RDONLY) return fd;
    return unlink(path) < 0 && errno != ENOENT
               ? -1
               : open(path, flags | O_EXCL | O_CLOEXEC, IDENTITY_MODE);
}

/* An identity that is absent or damaged stays unknown. The line of 0.7.0 has only five numbers. */
static int read_identity(struct resume *r, struct follow_mark *mark, struct errmsg *em)
{
    uint8_t text[IDENTITY_BYTES_MAX];
    const int fd = open_identity(r, O_RDONLY);
    const ssize_t len = fd < 0 ? 0 : read(fd, text, sizeof text);
    const ssize_t count = len / (DIGITS + 1);
    bool valid = count >= RESUME_AWAITED;
    for (ssize_t i = 0; i < count && i < RESUME_FIELDS && valid; i++) {
        const struct bytes digits = bytes_of(text + i * (DIGITS + 1), DIGITS);
        valid = text_parse_uint(digits, 16, &r->identity[i], NULL) == 0;
        if (digits.data[DIGITS] == '\n') break;
    }
    if (!valid) memset(r->identity, 0, sizeof r->identity);
    follow_mark_get(bytes_of(text, valid ? (size_t)len : 0), mark);
    if (fd >= 0) (void)close(fd);
    return small_file_check(bytes_of(text, len > 0 ? (size_t)len : 0), identity_path(r).text, em);
}

/* Writes in place, which costs one sync instead of two. The first line lies within one sector, and
 * the second has a checksum. */
static int store_identity(const struct resume *r, struct bytes text)
{
    const int fd = open_identity(r, O_WRONLY | O_CREAT | O_DSYNC);
    if (fd < 0 && errno == EPERM) return 0; /* in a sticky directory; its revisions soon differ */
    if (fd < 0) return err_from_errno(errno);
    if (!r->is_saved) (void)fchmod(fd, IDENTITY_MODE); /* another user's keeps its mode */
    const int rc = file_write_fd(fd, text);
    (void)close(fd);
    return rc;
}

static int write_identity(const struct resume *r, struct errmsg *em)
{
    struct buf text;
    int rc = 0;
    buf_init(&text, &os_heap, IDENTITY_BYTES_MAX);
    for (size_t i = 0; i < RESUME_FIELDS && rc == 0; i++)
        rc = buf_printf(&text, "%016" PRIx64 "%c", r->identity[i],
                        i + 1 < RESUME_FIELDS ? ' ' : '\n');
    if (rc == 0) rc = follow_mark_put(&text, &r->mark);
    if (rc == 0) rc = store_identity(r, buf_bytes(&text));
    buf_deinit(&text);
    if (rc < 0) errmsg_set(em, "%s.identity: %s", r->path, err_text(rc));
    return rc;
}

static uint64_t modified_ns(const struct resume *r)
{
    struct stat st;
    if (stat(r->path, &st) < 0) return 0;
    return (uint64_t)st.st_mtim.tv_sec * 1000000000 + (uint64_t)st.st_mtim.tv_nsec;
}

static int read_revision(struct resume *r, struct errmsg *em)
{
    struct buf text;
    struct errmsg why = {""};
    buf_init(&text, &os_heap, FILE_BYTES_MAX);
    int rc = file_read_all(os_disk(), r->path, &text, &why);
    if (rc == 0) rc = text_parse_int(text_trim(buf_bytes(&text)), 10, &r->revision, NULL);
    buf_deinit(&text);
    if (rc == E_NOENT || (rc == 0 && r->revision > 0 && r->revision < INT64_MAX)) return 0;
    if (rc != 0 && rc != E_INVAL && rc != E_TOOBIG) {
        errmsg_set(em, "%s", why.text);
        return rc;
    }
    errmsg_set(em, "%s does not hold a revision; remove it or name another file", r->path);
    return E_INVAL;
}

int resume_load(struct resume *r, struct client_watcher *w, struct errmsg *em)
{
    uint64_t *id = r->identity;
    const uint64_t range = (uint64_t)crc32c(w->key) << 32 | crc32c(w->end);
    int rc = read_revision(r, em);
    if (rc == 0 && r->revision > 0) {
        const uint64_t revision = (uint64_t)r->revision;
        struct follow_mark mark;
        rc = read_identity(r, &mark, em);
        w->next = r->revision + 1;
        if ((revision == id[RESUME_OLD] || revision == id[RESUME_NEW]) &&
            (id[RESUME_REFUSED] == 0 || id[RESUME_REFUSED] == modified_ns(r))) {
            r->cluster_id = id[RESUME_CLUSTER];
            r->lineage = id[RESUME_LINEAGE];
            r->is_awaited = revision == id[RESUME_AWAITED];
            if (range == id[RESUME_RANGE]) {
                r->mark = mark;
            } else {
                warn_of_reuse(r, "other keys");
            }
        }
    }
    id[RESUME_RANGE] = range;
    return rc;
}

static void warn_of_move(const struct resume *r, uint64_t cluster_id)
{
    if (cluster_id != 0 && r->identity[RESUME_REFUSED] == 0 && r->identity[RESUME_CLUSTER] != 0)
        warn_of_reuse(r, "another cluster");
}

int resume_save(struct resume *r, struct resume_cluster cluster, int64_t revision,
                struct errmsg *em)
{
    uint64_t *id = r->identity;
    char text[FILE_BYTES_MAX];
    if (r->path == NULL || revision <= 0) return 0;
    const bool moved = id[RESUME_CLUSTER] != cluster.id;
    const uint64_t awaited = revision > cluster.reached ? (uint64_t)revision : 0;
    const bool same = !moved && awaited == id[RESUME_AWAITED] &&
                      cluster.lineage == id[RESUME_LINEAGE];
    if (revision == r->revision && r->is_saved && same) return 0;
    if (moved) warn_of_move(r, cluster.id);
    id[RESUME_CLUSTER] = cluster.id;
    id[RESUME_LINEAGE] = cluster.lineage;
    id[RESUME_AWAITED] = awaited;
    id[RESUME_OLD] = (uint64_t)r->revision;
    id[RESUME_NEW] = (uint64_t)revision;
    id[RESUME_REFUSED] = 0;
    (void)snprintf(text, sizeof text, "%" PRId64 "\n", revision);
    int rc = write_identity(r, em);
    r->is_saved = true;
    if (rc == 0 && revision != r->revision)
        rc = file_write_atomic(os_disk(), r->path, bytes_str(text), 0644, em);
    if (rc == 0) r->revision = revision;
    if (rc < 0) errmsg_prefix(em, "cannot write the resume file");
    return rc;
}

void resume_refuse(struct resume *r, const struct follower *f, struct errmsg *em)
{
    struct errmsg gap = *em;
    if (f->gap == FOLLOW_COMPACTED) {
        errmsg_set(&gap, "the revision to resume at has been compacted");
    } else {
        r->identity[RESUME_REFUSED] = modified_ns(r);
        (void)write_identity(r, em);
    }
    errmsg_set(em, "%s; read the keys again and remove %s", gap.text, r->path);
}
