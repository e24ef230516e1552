/* Pages out of a file of pages (LMDB's and bbolt's alike), for readers that go through it mostly in order.
 *
 * The reader knows nothing of what is in a page. See page_reader.c for how its windows work. */
#ifndef BACKEND_PAGE_READER_H
#define BACKEND_PAGE_READER_H

#include <stddef.h>
#include <stdint.h>

#include "backend/extents.h"
#include "base/alloc.h"
#include "env/disk.h"

enum {
    /* Two streams (leaves and overflow runs) with room for strays; large enough that a read's cost is its bytes. */
    PAGE_WINDOW_COUNT = 4,
    PAGE_WINDOW_BYTES_MAX = 256 * 1024,
    PAGE_WINDOW_BYTES_FIRST = 16 * 1024
};

struct page_window {
    uint8_t *data;
    uint64_t first_page;
    uint32_t page_count; /* held; 0: none */
    uint64_t used_at;    /* the least is refilled */
};

/* In the caller's storage; all zeros is a reader that may be deinited. */
struct page_reader {
    const struct disk *disk;
    struct disk_file *file;
    const struct alloc *alloc;
    uint32_t page_bytes;
    uint64_t page_count;   /* whole pages in the file */
    uint32_t window_pages; /* that a window holds at most */
    uint64_t clock;
    struct page_window window[PAGE_WINDOW_COUNT];
    uint8_t *run; /* a run too long for a window */
    size_t run_bytes;
    struct extents extents;
};

/* Borrows all until deinit. `page_bytes` is at most PAGE_WINDOW_BYTES_MAX. Errors: E_NOMEM; deinit it all the same. */
int page_reader_init(struct page_reader *s, const struct disk *disk, struct disk_file *file,
                     const struct alloc *alloc, uint32_t page_bytes, uint64_t page_count);
void page_reader_deinit(struct page_reader *s);

/* `count` pages from `first` on in one piece, valid until the next call. The caller has checked that they lie
 * in the file. Errors: E_NOMEM, E_IO. */
int page_reader_get(struct page_reader *s, uint64_t first, uint64_t count, const uint8_t **out);

#endif
