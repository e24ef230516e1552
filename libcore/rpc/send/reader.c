/* The budgets of unread responses, and the reasons for ending a slow one; see reader.h. */
#include "rpc/send/reader.h"

#include "base/assert.h"
#include "base/limits.h"
#include "mvcc/replace.h"
#include "node/node.h"
#include "node/node_admit.h"
#include "node/node_space.h"
#include "rpc/rpc.h"

#define MEMORY_BYTES_MAX (1024 * NODE_MIB)
/* An ordinary volume takes READ_PIN_MAX_MS to write so much. */
#define FILES_BYTES_MAX (8192 * NODE_MIB)
/* With less room than this on the disk, the next few commits could use it up. */
#define LAST_DISK_BYTES (128 * NODE_MIB)

enum {
    MEMORY_SHARE = 4,  /* of the member's memory */
    SPARE_PERCENT = 85 /* of the memory limit; at 90 % the member refuses requests */
};

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* --- budgets --- */

void rpc_readers_set_budgets(struct rpc_readers *all, uint64_t memory_bytes)
{
    const int64_t share = memory_bytes == 0 ? INT64_MAX : (int64_t)(memory_bytes / MEMORY_SHARE);
    all->budgets[RPC_HOLDS_MEMORY].max = least(share, MEMORY_BYTES_MAX);
    all->budgets[RPC_HOLDS_FILE].max = FILES_BYTES_MAX;
    all->budgets[RPC_HOLDS_SNAPSHOT].max = SNAPSHOT_STREAMS_MAX;
}

static bool is_short_of_memory(const struct rpc_member *m)
{
    return m->shed != NULL && atomic_load(m->shed) != RPC_SHED_NOTHING;
}

static int64_t spare_memory_bytes(const struct node_admit *a)
{
    const int64_t limit = a == NULL ? 0 : (int64_t)a->opts.memory_bytes;
    return limit == 0 ? INT64_MAX : limit / 100 * SPARE_PERCENT - (int64_t)a->memory_used;
}

/* Returns the disk space that readers may take. A defragmentation needs space for its copy too. */
static int64_t spare_disk_bytes(const struct rpc_store_space *s)
{
    return s->disk_room_bytes - s->in_use_bytes - NODE_PLENTY_BYTES;
}

bool rpc__reader_take(struct rpc_reader *r, enum rpc_holding holding, int64_t amount, unsigned how)
{
    const struct rpc_member *m = r->member;
    ASSERT(r->amount == 0);
    ASSERT(amount > 0);
    if (m->readers == NULL) return holding == RPC_HOLDS_SNAPSHOT;
    if (holding == RPC_HOLDS_MEMORY && is_short_of_memory(m)) return false;
    if (holding == RPC_HOLDS_FILE && m->readers->dir == NULL) return false;
    struct rpc_budget *b = &m->readers->budgets[holding];
    const struct rpc_store_space space = m->readers->measure(m->arg);
    const int64_t freed = how & RPC_TAKE_FROM_SLOW ? atomic_load(&b->slow) : 0;
    int64_t max = how & RPC_TAKE_HALF ? least(b->max / 2, spare_memory_bytes(m->admit)) : b->max;
    if (holding == RPC_HOLDS_FILE) max = least(max, spare_disk_bytes(&space) + freed);
    int64_t used = atomic_load(&b->used);
    do {
        if (used - freed + amount > max) return false;
    } while (!atomic_compare_exchange_weak(&b->used, &used, used + amount));
    *r = (struct rpc_reader){.member = m,
                             .holding = holding,
                             .amount = amount,
                             .space = space,
                             .identity = mvcc_identity(m->mvcc),
                             .defragmentations = atomic_load(&m->readers->defragmentations)};
    return true;
}

static struct rpc_budget *budget_of(const struct rpc_reader *r)
{
    return &r->member->readers->budgets[r->holding];
}

static void set_slow(struct rpc_reader *r, bool slow)
{
    if (r->amount == 0 || slow == r->slow) return;
    atomic_fetch_add(&budget_of(r)->slow, slow ? r->amount : -r->amount);
    r->slow = slow;
}

void rpc__reader_release(struct rpc_reader *r)
{
    if (r->amount == 0) return;
    set_slow(r, false);
    atomic_fetch_sub(&budget_of(r)->used, r->amount);
    r->amount = 0;
}

/* Releases the reader if its budget is overdrawn. That is one atomic step, since otherwise each
 * thread might end a reader for the same excess. */
static bool release_if_overdrawn(struct rpc_reader *r)
{
    struct rpc_budget *b = budget_of(r);
    int64_t used = atomic_load(&b->used);
    do {
        if (used <= b->max) return false;
    } while (!atomic_compare_exchange_weak(&b->used, &used, used - r->amount));
    set_slow(r, false);
    r->amount = 0;
    return true;
}

/* --- reasons for ending a slow reader; each function returns NULL if there is none --- */

#define GROWS "its snapshot makes the store grow"

/* No page is reused while a snapshot is open, so the file grows. It may grow until it is halfway
 * between its data and a full disk. A share of the room at the reader's start would not do: each of
 * a series of stalled readers would take that share again. */
static bool growth_is_spent(const struct rpc_store_space *then, const struct rpc_store_space *now)
{
    const bool has_grown = now->file_bytes > then->file_bytes;
    if (now->disk_room_bytes < LAST_DISK_BYTES)
        return has_grown || now->in_use_bytes != then->in_use_bytes;
    return has_grown && now->file_bytes - now->in_use_bytes > now->disk_room_bytes;
}

static bool is_defragmented(const struct rpc_reader *r)
{
    return r->defragmentations != atomic_load(&r->member->readers->defragmentations);
}

static bool is_replaced(const struct rpc_reader *r)
{
    return is_defragmented(r) || r->identity != mvcc_identity(r->member->mvcc);
}

static const char *reason_of_snapshot(const struct rpc_reader *r, const struct rpc_store_space *now)
{
    const struct rpc_readers *all = r->member->readers;
    if (atomic_load(&all->map_blocked)) return "its snapshot keeps the store's map from growing";
    if (is_defragmented(r) && atomic_load(&all->defragmentation_blocked))
        return "its snapshot blocks a defragmentation";
    if (is_replaced(r) && spare_disk_bytes(now) < 0) return "disk space is short";
    return growth_is_spent(&r->space, now) ? GROWS : NULL;
}

/* The quota does not count free pages, but the disk and the map were sized by it. A file that has
 * taken the space for its copy could never shrink again. */
bool rpc_store_is_overgrown(const struct rpc_store_space *then, const struct rpc_store_space *now)
{
    const int64_t excess = now->file_bytes - now->quota_bytes;
    if (now->file_bytes <= then->file_bytes || excess <= 0 || now->in_use_bytes >= now->quota_bytes)
        return false;
    /* The first comes before the end of the map (backend_map_bytes()), unless that is limited. */
    return excess - LAST_DISK_BYTES > now->quota_bytes || now->stalled ||
           now->disk_room_bytes - now->copy_bytes < LAST_DISK_BYTES;
}

static bool overgrows(const struct rpc_reader *r)
{
    if (r->amount == 0 || r->holding != RPC_HOLDS_SNAPSHOT) return false;
    const struct rpc_store_space now = r->member->readers->measure(r->member->arg);
    return rpc_store_is_overgrown(&r->space, &now) && !is_replaced(r);
}

static const char *reason_of(struct rpc_reader *r)
{
    const struct rpc_member *m = r->member;
    if (r->amount == 0) return "its response delays a compaction, and there is no space for a copy";
    if (release_if_overdrawn(r)) return "another client needs its place";
    const struct rpc_budget *b = budget_of(r);
    const struct rpc_store_space now = m->readers->measure(m->arg);
    const int64_t used = atomic_load(&b->used);
    if (r->holding == RPC_HOLDS_FILE) /* the files of the others may not be written yet */
        return spare_disk_bytes(&now) < used - atomic_load(&b->slow) ? "disk space is short" : NULL;
    if (is_short_of_memory(m)) return "memory is short";
    return r->holding == RPC_HOLDS_SNAPSHOT ? reason_of_snapshot(r, &now) : NULL;
}

bool rpc__reader_must_end(struct rpc_reader *r, bool slow)
{
    set_slow(r, slow);
    const char *reason = slow ? reason_of(r) : NULL;
    if (reason == NULL && overgrows(r)) reason = GROWS;
    if (reason == NULL) return false;
    LOG(r->member->log, LOG_WARN,
        "reset the response of a slow client; let the client write it to a file first",
        LOGF_STR("reason", reason));
    return true;
}
