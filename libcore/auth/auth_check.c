/* Permission checks. Each user has the merged intervals of all its roles, one sorted array for
 * reading and one for writing, so a range is permitted when a single interval contains it. */
#include "auth/auth_int.h"

#include <stdlib.h>

bool auth__is_open_end(struct bytes range_end)
{
    return range_end.len == 1 && range_end.data[0] == 0;
}

int auth__end_cmp(struct bytes a, struct bytes b)
{
    if (a.len == 0 || b.len == 0) return (a.len == 0) - (b.len == 0);
    return bytes_cmp(a, b);
}

static int by_begin(const void *a, const void *b)
{
    return bytes_cmp(((const struct auth__interval *)a)->begin,
                     ((const struct auth__interval *)b)->begin);
}

void auth__merge(struct auth__intervals *s)
{
    if (s->count == 0) return;
    qsort(s->at, s->count, sizeof *s->at, by_begin);
    struct auth__interval *last = s->at;
    for (size_t i = 1; i < s->count; i++) {
        ASSERT(s->at[i].begin.len > 0);
        if (auth__end_cmp(last->end, s->at[i].begin) < 0) {
            *++last = s->at[i];
        } else if (auth__end_cmp(last->end, s->at[i].end) < 0) {
            last->end = s->at[i].end;
        }
    }
    s->count = (size_t)(last - s->at) + 1;
}

/* Returns the interval that contains `key`, or NULL. */
static const struct auth__interval *containing(const struct auth__intervals *s, struct bytes key)
{
    size_t low = 0;
    size_t high = s->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (bytes_cmp(s->at[middle].begin, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 && auth__end_cmp(key, s->at[low - 1].end) < 0 ? &s->at[low - 1] : NULL;
}

bool auth_login_holds(const struct auth *a, const struct auth_caller *who)
{
    const struct auth_user *u = auth_user_find(a, who->user);
    return u != NULL && u->password_revision <= who->revision;
}

int auth_check_root(const struct auth *a, const struct auth_caller *who)
{
    if (!a->enabled) return 0;
    if (who->user.len == 0) return E_USER_EMPTY;
    const struct auth__user *u = (const struct auth__user *)auth__find(&a->users, who->user);
    if (u == NULL) return E_USER_NOT_FOUND;
    return u->is_root ? 0 : E_PERMISSION_DENIED;
}

int auth_check_from(const struct auth *a, const struct auth_caller *who, enum auth_right right,
                    struct bytes key, struct bytes *end)
{
    ASSERT(right == AUTH_READ || right == AUTH_WRITE);
    *end = BYTES_EMPTY;
    if (!a->enabled) return 0;
    if (who->revision == 0) return E_USER_EMPTY;
    if (who->revision < a->revision) return E_AUTH_OLD_REVISION;
    const struct auth__user *u = (const struct auth__user *)auth__find(&a->users, who->user);
    if (u == NULL) return E_PERMISSION_DENIED;
    if (u->is_root) return 0;
    const struct auth__interval *v = containing(&u->rights[right], key);
    if (v == NULL) return E_PERMISSION_DENIED;
    *end = v->end;
    return 0;
}

int auth_check_range(const struct auth *a, const struct auth_caller *who, enum auth_right right,
                     struct bytes key, struct bytes range_end)
{
    struct bytes granted_end;
    int rc = auth_check_from(a, who, right, key, &granted_end);
    if (rc < 0 || range_end.len == 0) return rc;
    struct bytes end = auth__is_open_end(range_end) ? BYTES_EMPTY : range_end;
    if (auth__end_cmp(end, granted_end) > 0) return E_PERMISSION_DENIED;
    if (!a->enabled || end.len == 0 || bytes_cmp(key, end) <= 0) return 0;
    const struct auth__user *u = (const struct auth__user *)auth__find(&a->users, who->user);
    return u->is_root ? 0 : auth__check_inverted(a, u, right, (struct auth__interval){key, end});
}
