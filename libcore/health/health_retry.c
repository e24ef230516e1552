/* Recognizes the retries of a client that has no other member than an isolated one
 * (health/isolation.h). */
#include "health/isolation.h"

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

static struct health_retry *slot_of(struct health_retries *r, uint64_t call, int64_t now_ns)
{
    struct health_retry *vacant = NULL;
    for (uint64_t i = 0; i < SLOTS_PER_CALL; i++) {
        struct health_retry *slot = &r->slots[(call + i) % HEALTH_RETRIES_MAX];
        if (slot->until_ns > now_ns && slot->call == call) return slot;
        if (slot->until_ns <= now_ns) vacant = slot;
    }
    if (vacant != NULL) *vacant = (struct health_retry){.call = call, .first_ns = now_ns};
    return vacant;
}

/* A client's other calls can be so timed that its round robin brings this call back after each
 * hold. A refusal without a hold shifts the round robin to another endpoint. */
static bool nudge(struct health_retry *slot, int64_t now_ns, int64_t hold_ns)
{
    enum { NUDGES_MAX = 4 };
    if (!slot->hasty || slot->nudges == NUDGES_MAX) return false;
    if (now_ns - slot->first_ns < STAYS_AFTER * hold_ns / 2) return false;
    slot->nudges++;
    return true;
}

/* A client with one endpoint has to be served by the slow member in the end, so each hold only
 * delays it. Tries that come at the pace of such a client are therefore refused at once. */
static enum health_try judge_try(struct health_retry *slot, bool slow, int64_t now_ns,
                                 int64_t hold_ns)
{
    slot->hasty |= now_ns < slot->back_from_ns;
    const bool paced = slow && !slot->hasty && now_ns < slot->back_until_ns;
    if (paced && slot->returns < RETURNS_MAX) slot->returns++;
    if (slot->returns == RETURNS_MAX) return HEALTH_TRY_STAYS;
    if (now_ns - slot->first_ns >= STAYS_AFTER * hold_ns) return HEALTH_TRY_STAYS;
    if (nudge(slot, now_ns, hold_ns)) return HEALTH_TRY_REFUSED;
    const int64_t held_ns = paced ? 0 : hold_ns;
    slot->back_from_ns = now_ns + held_ns + PAUSE_NS_MIN;
    slot->back_until_ns = now_ns + held_ns + held_ns / 4 + PAUSE_NS_MAX;
    return paced ? HEALTH_TRY_REFUSED : HEALTH_TRY_HELD;
}

enum health_try health_retry(struct health_retries *r, struct health_isolation i, uint64_t call,
                             uint64_t client, int64_t now_ns, int64_t timeout_ns)
{
    const int64_t hold_ns = health_refusal_hold_ns(timeout_ns);
    struct health_retry *slot = client != 0 ? slot_of(r, client, now_ns) : NULL;
    if (slot != NULL && slot->until_ns > now_ns) return HEALTH_TRY_STAYS;
    slot = slot_of(r, call, now_ns);
    if (slot == NULL) return i.others_led ? HEALTH_TRY_HELD : HEALTH_TRY_STAYS;
    const enum health_try verdict = judge_try(slot, i.slow, now_ns, hold_ns);
    const bool stays = verdict == HEALTH_TRY_STAYS;
    const int64_t gap_ns = (i.others_led ? RETURNS_WITHIN : CIRCLES_WITHIN) * hold_ns;
    /* A read that stays may wait for two rounds before the next try. */
    slot->until_ns = now_ns + gap_ns + (stays ? 2 * timeout_ns : 0);
    const bool has_no_choice = stays && i.others_led && !slot->inconclusive && !slot->hasty;
    slot->inconclusive |= stays || !i.others_led;
    slot = has_no_choice && client != 0 ? slot_of(r, client, now_ns) : NULL;
    if (slot != NULL) slot->until_ns = now_ns + 2 * timeout_ns;
    return verdict;
}
