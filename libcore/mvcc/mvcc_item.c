/* One key in the index: its revisions by generation.
 *
 * A generation is a life of the key: a put, more puts, a deletion. They lie in one flat array in revision order; each
 * entry says where its generation starts, so that create revision and version of any entry follow by subtraction. The
 * newest entry is copied into the item. A key with a single
 * revision has no array at all: 44 bytes and the key. Nor
 * does its deletion make one (the item is "brief" then), so that deleting a million such keys takes no memory here.
 *
 * Rejected: an array per generation, as upstream has it: two more pointers to chase, and memory for each. */
#include "mvcc/mvcc_int.h"

enum { HIST_CAP_MIN = 4 };

static size_t hist_bytes(uint32_t cap)
{
    return sizeof(struct mvcc_hist) + (size_t)cap * sizeof(struct mvcc_ent);
}

static struct mvcc_hist *hist_of(const struct mvcc_item *it)
{
    return it->brief || it->has_lease ? NULL : it->hist;
}

static size_t item_bytes(size_t key_bytes)
{
    size_t bytes = ITEM_HEAD_BYTES + key_bytes;
    return bytes > sizeof(struct mvcc_item) ? bytes : sizeof(struct mvcc_item);
}

struct mvcc_item *mvcc__item_new(const struct alloc *a, struct bytes key)
{
    ASSERT(key.len <= KEY_LEN_MAX);
    struct mvcc_item *it = alloc_new(a, item_bytes(key.len));
    if (it == NULL) return NULL;
    memset(it, 0, sizeof *it);
    it->key_len = (uint32_t)key.len & KEY_LEN_MAX;
    if (key.len > 0) memcpy(it->key, key.data, key.len);
    return it;
}

static void hist_free(const struct alloc *a, struct mvcc_hist *h)
{
    if (h != NULL) alloc_free(a, h, hist_bytes(h->cap));
}

void mvcc__item_free(const struct alloc *a, struct mvcc_item *it)
{
    if (it == NULL) return;
    hist_free(a, hist_of(it));
    alloc_free(a, it, item_bytes(it->key_len));
}

struct mvcc_item *mvcc__item_copy(const struct alloc *a, const struct mvcc_item *it)
{
    const struct mvcc_hist *h = hist_of(it);
    struct mvcc_item *copy = alloc_new(a, item_bytes(it->key_len));
    if (copy == NULL) return NULL;
    memcpy(copy, it, item_bytes(it->key_len));
    if (h == NULL) return copy;
    copy->hist = alloc_new(a, hist_bytes(h->cap));
    if (copy->hist == NULL) {
        mvcc__item_free(a, copy);
        return NULL;
    }
    memcpy(copy->hist, h, hist_bytes(h->count));
    return copy;
}

bool mvcc__item_is_leaving(const struct mvcc_item *it)
{
    const struct mvcc_hist *h = hist_of(it);
    return slabs_is_leaving(it, item_bytes(it->key_len)) ||
           (h != NULL && slabs_is_leaving(h, hist_bytes(h->cap)));
}

/* How many entries are at or below `rev`. */
static uint32_t hist_upper(const struct mvcc_hist *h, int64_t rev)
{
    uint32_t lo = 0, hi = h->count;
    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;
        if (h->ents[mid].main <= rev) {
            lo = mid + 1;
        } else {
            hi = mid;
        }
    }
    return lo;
}

static int64_t hist_create(const struct mvcc_hist *h, uint32_t i)
{
    uint32_t gen = h->ents[i].gen;
    return gen == 0 ? h->create0 : h->ents[gen].main;
}

static int64_t hist_version(const struct mvcc_hist *h, uint32_t i)
{
    uint32_t gen = h->ents[i].gen;
    return (gen == 0 ? h->version0 : 1) + (int64_t)(i - gen);
}

static struct mvcc_row item_newest(const struct mvcc_item *it)
{
    return (struct mvcc_row){
        .mod = it->mod, .create = it->create, .version = it->version, .sub = it->sub};
}

static struct mvcc_row brief_put(const struct mvcc_item *it)
{
    ASSERT(it->brief);
    return (struct mvcc_row){.mod = it->mod - it->put.back,
                             .create = it->create,
                             .version = it->version,
                             .sub = it->put.sub};
}

bool mvcc__item_at(const struct mvcc_item *it, int64_t rev, struct mvcc_row *out)
{
    if (it->mod <= rev) {
        if (it->tomb) return false;
        *out = item_newest(it);
        return true;
    }
    if (it->brief && brief_put(it).mod <= rev) {
        *out = brief_put(it);
        return true;
    }
    const struct mvcc_hist *h = hist_of(it);
    if (h == NULL) return false;
    uint32_t n = hist_upper(h, rev);
    if (n == 0 || h->ents[n - 1].tomb) return false;
    const struct mvcc_ent *e = &h->ents[n - 1];
    *out = (struct mvcc_row){.mod = e->main,
                             .create = hist_create(h, n - 1),
                             .version = hist_version(h, n - 1),
                             .sub = e->sub};
    return true;
}

bool mvcc__item_is_newest(const struct mvcc_item *it, int64_t rev, int64_t main, uint32_t sub)
{
    struct mvcc_row row;
    return mvcc__item_at(it, rev, &row) && row.mod == main && row.sub == sub;
}

bool mvcc__item_from(const struct mvcc_item *it, struct mvcc_rev from, struct mvcc_ent *out)
{
    const struct mvcc_hist *h = hist_of(it);
    if (mvcc__rev_less(it->mod, it->sub, from.main, from.sub)) return false;
    *out = (struct mvcc_ent){.main = it->mod, .sub = it->sub, .tomb = it->tomb};
    if (it->brief && !mvcc__rev_less(brief_put(it).mod, it->put.sub, from.main, from.sub))
        *out = (struct mvcc_ent){.main = brief_put(it).mod, .sub = it->put.sub & SUB_MAX};
    if (h == NULL) return true;
    uint32_t i = hist_upper(h, from.main - 1);
    while (mvcc__rev_less(h->ents[i].main, h->ents[i].sub, from.main, from.sub))
        i++;
    ASSERT(i < h->count);
    *out = h->ents[i];
    return true;
}

uint32_t mvcc__item_count_to(const struct mvcc_item *it, int64_t rev)
{
    if (hist_of(it) != NULL) return hist_upper(it->hist, rev);
    return (it->mod <= rev ? 1U : 0U) + (it->brief && brief_put(it).mod <= rev ? 1U : 0U);
}

bool mvcc__item_tomb_at(const struct mvcc_item *it, int64_t rev)
{
    if (it->mod <= rev) return it->tomb && it->mod == rev;
    if (hist_of(it) == NULL) return false;
    uint32_t n = hist_upper(it->hist, rev);
    return n > 0 && it->hist->ents[n - 1].tomb && it->hist->ents[n - 1].main == rev;
}

/* --- appending --- */

/* A bigger copy with the same entries; of an item without array, with its one or two revisions. */
static struct mvcc_hist *hist_grow(const struct alloc *a, const struct mvcc_item *it)
{
    const struct mvcc_hist *old = hist_of(it);
    uint32_t cap = old == NULL ? HIST_CAP_MIN : old->cap + old->cap / 2 + 1;
    ASSERT(old == NULL || cap > old->cap);
    struct mvcc_hist *h = alloc_new(a, hist_bytes(cap));
    if (h == NULL) return NULL;
    if (old != NULL) {
        memcpy(h, old, hist_bytes(old->count));
    } else {
        *h = (struct mvcc_hist){.create0 = it->create, .version0 = it->version};
        if (it->brief) {
            h->ents[h->count++] =
                (struct mvcc_ent){.main = brief_put(it).mod, .sub = it->put.sub & SUB_MAX};
        }
        h->ents[h->count++] =
            (struct mvcc_ent){.main = it->mod, .sub = it->sub & SUB_MAX, .tomb = it->tomb};
    }
    h->cap = cap;
    return h;
}

static bool becomes_brief(const struct mvcc_item *it, int64_t main, bool tomb)
{
    return tomb && it->mod > 0 && !it->tomb && hist_of(it) == NULL && main - it->mod <= UINT32_MAX;
}

int mvcc__item_prepare(const struct alloc *a, const struct mvcc_item *it, int64_t main, bool tomb,
                       struct mvcc_item_change *ch)
{
    *ch = (struct mvcc_item_change){0};
    if (it->mod == 0) return 0; /* fresh: its first revision goes into the item */
    if (becomes_brief(it, main, tomb)) return 0;
    if (hist_of(it) != NULL && it->hist->count < it->hist->cap) return 0;
    ch->hist = hist_grow(a, it);
    return ch->hist == NULL ? E_NOMEM : 0;
}

/* Puts the entry behind the others in the array; `fresh_life` when the one before was a deletion. */
static void hist_append(struct mvcc_hist *h, int64_t main, uint32_t sub, bool tomb, bool fresh_life)
{
    ASSERT(h->count < h->cap);
    uint32_t i = h->count;
    h->ents[i] = (struct mvcc_ent){.main = main,
                                   .sub = sub & SUB_MAX,
                                   .tomb = tomb,
                                   .gen = fresh_life ? i : h->ents[i - 1].gen};
    h->count = i + 1;
}

/* The lease takes the place of an array that is not needed, so it costs most keys no memory. */
void mvcc__item_set_lease(struct mvcc_item *it, int64_t lease)
{
    ASSERT(lease == 0 || !it->tomb);
    if (it->has_lease) it->hist = NULL;
    it->has_lease = false;
    it->leased = lease != 0;
    if (lease == 0) return;
    it->has_lease = it->hist == NULL;
    *(it->has_lease ? &it->lease : &it->hist->lease) = lease;
}

static void hist_replace(struct mvcc_item *it, struct mvcc_item_change *ch)
{
    const int64_t lease = mvcc__item_lease(it);
    ch->old = hist_of(it);
    if (it->brief) it->create = it->version = 0;
    it->brief = it->has_lease = false;
    it->hist = ch->hist;
    mvcc__item_set_lease(it, lease);
}

void mvcc__item_store(struct mvcc_item *it, struct mvcc_item_change *ch, int64_t main, uint32_t sub,
                      bool tomb)
{
    ASSERT(sub <= SUB_MAX);
    mvcc__item_set_lease(it, 0);
    if (ch->hist != NULL) hist_replace(it, ch);
    ASSERT(!it->brief);
    if (becomes_brief(it, main, tomb)) {
        it->brief = true;
        it->put.back = (uint32_t)(main - it->mod);
        it->put.sub = it->sub;
    } else {
        bool lives = it->mod > 0 && !it->tomb;
        if (it->hist != NULL) hist_append(it->hist, main, sub, tomb, it->tomb);
        it->create = tomb ? 0 : lives ? it->create : main;
        it->version = tomb ? 0 : lives ? it->version + 1 : 1;
    }
    it->mod = main;
    it->sub = sub & SUB_MAX;
    it->tomb = tomb;
}

void mvcc__item_settle(const struct alloc *a, struct mvcc_item_change *ch)
{
    hist_free(a, ch->old);
    ch->old = NULL;
}

/* --- compaction --- */

/* How many of the oldest entries a compaction at `rev` drops: all before the newest one at or below
 * `rev`, and that one too when it is a deletion below `rev` (one exactly at `rev` is kept, as upstream does). */
static uint32_t prune_count(const struct mvcc_item *it, int64_t rev)
{
    if (it->brief) return it->mod < rev ? 2 : it->mod == rev;
    if (hist_of(it) == NULL) return it->tomb && it->mod < rev;
    uint32_t n = hist_upper(it->hist, rev);
    if (n == 0) return 0;
    const struct mvcc_ent *e = &it->hist->ents[n - 1];
    return e->tomb && e->main < rev ? n : n - 1;
}

static struct mvcc_hist *hist_tail(const struct alloc *a, const struct mvcc_hist *old,
                                   uint32_t drop)
{
    uint32_t count = old->count - drop;
    struct mvcc_hist *h = alloc_new(a, hist_bytes(count));
    if (h == NULL) return NULL;
    *h = (struct mvcc_hist){.create0 = hist_create(old, drop),
                            .version0 = hist_version(old, drop),
                            .count = count,
                            .cap = count};
    for (uint32_t i = 0; i < count; i++) {
        h->ents[i] = old->ents[drop + i];
        h->ents[i].gen = h->ents[i].gen > drop ? h->ents[i].gen - drop : 0;
    }
    return h;
}

int mvcc__item_prune_plan(const struct alloc *a, const struct mvcc_item *it, int64_t rev,
                          struct mvcc_item_change *ch)
{
    *ch = (struct mvcc_item_change){0};
    uint32_t drop = prune_count(it, rev);
    if (drop == 0) return 0;
    uint32_t count = it->brief ? 2 : hist_of(it) == NULL ? 1 : it->hist->count;
    ASSERT(drop <= count);
    if (drop == count) return 2;
    ch->drop = drop;
    if (count - drop == 1) return 1;
    ch->hist = hist_tail(a, it->hist, drop);
    return ch->hist == NULL ? E_NOMEM : 1;
}

void mvcc__item_prune_store(struct mvcc_item *it, struct mvcc_item_change *ch)
{
    ASSERT(ch->drop > 0);
    ASSERT(it->brief || hist_of(it) != NULL);
    hist_replace(it, ch);
}
