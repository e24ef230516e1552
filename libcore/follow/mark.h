/* A mark stands for the last event that a command has delivered. A data directory that is copied
 * back keeps its cluster ID and its lineage, and can pass its old revision again. Then only the
 * absence of that event shows that history was rewritten.
 *
 * These functions only decide, and borrow their arguments for the call. Any thread. */
#ifndef FOLLOW_MARK_H
#define FOLLOW_MARK_H

#include "base/buf.h"
#include "etcdserverpb.pb-c.h"
#include "pb/kv.h"

enum {
    FOLLOW_MARK_KEY_BYTES_MAX = 4096,
    FOLLOW_MARK_TEXT_BYTES_MAX = 2 * FOLLOW_MARK_KEY_BYTES_MAX + 64,
    FOLLOW_MARK_READS_MAX = 2
};

/* All zeros is no mark. It may be copied. */
struct follow_mark {
    int64_t revision;
    bool deleted;
    /* A filter may have hidden the event that undid this one in the same transaction. So fewer
     * responses refute the mark. The caller sets this, and the mark's line does not have it. */
    bool filtered;
    uint32_t digest; /* of a put's value, version, creation and lease */
    size_t key_len;
    uint8_t key[FOLLOW_MARK_KEY_BYTES_MAX];
};

/* Sets the mark to a put or deletion of `kv`. For a key above the limit it stays as it is, since an
 * earlier event must be in the history too. */
void follow_mark_set(struct follow_mark *m, const struct pb_kv *kv, bool deleted);

/* Gives another of the events before the last, in any order. Returns false once it has given at
 * least those of the last one's revision. */
typedef bool (*follow_earlier_fn)(void *arg, struct pb_kv *out);

/* As follow_mark_set(), for the last event of whole revisions. The mark also stays if that event
 * deletes a key which its own transaction has put, since no read may ever show such a key. */
void follow_mark_last(struct follow_mark *m, const struct pb_kv *kv, bool deleted,
                      follow_earlier_fn earlier, void *arg);

/* The same for the last of `count` decoded events. */
void follow_mark_events(struct follow_mark *m, Mvccpb__Event *const *events, size_t count);

/* Fills in the read with the number `step`, from 0, which borrows `m`. Returns false if the mark
 * needs no such read. */
bool follow_mark_read(const struct follow_mark *m, unsigned step, Etcdserverpb__RangeRequest *out);

/* Returns whether the response to that read is one that a history with the event can give. */
bool follow_mark_agrees(const struct follow_mark *m, unsigned step,
                        const Etcdserverpb__RangeResponse *r);

/* Appends the mark, if any, to `text` as a line. The line is valid only after the text that is
 * already there, so a program that rewrites only that part voids it. Errors: as buf_put(). */
int follow_mark_put(struct buf *text, const struct follow_mark *m);

/* Reads the mark in the second line of `text`. If that is absent or void, there is no mark. */
void follow_mark_get(struct bytes text, struct follow_mark *out);

#endif
