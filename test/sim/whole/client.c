/* What all clients share: their rhythm, their connection and their keys. */
#include "pb/pack.h"
#include "sim.h"

bool client_is_connected(const struct client *c)
{
    return c->host != NULL && c->host->p != NULL && c->host->life == c->life;
}

static bool serves(const struct host *h)
{
    if (h == NULL || h->p == NULL || health_is_closed(health_condition(&h->p->status.health)))
        return false;
    return h->p->ready && !atomic_load(&h->p->status.learner);
}

bool client_connect_to(struct client *c, struct host *h)
{
    c->host = serves(h) ? h : NULL;
    if (c->host != NULL) c->life = h->life;
    return c->host != NULL;
}

bool client_connect(struct client *c)
{
    struct host *h = sim_any_host(c->sim);
    return client_connect_to(c, world_chance(&c->sim->world, 25) ? sim_leader(c->sim) : h);
}

struct bytes client_key(struct sim *s, int area)
{
#define ROW(a, z) a "0" z a "1" z a "2" z a "3" z a "4" z a "5" z
#define AREA(a)                                                                                    \
    ROW(a, " ")                                                                                    \
    ROW(a, "a") ROW(a, "b") ROW(a, "c") ROW(a, "d") ROW(a, "e") ROW(a, "f") ROW(a, "g") ROW(a, "h")
    static const char names[2][3 * CLIENT_KEYS_MAX + 1] = {AREA("a"), AREA("b")};
    const uint64_t n = world_below(&s->world, s->plan.keys_per_area);
    return bytes_of(names[area] + 3 * n, n < CLIENT_KEYS_FEW ? 2 : 3);
}

void client_range(struct sim *s, struct bytes *key, struct bytes *end)
{
    static const char *const ranges[][2] = {
        {"a", "b"}, {"b", "c"}, {"a", "c"}, {"a2", "a5"}, {"a4", "b2"}};
    struct world *w = &s->world;
    size_t pick = world_below(w, 8);
    *key = pick < 5 ? bytes_str(ranges[pick][0]) : client_key(s, (int)world_below(w, 2));
    *end = pick < 5 ? bytes_str(ranges[pick][1]) : BYTES_EMPTY;
}

int64_t client_revision(struct sim *s)
{
    struct world *w = &s->world;
    int64_t revision = world_chance(w, 30) ? s->ref.now.compacted + world_between(w, -1, 1)
                                           : s->ref.now.revision + 2 - world_scale(w, 1, 32);
    return revision < 1 ? 1 : revision;
}

ProtobufCBinaryData client_binary(struct bytes s)
{
    return (ProtobufCBinaryData){s.len, (uint8_t *)(uintptr_t)s.data};
}

struct bytes client_encode(struct client *c, const ProtobufCMessage *message)
{
    buf_reset(&c->sim->scratch);
    (void)pb_pack(message, &c->sim->scratch);
    return buf_bytes(&c->sim->scratch);
}

static void wake(void *arg, uint64_t life, void *payload)
{
    struct client *c = arg;
    struct world *w = &c->sim->world;
    bool impatient = w->now_us - c->sent_us > c->sim->plan.patience_us && world_chance(w, 20);
    if (c->sim->lasting.bad_link_to != 0 && c->moves && c->reads) impatient = false;
    if (c->request_id != 0 && (impatient || !client_is_connected(c))) {
        call_cancel(c);
        c->host = NULL;
    }
    if (c->request_id == 0) c->step(c);
    int64_t think_us = c->request_id != 0 && w->now_us - c->sent_us > 100 * WORLD_MS
                           ? 200 * WORLD_MS
                           : c->think_us;
    world_at(w, world_between(w, 1, think_us), (struct world_event){.fn = wake, .arg = c});
}

/* The probe also steps while it waits for a response, to check how long that takes. */
static void wake_probe(void *arg, uint64_t life, void *payload)
{
    struct client *c = arg;
    struct world *w = &c->sim->world;
    if (c->sim->healing) {
        if (c->request_id != 0) call_cancel(c);
        return;
    }
    lasting_probe_step(c);
    world_at(w, world_between(w, 1, 300 * WORLD_MS),
             (struct world_event){.fn = wake_probe, .arg = c});
}

static void add(struct sim *s, uint32_t count, void (*step)(struct client *c), int64_t think_us)
{
    for (; count > 0; count--) {
        struct client *c = &s->clients[s->client_count++];
        bool root = step == operator_step || world_chance(&s->world, 40);
        *c = (struct client){.sim = s,
                             .step = step,
                             .think_us = think_us,
                             .user = root ? AUTH_ROOT : bytes_str(REF_USER)};
        world_at(&s->world, think_us, (struct world_event){.fn = wake, .arg = c});
    }
}

void clients_begin(struct sim *s)
{
    const struct plan *plan = &s->plan;
    add(s, plan->writers, writer_step, plan->think_us);
    add(s, plan->watchers, watcher_step, 300 * WORLD_MS);
    add(s, plan->lessees, lessee_step, 400 * WORLD_MS);
    add(s, 1, operator_step, 400 * WORLD_MS);
    if (plan->lasting == NULL) return;
    struct client *probe = &s->clients[s->client_count++];
    *probe = (struct client){.sim = s, .user = AUTH_ROOT};
    wake_probe(probe, 0, NULL);
}
