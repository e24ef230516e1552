/* Finds the pages of a revision without waiting for them.
 *
 * A compressed row mostly lies in one or two leaves, and every look-up of LMDB touches the leaf. So
 * this file follows the branch pages in the map itself. What it finds is only a hint: it stops at
 * a head that is not valid or a node that exceeds its page, and leaves the damage to the real read.
 * Checking whole pages would cost more than the search. */
#include <unistd.h>

#include "backend/backend_int.h"
#include "backend/extents.h"
#include "backend/walk_int.h"
#include "base/endian.h"

/* Of one row. The cursor that reads a longer row asks for the rest (backend/read_ahead.h). */
enum { LEAVES_MAX = 3, OVERFLOW_PAGES_MAX = 8 };
/* About twice as many as a compaction reads between two calls. */
enum { FOLLOWING_LEAVES = 48 };

struct search {
    struct bytes key;
    uint16_t asked_kind; /* of the pages to ask for; 0: it tests all pages instead */
    bool missed;         /* a tested page is not in memory */
    struct bytes map;
    uint32_t page_bytes;
    struct walk_record table;
    unsigned overflow_pages;
};

static const uint8_t *page_at(const struct search *s, uint64_t number)
{
    return number < s->map.len / s->page_bytes ? s->map.data + number * s->page_bytes : NULL;
}

/* Returns the branch or leaf page, or NULL if it is not valid. */
static const uint8_t *enter(const struct search *s, uint64_t number, uint16_t kind)
{
    const uint8_t *page = page_at(s, number);
    return page != NULL && walk__head_fault(page, s->page_bytes, number, kind) == NULL ? page
                                                                                       : NULL;
}

/* Returns false if the page has no such node, or if that is damaged. */
static bool get_node(const struct search *s, const uint8_t *page, unsigned i, uint16_t kind,
                     struct walk_node *out)
{
    if (i >= walk__node_count(page) || !walk__node_fits(page, s->page_bytes, i, kind)) return false;
    walk__node(page, i, kind, out);
    return true;
}

/* The system's pages may be larger than the store's. */
static struct extents_span span_of(const struct search *s, const uint8_t *page)
{
    const size_t bytes = (size_t)sysconf(_SC_PAGESIZE);
    return (struct extents_span){(uintptr_t)page / bytes * bytes,
                                 bytes > s->page_bytes ? bytes : s->page_bytes};
}

static bool span_is_cached(struct extents_span span)
{
    return extents_are_cached(span.from, span.bytes);
}

/* Asks for a page, or tests it. Returns true if the search may look into it. */
static bool meet(struct search *s, uint64_t number, uint16_t kind)
{
    const uint8_t *page = page_at(s, number);
    if (s->missed || page == NULL) return false;
    const struct extents_span span = span_of(s, page);
    if (kind == s->asked_kind) extents_ask_map(span.from, span.bytes);
    if (s->asked_kind == 0) s->missed = !span_is_cached(span);
    return !s->missed && kind != s->asked_kind;
}

/* The keys of a row's pieces begin with its own. */
static bool is_of_row(const struct search *s, struct bytes key)
{
    return key.len >= s->key.len && bytes_eq(bytes_of(key.data, s->key.len), s->key);
}

static void meet_overflow_pages(struct search *s, const uint8_t *leaf)
{
    unsigned i = walk__count_below(leaf, s->page_bytes, WALK_PAGE_LEAF, s->key, false);
    for (; s->overflow_pages < OVERFLOW_PAGES_MAX; i++) {
        struct walk_node n;
        if (!get_node(s, leaf, i, WALK_PAGE_LEAF, &n) || !is_of_row(s, n.key)) return;
        if (n.flags != WALK_NODE_BIG) continue;
        s->overflow_pages++;
        (void)meet(s, endian_load_le64(n.value), WALK_PAGE_OVERFLOW);
    }
}

/* A leaf, and where it stands in the lowest level of branch pages. */
struct place {
    uint64_t leaf;
    const uint8_t *branch; /* NULL: the leaf is the root */
    unsigned at;
    struct bytes next_leaf, next_branch; /* the keys at which those begin; empty: there is none */
};

static bool find_leaf(struct search *s, struct bytes key, struct place *out)
{
    struct place p = {.leaf = s->table.root};
    for (unsigned level = 1; level < s->table.depth; level++) {
        /* The higher levels have few pages, which all reads keep in memory. */
        if (level + 1 == s->table.depth && !meet(s, p.leaf, WALK_PAGE_BRANCH)) return false;
        p.branch = enter(s, p.leaf, WALK_PAGE_BRANCH);
        if (p.branch == NULL) return false;
        p.at = walk__count_below(p.branch, s->page_bytes, WALK_PAGE_BRANCH, key, true) - 1;
        p.next_branch = p.next_leaf;
        struct walk_node n;
        if (get_node(s, p.branch, p.at + 1, WALK_PAGE_BRANCH, &n)) p.next_leaf = n.key;
        if (!get_node(s, p.branch, p.at, WALK_PAGE_BRANCH, &n)) return false;
        p.leaf = n.child;
    }
    *out = p;
    return true;
}

/* The main table has the root of each other table. Every commit writes it, so it is in memory.
 * It leads to another map if its page's number is damaged, or the file has been replaced. */
static bool open_table(struct search *s, const struct backend_read *r)
{
    MDB_val k = backend__val(bytes_str(table_name(TABLE_KEY)));
    MDB_val v = {0, NULL};
    MDB_stat stat = {0};
    MDB_env *env = mdb_txn_env(r->txn);
    if (mdb_get(r->txn, BACKEND_MAIN_DBI, &k, &v) != 0 || v.mv_size != WALK_RECORD_BYTES)
        return false;
    (void)mdb_env_stat(env, &stat);
    walk__record(v.mv_data, &s->table);
    s->map = backend__map_around(env, v.mv_data);
    s->page_bytes = stat.ms_psize;
    return s->table.depth <= WALK_DEPTH_MAX && s->map.data == r->store->map;
}

static void search_row(struct search *s, const struct backend_read *r)
{
    struct place p = {.next_leaf = s->key};
    if (!open_table(s, r)) return;
    for (unsigned leaves = 0; leaves < LEAVES_MAX && is_of_row(s, p.next_leaf); leaves++) {
        if (!find_leaf(s, p.next_leaf, &p)) return;
        const uint8_t *leaf = meet(s, p.leaf, WALK_PAGE_LEAF) ? enter(s, p.leaf, WALK_PAGE_LEAF)
                                                              : NULL;
        if (leaf != NULL) meet_overflow_pages(s, leaf);
    }
}

/* Lists the leaves from that of the key on. Returns their number. */
static size_t list_leaves(struct search *s, struct extents_span spans[FOLLOWING_LEAVES])
{
    struct place p = {.next_branch = s->key};
    size_t count = 0;
    while (count < FOLLOWING_LEAVES && p.next_branch.len > 0 && find_leaf(s, p.next_branch, &p) &&
           p.branch != NULL) {
        struct walk_node n;
        for (; count < FOLLOWING_LEAVES && get_node(s, p.branch, p.at, WALK_PAGE_BRANCH, &n);
             p.at++) {
            if (page_at(s, n.child) == NULL) return count;
            spans[count++] = span_of(s, page_at(s, n.child));
        }
    }
    return count;
}

/* The nearer leaves were asked for by the last call, so two of the farthest stand for all. Without
 * mincore, every call would ask for all of them again. */
static void ask_following(struct search *s, const struct backend_read *r)
{
    struct extents_span spans[FOLLOWING_LEAVES];
    const size_t count = extents_uses_mincore() && open_table(s, r) ? list_leaves(s, spans) : 0;
    if (count == 0 || (span_is_cached(spans[count - 1]) && span_is_cached(spans[count * 3 / 4])))
        return;
    extents_ask_spans(spans, count);
}

void backend__ask(struct backend_read *r, struct bytes key, enum backend_ask what)
{
    struct search s = {.key = key,
                       .asked_kind = what == BACKEND_ASK_OVERFLOW ? WALK_PAGE_OVERFLOW
                                                                  : WALK_PAGE_LEAF};
    (what == BACKEND_ASK_FOLLOWING ? ask_following : search_row)(&s, r);
}

bool backend__is_cached(struct backend_read *r, struct bytes key)
{
    struct search s = {.key = key};
    search_row(&s, r);
    return !s.missed;
}
