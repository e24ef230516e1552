/* The reference model: what etcd's API promises, written without any of apply, mvcc, lease or auth.
 *
 * It executes each entry when the first member learns that it is committed, and keeps every past
 * state. A response is correct if it equals the model's at some index, and the history is
 * linearizable if those indexes agree with real time (check_write(), check_read()). Responses are
 * compared as digests. Of users and roles, the model knows only those that the clients name. */
#ifndef TEST_SIM_REF_H
#define TEST_SIM_REF_H

#include "apply/result.h"
#include "auth/auth.h"
#include "base/arena.h"
#include "base/map.h"
#include "etcdserverpb.pb-c.h"
#include "model.h"
#include "world.h"

enum {
    REF_KEYS_MAX = 512,
    REF_KEY_BYTES_MAX = 8,
    REF_LEASES_MAX = 200, /* IDs are below this */
    REF_AREAS = 3,        /* keys begin with a, b or c; permissions cover whole areas */
    REF_LEARNERS_MAX = 2  /* of the entries that name no limit */
};

/* The user without the role root, and that user's role. */
#define REF_USER "alice"
#define REF_ROLE "staff"
/* A user and a role that no client uses, so that any request may name them. */
#define REF_GUEST "guest"
/* The target of every downgrade. */
#define REF_DOWNGRADE "3.6.0"

struct ref_key {
    uint8_t name[REF_KEY_BYTES_MAX];
    size_t len;
    size_t newest; /* of its changes; 0: none */
};

/* One put or deletion of a key. */
struct ref_change {
    const struct ref_key *key;
    size_t previous; /* of the same key; 0: none */
    raft_index index;
    int64_t revision;
    int64_t create;
    int64_t version; /* 0: a deletion */
    int64_t lease;
    struct bytes value;
    uint64_t digest; /* of the key and of the fields above */
};

struct ref_auth {
    uint64_t revision;
    bool enabled;
    bool has_root, root_has_role, has_user, has_role, user_has_role;
    uint8_t rights[REF_AREAS]; /* of the role: bits 1 << AUTH_READ and 1 << AUTH_WRITE */
    struct ref_guest {
        bool has_user, no_password, has_role, user_has_role, role_has_right;
    } guest;
};

/* All but keys and leases, after one entry. */
struct ref_state {
    int64_t revision;
    int64_t compacted;
    struct ref_auth auth;
    struct model_conf conf;
    uint32_t nospace; /* the members that have raised the alarm */
    int64_t at_us;    /* when the entry was first known to be committed */
};

struct ref_lease {
    raft_index granted;
    raft_index revoked;
    int64_t revoked_us;
    int64_t promised_us; /* a client may rely on the lease until then */
    bool given_up;       /* its client has asked to revoke it */
};

struct ref_answer {
    raft_index index;
    int error;       /* E_INVAL stands for any refusal of a change of auth or members */
    uint64_t digest; /* without an error: as ref_digest() */
};

struct ref {
    struct world *w;
    const struct alloc *alloc;
    uint64_t *counts;
    struct arena scratch;
    raft_index index;
    struct ref_state now;
    struct ref_state *states; /* by index */
    size_t state_cap;
    struct ref_key keys[REF_KEYS_MAX];
    struct ref_key *sorted[REF_KEYS_MAX];
    size_t key_count;
    struct ref_change *changes; /* in order, from 1 */
    size_t change_count;
    size_t change_cap;
    struct ref_lease leases[REF_LEASES_MAX];
    size_t lease_count;              /* that exist */
    struct map_u64 refused;          /* the IDs of requests that their clients may repeat */
    struct map_u64 answers;          /* by request ID */
    bool nospace_raised;             /* ever */
    raft_index lowered_at;           /* the last entry that sets an older cluster version */
    raft_index removed_at[32];       /* by member ID */
    struct model_conf previous_conf; /* before the last change */
};

/* Nothing is freed: `alloc` is that of a region. */
void ref_init(struct ref *r, struct world *w, const struct alloc *alloc, uint64_t *counts);

/* Executes the entry at index `r->index + 1`. */
void ref_apply(struct ref *r, const struct raft_entry *e);

/* Returns the answer to a read-only transaction in the state at `index`, ignoring permissions. */
struct ref_answer ref_read(struct ref *r, raft_index index, const Etcdserverpb__TxnRequest *txn);

/* Returns true if `list`, as node_lease_question has it, holds the keys of the lease at `index`, or
 * with a `lease` of 0 all leases. */
bool ref_list_is(const struct ref *r, raft_index index, int64_t lease, struct bytes list);

/* Records that a client was told that the lease lives until `until_us`. */
void ref_promise(struct ref *r, int64_t lease, int64_t until_us);

/* --- keys (ref_kv.c) --- */

bool ref_has_key(const struct ref *r, struct bytes key);
bool ref_key_in(const struct ref_key *k, struct bytes key, struct bytes end);
/* Returns the key's last put up to `revision`, or NULL if it does not exist then. */
const struct ref_change *ref_get(const struct ref *r, const struct ref_key *k, int64_t revision);
/* Returns the position of the first change at or after `revision`. */
size_t ref_changes_from(const struct ref *r, int64_t revision);
/* Returns true if the encoded KeyValue is that of the change. */
bool ref_change_is(const struct ref_change *c, struct bytes kv);
/* Returns the digest of a member's result. */
uint64_t ref_digest(const struct apply_result *result);

/* Executes `txn` on `state`; `bare` leaves the transaction itself out of the digest. */
struct ref_answer ref__txn(struct ref *r, struct ref_state *state,
                           const Etcdserverpb__TxnRequest *txn, bool bare);
void ref__delete_leased(struct ref *r, int64_t lease);

static inline bool ref_lease_exists(const struct ref *r, int64_t id, raft_index index)
{
    const struct ref_lease *l = &r->leases[id];
    return l->granted != 0 && l->granted <= index && (l->revoked == 0 || l->revoked > index);
}

static inline struct bytes ref_bytes(ProtobufCBinaryData d)
{
    return bytes_of(d.data, d.len);
}

/* Returns true if `test` holds for each compare and each operation of both branches, at any depth;
 * it gets one of the two, and NULL for the other. */
typedef bool (*ref_part_fn)(const void *arg, const Etcdserverpb__Compare *c,
                            const Etcdserverpb__RequestOp *op);
bool ref__every_part(const Etcdserverpb__TxnRequest *txn, ref_part_fn test, const void *arg);

/* --- permissions (ref_auth.c) --- */

bool ref_may(const struct ref_auth *a, const struct auth_caller *who, enum auth_right right,
             struct bytes key, struct bytes end);
bool ref_may_txn(const struct ref *r, const struct ref_auth *a, const struct auth_caller *who,
                 const Etcdserverpb__TxnRequest *txn);
bool ref__may_lease(const struct ref *r, const struct auth_caller *who, int64_t lease);
/* Executes a request of the Auth service. Returns 0 or E_INVAL; 0 for other requests. */
int ref__change_auth(struct ref *r, const struct auth_caller *who,
                     const Etcdserverpb__InternalRaftRequest *req);

#endif
