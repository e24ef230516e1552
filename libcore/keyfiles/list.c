/* The hidden list of a directory; see list.h. */
#include "keyfiles/list.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/small_file.h"
#include "keyfiles/keyfiles_int.h"
#include "os/file_util.h"
#include "os/seed.h"

enum { PREFIX = 'P', ADD = '+', REMOVE = '-', DUE = '!', DONE = '.' };

enum {
    SPARE_RECORDS = 1024, /* beyond two for each name, the file is rewritten */
    OPEN_FLAGS = O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC,
    MODE = 0644
};

static const char NEW_NAME[] = KEYTEXT_RESERVED "new";

/* --- in memory -------------------------------------------------------------------------------- */

void keyfiles_list_init(struct keyfiles_list *l, const struct alloc *alloc, struct bytes prefix)
{
    *l = (struct keyfiles_list){.alloc = alloc, .prefix = prefix, .dir = -1, .fd = -1};
    map_bytes_init(&l->entries, l->alloc, os_seed());
    buf_init(&l->tail, l->alloc, KEYFILES_LIST_BYTES_MAX);
}

static size_t entry_bytes(struct bytes name)
{
    return sizeof(struct keyfiles_entry) + name.len;
}

void keyfiles_list_deinit(struct keyfiles_list *l)
{
    struct bytes name;
    void *entry = NULL;
    for (size_t at = 0; map_bytes_next(&l->entries, &at, &name, &entry);)
        alloc_free(l->alloc, entry, entry_bytes(name));
    map_bytes_deinit(&l->entries);
    buf_deinit(&l->tail);
    if (l->fd >= 0) (void)close(l->fd);
    if (l->dir >= 0) (void)close(l->dir);
    keyfiles_list_init(l, l->alloc, l->prefix);
}

static int put_record(struct keyfiles_list *l, uint8_t kind, struct bytes text)
{
    int rc = buf_reserve(&l->tail, text.len + 2);
    if (rc == 0) rc = buf_put_u8(&l->tail, kind);
    if (rc == 0) rc = buf_put_bytes(&l->tail, text);
    if (rc == 0) rc = buf_put_u8(&l->tail, 0);
    l->records++;
    return rc;
}

int keyfiles_list_add(struct keyfiles_list *l, struct bytes name)
{
    if (map_bytes_get(&l->entries, name) != NULL) return 0;
    struct keyfiles_entry *entry = alloc_zero(l->alloc, entry_bytes(name));
    if (entry == NULL) return E_NOMEM;
    memcpy(entry->name, name.data, name.len);
    if (map_bytes_put(&l->entries, bytes_of(entry->name, name.len), entry) < 0) {
        alloc_free(l->alloc, entry, entry_bytes(name));
        return E_NOMEM;
    }
    l->file_count += !keytext_is_directory(name);
    return put_record(l, ADD, name);
}

int keyfiles_list_remove(struct keyfiles_list *l, struct bytes name)
{
    struct keyfiles_entry *entry = map_bytes_remove(&l->entries, name);
    if (entry == NULL) return 0;
    l->file_count -= !keytext_is_directory(name);
    int rc = put_record(l, REMOVE, name);
    alloc_free(l->alloc, entry, entry_bytes(name));
    return rc;
}

int keyfiles_list_set_due(struct keyfiles_list *l, bool due)
{
    if (l->due == due) return 0;
    l->due = due;
    return put_record(l, due ? DUE : DONE, BYTES_EMPTY);
}

/* --- reading ---------------------------------------------------------------------------------- */

static int replay_record(struct keyfiles_list *l, uint8_t kind, struct bytes text)
{
    if (kind >= 'a' && kind <= 'z') return 0;
    if (kind == DUE || kind == DONE) return keyfiles_list_set_due(l, kind == DUE);
    const struct bytes path =
        bytes_of(text.data, text.len - (text.len > 0 && keytext_is_directory(text)));
    if ((kind != ADD && kind != REMOVE) || keytext_check_path(path, NULL) < 0) return E_INVAL;
    if (keytext_is_of_git(path)) return 0; /* release 0.8.0 wrote and listed such files */
    return kind == ADD ? keyfiles_list_add(l, text) : keyfiles_list_remove(l, text);
}

/* Sets `*prefix`, and `*intact` unless the end is torn. A power loss can leave zeros there. */
static int replay(struct keyfiles_list *l, struct bytes rest, struct bytes *prefix, bool *intact)
{
    const uint8_t *end = rest.len > 0 ? memchr(rest.data, 0, rest.len) : NULL;
    int rc = end != NULL && rest.data[0] == PREFIX ? 0 : E_INVAL;
    for (bool first = true; rc == 0 && end != NULL && end > rest.data; first = false) {
        const struct bytes text = bytes_of(rest.data + 1, (size_t)(end - rest.data) - 1);
        if (first) *prefix = text;
        if (!first) rc = replay_record(l, rest.data[0], text);
        rest = bytes_of(end + 1, rest.len - text.len - 2);
        end = memchr(rest.data, 0, rest.len);
    }
    buf_deinit(&l->tail);
    buf_init(&l->tail, l->alloc, KEYFILES_LIST_BYTES_MAX);
    *intact = rest.len == 0;
    return rc;
}

static int take_content(struct keyfiles_list *l, struct bytes content, bool only_reads,
                        struct errmsg *em)
{
    struct bytes prefix = BYTES_EMPTY;
    bool intact = false;
    int rc = small_file_check(content, KEYFILES_LIST_NAME, em);
    if (rc == 0) rc = replay(l, content, &prefix, &intact);
    if (rc == E_INVAL)
        errmsg_set(em, KEYFILES_LIST_NAME " is damaged; remove it, and any files of deleted keys");
    if (rc < 0) return rc;
    const bool same = bytes_eq(prefix, l->prefix);
    if (same && intact && !only_reads)
        l->fd = openat(l->dir, KEYFILES_LIST_NAME, O_WRONLY | O_APPEND | OPEN_FLAGS);
    if (same || l->file_count == 0) return 0;
    return KEYFILES__INVALID(
        em,
        "it has the files of the prefix \"%.*s\"; choose another directory, or remove those "
        "files and " KEYFILES_LIST_NAME,
        (int)prefix.len, (const char *)prefix.data);
}

static int explain(int rc, const char *action, struct errmsg *em)
{
    if (rc < 0) errmsg_set(em, "cannot %s " KEYFILES_LIST_NAME ": %s", action, err_text(rc));
    return rc;
}

int keyfiles_list_load(struct keyfiles_list *l, int root, bool only_reads, struct errmsg *em)
{
    struct buf content;
    l->dir = openat(root, ".", O_RDONLY | O_CLOEXEC);
    if (l->dir < 0) return explain(err_from_errno(errno), "read", em);
    /* Some network file systems cannot lock a directory. */
    if (!only_reads && flock(l->dir, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK)
        return KEYFILES__INVALID(em, "another export has locked this directory; let it end first");
    const int fd = openat(l->dir, KEYFILES_LIST_NAME, O_RDONLY | OPEN_FLAGS);
    if (fd < 0) return errno == ENOENT ? 0 : explain(err_from_errno(errno), "read", em);
    l->was_found = true;
    buf_init(&content, l->alloc, KEYFILES_LIST_BYTES_MAX);
    int rc = explain(file_read_fd(fd, &content, NULL), "read", em);
    (void)close(fd);
    if (rc == 0) rc = take_content(l, buf_bytes(&content), only_reads, em);
    buf_deinit(&content);
    return rc;
}

/* --- writing ---------------------------------------------------------------------------------- */

static int append(struct keyfiles_list *l)
{
    int rc = file_write_fd(l->fd, buf_bytes(&l->tail));
    buf_reset(&l->tail);
    return rc == 0 && fdatasync(l->fd) < 0 ? err_from_errno(errno) : rc;
}

static int rewrite(struct keyfiles_list *l)
{
    struct bytes name;
    void *entry = NULL;
    buf_reset(&l->tail);
    l->records = 0;
    int rc = put_record(l, PREFIX, l->prefix);
    for (size_t at = 0; rc == 0 && map_bytes_next(&l->entries, &at, &name, &entry);)
        rc = put_record(l, ADD, name);
    if (rc == 0 && l->due) rc = put_record(l, DUE, BYTES_EMPTY);
    if (rc < 0) return rc;
    if (l->fd >= 0) (void)close(l->fd);
    (void)unlinkat(l->dir, NEW_NAME, 0);
    l->fd = openat(l->dir, NEW_NAME, O_WRONLY | O_CREAT | O_EXCL | OPEN_FLAGS, MODE);
    rc = l->fd < 0 ? err_from_errno(errno) : append(l);
    if (rc == 0 && renameat(l->dir, NEW_NAME, l->dir, KEYFILES_LIST_NAME) < 0)
        rc = err_from_errno(errno);
    if (rc < 0) (void)unlinkat(l->dir, NEW_NAME, 0);
    return rc == 0 && fsync(l->dir) < 0 && errno != EINVAL ? err_from_errno(errno) : rc;
}

int keyfiles_list_commit(struct keyfiles_list *l, struct errmsg *em)
{
    if (l->tail.len == 0) return 0;
    const bool appends = l->fd >= 0 && l->records <= 2 * l->entries.count + SPARE_RECORDS;
    return explain(appends ? append(l) : rewrite(l), "write", em);
}
