/* The table of leases: any rows of the lease bucket, then any operations, against a plain model.
 *
 * The input is a list of operations, a byte each, with what they need behind it. The model holds each lease's TTLs and, for each
 * key, the lease it hangs on; after every operation the two agree. Time only goes forward. Whatever row is taken comes back
 * from what is written, and a table that is made anew of these rows holds the same.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdint.h>
#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "lease/lease.h"
#include "pb/kv.h"
#include "pb_put.h"
#include "test_heap.h"

enum { LEASES_MAX = 64, KEYS = 16, ROW_BYTES_MAX = 64, SCAN_MAX = 8 };

#define S INT64_C(1000000000)

struct known {
    lease_id id;
    int64_t ttl_s, remaining_s;
};

struct world {
    struct test_heap heap;
    struct lease_config config;
    struct lease_table *t;
    int64_t now_ns;
    int64_t extended_ns; /* when the last promotion's extension ends */
    struct known leases[LEASES_MAX];
    size_t count;
    lease_id holder[KEYS];
};

struct input {
    const uint8_t *at, *end;
};

static uint8_t take(struct input *in)
{
    return in->at < in->end ? *in->at++ : 0;
}

static struct bytes take_bytes(struct input *in, size_t most)
{
    size_t n = take(in) % (most + 1);
    size_t left = (size_t)(in->end - in->at);
    if (n > left) n = left;
    struct bytes b = bytes_of(in->at, n);
    in->at += n;
    return b;
}

static int64_t take_number(struct input *in)
{
    uint8_t raw[8] = {0};
    struct bytes b = take_bytes(in, sizeof raw);
    if (b.len > 0) memcpy(raw, b.data, b.len);
    return (int64_t)endian_load_le64(raw);
}

static struct bytes key_of(uint8_t n)
{
    static const char NAMES[KEYS][4] = {"a",  "aa", "b", "c", "d",   "e", "f", "g",
                                        "ga", "h",  "i", "j", "k\1", "k", "l", "\xff"};
    return bytes_str(NAMES[n % KEYS]);
}

#ifdef PLANT_OVERFLOW
/* The bug: a row is taken to be short. */
static void planted(struct bytes row)
{
    uint8_t room[24];
    if (row.len > 0) memcpy(room, row.data, row.len);
    ASSERT(row.len == 0 || room[0] == row.data[0]);
}
#else
static void planted(struct bytes row)
{
    (void)row;
}
#endif

/* --- the model ------------------------------------------------------------------------------------- */

static struct known *find(struct world *w, lease_id id)
{
    for (size_t i = 0; i < w->count; i++) {
        if (w->leases[i].id == id) return &w->leases[i];
    }
    return NULL;
}

/* Any of the leases, or a number that need not be one. */
static lease_id pick(struct world *w, struct input *in)
{
    uint8_t n = take(in);
    return w->count > 0 && n < 200 ? w->leases[n % w->count].id : (lease_id)(n - 200);
}

static void note(struct world *w, lease_id id, int64_t ttl_s, int64_t remaining_s)
{
    if (ttl_s < w->config.ttl_s_min) ttl_s = w->config.ttl_s_min;
    w->leases[w->count++] = (struct known){id, ttl_s, remaining_s};
}

static void forget(struct world *w, struct known *k)
{
    *k = w->leases[--w->count];
}

static void check(struct world *w)
{
    struct lease_stats stats;
    size_t keys = 0;
    ASSERT(lease_count(w->t) == w->count);
    for (size_t i = 0; i < w->count; i++) {
        struct lease_info info;
        bool there = lease_find(w->t, w->leases[i].id, &info);
        ASSERT(there);
        ASSERT(info.ttl_s == w->leases[i].ttl_s);
        ASSERT(info.remaining_s == w->leases[i].remaining_s);
        keys += info.key_count;
    }
    size_t held = 0;
    for (uint8_t k = 0; k < KEYS; k++) {
        ASSERT(lease_of_key(w->t, key_of(k)) == w->holder[k]);
        held += w->holder[k] != LEASE_NONE;
    }
    ASSERT(keys == held);
    lease_get_stats(w->t, &stats);
    ASSERT(stats.key_count == held);
    ASSERT(stats.lease_count == w->count);
}

/* --- operations ------------------------------------------------------------------------------------- */

static void load(struct world *w, struct input *in)
{
    struct bytes row = take_bytes(in, ROW_BYTES_MAX);
    struct pb_lease lease;
    struct errmsg em = {""};
    if (lease_is_primary(w->t) || w->count == LEASES_MAX) return;
    planted(row);
    int rc = lease_load(w->t, row, &em);
    ASSERT(rc == 0 || rc == E_CORRUPT);
    ASSERT((rc == 0) == (em.text[0] == '\0'));
    if (rc < 0) return;
    rc = pb_lease_decode(row, &lease);
    ASSERT(rc == 0);
    ASSERT(lease.id != LEASE_NONE);
    ASSERT(find(w, lease.id) == NULL);
    note(w, lease.id, lease.ttl_s, lease.remaining_ttl_s);
}

static void grant(struct world *w, struct input *in)
{
    lease_id id = take(in) % 2 == 0 ? pick(w, in) : take_number(in);
    int64_t ttl_s = take_number(in);
    int64_t granted = 0;
    if (w->count == LEASES_MAX) return;
    int want = id == LEASE_NONE          ? E_LEASE_NOT_FOUND
               : ttl_s > LEASE_TTL_S_MAX ? E_LEASE_TTL_TOO_LARGE
               : find(w, id) != NULL     ? E_LEASE_EXIST
                                         : 0;
    int rc = lease_grant(w->t, id, ttl_s, w->now_ns, &granted);
    ASSERT(rc == want);
    if (rc == 0) note(w, id, ttl_s, 0);
    ASSERT(rc < 0 || granted == find(w, id)->ttl_s);
}

static void attach(struct world *w, struct input *in)
{
    lease_id id = pick(w, in);
    uint8_t key = take(in) % KEYS;
    int rc = lease_attach(w->t, id, key_of(key));
    ASSERT(rc == (find(w, id) == NULL ? E_LEASE_NOT_FOUND : 0));
    if (rc == 0) w->holder[key] = id;
}

static void detach(struct world *w, uint8_t key)
{
    lease_detach(w->t, key_of(key));
    w->holder[key % KEYS] = LEASE_NONE;
}

static uint8_t number_of_key(struct bytes key)
{
    for (uint8_t k = 0; k < KEYS; k++) {
        if (bytes_eq(key, key_of(k))) return k;
    }
    ASSERT(false);
    return 0;
}

/* The keys of a lease come in order, and each is its own. */
static void walk(struct world *w, struct input *in)
{
    lease_id id = pick(w, in);
    struct bytes key;
    struct bytes before = BYTES_EMPTY;
    size_t seen = 0;
    size_t want = 0;
    for (uint8_t k = 0; k < KEYS; k++)
        want += id != LEASE_NONE && w->holder[k] == id;
    for (bool more = lease_key_first(w->t, id, &key); more;
         more = lease_key_after(w->t, id, key, &key)) {
        ASSERT(seen == 0 || bytes_cmp(before, key) < 0);
        ASSERT(w->holder[number_of_key(key)] == id);
        before = key;
        seen++;
    }
    ASSERT(seen == want);
}

static void revoke(struct world *w, struct input *in)
{
    lease_id id = pick(w, in);
    struct bytes key;
    if (find(w, id) == NULL) return;
    while (lease_key_first(w->t, id, &key))
        detach(w, number_of_key(key));
    lease_remove(w->t, id);
    forget(w, find(w, id));
}

static void checkpoint(struct world *w, struct input *in)
{
    lease_id id = pick(w, in);
    int64_t remaining_s = take_number(in);
    if (remaining_s < 0) remaining_s = 0;
    bool there = lease_checkpoint(w->t, id, remaining_s, w->now_ns);
    struct known *k = find(w, id);
    ASSERT(there == (k != NULL));
    if (k != NULL) k->remaining_s = remaining_s;
}

static void renew(struct world *w, struct input *in)
{
    lease_id id = pick(w, in);
    int64_t ttl_s = -1;
    int64_t left_s = 0;
    int64_t before_s = 0; /* only a promotion's extension outlasts a renewal */
    struct known *k = find(w, id);
    (void)lease_time_to_live(w->t, id, w->now_ns, &before_s);
    int rc = lease_renew(w->t, id, w->now_ns, &ttl_s);
    if (!lease_is_primary(w->t)) {
        ASSERT(rc == E_NOT_PRIMARY);
        return;
    }
    ASSERT((rc == E_LEASE_NOT_FOUND) == (k == NULL));
    if (rc != 0) return;
    ASSERT(ttl_s == k->ttl_s);
    rc = lease_time_to_live(w->t, id, w->now_ns, &left_s);
    ASSERT(rc == 0);
    const int64_t extra_s = w->extended_ns > w->now_ns ? (w->extended_ns - w->now_ns) / S : 0;
    if (before_s - extra_s > ttl_s) before_s = ttl_s + extra_s;
    ASSERT(left_s >= before_s);
    ASSERT(left_s <= ttl_s || left_s == before_s);
}

static void expire(struct world *w)
{
    lease_id out[SCAN_MAX];
    int64_t left_s;
    size_t n = lease_expired(w->t, w->now_ns, out, SCAN_MAX);
    for (size_t i = 0; i < n; i++) {
        int rc = lease_time_to_live(w->t, out[i], w->now_ns, &left_s);
        ASSERT(rc == 0);
        ASSERT(left_s <= 0);
        for (size_t j = 0; j < i; j++)
            ASSERT(out[j] != out[i]);
    }
    if (n < SCAN_MAX) ASSERT(lease_next_expiry(w->t) > w->now_ns);
}

static void checkpoints(struct world *w)
{
    struct lease_checkpoint out[SCAN_MAX];
    size_t n = lease_checkpoints_due(w->t, w->now_ns, out, SCAN_MAX);
    for (size_t i = 0; i < n; i++) {
        const struct known *k = find(w, out[i].id);
        ASSERT(k != NULL);
        ASSERT(out[i].remaining_s > 0 && out[i].remaining_s <= k->ttl_s);
    }
}

/* The table made anew of its rows. */
static void restart(struct world *w)
{
    struct lease_table *next = NULL;
    struct errmsg em = {""};
    struct buf row;
    uint8_t key[8];
    int rc = lease_new(&w->config, &w->heap.alloc, &next);
    ASSERT(rc == 0);
    buf_init(&row, &w->heap.alloc, 1 << 16);
    for (size_t i = 0; i < w->count; i++) {
        buf_reset(&row);
        struct lease_info info;
        const bool found = lease_find(w->t, w->leases[i].id, &info);
        ASSERT(found);
        lease_encode_key(w->leases[i].id, key);
        rc = pb_lease_put(&(struct pb_lease){.id = w->leases[i].id,
                                             .ttl_s = info.ttl_s,
                                             .remaining_ttl_s = info.remaining_s},
                          &row);
        ASSERT(rc == 0);
        ASSERT(endian_load_be64(key) == (uint64_t)w->leases[i].id);
        rc = lease_load(next, buf_bytes(&row), &em);
        ASSERT(rc == 0);
    }
    for (uint8_t k = 0; k < KEYS; k++) {
        if (w->holder[k] == LEASE_NONE) continue;
        rc = lease_attach(next, w->holder[k], key_of(k));
        ASSERT(rc == 0);
    }
    buf_deinit(&row);
    lease_free(w->t);
    w->t = next;
}

static void lead(struct world *w, struct input *in)
{
    uint8_t how = take(in);
    if (how % 4 == 0) {
        lease_demote(w->t);
        return;
    }
    w->extended_ns = w->now_ns + (int64_t)(how / 4) * S;
    lease_promote(w->t, w->extended_ns - w->now_ns, w->now_ns);
    while (!lease_promote_step(w->t, how % 4)) {}
    ASSERT(lease_is_primary(w->t));
}

static void operate(struct world *w, struct input *in)
{
    switch (take(in) % 14) {
    case 0:
    case 1: load(w, in); break;
    case 2: grant(w, in); break;
    case 3: attach(w, in); break;
    case 4: detach(w, take(in)); break;
    case 5: walk(w, in); break;
    case 6: revoke(w, in); break;
    case 7: checkpoint(w, in); break;
    case 8: renew(w, in); break;
    case 9: expire(w); break;
    case 10: checkpoints(w); break;
    case 11: restart(w); break;
    case 12: lead(w, in); break;
    default: w->now_ns += (int64_t)take(in) * S / 4; break;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world w = {.now_ns = 1000 * S};
    struct input in = {data, data + size};
    if (size == 0) return 0;
    w.config = (struct lease_config){.ttl_s_min = 2,
                                     .retry_ns = 3 * S,
                                     .checkpoint_interval_ns = take(&in) % 2 == 0 ? 0 : 5 * S,
                                     .hash_seed = {1, 2, 3}};
    test_heap_init(&w.heap);
    int rc = lease_new(&w.config, &w.heap.alloc, &w.t);
    ASSERT(rc == 0);
    while (in.at < in.end) {
        operate(&w, &in);
        check(&w);
    }
    lease_free(w.t);
    ASSERT(w.heap.live_blocks == 0);
    return 0;
}
