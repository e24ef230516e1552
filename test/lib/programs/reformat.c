/* reformat FORMAT FROM TO: copies the rows of an LMDB store into a new file of format 1, 2 or 3,
 * with new checksums. Our programs only ever raise a store's format. */
#include <stdio.h>
#include <stdlib.h>

#include "backend/build.h"
#include "backend/file.h"
#include "base/err.h"
#include "os/disk.h"
#include "os/heap.h"

static int copy_table(const struct backend *from, struct backend_read *read, enum table t,
                      struct backend_build *to, struct errmsg *em)
{
    struct backend_cursor *cursor = NULL;
    struct bytes key, value;
    int rc = from->cursor_open(read, t, &cursor);
    if (rc < 0) return rc;
    rc = from->seek(cursor, BYTES_EMPTY, &key, &value);
    while (rc == 0) {
        rc = backend_build_put(to, t, key, value, em);
        if (rc == 0) rc = from->next(cursor, &key, &value);
    }
    from->cursor_close(cursor);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int copy(struct backend from, struct backend_build *to, struct errmsg *em)
{
    struct backend_read *read = NULL;
    int rc = from.read_begin(from.arg, &read, em);
    if (rc < 0) return rc;
    for (unsigned t = 0; rc == 0 && t < TABLE_COUNT; t++)
        rc = copy_table(&from, read, (enum table)t, to, em);
    from.read_end(read);
    return rc < 0 ? rc : backend_build_end(to, em);
}

int main(int argc, char **argv)
{
    if (argc != 4) return 2;
    const struct disk *d = os_disk();
    const struct backend_encoding encoding = {.format = (unsigned)(argv[1][0] - '0')};
    const struct backend_file_opts o = {.alloc = &os_heap, .disk = d, .path = argv[2]};
    struct backend_file *from = NULL;
    struct disk_file *file = NULL;
    struct backend_build *to = NULL;
    struct errmsg em = {""};
    int rc = backend_file_open(&o, &from, &em);
    if (rc == 0)
        rc = d->open(d->arg, argv[3], DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &file);
    if (rc == 0) rc = backend_build_new(&os_heap, d, file, encoding, &to);
    if (rc == 0) rc = copy(backend_file_face(from), to, &em);
    if (rc < 0) (void)fprintf(stderr, "reformat: %s: %s\n", err_text(rc), em.text);
    backend_build_free(to);
    if (file != NULL) d->close(d->arg, file);
    backend_file_close(from);
    return rc < 0 ? EXIT_FAILURE : EXIT_SUCCESS;
}
