/* Finds a contender of a name among the keys of other names.
 *
 * The range NAME/ also has the keys of NAME/OTHER, and no request can leave those out. A search
 * first asks for the oldest or youngest key of the range, which suffices unless that key belongs to
 * another name. It then reads the keys in pages, and skips the rest of each other name at which a
 * page ends. All requests read the same revision.
 *
 * The caller sends the requests. The functions do no I/O; one thread at a time may call them. */
#ifndef LOCK_SEARCH_H
#define LOCK_SEARCH_H

#include "lock/lock.h"

enum { LOCK_SEARCH_PAGE_KEYS = 256 };

struct lock_search {
    int64_t revision; /* that is read; 0 until the first response sets it */
    struct buf key;   /* the result: empty if there is no such contender */

    /* Private. */
    const struct lock_claim *claim;
    int64_t before; /* a create revision; 0: the search is for the owner */
    enum lock_search_stage { LOCK_SEARCH_FIRST, LOCK_SEARCH_PAGES, LOCK_SEARCH_VALUE } stage;
    int64_t created; /* of `key` */
    struct buf from; /* the first key of the next page */
};

/* Borrows `alloc` until lock_search_deinit(). */
void lock_search_init(struct lock_search *s, const struct alloc *alloc);
void lock_search_deinit(struct lock_search *s);

/* Begin a search at `revision`, or with 0 at the current one: for the owner, or for the youngest
 * contender that is older than the claim's key. They borrow `claim` until the search ends. If there
 * is an owner, the last response of its search has the owner's key and value. */
void lock_search_owner(struct lock_search *s, const struct lock_claim *claim, int64_t revision);
void lock_search_predecessor(struct lock_search *s, const struct lock_claim *claim,
                             int64_t revision);

/* Returns the next request, which borrows from `s` until the next lock_search_read(). If the
 * request fails as compacted, the caller must begin again at a later revision. */
Etcdserverpb__RangeRequest lock_search_request(const struct lock_search *s);

/* Reads the response to that request. Returns 1 if another request is needed, and 0 at the end.
 * Errors: E_PROTO, E_NOMEM. */
int lock_search_read(struct lock_search *s, const Etcdserverpb__RangeResponse *response);

#endif
