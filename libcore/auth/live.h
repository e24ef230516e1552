/* The auth state as threads share it: the newest version, and the simple tokens.
 *
 * Apply publishes a version before it starts the next entry, so a reader that opens a view of the
 * store and then gets the version never pairs new data with old permissions.
 *
 * A simple token is "PREFIX.INDEX": a random secret and the index of the entry before its login.
 * Every member learns it by applying the login and forgets it when it was not used for the TTL.
 * An entry has no time, and a member that lags applies a login of any age. So the TTL of another
 * member's login counts from the last moment at which this member is known to have been current.
 * Tokens are found by their index, and the secret is compared in constant time. */
#ifndef AUTH_LIVE_H
#define AUTH_LIVE_H

#include "auth/auth.h"
#include "env/lock.h"

/* With more simple tokens than this, a login evicts the token that was checked longest ago. */
enum { AUTH_TOKENS_MAX = 1 << 20 };

struct auth_live_opts {
    const struct alloc *alloc; /* usable from any thread */
    const struct rwlock *lock;
    int64_t token_ttl_ns; /* 0: simple tokens are not kept */
    /* Returns 0 for equal bytes, in a time that does not depend on them. */
    int (*compare)(const void *a, const void *b, size_t len);
    void (*wipe)(void *secret, size_t len);
    /* Does the work of auth_live_hash(); may be NULL. */
    int (*hash)(void *arg, struct bytes password, struct buf *hash_base64);
    void *hash_arg;
};

struct auth_live;

/* Gives the shared state of a new cluster. Borrows what `opts` points to for life. Errors: E_NOMEM.
 */
int auth_live_new(const struct auth_live_opts *opts, struct auth_live **out);
/* NULL is allowed. */
void auth_live_free(struct auth_live *l);

/* ---- the apply actor ---- */

/* Publishes `a`, taking a reference of its own. Drops the tokens that `a` invalidates: all when
 * authentication is disabled, else those of users that were deleted or have another password. */
void auth_live_publish(struct auth_live *l, struct auth *a);

/* Adds a simple token, under an index that no other has. Also on any other thread.
 * Errors: E_NOMEM. */
int auth_live_add_token(struct auth_live *l, uint64_t index, struct bytes prefix, struct bytes user,
                        int64_t now_ns);

/* As auth_live_add_token(), for a login that this member does not answer. */
int auth_live_learn_token(struct auth_live *l, uint64_t index, struct bytes prefix,
                          struct bytes user, int64_t now_ns);

/* Drops the tokens of a user. */
void auth_live_drop_tokens(struct auth_live *l, struct bytes user);

/* Appends a salted hash of `password` in base64, which is slow.
 * Errors: E_UNSUPPORTED if no hash can be made of it; E_NOMEM. */
int auth_live_hash(struct auth_live *l, struct bytes password, struct buf *hash_base64);

/* ---- any thread ---- */

/* Notes that every entry that was committed before `ns` has been applied; INT64_MIN if there is no
 * such time. Until the first call, the member counts as always current. */
void auth_live_set_current(struct auth_live *l, int64_t ns);

/* Returns auth_stamp() of the newest version, without a lock. */
uint64_t auth_live_stamp(struct auth_live *l);

/* Gives a reference to the newest version. */
struct auth *auth_live_get(struct auth_live *l);

/* Replaces the reference `*cached` (NULL at first) by one to the newest version. Takes no lock if
 * it is the newest. Returns whether it was replaced. */
bool auth_live_refresh(struct auth_live *l, struct auth **cached);

/* Splits a simple token; returns false if it is malformed. */
bool auth_token_split(struct bytes token, struct bytes *prefix, uint64_t *index);

/* Appends the name of the token's user to `user` and restarts the token's TTL.
 * Errors: E_INVALID_AUTH_TOKEN; those of buf_put(). */
int auth_live_use_token(struct auth_live *l, uint64_t index, struct bytes prefix, int64_t now_ns,
                        struct buf *user);

#endif
