/* Next steps by error code and by file type; see advice.h. */
#include "offline/advice.h"

#include "base/err.h"
#include "base/err_kind.h"
#include "base/file_type.h"

static const struct {
    int rc;
    const char *text;
} NEXT_STEPS[] = {
    {E_READ_ONLY, "mount it writable, or work on a copy elsewhere"},
    {E_NOSPACE, "free some space and run the command again; the existing files are unchanged"},
    {E_CORRUPT, "restore from a backup or from another member (etcd-utl check lists all damage)"},
};

void offline_advise(int rc, struct errmsg *em)
{
    if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    for (size_t i = 0; i < sizeof NEXT_STEPS / sizeof *NEXT_STEPS; i++) {
        if (NEXT_STEPS[i].rc == err_kind(rc)) errmsg_advise(em, rc, NEXT_STEPS[i].text);
    }
}

int offline_check_file_type(const struct disk *d, const char *path, struct errmsg *em)
{
    return offline_check_file_type_as(d, path, path, em);
}

int offline_check_file_type_as(const struct disk *d, const char *path, const char *name,
                               struct errmsg *em)
{
    uint8_t head[FILE_TYPE_HEAD_BYTES];
    struct disk_file *f = NULL;
    size_t got = 0;
    if (d->open(d->arg, path, DISK_READ, 0, &f) < 0) return 0;
    int rc = d->read(d->arg, f, 0, head, sizeof head, &got);
    d->close(d->arg, f);
    const char *type = rc < 0 ? NULL : file_type_explain(bytes_of(head, got));
    if (type == NULL) return 0;
    errmsg_set(em, "%s: the file is %s", name, type);
    return E_FILE_TYPE;
}
