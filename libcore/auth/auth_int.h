/* Inside of module auth: the records that versions share. */
#ifndef AUTH_AUTH_INT_H
#define AUTH_AUTH_INT_H

#include <stdatomic.h>

#include "auth/auth.h"
#include "base/assert.h"
#include "base/err.h"

/* The start of a user or role: one block of memory that holds the row and what is parsed from it.
 */
struct auth__record {
    atomic_uint refs;
    size_t block_bytes;
    struct bytes name;
    struct bytes row;
    const struct auth_user *user; /* NULL: a role */
    struct auth__record **held;   /* of a user: the roles that its intervals point into */
    size_t held_count;
};

/* The keys from `begin` up to but excluding `end`; an empty `end` is above every key. */
struct auth__interval {
    struct bytes begin;
    struct bytes end;
};

/* Intervals in ascending order that neither overlap nor touch. */
struct auth__intervals {
    struct auth__interval *at;
    size_t count;
};

struct auth__role {
    struct auth__record record; /* first */
    struct auth_role shown;
    struct auth__interval *intervals; /* one for each permission */
};

struct auth__user {
    struct auth__record record; /* first */
    struct auth_user shown;
    bool is_root;
    struct auth__intervals rights[2]; /* by AUTH_READ and AUTH_WRITE */
};

enum { AUTH_CHUNK_RECORDS = 64, AUTH_ROLE_BITS = 4096 };

/* Neighbouring records, with a reference to each. It is immutable once two lists have it. */
struct auth__chunk {
    atomic_uint refs;
    size_t count; /* between changes, above 0 and below AUTH_CHUNK_RECORDS */
    struct auth__record *at[AUTH_CHUNK_RECORDS];
    uint8_t roles[AUTH_ROLE_BITS / 8]; /* a Bloom filter of the roles that its users hold */
};

struct auth__slot {
    struct auth__chunk *chunk;
    size_t first; /* the number of records before it */
};

/* Records ordered by name. All zero: empty. */
struct auth__list {
    struct auth__slot *slots;
    size_t slot_count, capacity;
    size_t count; /* of records */
};

struct auth {
    atomic_uint refs;
    const struct alloc *alloc;
    bool enabled;
    uint64_t revision;
    uint64_t narrowed; /* the stamp of the last version that may have taken access away */
    struct auth__list users;
    struct auth__list roles;
};

/* ---- auth.c ---- */

/* Gives a version equal to `a` that the caller may still change; NULL without memory. */
struct auth *auth__copy(const struct auth *a);
/* Parses `row` and adds or replaces the record in a version that is not shared yet. A user's
 * rights come from the roles that `a` has at this moment. Errors: E_NOMEM, E_CORRUPT. */
int auth__set_user(struct auth *a, struct bytes row, uint64_t password_revision);
int auth__set_role(struct auth *a, struct bytes row);

/* ---- auth_list.c ---- */

struct auth__record *auth__find(const struct auth__list *l, struct bytes name);
const struct auth__record *auth__list_at(const struct auth__list *l, size_t i);
/* Calls `visit` for each user that holds the role, and returns its first error. */
int auth__each_holder(const struct auth__list *users, struct bytes role,
                      int (*visit)(void *arg, const struct auth__record *user), void *arg);
/* As auth_diff(), for one table. */
int auth__list_diff(const struct auth__list *from, const struct auth__list *to, enum table t,
                    auth_row_fn row, void *arg);
void auth__list_deinit(const struct alloc *alloc, struct auth__list *l);
/* Copy into an empty list; add or replace a borrowed record; remove one that exists.
 * Errors: E_NOMEM, after which the list can only be deinitialized. */
int auth__list_copy(const struct alloc *alloc, const struct auth__list *from,
                    struct auth__list *to);
int auth__list_set(const struct alloc *alloc, struct auth__list *l, struct auth__record *r);
int auth__list_remove(const struct alloc *alloc, struct auth__list *l, struct bytes name);

/* ---- auth_record.c ---- */

/* Give a record with one reference. Errors: E_NOMEM, E_CORRUPT. */
int auth__role_new(const struct alloc *alloc, struct bytes row, struct auth__record **out);
int auth__user_new(const struct auth *a, struct bytes row, struct auth__record **out);
struct auth__record *auth__record_ref(struct auth__record *r);
void auth__record_unref(const struct alloc *alloc, struct auth__record *r);
/* Returns whether permission `i` of the role gives `right`. */
bool auth__grants(const struct auth__role *role, size_t i, enum auth_right right);
/* Append the row, byte for byte as upstream writes it. Errors: as buf_put(). */
int auth__user_put(const struct auth_user *u, struct buf *out);
int auth__role_put(const struct auth_role *r, struct buf *out);

/* ---- auth_check.c ---- */

bool auth__is_open_end(struct bytes range_end);
/* Compares two ends of intervals, where an empty one is above every key. */
int auth__end_cmp(struct bytes a, struct bytes b);
/* Sorts the intervals and joins those that overlap or touch. */
void auth__merge(struct auth__intervals *s);

/* ---- auth_inverted.c ---- */

/* Checks a range whose end is below its begin. Errors: E_PERMISSION_DENIED, E_NOMEM. */
int auth__check_inverted(const struct auth *a, const struct auth__user *u, enum auth_right right,
                         struct auth__interval range);

/* ---- auth_sort.c ---- */

/* Sorts by key and leaves equal keys in the order in which upstream leaves them. */
void auth__sort_perms(struct auth_perm *perms, size_t count);

#endif
