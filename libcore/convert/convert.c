/* The file of a copy: how it is created and taken back (convert/copy.h). */
#include "convert/convert.h"

#include "base/err.h"
#include "convert/convert_int.h"
#include "convert/publish.h"
#include "wal/wal_fs.h"

enum { OWNER_MODE = 0600 /* what a store needs in any case */ };

int convert__sync_folder(const struct disk *disk, const char *path, struct errmsg *em)
{
    struct wal_path folder;
    int rc = wal_fs_parent(path, &folder, em);
    if (rc < 0) return rc;
    rc = disk->sync_dir(disk->arg, folder.text);
    return rc < 0 ? wal_fs_fail(em, rc, "sync", folder.text) : 0;
}

static int create(const struct convert_copy *c, const char *path, struct disk_file **out)
{
    const struct disk *d = c->from->o->disk;
    const unsigned flags = DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE | DISK_STREAM |
                           (c->from->o->paced ? DISK_PACED : 0);
    struct disk_stat st;
    if (c->like == NULL) return d->open(d->arg, path, flags, OWNER_MODE, out);
    int rc = d->stat(d->arg, c->like, &st);
    return rc < 0 ? rc : d->open(d->arg, path, flags | DISK_EXACT_MODE, st.mode | OWNER_MODE, out);
}

int convert__write(const struct convert_copy *c, const char *path,
                   struct convert__expected *expected, struct convert_result *result,
                   struct errmsg *em)
{
    const struct disk *d = c->from->o->disk;
    struct convert_result counted = {.bytes = 0};
    struct convert__faults why = {{""}, {""}};
    struct disk_file *file = NULL;
    int rc = create(c, path, &file);
    if (rc < 0) return wal_fs_fail(em, rc, "create", path);
    if (c->like != NULL) rc = d->own_like(d->arg, file, c->like);
    if (rc == E_ACCES)
        errmsg_set(&why.source, "cannot keep the owner of %s; run the command as that owner",
                   c->like);
    if (rc == 0)
        rc = (c->to_bbolt ? convert__fill_bbolt : convert__fill_lmdb)(c, file, expected, &counted,
                                                                      &why);
    d->close(d->arg, file);
    if (rc == 0) {
        if (result != NULL) *result = counted;
        return 0;
    }
    (void)d->unlink(d->arg, path);
    if (why.source.text[0] != '\0')
        errmsg_set(em, "%s", why.source.text);
    else
        errmsg_set(em, "%s: %s", path, why.target.text[0] != 0 ? why.target.text : err_text(rc));
    return rc;
}

int convert_copy(const struct convert_copy *c, const char *path, struct convert_result *result,
                 struct errmsg *em)
{
    return convert__write(c, path, NULL, result, em);
}

/* --- by path ---------------------------------------------------------------------------------- */

struct convert_copy convert__copy_of(struct convert_source *s, bool to_bbolt)
{
    return (struct convert_copy){.from = s,
                                 .to_bbolt = to_bbolt,
                                 .compression = s->o->compression,
                                 .rows = CONVERT_ROWS_KEPT,
                                 .overlay = s->o->overlay,
                                 .overlay_count = s->o->overlay_count,
                                 .like = s->path,
                                 .intent = s->o->intent};
}

enum way { TO_LMDB, TO_BBOLT, TO_CHECKED_LMDB };

static int convert(struct convert_source s, const char *to, enum way way,
                   struct convert_result *result, struct errmsg *em)
{
    const struct disk *d = s.o->disk;
    const struct convert_copy c = convert__copy_of(&s, way == TO_BBOLT);
    int rc = convert_source_open(&s, em);
    if (rc == 0) rc = (way == TO_CHECKED_LMDB ? convert_stage : convert_copy)(&c, to, result, em);
    convert_source_close(&s);
    if (rc < 0) return rc;
    rc = convert__sync_folder(d, to, em);
    if (rc < 0) (void)d->unlink(d->arg, to);
    return rc;
}

int convert_to_lmdb(const struct convert_opts *o, const char *from, const char *to,
                    struct convert_result *result, struct errmsg *em)
{
    return convert((struct convert_source){.o = o, .path = from}, to, TO_LMDB, result, em);
}

int convert_to_bbolt(const struct convert_opts *o, const char *from, const char *to,
                     struct convert_result *result, struct errmsg *em)
{
    return convert((struct convert_source){.o = o, .path = from}, to, TO_BBOLT, result, em);
}

int convert_stage_lmdb(const struct convert_opts *o, const char *from, const char *to,
                       struct errmsg *em)
{
    return convert((struct convert_source){.o = o, .path = from}, to, TO_CHECKED_LMDB, NULL, em);
}

int convert__replace_by_bbolt(const struct convert_opts *o, const char *path, const char *temp,
                              struct convert_result *result, struct errmsg *em)
{
    struct convert_source s = {.o = o, .path = path};
    const struct convert_copy c = convert__copy_of(&s, true);
    int rc = convert_source_open(&s, em);
    if (rc == 0) rc = convert_publish(&c, path, temp, result, em);
    convert_source_close(&s);
    return rc;
}
