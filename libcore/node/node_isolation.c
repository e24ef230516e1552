/* The decisions of an isolated member that the clients' threads ask for. */
#include "node/node_isolation_int.h"

#include "base/assert.h"

enum { ISOLATED = 1, OTHERS_LED = 2, STARVED = 4, SLOW = 8, LED_ELSEWHERE = 16 };

void node__isolation_publish(struct node_status *status, struct node_isolation i)
{
    ASSERT(i.isolated || (!i.others_led && !i.starved && !i.slow));
    atomic_store(&status->isolation, (i.isolated ? ISOLATED : 0U) |
                                         (i.others_led ? OTHERS_LED : 0U) |
                                         (i.starved ? STARVED : 0U) | (i.slow ? SLOW : 0U) |
                                         (i.led_elsewhere ? LED_ELSEWHERE : 0U));
}

struct node_isolation node_isolation(const struct node_status *status)
{
    const uint32_t word = atomic_load(&status->isolation);
    return (struct node_isolation){.isolated = (word & ISOLATED) != 0,
                                   .others_led = (word & OTHERS_LED) != 0,
                                   .starved = (word & STARVED) != 0,
                                   .slow = (word & SLOW) != 0,
                                   .led_elsewhere = (word & LED_ELSEWHERE) != 0};
}

bool node_watcher_may_move(const struct node_status *status, int64_t revision)
{
    return node_isolation(status).others_led && revision > atomic_load(&status->others_compacted);
}

void node__take_moving(struct list *from, struct list *to)
{
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(from, at, spare)
    {
        if (!LIST_OBJECT(at, struct node_waiter, link)->moves) continue;
        list_remove(at);
        list_push_back(to, at);
    }
}

/* --- retries ---------------------------------------------------------------------------------- */

enum {
    SLOTS_PER_CALL = 8,
    /* In holds. */
    RETURNS_WITHIN = 4,
    CIRCLES_WITHIN = 12, /* without a leader anywhere, each endpoint holds the call in turn */
    STAYS_AFTER = 25     /* some 15 tries in a row, which a client with a choice does not make */
};

/* With one endpoint, Go's client pauses for 25 ms, give or take a tenth, before every try. With
 * more, it skips at least every other pause (roundRobinQuorumBackoff). */
enum { PAUSE_NS_MIN = 20 * 1000 * 1000, PAUSE_NS_MAX = 42 * 1000 * 1000, RETURNS_MAX = 8 };

static struct node_retry *slot_of(struct node_retries *r, uint64_t call, int64_t now_ns)
{
    struct node_retry *vacant = NULL;
    for (uint64_t i = 0; i < SLOTS_PER_CALL; i++) {
        struct node_retry *slot = &r->slots[(call + i) % NODE_RETRIES_MAX];
        if (slot->until_ns > now_ns && slot->call == call) return slot;
        if (slot->until_ns <= now_ns) vacant = slot;
    }
    if (vacant != NULL) *vacant = (struct node_retry){.call = call, .first_ns = now_ns};
    return vacant;
}

/* A client's other calls can be so timed that its round robin brings this one back after each hold.
 * Without the hold, its next endpoint is another one. */
static bool nudge(struct node_retry *slot, int64_t now_ns, int64_t hold_ns)
{
    enum { NUDGES_MAX = 4 };
    if (!slot->hasty || slot->nudges == NUDGES_MAX) return false;
    if (now_ns - slot->first_ns < STAYS_AFTER * hold_ns / 2) return false;
    slot->nudges++;
    return true;
}

/* Each hold at a slow member is lost to a client that has to be served there in the end. */
static enum node_try judge_try(struct node_retry *slot, bool slow, int64_t now_ns, int64_t hold_ns)
{
    slot->hasty |= now_ns < slot->back_from_ns;
    const bool paced = slow && !slot->hasty && now_ns < slot->back_until_ns;
    if (paced && slot->returns < RETURNS_MAX) slot->returns++;
    if (slot->returns == RETURNS_MAX) return NODE_TRY_STAYS;
    if (now_ns - slot->first_ns >= STAYS_AFTER * hold_ns) return NODE_TRY_STAYS;
    if (nudge(slot, now_ns, hold_ns)) return NODE_TRY_REFUSED;
    const int64_t held_ns = paced ? 0 : hold_ns;
    slot->back_from_ns = now_ns + held_ns + PAUSE_NS_MIN;
    slot->back_until_ns = now_ns + held_ns + held_ns / 4 + PAUSE_NS_MAX;
    return paced ? NODE_TRY_REFUSED : NODE_TRY_HELD;
}

enum node_try node_retry(struct node_retries *r, struct node_isolation i, uint64_t call,
                         uint64_t client, int64_t now_ns, int64_t timeout_ns)
{
    const int64_t hold_ns = node_refusal_hold_ns(timeout_ns);
    struct node_retry *slot = client != 0 ? slot_of(r, client, now_ns) : NULL;
    if (slot != NULL && slot->until_ns > now_ns) return NODE_TRY_STAYS;
    slot = slot_of(r, call, now_ns);
    if (slot == NULL) return i.others_led ? NODE_TRY_HELD : NODE_TRY_STAYS;
    const enum node_try verdict = judge_try(slot, i.slow, now_ns, hold_ns);
    const bool stays = verdict == NODE_TRY_STAYS;
    const int64_t gap_ns = (i.others_led ? RETURNS_WITHIN : CIRCLES_WITHIN) * hold_ns;
    /* A read that stays may wait for two rounds before the next try. */
    slot->until_ns = now_ns + gap_ns + (stays ? 2 * timeout_ns : 0);
    const bool has_no_choice = stays && i.others_led && !slot->inconclusive && !slot->hasty;
    slot->inconclusive |= stays || !i.others_led;
    slot = has_no_choice && client != 0 ? slot_of(r, client, now_ns) : NULL;
    if (slot != NULL) slot->until_ns = now_ns + 2 * timeout_ns;
    return verdict;
}
