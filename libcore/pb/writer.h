/* Builds a message field by field, without measuring nested messages first. Code that knows its
 * sizes and must not move bytes uses pb/wire.h directly.
 *
 * Pure; a writer belongs to one thread at a time. Arguments are borrowed for the call. */
#ifndef PB_WRITER_H
#define PB_WRITER_H

#include "base/buf.h"

/* The first error, one of buf_reserve(), is kept in `rc`, and later calls do nothing. The owner
 * ends a writer with buf_deinit() of `buf`, or with pb_writer_give(). */
struct pb_writer {
    struct buf buf;
    int rc;
};

/* Returns a writer that appends to `*out`. The buffer is the writer's until pb_writer_give(). */
struct pb_writer pb_writer_take(const struct buf *out);

/* Gives the buffer to `*out`, and returns the first error. The message is then incomplete. */
int pb_writer_give(const struct pb_writer *w, struct buf *out);

/* Appends fields that are encoded already, or a part of the field that was begun. */
void pb_add_raw(struct pb_writer *w, struct bytes raw);

/* These append one field, even if its value is zero or empty. */
void pb_add_number(struct pb_writer *w, uint32_t number, int64_t value);
void pb_add_bytes(struct pb_writer *w, uint32_t number, struct bytes value);

/* Begins a length-delimited field, and returns the mark that pb_end() needs to complete it. */
size_t pb_begin(struct pb_writer *w, uint32_t number);
void pb_end(struct pb_writer *w, size_t mark);

/* pb_end() for a plain buffer, whose length was `mark` after a pb_put_len() of 0. Errors: as
 * buf_reserve(). */
int pb_put_end(struct buf *out, size_t mark);

#endif
