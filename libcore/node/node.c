/* What both halves need: request ids, chains of waiters, notes. */
#include "node/node.h"

#include "node/node_int.h"

/* --- request ids --------------------------------------------------------------------------------- */

#define LOW_BITS IDS_LOW_BITS

void node_ids_init(struct node_ids *ids, uint64_t member_id, uint64_t start_ms)
{
    ASSERT(ids != NULL);
    atomic_init(&ids->counter.high, member_id << LOW_BITS);
    /* 40 bits of milliseconds above 8 bits of counter: a restart within a millisecond is needed for a clash. */
    ids->first_low = (start_ms & ((UINT64_C(1) << 40) - 1)) << 8;
    atomic_init(&ids->counter.low, ids->first_low);
}

enum { PREFIX_BITS = 15, PREFIX_MASK = (1 << PREFIX_BITS) - 1 };

/* Returns how many members use `prefix` if they run upstream's server. */
static size_t users_of(const struct membership *members, uint64_t prefix)
{
    size_t count = 0;
    for (size_t i = 0; i < membership_count(members); i++)
        count += (membership_at(members, i)->id & PREFIX_MASK) == prefix;
    return count;
}

/* Upstream never gives way, so each of ours that shares a prefix does. All of them compute the same
 * assignment, in the order of their IDs. The search begins at the next bits of the ID, so that the
 * result hardly ever changes when a third member comes or goes. */
void node_ids_avoid(struct node_ids *ids, uint64_t self, const struct membership *members)
{
    uint8_t assigned[(PREFIX_MASK + 1) / 8] = {0};
    uint64_t own = self;
    ASSERT(membership_count(members) < PREFIX_MASK / 2);
    for (size_t i = 0; i < membership_count(members); i++) {
        const uint64_t id = membership_at(members, i)->id;
        if (users_of(members, id & PREFIX_MASK) == 1) continue;
        uint64_t prefix = id >> (PREFIX_BITS + 1) & PREFIX_MASK;
        while (users_of(members, prefix) > 0 || (assigned[prefix / 8] >> prefix % 8 & 1) != 0)
            prefix = (prefix + 1) & PREFIX_MASK;
        assigned[prefix / 8] |= (uint8_t)(1U << prefix % 8);
        if (id == self) own = prefix;
    }
    atomic_store(&ids->counter.high, own << LOW_BITS);
}

uint64_t node_ids_next(struct node_ids *ids)
{
    return ids_next(&ids->counter);
}

static bool was_counted(const struct node_ids *ids, uint64_t id)
{
    const uint64_t mask = (UINT64_C(1) << LOW_BITS) - 1;
    const uint64_t high = atomic_load_explicit(&ids->counter.high, memory_order_relaxed);
    ASSERT((high & mask) == 0);
    uint64_t count = atomic_load_explicit(&ids->counter.low, memory_order_relaxed) - ids->first_low;
    return (id & ~mask) == high && ((id - ids->first_low - 1) & mask) < count;
}

/* The counter would take 17 years to get there. */
uint64_t node_ids_for_disk(uint64_t id)
{
    return id ^ UINT64_C(1) << (LOW_BITS - 1);
}

/* The ID comes from a run that began up to four years before or after this one. A wider window
 * would take in the ordinary IDs of a member whose clock began at 1970. */
bool node_ids_is_for_disk(const struct node_ids *ids, uint64_t id)
{
    const uint64_t mask = (UINT64_C(1) << LOW_BITS) - 1;
    const uint64_t window = UINT64_C(1) << 45;
    const uint64_t low = atomic_load_explicit(&ids->counter.low, memory_order_relaxed);
    return ((node_ids_for_disk(id) - low + window) & mask) < 2 * window;
}

bool node_ids_gave(const struct node_ids *ids, uint64_t id)
{
    return was_counted(ids, id) || was_counted(ids, node_ids_for_disk(id));
}

/* --- waiters ------------------------------------------------------------------------------------- */

struct node_waiter *node__waiter_of(struct list *link)
{
    ASSERT(link != NULL);
    return LIST_OBJECT(link, struct node_waiter, link);
}

void node__take_moving(struct list *from, struct list *to)
{
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(from, at, spare)
    {
        if (!node__waiter_of(at)->moves) continue;
        list_remove(at);
        list_push_back(to, at);
    }
}

bool node__is_unwanted(const struct node_waiter *w)
{
    return w->unwanted != NULL && atomic_load(w->unwanted);
}

struct node_waiter *node__chain_from_list(struct list *head)
{
    ASSERT(head != NULL);
    if (list_empty(head)) return NULL;
    struct list *first = head->next;
    head->prev->next = NULL;
    list_init(head);
    return node__waiter_of(first);
}

struct node_waiter *node__chain_next(const struct node_waiter *w)
{
    ASSERT(w != NULL);
    return w->link.next == NULL ? NULL : node__waiter_of(w->link.next);
}

/* --- small things -------------------------------------------------------------------------------- */

int64_t node__timeout_ns(int64_t option_ns, uint32_t election_ticks, int64_t tick_ns)
{
    ASSERT(tick_ns > 0);
    if (option_ns > 0) return option_ns;
    return INT64_C(5000000000) + 2 * (int64_t)election_ticks * tick_ns;
}

int node__make_room(const struct alloc *alloc, void **v, struct node__window *w, size_t more,
                    size_t item_bytes)
{
    ASSERT(w->head <= w->end && w->end <= w->cap);
    if (w->head > 0) {
        w->end -= w->head;
        memmove(*v, (char *)*v + w->head * item_bytes, w->end * item_bytes);
        w->head = 0;
    }
    size_t cap = w->cap == 0 ? 16 : w->cap;
    while (cap < w->end + more)
        cap *= 2;
    if (cap == w->cap) return 0;
    void *bigger = alloc->resize(alloc->arg, *v, w->cap * item_bytes, cap * item_bytes);
    if (bigger == NULL) return E_NOMEM;
    *v = bigger;
    w->cap = cap;
    return 0;
}

void node__drop_first(struct node__window *w)
{
    ASSERT(w->head < w->end);
    if (++w->head == w->end) w->head = w->end = 0;
}

void node_to_apply_deinit(struct node_to_apply *n, const struct alloc *alloc)
{
    ASSERT(n != NULL);
    raft_entries_free(alloc, n->entries, n->entry_count);
    alloc_free(alloc, n->conf, sizeof *n->conf);
    rcbuf_unref(n->data);
    *n = (struct node_to_apply){.kind = n->kind};
}

void node_to_raft_deinit(struct node_to_raft *n)
{
    ASSERT(n != NULL);
    rcbuf_unref(n->data);
    n->data = NULL;
}
