/* Users, roles and permissions: the replicated state of authentication.
 *
 * A `struct auth` is one immutable, reference-counted version, like the member table. A change
 * gives the next version, and auth_diff() lists the rows that make it durable. Versions share the
 * users and roles that did not change.
 *
 * Rows: table auth holds authEnabled (one byte) and authRevision (64 bits, big-endian); authUsers
 * and authRoles hold an authpb.User or authpb.Role under its name. Names are arbitrary bytes.
 *
 * Any thread may call any function on a version to which it holds a reference. */
#ifndef AUTH_AUTH_H
#define AUTH_AUTH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "env/backend.h"

/* The name of the user, and of the role, that have every right. */
#define AUTH_ROOT bytes_str("root")

/* The longest name of a user or role that bbolt can store. Apply takes longer ones. */
#define AUTH_NAME_BYTES_MAX 32768

/* The numbers of authpb.Permission.Type. Other numbers are stored and grant nothing. */
enum auth_right { AUTH_READ = 0, AUTH_WRITE = 1, AUTH_READWRITE = 2 };

struct auth_perm {
    int32_t type;
    struct bytes key;
    struct bytes range_end; /* empty: the key alone; one zero byte: every key from `key` on */
};

/* Users and roles are valid as long as the version in which they were found. */
struct auth_user {
    struct bytes name;
    struct bytes hash; /* of the password; empty: no password matches */
    bool no_password;
    bool has_options;          /* rows written before etcd 3.4 have none */
    const struct bytes *roles; /* sorted */
    size_t role_count;
    /* A login at an earlier auth revision may have had another password. This is not stored, so
     * after auth_load() it is the revision that was loaded. */
    uint64_t password_revision;
};

struct auth_role {
    struct bytes name;
    const struct auth_perm *perms; /* sorted by key */
    size_t perm_count;
};

/* Who makes a request: the two fields of an entry's header. All zero: an anonymous caller. */
struct auth_caller {
    struct bytes user;
    uint64_t revision; /* of the auth state when the caller was identified */
};

struct auth;

/* ---- versions ---- */

/* Gives the state of a new cluster. `alloc` must be usable from any thread and outlive every
 * version. Errors: E_NOMEM. */
int auth_new(const struct alloc *alloc, struct auth **out);

/* Gives the state that the store holds. Errors: E_NOMEM; those of `be`; E_CORRUPT a row does not
 * parse (`em` names it). */
int auth_load(const struct alloc *alloc, const struct backend *be, struct backend_read *read,
              struct auth **out, struct errmsg *em);

/* Takes one more reference and returns `a`, or drops one. NULL is allowed. */
struct auth *auth_ref(struct auth *a);
void auth_unref(struct auth *a);

bool auth_enabled(const struct auth *a);
uint64_t auth_revision(const struct auth *a);

/* Returns a positive number that grows with each change, on all members alike. Unlike the revision,
 * it also grows when authentication is enabled. */
uint64_t auth_stamp(const struct auth *a);

/* Returns false if all that was permitted in the version with `stamp` is still permitted in `a`, to
 * the same passwords. */
bool auth_narrowed_since(const struct auth *a, uint64_t stamp);

/* Users and roles are ordered by name. The find functions return NULL for an unknown name. */
size_t auth_user_count(const struct auth *a);
const struct auth_user *auth_user_at(const struct auth *a, size_t i);
const struct auth_user *auth_user_find(const struct auth *a, struct bytes name);
size_t auth_role_count(const struct auth *a);
const struct auth_role *auth_role_at(const struct auth *a, size_t i);
const struct auth_role *auth_role_find(const struct auth *a, struct bytes name);
bool auth_user_has_role(const struct auth_user *u, struct bytes role);

/* Returns whether the user still exists, with the password that it had at `who->revision`. */
bool auth_login_holds(const struct auth *a, const struct auth_caller *who);

/* Appends `p` as an authpb.Permission in field `number`. Errors: as buf_put(). */
int auth_perm_put(const struct auth_perm *p, uint32_t number, struct buf *out);

/* ---- checks: all return 0 while authentication is disabled ---- */

/* Checks that the caller holds the role root. The caller's revision is ignored, as upstream does.
 * Errors: E_USER_EMPTY, E_USER_NOT_FOUND, E_PERMISSION_DENIED. */
int auth_check_root(const struct auth *a, const struct auth_caller *who);

/* Checks that the union of the caller's permissions covers the whole range, in O(log n). `right`
 * is AUTH_READ or AUTH_WRITE. Errors: E_USER_EMPTY, E_AUTH_OLD_REVISION, E_PERMISSION_DENIED.
 * Only a range whose end is below its key takes O(n log n), and can fail with E_NOMEM. */
int auth_check_range(const struct auth *a, const struct auth_caller *who, enum auth_right right,
                     struct bytes key, struct bytes range_end);

/* Checks one key as auth_check_range() does. On success the caller also has the right on every key
 * from `key` up to but excluding `*end`, which is empty when there is no upper bound. */
int auth_check_from(const struct auth *a, const struct auth_caller *who, enum auth_right right,
                    struct bytes key, struct bytes *end);

/* ---- changes ---- */

enum auth_change_kind {
    AUTH_ENABLE,
    AUTH_DISABLE,
    AUTH_USER_ADD,             /* user, hash, no_password */
    AUTH_USER_DELETE,          /* user */
    AUTH_USER_CHANGE_PASSWORD, /* user, hash */
    AUTH_USER_GRANT_ROLE,      /* user, role */
    AUTH_USER_REVOKE_ROLE,     /* user, role */
    AUTH_ROLE_ADD,             /* role */
    AUTH_ROLE_DELETE,          /* role */
    AUTH_ROLE_GRANT,           /* role, perm (NULL is an error of the request) */
    AUTH_ROLE_REVOKE           /* role, perm (its type is ignored) */
};

struct auth_change {
    enum auth_change_kind kind;
    struct bytes user;
    struct bytes role;
    struct bytes hash_base64;
    bool no_password;
    const struct auth_perm *perm;
};

/* Gives the version after `c`, which is `a` itself when nothing changes. Does not check who asks.
 * Errors: E_NOMEM; any other error is upstream's response to the request. */
int auth_change(struct auth *a, const struct auth_change *c, struct auth **out);

/* What granting a permission would do. Like upstream, apply replaces only the first permission with
 * the same key, and otherwise adds one, even if the role has that range already. */
enum auth_grant {
    AUTH_GRANT_EXACT,    /* the role would have the range once */
    AUTH_GRANT_HELD,     /* it would have the range again, and has it with that type only */
    AUTH_GRANT_CONFLICTS /* it would keep the range with another type */
};
enum auth_grant auth_grant_effect(const struct auth_role *r, const struct auth_perm *p);

/* Calls `row` for each row that differs between two versions; `value` is NULL for a deleted row.
 * Returns the first error of `row`. */
typedef int (*auth_row_fn)(void *arg, enum table t, struct bytes key, const struct bytes *value);
int auth_diff(const struct auth *from, const struct auth *to, auth_row_fn row, void *arg);

#endif
