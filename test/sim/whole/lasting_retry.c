/* Go's etcd client at the member behind a bad link: its tries, and the holds of their refusals.
 * This part of the rule `isolation` stands in for libcore/rpc/admit/failover.c. */
#include <inttypes.h>

#include "sim.h"

enum {
    TIMEOUT_US = 7 * WORLD_S, /* of a request, with the default timing */
    PAUSE_US = 25 * WORLD_MS,
    TRIES_MAX = 20,        /* of the client's 100, so that the others outlast an election */
    CHANCE_TRIES_MAX = 12, /* in a row at one member, for a client that has others */
    LOST_US_MAX = 400 * WORLD_MS
};

struct retrier {
    struct host *host;
    struct health_retries *retries;
    uint32_t endpoints;     /* also the hash of its connection */
    int64_t known_until_us; /* the member has seen that it has no choice */

    /* Of the present call. */
    uint64_t call;
    int64_t sent_us;
    uint32_t tries;
    bool led; /* the others had a leader at each try */
};

static void violate(const struct retrier *r, const char *what)
{
    world_fail(&r->host->sim->world, "isolation: member %" PRIu64 " %s", r->host->id, what);
}

static void check_try(const struct retrier *r, enum health_try fate)
{
    const struct sim *s = r->host->sim;
    const bool hears_leader = !s->net.cut[s->lasting.subject][r->host->id];
    if (fate == HEALTH_TRY_STAYS && r->endpoints > 1)
        violate(r, "keeps a client that has a choice");
    if (fate == HEALTH_TRY_STAYS || r->endpoints > 1) return;
    if (fate == HEALTH_TRY_REFUSED && !hears_leader) violate(r, "does not hold a refusal");
    if (r->tries >= TRIES_MAX) violate(r, "uses up the tries of a client with one endpoint");
    if (hears_leader && s->world.now_us - r->sent_us > LOST_US_MAX)
        violate(r, "is slow, and delays a client with one endpoint further");
    if (s->world.now_us < r->known_until_us) violate(r, "forgets that a client has one endpoint");
}

/* The client pauses after each majority of its endpoints. */
static int64_t next_try_us(const struct retrier *r, enum health_try fate)
{
    struct world *w = &r->host->sim->world;
    const int64_t hold_us = health_refusal_hold_ns(TIMEOUT_US * INT64_C(1000)) / 1000;
    int64_t us = world_between(w, 100, 5 * WORLD_MS);
    if (fate == HEALTH_TRY_HELD) us += world_between(w, hold_us, hold_us * 5 / 4);
    if (r->tries % (r->endpoints / 2 + 1) == 0)
        us += world_between(w, PAUSE_US * 9 / 10, PAUSE_US * 11 / 10);
    return us;
}

static void try_once(void *arg, uint64_t life, void *payload)
{
    struct retrier *r = arg;
    struct sim *s = r->host->sim;
    struct world *w = &s->world;
    if (s->healing || sim_leader(s) != &s->hosts[s->lasting.subject]) return;
    const struct health_isolation i = health_isolation(&r->host->p->status.health);
    if (!i.isolated) return;
    if (r->tries++ == 0) {
        r->call = prng_next(&w->prng);
        r->sent_us = w->now_us;
        r->led = true;
    }
    r->led &= i.others_led;
    const enum health_try fate = health_retry(r->retries, i, r->call, r->endpoints,
                                              host_now_ns(r->host), TIMEOUT_US * INT64_C(1000));
    check_try(r, fate);
    s->counts[COUNT_UNHELD_REFUSALS] += fate == HEALTH_TRY_REFUSED;
    s->counts[COUNT_STAYING_CALLS] += fate == HEALTH_TRY_STAYS;
    world_at(w, next_try_us(r, fate), (struct world_event){.fn = try_once, .arg = r});
    if (fate == HEALTH_TRY_STAYS && r->led && r->tries > 1)
        r->known_until_us = w->now_us + TIMEOUT_US;
    /* The round robin is at its worst: it also returns here after every hold. */
    const bool leaves = r->endpoints > 1 && r->tries >= CHANCE_TRIES_MAX && fate != HEALTH_TRY_HELD;
    if (fate == HEALTH_TRY_STAYS || leaves) r->tries = 0;
}

void isolation_begin_retries(struct host *h)
{
    const struct alloc *alloc = &h->sim->region.alloc;
    struct health_retries *retries = alloc_zero(alloc, sizeof *retries);
    for (uint32_t endpoints = 1; endpoints <= 3; endpoints += 2) {
        struct retrier *r = alloc_new(alloc, sizeof *r);
        *r = (struct retrier){.host = h, .retries = retries, .endpoints = endpoints};
        try_once(r, 0, NULL);
    }
}
