/* Compresses the revisions of a new store on several cores, and gives them to its builder in order.
 * Inside of the module. Thread: that of the builder. */
#ifndef CONVERT_PACKER_H
#define CONVERT_PACKER_H

#include "backend/build.h"
#include "convert/convert.h"

struct convert__packer;

/* As in `struct row_writer`. */
struct convert__packing {
    struct backend_encoding encoding;
    enum backend_effort effort, retry_effort;
};

/* Gives `*out`, which borrows `build`, and `alloc` and `parallel` of `o`. `build` has the format of
 * `how`, without compression. Errors: E_NOMEM. */
int convert__packer_new(const struct convert_opts *o, struct backend_build *build,
                        struct convert__packing how, struct convert__packer **out);

/* Waits for its threads, and drops the rows that were not flushed. NULL is allowed. */
void convert__packer_free(struct convert__packer *p);

/* As backend_build_put(), but the row may wait, and an error may be that of an earlier row. */
int convert__packer_put(struct convert__packer *p, enum table t, struct bytes key,
                        struct bytes value, struct errmsg *em);

/* Likewise for backend_build_put_packed(). The row goes through row_pack_again(). */
int convert__packer_put_packed(struct convert__packer *p, const struct row *row,
                               const struct row_head *head, struct errmsg *em);

/* Gives all waiting rows to the builder. Errors: as backend_build_put(). */
int convert__packer_flush(struct convert__packer *p, struct errmsg *em);

#endif
