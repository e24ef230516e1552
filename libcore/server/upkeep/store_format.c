/* Converts a store of an older format while the member serves.
 *
 * The rows of format 1 get checksums, so damage from before must not be in the store by then: a
 * job thread first compares the member's hash with those of its peers. The conversion itself is an
 * automatic defragmentation, and so gives way to a client's. Nobody has asked for it, so it must
 * not cost a write either, by filling the disk or the quota. A try that cannot go ahead is
 * repeated, with growing pauses. One that the quota has ended waits until the store has shrunk. */
#include <inttypes.h>

#include "base/err.h"
#include "node/node_repair.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"

#define SECOND_NS    UINT64_C(1000000000)
#define PAUSE_NS_MAX (600 * SECOND_NS)
#define SPACE_NS     (5 * SECOND_NS) /* between two checks for space, which cost nothing */

/* The flags have been checked. */
enum backend_compression server__store_compression(const struct server *s)
{
    enum backend_compression c = BACKEND_COMPRESSION_AUTO;
    (void)backend_compression_parse("", s->config->store_compression, &c, NULL);
    return c;
}

/* Returns true if a defragmentation would leave compressed rows uncompressed. */
static bool expands(const struct server *s)
{
    return backend_compression_expands(atomic_load(&s->store.format), server__store_compression(s));
}

uint64_t server__store_copy_bytes(const struct server *s)
{
    return atomic_load(expands(s) ? &s->store.plain_bytes : &s->store.db_in_use_bytes);
}

int server__store_check_room(struct server *s, struct errmsg *em)
{
    const struct node_space_facts f = server__space_measure(s);
    const int64_t copy = (int64_t)server__store_copy_bytes(s);
    if (!maintenance_reclaim_crowds_disk(copy, node_space_store_room(&f))) return 0;
    errmsg_set(em, "the copy was given up before it filled the disk; free disk space");
    return E_NOSPACE;
}

struct backend_quota server__store_quota(const struct server *s)
{
    const struct config *c = s->config;
    if (c->quota_backend_bytes < 0) return (struct backend_quota){.bytes = 0};
    const uint64_t bytes = (uint64_t)server__quota_bytes(s);
    return (struct backend_quota){bytes, bytes / 100 * c->quota_reserve};
}

/* It is kept as a share of the most that it might have taken, so that it follows the store. */
void server__store_note_copy(struct server *s, bool converts, uint64_t refused_bytes)
{
    ASSERT(server__has_role(ROLE_STORE));
    atomic_store(&s->store.refused_share[converts],
                 (double)refused_bytes / (double)server__store_copy_bytes(s));
}

bool server__store_outgrows_quota(const struct server *s, bool converts)
{
    const double share = atomic_load(&s->store.refused_share[converts]);
    const struct backend_quota quota = server__store_quota(s);
    if (share == 0) return false;
    const uint64_t rounded_up = (uint64_t)(share * (double)server__store_copy_bytes(s)) + 1;
    return backend_quota_check(&quota, atomic_load(&s->store.db_in_use_bytes), rounded_up, NULL) <
           0;
}

bool server__store_needs_recompression(const struct server *s)
{
    const uint64_t dense_bytes = server__dense_bytes(s);
    return atomic_load(&s->store.format) >= 3 && !expands(s) &&
           dense_bytes < APPLY_QUOTA_BYTES_DEFAULT / 2 &&
           atomic_load(&s->store.db_in_use_bytes) > dense_bytes &&
           backend_lmdb_is_as_built(s->store.lmdb);
}

uint64_t server__dense_bytes(const struct server *s)
{
    const int64_t quota = server__quota_bytes(s);
    return quota < 0 ? UINT64_MAX : (uint64_t)quota / 2;
}

static void on_damage(struct server *s, struct call_item *call)
{
    if (call == &s->apply.tables->damage_call) node_apply_damaged(s->apply.node);
}

static void on_intact(struct server *s, struct call_item *call)
{
    alloc_free(s->alloc, call, sizeof *call);
    if (!node_apply_intact(s->apply.node)) return;
    atomic_store(&s->apply.tables->damaged, false);
    LOG(s->log, LOG_INFO, "verified every row; the store is intact again");
}

void server__store_intact(struct server *s)
{
    ASSERT(server__has_role(ROLE_STORE));
    struct call_item *call = server__need(s, sizeof *call);
    call->run = on_intact;
    server__apply_post(s, &call->input, APPLY_IN_CALL, false);
}

void server__store_damaged(void *tables, const char *what)
{
    struct store_tables *t = tables;
    struct server *s = t->s;
    /* A store that is still being loaded fails with an error instead. */
    if (s->actors_ready && t == atomic_load(&s->store.tables) &&
        !atomic_exchange(&t->damaged, true)) {
        t->damage_call.run = on_damage;
        server__apply_post(s, &t->damage_call.input, APPLY_IN_CALL, false);
    }
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    uint64_t due_ns = atomic_load(&s->store.damage_due_ns);
    atomic_fetch_add(&s->store.damaged_reads, 1);
    /* A client that retries meets the same row many times a second. */
    if (now_ns < due_ns ||
        !atomic_compare_exchange_strong(&s->store.damage_due_ns, &due_ns, now_ns + SECOND_NS))
        return;
    const bool repairs = node_repairs(&s->status) && !health_condition(&s->status.health).goes_on;
    LOG(s->log, LOG_ERROR, "the store is damaged", LOGF_STR("error", what),
        LOGF_STR("remedy", repairs ? "check the disk; the member repairs itself from another one"
                                   : HEALTH_SOLE_DAMAGE_ADVICE),
        LOGF_STR("advice-code", repairs ? "wait" : HEALTH_SOLE_DAMAGE_CODE));
}

/* --- the job thread --------------------------------------------------------------------------- */

static int compare_with_peers(struct server *s, struct errmsg *em)
{
    enum node_agreement agreement = NODE_HASH_UNKNOWN;
    int rc = server__await(s, RPC_ASK_READ, NULL, 0);
    if (rc == 0) rc = server__compare_hashes(s, &agreement);
    if (rc < 0) {
        errmsg_set(em, "cannot compute the hash: %s", err_text(rc));
        return rc;
    }
    switch (agreement) {
    case NODE_HASH_AGREES: return 0;
    case NODE_HASH_UNKNOWN: errmsg_set(em, "no other member has a hash to compare with"); break;
    case NODE_HASH_DIFFERS:
        errmsg_set(em, "this member's hash differs from that of others; compare `etcd-ctl endpoint "
                       "hashkv --cluster`, then replace the member that differs");
        break;
    }
    return E_AGAIN;
}

static int copy_store(struct server *s, struct errmsg *em)
{
    struct store_conversion *c = &s->store.conversion;
    LOG(s->log, LOG_INFO, "converting the store's format", LOGF_UINT("format", BACKEND_FORMAT_MAX));
    atomic_store(&c->allowed, true);
    const int rc = server__await(s, RPC_ASK_DEFRAGMENT, NULL, 0);
    atomic_store(&c->allowed, false);
    if (rc == E_TOOBIG) {
        errmsg_set(em, "the copy would not fit the quota; raise --quota-backend-bytes");
    } else if (rc == E_NOSPACE) {
        errmsg_set(em, "the copy and the writes beside it need more free disk space");
    } else if (rc == E_CANCELED) {
        errmsg_set(em, "the conversion has given way to a request or a snapshot");
    } else if (rc < 0) {
        errmsg_set(em, "the defragmentation failed: %s", err_text(rc));
    }
    return rc;
}

/* Returns true if no pause ends the wait for the next try, but only a change of the store. */
static bool awaits_change(struct server *s)
{
    return server__store_is_damaged(s) || server__store_outgrows_quota(s, true);
}

static void say_kept(struct server *s, const struct errmsg *em)
{
    if (awaits_change(s)) {
        LOG(s->log, LOG_WARN, "the store keeps its format for now", LOGF_STR("error", em->text));
        return;
    }
    LOG(s->log, LOG_WARN, "the store keeps its format for now", LOGF_STR("error", em->text),
        LOGF_DURATION("retry-interval", (int64_t)s->store.conversion.pause_ns));
}

static void convert(void *arg)
{
    struct server *s = arg;
    struct store_conversion *c = &s->store.conversion;
    struct errmsg em = {""};
    int rc = atomic_load(&s->store.format) == 1 ? compare_with_peers(s, &em) : 0;
    if (rc == 0) rc = copy_store(s, &em);
    if (rc == 0) {
        LOG(s->log, LOG_INFO, "converted the store's format",
            LOGF_UINT("format", BACKEND_FORMAT_MAX));
    } else if (atomic_load(&s->phase) == SERVER_SERVING) {
        say_kept(s, &em);
    }
    c->due_ns = s->clock.mono_ns(s->clock.arg) + c->pause_ns;
    atomic_store(&c->running, false);
}

/* --- the control loop ------------------------------------------------------------------------- */

/* The copy must fit without the reserves, which are for work that cannot wait. */
static bool has_space(struct server *s)
{
    struct store_conversion *c = &s->store.conversion;
    const int64_t needed = maintenance_reclaim_needed_bytes((int64_t)server__store_copy_bytes(s));
    const bool fits = atomic_load(&s->space.store_room) >= needed;
    if (!fits && !c->lacks_space) {
        struct errmsg em;
        errmsg_set(&em, "a copy of the store needs %" PRId64 " bytes of free disk space", needed);
        LOG(s->log, LOG_WARN, "the store keeps its format for now", LOGF_STR("error", em.text));
    }
    c->lacks_space = !fits;
    return fits;
}

void server__store_format_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct store_conversion *c = &s->store.conversion;
    if (atomic_load(&s->phase) != SERVER_SERVING || atomic_load(&c->running)) return;
    if (atomic_load(&s->store.format) == BACKEND_FORMAT_MAX || awaits_change(s)) return;
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    if (now_ns < c->due_ns) return;
    c->due_ns = now_ns + SPACE_NS;
    if (!has_space(s)) return;
    c->pause_ns = c->pause_ns == 0 ? SECOND_NS : 2 * c->pause_ns;
    if (c->pause_ns > PAUSE_NS_MAX) c->pause_ns = PAUSE_NS_MAX;
    atomic_store(&c->running, true);
    if (job_threads_start(&s->job_threads, "store-format", convert, s) < 0)
        atomic_store(&c->running, false);
}
