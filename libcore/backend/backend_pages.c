/* Finds the pages of a revision without waiting for them.
 *
 * A compressed row mostly lies in one or two leaves, and every look-up of LMDB touches the leaf. So
 * this file follows the branch pages in the map itself. What it finds is only a hint: it stops at
 * a page whose head is not valid, and leaves the damage to the real read. It trusts a page's nodes,
 * as LMDB does in that read. */
#include <unistd.h>

#include "backend/backend_int.h"
#include "backend/extents.h"
#include "backend/walk_int.h"
#include "base/endian.h"

/* Of one row. The cursor that reads a longer row asks for the rest (backend/read_ahead.h). */
enum { LEAVES_MAX = 3, OVERFLOW_PAGES_MAX = 8 };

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
    return page != NULL && walk__head_fault(page, s->page_bytes, number, kind) == NULL ? page : NULL;
}

/* Asks for a page, or tests it. Returns true if the search may look into it. */
static bool meet(struct search *s, uint64_t number, uint16_t kind)
{
    const uint8_t *page = page_at(s, number);
    if (s->missed || page == NULL) return false;
    const size_t system_bytes = (size_t)sysconf(_SC_PAGESIZE);
    const size_t bytes = system_bytes > s->page_bytes ? system_bytes : s->page_bytes;
    const uintptr_t start = (uintptr_t)page / system_bytes * system_bytes;
    if (kind == s->asked_kind) extents_ask_map(start, bytes);
    if (s->asked_kind == 0) s->missed = !extents_are_cached(start, bytes);
    return !s->missed && kind != s->asked_kind;
}

/* The keys of a row's pieces begin with its own. */
static bool is_of_row(const struct search *s, struct bytes key)
{
    return key.len >= s->key.len && bytes_eq(bytes_of(key.data, s->key.len), s->key);
}

static void meet_overflow_pages(struct search *s, const uint8_t *leaf)
{
    unsigned i = walk__count_below(leaf, WALK_PAGE_LEAF, s->key, false);
    for (; i < walk__node_count(leaf) && s->overflow_pages < OVERFLOW_PAGES_MAX; i++) {
        struct walk_node n;
        walk__node(leaf, i, WALK_PAGE_LEAF, &n);
        if (!is_of_row(s, n.key)) return;
        if (n.flags != WALK_NODE_BIG) continue;
        s->overflow_pages++;
        (void)meet(s, endian_load_le64(n.value), WALK_PAGE_OVERFLOW);
    }
}

/* Goes down to the leaf for `key`. Returns the key at which the next leaf begins, or nothing. */
static struct bytes meet_leaf(struct search *s, struct bytes key)
{
    struct bytes next = BYTES_EMPTY;
    uint64_t number = s->table.root;
    for (unsigned level = 1; level < s->table.depth; level++) {
        /* The higher levels have few pages, which all reads keep in memory. */
        if (level + 1 == s->table.depth && !meet(s, number, WALK_PAGE_BRANCH)) return BYTES_EMPTY;
        const uint8_t *branch = enter(s, number, WALK_PAGE_BRANCH);
        if (branch == NULL) return BYTES_EMPTY;
        const unsigned after = walk__count_below(branch, WALK_PAGE_BRANCH, key, true);
        struct walk_node n;
        if (after < walk__node_count(branch)) {
            walk__node(branch, after, WALK_PAGE_BRANCH, &n);
            next = n.key;
        }
        walk__node(branch, after - 1, WALK_PAGE_BRANCH, &n);
        number = n.child;
    }
    const uint8_t *leaf = meet(s, number, WALK_PAGE_LEAF) ? enter(s, number, WALK_PAGE_LEAF) : NULL;
    if (leaf != NULL) meet_overflow_pages(s, leaf);
    return next;
}

/* The main table has the root of each other table. Every commit writes it, so it is in memory. */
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
    return s->table.depth <= WALK_DEPTH_MAX;
}

static void search_row(struct search *s, const struct backend_read *r)
{
    struct bytes from = s->key;
    if (!open_table(s, r)) return;
    for (unsigned leaves = 0; leaves < LEAVES_MAX && is_of_row(s, from); leaves++)
        from = meet_leaf(s, from);
}

void backend__ask(struct backend_read *r, struct bytes key, enum backend_ask what)
{
    struct search s = {
        .key = key, .asked_kind = what == BACKEND_ASK_LEAVES ? WALK_PAGE_LEAF : WALK_PAGE_OVERFLOW};
    search_row(&s, r);
}

bool backend__is_cached(struct backend_read *r, struct bytes key)
{
    struct search s = {.key = key};
    search_row(&s, r);
    return !s.missed;
}
