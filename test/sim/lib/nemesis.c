/* Each kind of trouble is a function in a table: what it does at once, and what ends it later. */
#include "nemesis.h"

#include <stdlib.h>
#include <string.h>

#include "cluster.h"
#include "pb/wire.h"

typedef void (*trouble_fn)(struct nemesis *n, struct world *w);

static int64_t a_while(struct nemesis *n)
{
    return world_scale(&n->c->world, 50 * WORLD_MS, n->plan.while_us);
}

/* --- members ------------------------------------------------------------------------------------- */

static void try_restart(void *arg, uint64_t life, void *payload)
{
    struct nemesis *n = arg;
    (void)payload;
    nemesis_restart(n, life);
}

void nemesis_restart(struct nemesis *n, uint64_t id)
{
    struct member *m = &n->c->members[id];
    if (m->up || m->retired || !m->used) return;
    if (!member_start(m))
        world_at(&n->c->world, WORLD_S,
                 (struct world_event){.fn = try_restart, .arg = n, .life = id});
}

static void crash(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (world_chance(w, 40) && cluster_leader(n->c) != NULL) m = cluster_leader(n->c);
    if (m == NULL) return;
    member_crash(m);
    /* Now and then the power fails for all. */
    if (!world_chance(w, 10)) return;
    for (raft_id id = 1; id < NET_HOSTS; id++)
        member_crash(&n->c->members[id]);
}

static void boundary(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (world_chance(w, 40) && cluster_leader(n->c) != NULL) m = cluster_leader(n->c);
    if (m != NULL) m->boom = 1 + (unsigned)world_below(w, 40);
}

static void resume(void *arg, uint64_t life, void *payload)
{
    struct member *m = arg;
    (void)payload;
    if (m->life == life) member_pause(m, false);
}

static void pause_one(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    member_pause(m, true);
    world_at(w, a_while(n), (struct world_event){.fn = resume, .arg = m, .life = m->life});
}

static void skew(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    m->times.tick_us = n->c->plan.times.tick_us * world_between(w, 50, 200) / 100;
}

/* --- disks --------------------------------------------------------------------------------------- */

static void quick_disk(void *arg, uint64_t life, void *payload)
{
    struct member *m = arg;
    (void)life;
    (void)payload;
    m->times = m->c->plan.times;
}

static void slow_disk(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    m->times.sync_high_us = world_scale(w, 10 * WORLD_MS, 4 * WORLD_S);
    m->times.sync_low_us = world_chance(w, 50) ? m->times.sync_high_us / 2 : 0;
    world_at(w, a_while(n), (struct world_event){.fn = quick_disk, .arg = m});
}

static void good_disk(void *arg, uint64_t life, void *payload)
{
    struct member *m = arg;
    (void)life;
    (void)payload;
    m->disk_bad = false;
    if (m->disk != NULL) simdisk_set_fault(m->disk, (struct simdisk_fault){0});
}

static void bad_disk(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    bool full = world_chance(w, 50);
    struct simdisk_fault f = {.nth = 1 + world_below(w, 30),
                              .rc = full ? E_NOSPACE : E_IO,
                              .forever = full || world_chance(w, 50),
                              .half = world_chance(w, 50)};
    /* Disks tear at sectors, which crashes do; no write ends in the middle of one. */
    if (f.half) f.kinds = ~(1U << SIMDISK_WRITE);
    m->disk_bad = true;
    simdisk_set_fault(m->disk, f);
    world_at(w, a_while(n), (struct world_event){.fn = good_disk, .arg = m});
}

static void echo_no_more(void *arg, uint64_t life, void *payload)
{
    struct member *m = arg;
    (void)life;
    (void)payload;
    m->echoes = false;
}

static void echo(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    m->echoes = true;
    world_at(w, a_while(n), (struct world_event){.fn = echo_no_more, .arg = m});
}

/* --- the network --------------------------------------------------------------------------------- */

static void heal_net(void *arg, uint64_t life, void *payload)
{
    struct nemesis *n = arg;
    (void)life;
    (void)payload;
    net_heal(&n->c->net);
    n->c->net.weather = n->c->plan.weather;
}

static void heal_later(struct nemesis *n, struct world *w)
{
    world_at(w, a_while(n), (struct world_event){.fn = heal_net, .arg = n});
}

static void partition(struct nemesis *n, struct world *w)
{
    struct member *alone = cluster_any_up(n->c);
    uint32_t side = (uint32_t)world_below(w, 1U << NET_HOSTS);
    if (world_chance(w, 50) && cluster_leader(n->c) != NULL) alone = cluster_leader(n->c);
    if (alone != NULL && world_chance(w, 60)) side = model_bit(alone->id);
    /* With one other, the old leader is a minority that still has somebody to talk to. */
    struct member *other = cluster_any_up(n->c);
    if (other != NULL && world_chance(w, 40)) side |= model_bit(other->id);
    net_partition(&n->c->net, side);
    heal_later(n, w);
}

static void one_way(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    net_one_way(&n->c->net, m->id);
    heal_later(n, w);
}

static void weather(struct nemesis *n, struct world *w)
{
    net_draw_weather(&n->c->net);
    heal_later(n, w);
}

static void slow_link(struct nemesis *n, struct world *w)
{
    net_slow_link(&n->c->net, NET_HOSTS - 1);
    heal_later(n, w);
}

/* --- raft ---------------------------------------------------------------------------------------- */

/* A ConfChangeV2; no changes leave a joint configuration. */
static void propose_change(struct nemesis *n, struct member *at, const struct raft_conf_change *cc)
{
    uint8_t bytes[16 + RAFT_CONF_CHANGES_MAX * 8];
    uint8_t *end = bytes;
    *end++ = 1 << 3;
    end = pb_write_varint(end, (uint64_t)cc->transition);
    for (uint32_t i = 0; i < cc->change_count; i++) {
        *end++ = 2 << 3 | 2;
        *end++ = 4;
        *end++ = 1 << 3;
        *end++ = (uint8_t)cc->changes[i].type;
        *end++ = 2 << 3;
        *end++ = (uint8_t)cc->changes[i].node_id;
    }
    struct bytes data = bytes_of(bytes, cc->change_count == 0 ? 0 : (size_t)(end - bytes));
    struct raft_entry e = {.type = RAFT_ENTRY_CONF_CHANGE_V2};
    if (data.len > 0) e.data = rcbuf_copy(&n->c->world.alloc, data);
    (void)member_propose(at, &e);
    rcbuf_unref(e.data);
}

static raft_id pick(struct world *w, uint32_t set)
{
    raft_id ids[32];
    uint32_t n = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++)
        if ((set & model_bit(id)) != 0) ids[n++] = id;
    return n == 0 ? 0 : ids[world_below(w, n)];
}

static uint32_t bits(uint32_t set)
{
    uint32_t n = 0;
    for (; set != 0; set &= set - 1)
        n++;
    return n;
}

static void start_new(void *arg, uint64_t life, void *payload)
{
    nemesis_restart(arg, life);
    (void)payload;
}

/* A new one, or somebody who was removed before and still has its disk, is never taken twice. */
static raft_id newcomer(struct nemesis *n, struct world *w, struct model_conf conf)
{
    if (bits(model_members(conf)) >= CLUSTER_MEMBERS_MAX) return 0;
    struct member *m = cluster_add(n->c);
    if (m == NULL) return 0;
    world_at(w, world_between(w, 0, WORLD_S),
             (struct world_event){.fn = start_new, .arg = n, .life = m->id});
    return m->id;
}

static struct raft_conf_single one_change(struct nemesis *n, struct world *w,
                                          struct model_conf conf)
{
    struct raft_conf_single ch = {.type = RAFT_CONF_ADD_NODE};
    switch (world_below(w, 5)) {
    case 0: ch.node_id = newcomer(n, w, conf); break;
    case 1:
        ch.type = RAFT_CONF_ADD_LEARNER;
        ch.node_id = newcomer(n, w, conf);
        break;
    case 2: ch.node_id = pick(w, conf.learners); break;
    case 3:
        ch.type = RAFT_CONF_ADD_LEARNER;
        if (bits(conf.voters) > 1) ch.node_id = pick(w, conf.voters);
        break;
    default:
        ch.type = RAFT_CONF_REMOVE_NODE;
        if (bits(conf.voters) > 1) ch.node_id = pick(w, conf.voters | conf.learners);
        break;
    }
    return ch;
}

static void change_conf(struct nemesis *n, struct world *w, bool joint)
{
    struct member *at = cluster_leader(n->c);
    if (at == NULL || world_chance(w, 10)) at = cluster_any_up(n->c);
    if (at == NULL) return;
    struct model_conf conf = at->machine.conf;
    struct raft_conf_change cc = {0};
    if (model_joint(conf)) {
        if (!conf.auto_leave) propose_change(n, at, &cc);
        return;
    }
    uint32_t want = joint ? 1 + (uint32_t)world_below(w, 3) : 1;
    if (joint) cc.transition = (enum raft_conf_transition)world_below(w, 3);
    struct model_conf planned = conf;
    for (uint32_t i = 0; i < want; i++) {
        struct raft_conf_single ch = one_change(n, w, planned);
        if (ch.node_id == 0) continue;
        cc.changes[cc.change_count++] = ch;
        const struct raft_conf_change one = {.change_count = 1, .changes = {ch}};
        planned = model_apply(planned, &one);
    }
    if (cc.change_count > 0) propose_change(n, at, &cc);
}

static void change_one(struct nemesis *n, struct world *w)
{
    change_conf(n, w, false);
}

static void change_joint(struct nemesis *n, struct world *w)
{
    change_conf(n, w, true);
}

void nemesis_leave_joint(struct nemesis *n)
{
    struct member *at = cluster_leader(n->c);
    const struct raft_conf_change leave = {0};
    if (at != NULL && model_joint(at->machine.conf)) propose_change(n, at, &leave);
}

static void transfer(struct nemesis *n, struct world *w)
{
    struct member *at = cluster_leader(n->c);
    if (at == NULL || world_chance(w, 20)) at = cluster_any_up(n->c);
    if (at == NULL) return;
    raft_id to = 1 + world_below(w, NET_HOSTS - 1);
    if (world_chance(w, 80)) to = pick(w, model_members(at->machine.conf));
    if (to != 0) member_transfer(at, to);
}

static void campaign(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    (void)w;
    /* A lease holds only against those who wait for their timeout. */
    if (m != NULL && !n->c->plan.raft.lease_based_reads) member_campaign(m);
}

static void snapshot(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    (void)w;
    if (m != NULL) member_take_snapshot(m);
}

static void rumour(struct nemesis *n, struct world *w)
{
    struct member *m = cluster_any_up(n->c);
    if (m == NULL) return;
    if (world_chance(w, 50))
        member_forget_leader(m);
    else
        member_unreachable(m, 1 + world_below(w, NET_HOSTS - 1));
}

static const struct {
    const char *name;
    trouble_fn fn;
} troubles[NEMESIS_KINDS] = {
    [NEMESIS_CRASH] = {"crash", crash},
    [NEMESIS_BOUNDARY] = {"boundary", boundary},
    [NEMESIS_PARTITION] = {"partition", partition},
    [NEMESIS_ONE_WAY] = {"one-way", one_way},
    [NEMESIS_WEATHER] = {"weather", weather},
    [NEMESIS_SLOW_LINK] = {"slow-link", slow_link},
    [NEMESIS_PAUSE] = {"pause", pause_one},
    [NEMESIS_SKEW] = {"skew", skew},
    [NEMESIS_SLOW_DISK] = {"slow-disk", slow_disk},
    [NEMESIS_BAD_DISK] = {"bad-disk", bad_disk},
    [NEMESIS_ECHO] = {"echo", echo},
    [NEMESIS_CONF] = {"conf", change_one},
    [NEMESIS_JOINT] = {"joint", change_joint},
    [NEMESIS_TRANSFER] = {"transfer", transfer},
    [NEMESIS_CAMPAIGN] = {"campaign", campaign},
    [NEMESIS_SNAPSHOT] = {"snapshot", snapshot},
    [NEMESIS_RUMOUR] = {"rumour", rumour},
};

const char *nemesis_name(enum nemesis_kind kind)
{
    return troubles[kind].name;
}

/* --- the course of it ---------------------------------------------------------------------------- */

static void act(void *arg, uint64_t life, void *payload)
{
    struct nemesis *n = arg;
    struct world *w = &n->c->world;
    (void)life;
    (void)payload;
    if (n->over) return;
    uint32_t kind = (uint32_t)world_below(w, NEMESIS_KINDS);
    while ((n->plan.kinds >> kind & 1) == 0)
        kind = (kind + 1) % NEMESIS_KINDS;
    world_note(w, troubles[kind].name, 0, kind, 0);
    n->acts[kind]++;
    troubles[kind].fn(n, w);
    world_at(w, world_between(w, 1, 2 * n->plan.pause_us),
             (struct world_event){.fn = act, .arg = n});
}

void nemesis_begin(struct nemesis *n, struct cluster *c)
{
    n->c = c;
    n->plan = c->plan.nemesis;
    if (n->plan.kinds != 0)
        world_at(&c->world, n->plan.pause_us, (struct world_event){.fn = act, .arg = n});
}

void nemesis_end(struct nemesis *n)
{
    n->over = true;
    net_heal(&n->c->net);
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        struct member *m = &n->c->members[id];
        if (!m->used || m->retired) continue;
        m->times = n->c->plan.times;
        m->boom = 0;
        m->echoes = false;
        good_disk(m, 0, NULL);
        member_pause(m, false);
        nemesis_restart(n, id);
    }
}
