/* The plan of a command that changes many keys: keys in; operations, refusals and further queries
 * out. No command has rules of its own, so that a fix reaches all of them.
 * doc/decisions/tools.md has the reasons.
 *
 * 1. An unsorted source first gives each of its keys to plan_admit().
 * 2. Each key of either side goes to plan_decide(), with its stored and its wanted version.
 * 3. plan_check() accepts or refuses the whole plan. A command whose guards can refuse must not
 *    write before that.
 * 4. plan_make_op() turns each change into an operation.
 *
 * The plan keeps no keys or values, so a caller that holds the changes stores them itself. Keys are
 * borrowed for the call, and results point into them. One thread at a time. */
#ifndef PLAN_PLAN_H
#define PLAN_PLAN_H

#include "base/map.h"
#include "etcdserverpb.pb-c.h"
#include "pb/kv.h"
#include "plan/op.h"
#include "plan/rules.h"

/* What a user should learn about some keys. */
enum plan_note_kind {
    PLAN_NOTE_LEASED,        /* it has a lease, and is deleted */
    PLAN_NOTE_UNLEASED,      /* it had a lease, and is written without one */
    PLAN_NOTE_REVIVED,       /* it is created with a lease, and may be a released lock */
    PLAN_NOTE_MOVED,         /* it gets another lease than it had */
    PLAN_NOTE_UNMOVED,       /* `keep_leased` ignores its lease in the source */
    PLAN_NOTE_SKIPPED,       /* its lease has ended, so it is not written */
    PLAN_NOTE_TOO_LARGE,     /* a server with default limits rejects it; see plan_weigh() */
    PLAN_NOTE_UNKNOWN_LEASE, /* the caller has found that its put would fail */
    PLAN_NOTE_SIBLING        /* it is deleted, and is to the prefix as /apple is to /app */
};

enum { PLAN_NOTE_KINDS = PLAN_NOTE_SIBLING + 1, PLAN_NOTE_KEY_BYTES_MAX = 256 };

/* Counts the keys of one kind, and has the start of the first. */
struct plan_note {
    uint64_t count;
    bool lease_is_stored; /* that key has a lease at the destination */
    size_t key_len;
    uint8_t key[PLAN_NOTE_KEY_BYTES_MAX];
};

/* A role of a user. */
struct plan_grant {
    const char *user;
    const Etcdserverpb__AuthRoleGetResponse *role; /* NULL: root */
};

/* What the limits of a server count in a transaction. */
struct plan_weight {
    uint64_t changes, comparisons, bytes;
};

struct plan {
    struct plan_rules rules;
    /* Set by the caller, before plan_check(): */
    uint64_t source_count, stored_count; /* keys of each side */
    int64_t stored_revision;             /* at which the destination was first read */
    /* Results: */
    uint64_t puts, deletions;
    struct plan_note notes[PLAN_NOTE_KINDS];
    int64_t kept_revision;  /* the highest among keys that were too new to delete; 0: none */
    const char *victim;     /* see PLAN_LEASE_WOULD_END */
    struct plan_weight txn; /* of an atomic plan, as far as plan_weigh() has seen it */
    /* private */
    int64_t source_revision; /* the highest modification revision in the source */
    bool has_sibling;        /* the source has a key that is to the prefix as /apple is to /app */
    bool spares_all;         /* a value may exist only under a key that would be deleted */
    struct map_u64 spared; /* the revisions of renamed lines; keys that have one are not written */
    bool has_grants;
    const struct plan_grant *grants;
    size_t grant_count;
    struct buf weighed; /* the last operation that plan_weigh() has encoded */
};

/* Borrows what `rules` points to, and `alloc`, until plan_deinit(). Allocates nothing.
 * plan_check_prefix() must have accepted the rules. */
void plan_init(struct plan *p, const struct plan_rules *rules, const struct alloc *alloc,
               uint64_t seed);
void plan_deinit(struct plan *p);

/* --- an unsorted source ----------------------------------------------------------------------- */

enum plan_admission {
    PLAN_ADMITTED,
    PLAN_LEFT_OUT,
    PLAN_NOT_ADMITTED, /* for the reason in `*refusal` */
    PLAN_ASK_GRANTS    /* call plan_set_grants(), and then try again */
};

/* Decides whether `kv` counts as a key of the source. `old_key` is its name before a rename, or
 * empty. */
enum plan_admission plan_admit(struct plan *p, const struct pb_kv *kv, struct bytes old_key,
                               enum plan_refusal *refusal);

/* Borrows the roles of all users until plan_deinit(). Those of one user are adjacent, and share the
 * pointer to the name. Without authentication there are none. */
void plan_set_grants(struct plan *p, const struct plan_grant *grants, size_t count);

/* --- one key ---------------------------------------------------------------------------------- */

enum plan_action {
    PLAN_DO_NOTHING,
    PLAN_DO_PUT,      /* `kv` */
    PLAN_DO_DELETE,   /* `kv` */
    PLAN_DO_KEEP,     /* an atomic plan should require `kv` to be still at its revision */
    PLAN_DO_CONFLICT, /* `kv` is left as it is, and reported */
    /* The queries. Call plan_answer(), and then plan_decide() again. */
    PLAN_ASK_LEASE,  /* does the lease of `kv` still exist? */
    PLAN_ASK_HISTORY /* had `kv.key` the modification revision of `kv` at `revision`? */
};

enum plan_answer { PLAN_NO, PLAN_YES, PLAN_UNKNOWN /* that revision cannot be read */ };

enum { PLAN_QUERIES_MAX = 2 /* for one key */ };

struct plan_step {
    /* Set by the caller, who zeroes the rest. NULL: that side lacks the key, or was not read. A
     * source that names deletions gives its keys as `wanted`. */
    const struct pb_kv *stored, *wanted;
    /* Results: */
    enum plan_action action;
    struct pb_kv kv;     /* of a change, `mod_revision` is the one that its condition needs */
    int64_t revision;    /* of PLAN_ASK_HISTORY */
    bool is_first_spare; /* this conflict is the first to prove a rename, and to spare other keys */
    /* private */
    enum plan_answer answers[PLAN_QUERIES_MAX];
    size_t answer_count;
};

/* Decides about one key. A query changes nothing in `p`.
 * Errors: E_NOMEM; E_TOOBIG there are too many renamed lines. */
int plan_decide(struct plan *p, struct plan_step *s);
void plan_answer(struct plan_step *s, enum plan_answer answer);

static inline bool plan_asks(const struct plan_step *s)
{
    return s->action == PLAN_ASK_LEASE || s->action == PLAN_ASK_HISTORY;
}

/* Counts `key` in a note. */
void plan_note(struct plan *p, enum plan_note_kind kind, struct bytes key);

static inline struct bytes plan_note_key(const struct plan_note *n)
{
    return bytes_of(n->key, n->key_len);
}

/* --- the whole plan --------------------------------------------------------------------------- */

/* Returns whether the deletions so far may be made. A held source is refused for being empty even
 * if there are none, so this may also be called before the comparison. */
enum plan_refusal plan_check(const struct plan *p);

/* Returns whether the plan may continue although `count` keys have a conflict. */
enum plan_refusal plan_check_conflicts(const struct plan *p, uint64_t count);

/* Returns whether the conflicts of the puts forbid the held deletions. `name_was_taken`: a put has
 * found a key that had to be absent. */
bool plan_spares_deletions(const struct plan *p, bool name_was_taken);

/* Returns whether a note deserves a warning, given the other results. */
bool plan_warns_of(const struct plan *p, enum plan_note_kind kind);

/* --- operations ------------------------------------------------------------------------------- */

/* Gives the operation for the `kv` of a change. Returns false if the key must be a conflict
 * instead, since it may be the old name of a renamed line. */
bool plan_make_op(const struct plan *p, const struct pb_kv *kv, bool deletes, struct plan_op *out);

/* Returns the guard for the `kv` of PLAN_DO_KEEP. */
struct plan_op plan_key_guard(const struct pb_kv *kv);

/* Returns the guard of an atomic plan that compares: no key from the prefix up to `end` is newer
 * than the start. */
struct plan_op plan_prefix_guard(const struct plan *p, struct bytes end);

/* --- the limits of a server ------------------------------------------------------------------- */

/* Checks an operation of a dry run against a server's default limits. One that is too large by
 * itself gets PLAN_NOTE_TOO_LARGE; those of an atomic plan are added up instead.
 * Errors: E_NOMEM. */
int plan_weigh(struct plan *p, const struct plan_op *op);

/* These return whether the transaction of an atomic plan exceeds the default of --max-txn-ops, or
 * that of --max-request-bytes. */
bool plan_has_too_many_ops(const struct plan *p);
bool plan_has_too_many_bytes(const struct plan *p);

#endif
