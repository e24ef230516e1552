/* The shared version and the simple tokens, under one reader-writer lock.
 *
 * There is no timer: an expired token is refused when it is used, and each login examines a few
 * tokens in turn and frees the expired ones. */
#include "auth/live.h"

#include "auth/auth_int.h"
#include "base/list.h"
#include "base/map.h"
#include "base/text.h"

/* More than one, so that the sweep outruns the logins. */
enum { SWEEP_PER_LOGIN = 4 };

struct token {
    struct list link;
    uint64_t index;
    _Atomic int64_t expiry_ns; /* readers move it forward */
    size_t prefix_len;
    size_t user_len;
    uint8_t text[]; /* the prefix, then the user */
};

struct auth_live {
    struct auth_live_opts opts;
    struct auth *_Atomic version;
    struct map_u64 by_index;
    struct list tokens;         /* in the order of the sweep */
    _Atomic int64_t current_ns; /* see auth_live_set_current() */
    _Atomic uint64_t stamp;     /* of `version`, and set after it */
};

static struct bytes token_user(const struct token *t)
{
    return bytes_of(t->text + t->prefix_len, t->user_len);
}

static bool token_expired(const struct token *t, int64_t now_ns)
{
    return now_ns > atomic_load_explicit(&t->expiry_ns, memory_order_relaxed);
}

static void token_drop(struct auth_live *l, struct token *t)
{
    (void)map_u64_remove(&l->by_index, t->index);
    list_remove(&t->link);
    l->opts.wipe(t->text, t->prefix_len);
    alloc_free(l->opts.alloc, t, sizeof *t + t->prefix_len + t->user_len);
}

/* Drops the tokens for whose user `doomed` returns true. The caller holds the write lock. */
static void drop_where(struct auth_live *l, bool (*doomed)(struct bytes user, const void *arg),
                       const void *arg)
{
    struct list *link;
    struct list *spare;
    LIST_EACH_SAFE(&l->tokens, link, spare)
    {
        struct token *t = LIST_OBJECT(link, struct token, link);
        if (doomed == NULL || doomed(token_user(t), arg)) token_drop(l, t);
    }
}

int auth_live_new(const struct auth_live_opts *opts, struct auth_live **out)
{
    struct auth *first = NULL;
    struct auth_live *l = alloc_zero(opts->alloc, sizeof *l);
    if (l == NULL || auth_new(opts->alloc, &first) < 0) {
        alloc_free(opts->alloc, l, sizeof *l);
        return E_NOMEM;
    }
    l->opts = *opts;
    atomic_init(&l->version, first);
    atomic_init(&l->current_ns, INT64_MAX);
    atomic_init(&l->stamp, auth_stamp(first));
    map_u64_init(&l->by_index, opts->alloc, 0);
    list_init(&l->tokens);
    *out = l;
    return 0;
}

void auth_live_free(struct auth_live *l)
{
    if (l == NULL) return;
    drop_where(l, NULL, NULL);
    map_u64_deinit(&l->by_index);
    auth_unref(atomic_load(&l->version));
    alloc_free(l->opts.alloc, l, sizeof *l);
}

int auth_live_hash(struct auth_live *l, struct bytes password, struct buf *hash_base64)
{
    if (l->opts.hash == NULL) return E_UNSUPPORTED;
    return l->opts.hash(l->opts.hash_arg, password, hash_base64);
}

/* ---- versions ---- */

struct transition {
    const struct auth *from;
    const struct auth *to;
};

static bool lost_password(struct bytes user, const void *arg)
{
    const struct transition *t = arg;
    const struct auth_user *before = auth_user_find(t->from, user);
    const struct auth_user *now = auth_user_find(t->to, user);
    return before == NULL || now == NULL || !bytes_eq(before->hash, now->hash);
}

static int stop_at_lost_password(void *arg, enum table table, struct bytes user,
                                 const struct bytes *row)
{
    const struct transition *t = arg;
    return auth_user_find(t->from, user) != NULL && lost_password(user, t);
}

static bool any_lost_password(struct transition t)
{
    return auth__list_diff(&t.from->users, &t.to->users, TABLE_AUTH_USERS, stop_at_lost_password,
                           &t) != 0;
}

void auth_live_publish(struct auth_live *l, struct auth *a)
{
    const struct rwlock *lock = l->opts.lock;
    struct auth *before = atomic_load(&l->version);
    const struct transition t = {before, a};
    bool sweep = a->enabled && any_lost_password(t);
    lock->write(lock->arg);
    if (!a->enabled) drop_where(l, NULL, NULL);
    if (sweep) drop_where(l, lost_password, &t);
    atomic_store(&l->version, auth_ref(a));
    atomic_store(&l->stamp, auth_stamp(a));
    lock->write_done(lock->arg);
    auth_unref(before);
}

uint64_t auth_live_stamp(struct auth_live *l)
{
    return atomic_load(&l->stamp);
}

struct auth *auth_live_get(struct auth_live *l)
{
    const struct rwlock *lock = l->opts.lock;
    lock->read(lock->arg);
    struct auth *a = auth_ref(atomic_load(&l->version));
    lock->read_done(lock->arg);
    return a;
}

bool auth_live_refresh(struct auth_live *l, struct auth **cached)
{
    /* The cached reference keeps its address from being reused for a newer version. */
    if (*cached == atomic_load(&l->version)) return false;
    auth_unref(*cached);
    *cached = auth_live_get(l);
    return true;
}

/* ---- simple tokens ---- */

static void sweep_some(struct auth_live *l, int64_t now_ns)
{
    for (int i = 0; i < SWEEP_PER_LOGIN && !list_empty(&l->tokens); i++) {
        struct token *t = LIST_OBJECT(l->tokens.next, struct token, link);
        if (token_expired(t, now_ns) || l->by_index.count >= AUTH_TOKENS_MAX) {
            token_drop(l, t);
        } else {
            list_push_back(&l->tokens, list_pop_front(&l->tokens));
        }
    }
}

int auth_live_add_token(struct auth_live *l, uint64_t index, struct bytes prefix, struct bytes user,
                        int64_t now_ns)
{
    /* A member that issues JWTs proposes an empty prefix, which anyone could guess. */
    if (l->opts.token_ttl_ns == 0 || prefix.len == 0) return 0;
    ASSERT(user.len > 0);
    size_t bytes = sizeof(struct token) + prefix.len + user.len;
    struct token *t = alloc_new(l->opts.alloc, bytes);
    if (t == NULL) return E_NOMEM;
    *t = (struct token){.index = index, .prefix_len = prefix.len, .user_len = user.len};
    atomic_init(&t->expiry_ns, now_ns + l->opts.token_ttl_ns);
    memcpy(t->text, prefix.data, prefix.len);
    memcpy(t->text + prefix.len, user.data, user.len);
    const struct rwlock *lock = l->opts.lock;
    lock->write(lock->arg);
    ASSERT(map_u64_get(&l->by_index, index) == NULL);
    sweep_some(l, now_ns);
    int rc = map_u64_put(&l->by_index, index, t);
    if (rc == 0) list_push_back(&l->tokens, &t->link);
    lock->write_done(lock->arg);
    if (rc < 0) alloc_free(l->opts.alloc, t, bytes);
    return rc;
}

int auth_live_learn_token(struct auth_live *l, uint64_t index, struct bytes prefix,
                          struct bytes user, int64_t now_ns)
{
    const int64_t current_ns = atomic_load(&l->current_ns);
    if (current_ns < now_ns - l->opts.token_ttl_ns) return 0;
    return auth_live_add_token(l, index, prefix, user, current_ns < now_ns ? current_ns : now_ns);
}

static bool is_user(struct bytes user, const void *arg)
{
    return bytes_eq(user, *(const struct bytes *)arg);
}

void auth_live_drop_tokens(struct auth_live *l, struct bytes user)
{
    const struct rwlock *lock = l->opts.lock;
    lock->write(lock->arg);
    drop_where(l, is_user, &user);
    lock->write_done(lock->arg);
}

void auth_live_set_current(struct auth_live *l, int64_t ns)
{
    atomic_store(&l->current_ns, ns);
}

bool auth_token_split(struct bytes token, struct bytes *prefix, uint64_t *index)
{
    const uint8_t *dot = token.len == 0 ? NULL : memchr(token.data, '.', token.len);
    if (dot == NULL) return false;
    *prefix = bytes_of(token.data, (size_t)(dot - token.data));
    struct bytes number = bytes_of(dot + 1, token.len - prefix->len - 1);
    if (number.len > 1 && number.data[0] == '0') return false;
    return text_parse_uint(number, 10, index, NULL) == 0;
}

int auth_live_use_token(struct auth_live *l, uint64_t index, struct bytes prefix, int64_t now_ns,
                        struct buf *user)
{
    const struct rwlock *lock = l->opts.lock;
    int rc = E_INVALID_AUTH_TOKEN;
    lock->read(lock->arg);
    struct token *t = map_u64_get(&l->by_index, index);
    if (t != NULL && t->prefix_len == prefix.len &&
        l->opts.compare(t->text, prefix.data, prefix.len) == 0 && !token_expired(t, now_ns)) {
        atomic_store_explicit(&t->expiry_ns, now_ns + l->opts.token_ttl_ns, memory_order_relaxed);
        rc = buf_put_bytes(user, token_user(t));
    }
    lock->read_done(lock->arg);
    return rc;
}
