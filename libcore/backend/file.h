/* Reads an LMDB store by itself: a read-only `struct backend` over `struct disk`, without LMDB.
 *
 * For tools. LMDB maps the file, so whoever goes through 8 GiB has 8 GiB in memory, and even a reader makes a lock
 * file beside it. This reader takes pages one by one through a small cache: memory is BACKEND_FILE_CACHE_PAGES pages,
 * and for each cursor a page and its longest value; nothing is written or made. Each page is checked by itself when it is
 * read, and each row of format 2; that the whole is sound only backend_walk() can tell, so run it
 * before where that matters.
 *
 * Differs from the contract in env/backend.h in one thing: spans of a cursor are valid until that cursor moves, spans of
 * get() until the next get() of the same transaction. */
#ifndef BACKEND_FILE_H
#define BACKEND_FILE_H

#include <stdint.h>

#include "base/alloc.h"
#include "base/errmsg.h"
#include "env/backend.h"
#include "env/disk.h"

/* 4 MiB of pages of the usual size: all branches of a store of some GiB. */
enum { BACKEND_FILE_CACHE_PAGES = 1024 };

struct backend_file;

struct backend_file_opts {
    const struct alloc *alloc; /* outlives the handle */
    const struct disk *disk;   /* outlives the handle */
    const char *path;          /* to open; for texts only when `file` is given. Copied. */
    struct disk_file *file;    /* an open file that stays the caller's, or NULL */
    bool scans_itself;         /* the caller compares each table's digest, so opening need not */
    /* In format 2, a cursor of TABLE_KEY leaves out what is damaged. It can only scan the table,
     * once. */
    bool salvages;
};

struct backend_file_info {
    unsigned format;
    uint64_t plain_bytes; /* format 2: about what the rows take without compression */
    uint32_t page_bytes;
    uint64_t page_count; /* last used page + 1 */
    uint64_t used_pages; /* by the tables */
    uint64_t txn_id;
    uint64_t row_count[TABLE_COUNT];
};

/* Opens the newest state of the file after a look at its meta pages and the list of its tables. In
 * format 2 it also verifies all tables but TABLE_KEY.
 *
 * Owner:   borrows `o` for the call, its alloc and disk until backend_file_close(); gives `*out`.
 * Thread:  one at a time; the file must not change while it is open.
 * Errors:  as backend_walk(). */
int backend_file_open(const struct backend_file_opts *o, struct backend_file **out,
                      struct errmsg *em);

/* No transaction of the face may be open. A NULL `f` is allowed. */
void backend_file_close(struct backend_file *f);

/* Valid until the file is closed. */
const struct backend_file_info *backend_file_info(const struct backend_file *f);

/* The functions over `f`: the read side. begin() is E_UNSUPPORTED, the rest of the write side must not be called. Damage that is
 * met on the way is E_CORRUPT; backend_file_fault() says which. size() counts all pages as in use. */
struct backend backend_file_face(struct backend_file *f);

/* Tells `lost` of each damaged row or page in any table. `f` has format 2 and `salvages`. Errors:
 * E_NOMEM, E_IO. */
int backend_file_losses(struct backend_file *f, void (*lost)(void *arg, const char *what),
                        void *arg);

/* The first damage that was met, "" if none; valid until the file is closed. */
const char *backend_file_fault(const struct backend_file *f);

#endif
