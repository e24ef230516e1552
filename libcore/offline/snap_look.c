/* .snap files, looked at. */
#include "offline/snap_look.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "offline/advice.h"
#include "snap/snap_tree.h"
#include "wal/wal_fs.h"

/* The tag of field 1, the crc, with which every .snap file begins; stores begin with a page number, 0. */
enum { FIRST_BYTE = 0x08 };

int offline_file_kind(const struct disk *d, const char *path, enum offline_file_kind *out,
                      struct errmsg *em)
{
    struct disk_file *f;
    uint8_t first = 0;
    size_t got = 0;
    int rc = d->open(d->arg, path, DISK_READ, 0, &f);
    if (rc < 0) {
        errmsg_set(em, "open %s: %s", path, err_text(rc));
        return rc;
    }
    rc = d->read(d->arg, f, 0, &first, 1, &got);
    d->close(d->arg, f);
    if (rc < 0) return wal_fs_fail(em, rc, "read", path);
    bool named = wal_fs_has_suffix(path, ".snap") || wal_fs_has_suffix(path, ".snap.broken");
    *out = named || (got == 1 && first == FIRST_BYTE) ? OFFLINE_FILE_SNAP : OFFLINE_FILE_DB;
    return 0;
}

/* Every node of the conf state is a member, of the right kind. The tree may hold no more members than that: both are of one
 * index. */
static int compare(const struct offline_snap *s, struct errmsg *em)
{
    const struct pb_ids lists[] = {s->conf.voters, s->conf.learners};
    size_t count = 0;
    for (size_t l = 0; l < 2; l++) {
        for (size_t i = 0; i < lists[l].count; i++) {
            const struct member *m = membership_find(s->members, lists[l].data[i]);
            if (m != NULL && m->is_learner == (l == 1)) continue;
            errmsg_set(em, "conf state has %s %" PRIx64 ", but the member list does not",
                       l == 0 ? "voter" : "learner", lists[l].data[i]);
            return E_CORRUPT;
        }
        count += lists[l].count;
    }
    if (count == membership_count(s->members)) return 0;
    errmsg_set(em, "conf state has %zu nodes, but there are %zu members", count,
               membership_count(s->members));
    return E_CORRUPT;
}

static int read_parts(struct offline_snap *s, const struct alloc *a, struct errmsg *em)
{
    int rc = pb_conf_state_decode(s->file.conf, &s->arena, &s->conf);
    if (rc < 0) {
        errmsg_set(em, "conf state: %s", rc == E_NOMEM ? err_text(rc) : "does not parse");
        return rc == E_NOMEM ? rc : E_CORRUPT;
    }
    rc = snap_tree_read(a, s->file.data, &s->members, em);
    return rc < 0 ? rc : compare(s, em);
}

/* As snap_read(), but the message leaves out the path, which the caller knows. */
static int read_file(const struct disk *d, const struct alloc *a, const char *path,
                     struct snap *out, struct errmsg *em)
{
    struct buf file;
    buf_init(&file, a, SNAP_FILE_BYTES_MAX);
    int rc = wal_fs_read(d, path, &file, NULL);
    if (rc < 0) errmsg_set(em, "%s", err_text(rc));
    if (rc == E_NOENT) errmsg_prefix(em, "open %s", path);
    if (rc == 0) rc = snap_decode(buf_bytes(&file), out, em);
    if (rc == 0) out->file = file;
    if (rc < 0) buf_deinit(&file);
    return rc;
}

int offline_snap_read(const struct disk *d, const struct alloc *a, const char *path,
                      struct offline_snap *out, struct errmsg *em)
{
    struct offline_snap s = {.file = SNAP_EMPTY};
    arena_init(&s.arena, a, SIZE_MAX / 2);
    int rc = read_file(d, a, path, &s.file, em);
    if (rc < 0 && rc != E_SNAP_EMPTY) (void)offline_check_file_type(d, path, em);
    if (rc == 0) rc = read_parts(&s, a, em);
    if (rc < 0) {
        offline_snap_deinit(&s);
        return rc;
    }
    *out = s;
    return 0;
}

void offline_snap_deinit(struct offline_snap *s)
{
    membership_unref(s->members);
    snap_deinit(&s->file);
    arena_deinit(&s->arena);
}

bool offline_snap_named(const struct offline_snap *s, const char *path)
{
    const char *slash = strrchr(path, '/');
    const char *base = slash == NULL ? path : slash + 1;
    char want[SNAP_NAME_BYTES_MAX];
    (void)snprintf(want, sizeof want, "%016" PRIx64 "-%016" PRIx64 ".snap", s->file.term,
                   s->file.index);
    size_t n = strlen(want);
    bool a_snap = strlen(base) >= n && base[16] == '-' && strncmp(base + 33, ".snap", 5) == 0;
    return !a_snap || strncmp(base, want, n) == 0;
}
