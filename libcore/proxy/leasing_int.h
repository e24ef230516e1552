/* Leasing: linearizable reads of single keys without asking the cluster. The protocol is that of
 * upstream's client/v3/leasing, so both kinds of proxy can share a prefix.
 *
 * A proxy owns KEY while PREFIX+KEY exists with its lease. Every write through any proxy is wrapped
 * in a transaction that fails if another proxy owns a key that it changes. The writer then sets the
 * leasing key to "REVOKE", and tries again until the owner has deleted it or its lease has expired.
 *
 * With authentication, the proxy's own user takes, revokes and deletes the leasing keys, and
 * touches no other key. Values are read and written with the caller's token.
 *
 * Keys here are those that clients see, without the namespace. */
#ifndef PROXY_LEASING_INT_H
#define PROXY_LEASING_INT_H

#include "proxy/session.h"

#define LEASING_REVOKE "REVOKE"

enum compare_target { TARGET_CREATE = 1, TARGET_MOD = 2, TARGET_LEASE = 4 };
enum compare_result { RESULT_EQUAL = 0, RESULT_LESS = 2 };

struct leasing {
    struct session session;
    struct bytes prefix;   /* the namespace, then the leasing prefix */
    struct map_bytes keys; /* of struct leased */
    size_t bytes;
    size_t bytes_max;
    struct list writes; /* in flight */
    struct forward *watch;
    int64_t watch_next; /* 0: the watch has not been created yet */
    bool watch_refused; /* the last attempt to create it was cancelled */
    struct loop_timer *tick;
    bool failed;           /* since the last tick, the watch has ended or a deletion has failed */
    struct backoff pauses; /* between ticks, while that is so */
};

/* Returns a range of a client's request, which is inside the namespace, as the client gave it. */
struct key_range proxy__leasing_range(const struct proxy *p, struct key_range range);

/* Writes a comparison of the leasing keys of `range`. */
void proxy__leasing_compare(struct pb_writer *w, const struct leasing *l, struct key_range range,
                            enum compare_target target, enum compare_result result, int64_t value);
/* Writes a failure branch that reads the leasing keys of `range`. */
void proxy__leasing_put_read(struct pb_writer *w, const struct leasing *l, struct key_range range);

/* Returns the revision since which this proxy owns `key`, or 0. */
int64_t proxy__leasing_owned(const struct leasing *l, struct bytes key);
/* Forgets the values in `range`. With `release`, also gives up the keys. */
void proxy__leasing_forget(struct leasing *l, struct key_range range, bool release);
/* Returns whether a write to `key` is in flight. */
bool proxy__leasing_is_written(const struct leasing *l, struct bytes key);

#endif
