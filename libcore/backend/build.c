/* The builder; the form of the file is in walk_int.h.
 *
 * Idea: rows fill a leaf; a full leaf is written with the next page number, and its first key and number go into the open
 * branch one level up; the runs of long values are written at once. LMDB wants two children in a branch at least, so the
 * newest full branch of a level waits until the next one has two: the last one can take a child over.
 *
 * Keys that LMDB cannot hold are stored under stand-ins (backend_key.h), which sort by a hash behind the head that they
 * share with other long keys. So all keys that share a head that long are gathered and put in the order of
 * what is stored. */
#include "backend/build.h"

#include <stdlib.h>

#include "backend/row.h"
#include "backend/row_again.h"
#include "backend/walk_int.h"
#include "base/assert.h"
#include "base/buf.h"
#include "base/endian.h"
#include "base/err.h"

enum {
    BUILD_PAGE_BYTES = 4096,
    FIRST_PAGE = 2,
    BLOCK_BYTES = 512 * 1024,
    LEVELS_MAX = WALK_DEPTH_MAX,
    POINTER_BYTES = 2,
    META_FREE_AT = 40, /* as in walk_meta.c */
    META_MAIN_AT = 88,
    META_LAST_PAGE_AT = 136,
    META_TXN_AT = 144,
    /* LMDB's me_nodemax: two nodes must fit into a page. */
    NODE_BYTES_MAX = (((BUILD_PAGE_BYTES - WALK_HEAD_BYTES) / 2) & -2) - POINTER_BYTES,
    /* A branch holds no more children than nodes without keys would take. */
    CHILDREN_MAX = (BUILD_PAGE_BYTES - WALK_HEAD_BYTES) / (WALK_NODE_BYTES + POINTER_BYTES),
    /* Names of users that long, and that much alike, are no accident. */
    GROUP_BYTES_MAX = 64 * 1024 * 1024
};

#define META_MAGIC      0xBEEFC0DEu
#define META_VERSION    1u
#define VALUE_BYTES_MAX INT32_MAX

/* An open branch: its children, to be laid out when it is written. */
struct branch {
    unsigned count;
    unsigned bytes; /* of nodes and pointers, all keys counted */
    unsigned key_bytes;
    struct {
        uint64_t child;
        uint16_t key_at, key_len;
    } e[CHILDREN_MAX];
    uint8_t keys[BUILD_PAGE_BYTES + KEY_STORED_BYTES_MAX];
};

struct level {
    struct branch *open, *full; /* `full` waits when it has children */
};

struct backend_build {
    const struct alloc *alloc;
    const struct disk *disk;
    struct disk_file *file;
    uint64_t next_page;

    uint8_t *block; /* pages not yet written; the first of them is block_page */
    size_t block_bytes;
    uint64_t written; /* bytes of the file */

    bool filling; /* `table`, whose last key is known */
    enum table table;
    uint32_t begun; /* tables that had rows: bits 1 << enum table */
    struct buf last_key;
    struct walk_record record[TABLE_COUNT];
    struct walk_record now; /* of the tree under way */
    struct row_writer writer;
    unsigned retried_codecs;
    struct row_reader reader; /* decompresses a row of those, */
    struct buf body;          /* which is compressed again into this */
    struct tally tally;

    /* The open leaf. */
    uint8_t leaf[BUILD_PAGE_BYTES];
    unsigned leaf_count, leaf_upper;
    struct level level[LEVELS_MAX]; /* 0 is the one above the leaves */

    /* Long keys with one head: u16 stored key length, u32 value length, stored key, stored value. */
    struct buf group;
    size_t group_count;
};

/* --- bytes out --------------------------------------------------------------------------------------- */

static int flush(struct backend_build *b)
{
    if (b->block_bytes == 0) return 0;
    int rc = b->disk->write(b->disk->arg, b->file, b->written, bytes_of(b->block, b->block_bytes));
    if (rc < 0) return rc;
    b->written += b->block_bytes;
    b->block_bytes = 0;
    return 0;
}

static int out(struct backend_build *b, const void *data, size_t len)
{
    const uint8_t *p = data;
    while (len > 0) {
        size_t n = BLOCK_BYTES - b->block_bytes;
        if (n > len) n = len;
        if (p != NULL)
            memcpy(b->block + b->block_bytes, p, n);
        else
            memset(b->block + b->block_bytes, 0, n);
        b->block_bytes += n;
        if (p != NULL) p += n;
        len -= n;
        int rc = b->block_bytes == BLOCK_BYTES ? flush(b) : 0;
        if (rc < 0) return rc;
    }
    return 0;
}

static void set_head(uint8_t *page, uint64_t number, unsigned flags, unsigned lower, unsigned upper)
{
    memset(page, 0, WALK_HEAD_BYTES);
    endian_store_le64(page, number);
    endian_store_le16(page + 10, (uint16_t)flags);
    endian_store_le16(page + 12, (uint16_t)lower);
    endian_store_le16(page + 14, (uint16_t)upper);
}

/* --- nodes ------------------------------------------------------------------------------------------- */

static unsigned even(size_t n)
{
    return (unsigned)((n + 1) & ~(size_t)1);
}

/* Lays a node into a page whose nodes begin at `*upper`; the caller knows that it fits. */
static void put_node(uint8_t *page, unsigned i, unsigned *upper, struct bytes key, uint64_t number,
                     unsigned flags, struct bytes value)
{
    unsigned bytes = even(WALK_NODE_BYTES + key.len + value.len);
    ASSERT(*upper >= WALK_HEAD_BYTES + POINTER_BYTES * (i + 1) + bytes);
    *upper -= bytes;
    uint8_t *node = page + *upper;
    endian_store_le32(node, (uint32_t)number);
    endian_store_le16(node + 4, (uint16_t)flags);
    endian_store_le16(node + 6, (uint16_t)key.len);
    if (key.len > 0) memcpy(node + WALK_NODE_BYTES, key.data, key.len);
    if (value.len > 0) memcpy(node + WALK_NODE_BYTES + key.len, value.data, value.len);
    endian_store_le16(page + WALK_HEAD_BYTES + (size_t)POINTER_BYTES * i, (uint16_t)*upper);
}

/* --- branches ---------------------------------------------------------------------------------------- */

static unsigned child_bytes(struct bytes key)
{
    return POINTER_BYTES + even(WALK_NODE_BYTES + key.len);
}

static void branch_add(struct branch *br, struct bytes key, uint64_t child)
{
    ASSERT(br->count < CHILDREN_MAX);
    br->e[br->count].child = child;
    br->e[br->count].key_at = (uint16_t)br->key_bytes;
    br->e[br->count].key_len = (uint16_t)key.len;
    memcpy(br->keys + br->key_bytes, key.data, key.len);
    br->key_bytes += (unsigned)key.len;
    br->bytes += child_bytes(key);
    br->count++;
}

static void branch_reset(struct branch *br)
{
    br->count = br->bytes = br->key_bytes = 0;
}

static struct bytes branch_key(const struct branch *br, unsigned i)
{
    return bytes_of(br->keys + br->e[i].key_at, br->e[i].key_len);
}

static int branch_write(struct backend_build *b, struct branch *br, uint64_t *number)
{
    uint8_t page[BUILD_PAGE_BYTES] = {0};
    unsigned upper = BUILD_PAGE_BYTES;
    ASSERT(br->count >= 2);
    for (unsigned i = 0; i < br->count; i++) {
        uint64_t child = br->e[i].child;
        /* The first key is never looked at, and LMDB leaves it out. */
        put_node(page, i, &upper, i == 0 ? BYTES_EMPTY : branch_key(br, i), child & UINT32_MAX,
                 (unsigned)(child >> 32), BYTES_EMPTY);
    }
    *number = b->next_page++;
    set_head(page, *number, WALK_PAGE_BRANCH, WALK_HEAD_BYTES + POINTER_BYTES * br->count, upper);
    b->now.branch_pages++;
    return out(b, page, sizeof page);
}

static int level_memory(struct backend_build *b, struct level *l)
{
    if (l->open == NULL) l->open = alloc_zero(b->alloc, sizeof *l->open);
    if (l->full == NULL) l->full = alloc_zero(b->alloc, sizeof *l->full);
    return l->open == NULL || l->full == NULL ? E_NOMEM : 0;
}

/* Puts a child into level `depth`; a branch that is written on the way is a child of the level above. */
static int lead_to(struct backend_build *b, unsigned depth, struct bytes first_key, uint64_t child)
{
    uint8_t key[KEY_STORED_BYTES_MAX];
    memcpy(key, first_key.data, first_key.len);
    struct bytes up = bytes_of(key, first_key.len);
    for (;; depth++) {
        ASSERT(depth < LEVELS_MAX);
        struct level *l = &b->level[depth];
        int rc = level_memory(b, l);
        if (rc < 0) return rc;
        if (WALK_HEAD_BYTES + l->open->bytes + child_bytes(up) <= BUILD_PAGE_BYTES) {
            branch_add(l->open, up, child);
            return 0;
        }
        struct branch *full = l->full;
        bool write = full->count > 0;
        uint64_t number = 0;
        if (write) rc = branch_write(b, full, &number);
        if (rc < 0) return rc;
        uint8_t next[KEY_STORED_BYTES_MAX];
        size_t next_len = write ? full->e[0].key_len : 0;
        if (write) memcpy(next, full->keys, next_len);
        l->full = l->open;
        l->open = full;
        branch_reset(l->open);
        branch_add(l->open, up, child);
        if (!write) return 0;
        memcpy(key, next, next_len);
        up.len = next_len;
        child = number;
    }
}

/* The last branch of a level would have one child: it takes over one of the branch before. */
static void even_out(struct level *l)
{
    struct branch *from = l->full, *to = l->open;
    if (from->count == 0 || to->count >= 2) return;
    ASSERT(from->count > 2);
    uint8_t key[KEY_STORED_BYTES_MAX];
    uint64_t child = to->e[0].child;
    size_t len = to->e[0].key_len;
    memcpy(key, to->keys, len);
    struct bytes last = branch_key(from, from->count - 1);
    branch_reset(to);
    branch_add(to, last, from->e[from->count - 1].child);
    branch_add(to, bytes_of(key, len), child);
    from->bytes -= child_bytes(last);
    from->count--;
}

static int write_up(struct backend_build *b, unsigned depth, struct branch *br)
{
    uint64_t number = 0;
    int rc = branch_write(b, br, &number);
    if (rc == 0) rc = lead_to(b, depth + 1, branch_key(br, 0), number);
    branch_reset(br);
    return rc;
}

/* Writes all open branches; sets root and depth of the tree, whose leaves are written. */
static int finish_branches(struct backend_build *b)
{
    for (unsigned depth = 0;; depth++) {
        ASSERT(depth < LEVELS_MAX);
        struct level *l = &b->level[depth];
        if (l->full->count == 0 && l->open->count == 1) {
            b->now.root = l->open->e[0].child;
            b->now.depth = (uint16_t)(depth + 1);
            branch_reset(l->open);
            return 0;
        }
        even_out(l);
        int rc = l->full->count > 0 ? write_up(b, depth, l->full) : 0;
        if (rc == 0) rc = write_up(b, depth, l->open);
        if (rc < 0) return rc;
    }
}

/* --- leaves ------------------------------------------------------------------------------------------ */

static void leaf_reset(struct backend_build *b)
{
    memset(b->leaf, 0, sizeof b->leaf);
    b->leaf_count = 0;
    b->leaf_upper = BUILD_PAGE_BYTES;
}

static int leaf_write(struct backend_build *b)
{
    struct walk_node first;
    uint64_t number = b->next_page++;
    set_head(b->leaf, number, WALK_PAGE_LEAF, WALK_HEAD_BYTES + POINTER_BYTES * b->leaf_count,
             b->leaf_upper);
    walk__node(b->leaf, 0, WALK_PAGE_LEAF, &first);
    int rc = out(b, b->leaf, sizeof b->leaf);
    if (rc == 0) rc = lead_to(b, 0, first.key, number);
    b->now.leaf_pages++;
    leaf_reset(b);
    return rc;
}

/* Writes a long value in pages of its own; `number` of the first. */
static int overflow_write(struct backend_build *b, struct bytes value, uint64_t *number)
{
    uint8_t page_head[WALK_HEAD_BYTES];
    uint64_t bytes = WALK_HEAD_BYTES + (uint64_t)value.len;
    uint64_t pages = (bytes + BUILD_PAGE_BYTES - 1) / BUILD_PAGE_BYTES;
    *number = b->next_page;
    b->next_page += pages;
    b->now.overflow_pages += pages;
    set_head(page_head, *number, WALK_PAGE_OVERFLOW, 0, 0);
    endian_store_le32(page_head + 12, (uint32_t)pages);
    int rc = out(b, page_head, sizeof page_head);
    if (rc == 0) rc = out(b, value.data, value.len);
    return rc < 0 ? rc : out(b, NULL, (size_t)(pages * BUILD_PAGE_BYTES - bytes));
}

/* A row as it is stored. */
static int leaf_put(struct backend_build *b, struct bytes key, struct bytes value, unsigned flags)
{
    uint8_t where[8];
    struct bytes inside = value;
    if (WALK_NODE_BYTES + key.len + value.len > NODE_BYTES_MAX) {
        uint64_t number = 0;
        int rc = overflow_write(b, value, &number);
        if (rc < 0) return rc;
        endian_store_le64(where, number);
        inside = bytes_of(where, sizeof where);
        flags |= WALK_NODE_BIG;
    }
    unsigned need = POINTER_BYTES + even(WALK_NODE_BYTES + key.len + inside.len);
    unsigned lower = WALK_HEAD_BYTES + POINTER_BYTES * b->leaf_count;
    int rc = b->leaf_count > 0 && lower + need > b->leaf_upper ? leaf_write(b) : 0;
    if (rc < 0) return rc;
    put_node(b->leaf, b->leaf_count, &b->leaf_upper, key, value.len, flags, inside);
    b->leaf_count++;
    b->now.rows++;
    return 0;
}

static int sink_put(void *arg, struct record r)
{
    return leaf_put(arg, r.key, r.bytes, 0);
}

static size_t sink_room(void *arg)
{
    const struct backend_build *b = arg;
    return b->leaf_upper - WALK_HEAD_BYTES - POINTER_BYTES * b->leaf_count;
}

static int row_put(struct backend_build *b, struct bytes key, struct bytes value)
{
    const struct record_sink sink = {sink_put, sink_room, b};
    return row_write(&b->writer, b->table, (struct record){key, value}, &sink,
                     &b->tally.table[b->table]);
}

static void tree_begin(struct backend_build *b)
{
    b->now = (struct walk_record){.root = WALK_ROOT_NONE};
    leaf_reset(b);
}

static int tree_end(struct backend_build *b, struct walk_record *record)
{
    int rc = b->leaf_count > 0 ? leaf_write(b) : 0;
    if (rc == 0 && b->now.rows > 0) rc = finish_branches(b);
    *record = b->now;
    return rc;
}

/* --- groups of long keys ------------------------------------------------------------------------------- */

enum { GROUP_HEAD_BYTES = 6 };

static struct bytes group_key(const uint8_t *item)
{
    return bytes_of(item + GROUP_HEAD_BYTES, endian_load_le16(item));
}

static int by_stored_key(const void *x, const void *y)
{
    const uint8_t *const *a = x;
    const uint8_t *const *b = y;
    return bytes_cmp(group_key(*a), group_key(*b));
}

static int group_put(struct backend_build *b, struct bytes key, struct bytes value)
{
    struct stored_key s;
    backend__key_store(&s, key);
    size_t extra = s.is_stand_in ? KEY_LENGTH_BYTES + key.len : 0;
    uint8_t head[GROUP_HEAD_BYTES];
    int rc = buf_reserve(&b->group, sizeof head + s.key.len + extra + value.len);
    if (rc < 0) return rc;
    endian_store_le16(head, (uint16_t)s.key.len);
    endian_store_le32(head + 2, (uint32_t)(extra + value.len));
    (void)buf_put(&b->group, head, sizeof head);
    (void)buf_put_bytes(&b->group, s.key);
    (void)(s.is_stand_in ? backend__key_wrap(&b->group, key, value)
                         : buf_put_bytes(&b->group, value));
    b->group_count++;
    return 0;
}

static int group_flush(struct backend_build *b)
{
    if (b->group_count == 0) return 0;
    const uint8_t **items = alloc_new(b->alloc, b->group_count * sizeof *items);
    if (items == NULL) return E_NOMEM;
    const uint8_t *p = b->group.data;
    for (size_t i = 0; i < b->group_count; i++) {
        items[i] = p;
        p += GROUP_HEAD_BYTES + (size_t)endian_load_le16(p) + endian_load_le32(p + 2);
    }
    qsort(items, b->group_count, sizeof *items, by_stored_key);
    int rc = 0;
    for (size_t i = 0; i < b->group_count && rc == 0; i++) {
        struct bytes key = group_key(items[i]);
        struct bytes value = bytes_of(key.data + key.len, endian_load_le32(items[i] + 2));
        rc = row_put(b, key, value);
    }
    alloc_free(b->alloc, items, b->group_count * sizeof *items);
    buf_reset(&b->group);
    b->group_count = 0;
    return rc;
}

/* Whether `key` stands with the gathered ones: it has their head. */
static bool in_group(const struct backend_build *b, struct bytes key)
{
    if (b->group_count == 0) return false;
    return key.len >= KEY_HEAD_BYTES &&
           memcmp(group_key(b->group.data).data, key.data, KEY_HEAD_BYTES) == 0;
}

/* --- face --------------------------------------------------------------------------------------------- */

int backend_build_new(const struct alloc *alloc, const struct disk *disk, struct disk_file *file,
                      struct backend_encoding encoding, struct backend_build **out_build)
{
    struct backend_build *b = alloc_zero(alloc, sizeof *b);
    if (b == NULL) return E_NOMEM;
    b->alloc = alloc;
    b->disk = disk;
    b->file = file;
    b->next_page = FIRST_PAGE;
    b->written = (uint64_t)FIRST_PAGE * BUILD_PAGE_BYTES; /* the meta pages come last */
    buf_init(&b->last_key, alloc, SIZE_MAX);
    buf_init(&b->group, alloc, GROUP_BYTES_MAX);
    if (encoding.format == 0) encoding.format = BACKEND_FORMAT_MAX;
    row_writer_init(&b->writer, alloc, encoding);
    row_reader_init(&b->reader, alloc);
    buf_init(&b->body, alloc, INT32_MAX);
    b->tally.format = b->writer.encoding.format;
    b->writer.effort = BACKEND_DENSE;
    b->block = alloc_new(alloc, BLOCK_BYTES);
    if (b->block == NULL) {
        backend_build_free(b);
        return E_NOMEM;
    }
    for (unsigned t = 0; t < TABLE_COUNT; t++)
        b->record[t] = (struct walk_record){.root = WALK_ROOT_NONE};
    *out_build = b;
    return 0;
}

void backend_build_free(struct backend_build *b)
{
    if (b == NULL) return;
    for (unsigned i = 0; i < LEVELS_MAX; i++) {
        alloc_free(b->alloc, b->level[i].open, sizeof *b->level[i].open);
        alloc_free(b->alloc, b->level[i].full, sizeof *b->level[i].full);
    }
    alloc_free(b->alloc, b->block, BLOCK_BYTES);
    buf_deinit(&b->last_key);
    buf_deinit(&b->group);
    row_writer_deinit(&b->writer);
    row_reader_deinit(&b->reader);
    buf_deinit(&b->body);
    alloc_free(b->alloc, b, sizeof *b);
}

void backend_build_set_effort(struct backend_build *b, enum backend_effort effort)
{
    b->writer.effort = effort;
}

void backend_build_set_retried(struct backend_build *b, unsigned codecs, enum backend_effort effort)
{
    b->retried_codecs = codecs;
    b->writer.retry_effort = effort;
}

void backend_build_set_spare(struct backend_build *b, uint64_t bytes)
{
    b->writer.spare_bytes = bytes;
}

uint64_t backend_build_bytes(const struct backend_build *b)
{
    return b->next_page * BUILD_PAGE_BYTES;
}

static int wrong(struct errmsg *em, int rc, const char *why)
{
    errmsg_set(em, "cannot build a store: %s", why);
    return rc;
}

static int end_table(struct backend_build *b)
{
    if (!b->filling) return 0;
    int rc = group_flush(b);
    if (rc == 0) rc = tree_end(b, &b->record[b->table]);
    b->filling = false;
    return rc;
}

static int begin_table(struct backend_build *b, enum table t)
{
    int rc = end_table(b);
    if (rc < 0) return rc;
    tree_begin(b);
    b->filling = true;
    b->table = t;
    b->begun |= 1U << t;
    buf_reset(&b->last_key);
    return 0;
}

static int check_order(struct backend_build *b, enum table t, struct bytes key, struct errmsg *em)
{
    bool same = b->filling && t == b->table;
    if (key.len == 0) return wrong(em, E_CORRUPT, "a key is empty");
    if (b->writer.encoding.format != 1 && row_is_piece(t, key))
        return wrong(em, E_CORRUPT, "a key is not a valid revision");
    if (!same && (b->begun & 1U << t) != 0) return wrong(em, E_CORRUPT, "a table appears twice");
    if (same && bytes_cmp(buf_bytes(&b->last_key), key) >= 0)
        return wrong(em, E_CORRUPT, "keys are out of order");
    return 0;
}

/* Ends what comes before the row of `key`. */
static int advance_to(struct backend_build *b, enum table t, struct bytes key)
{
    int rc = !b->filling || t != b->table ? begin_table(b, t) : 0;
    if (rc == 0 && !in_group(b, key)) rc = group_flush(b);
    if (rc < 0) return rc;
    buf_reset(&b->last_key);
    return buf_put_bytes(&b->last_key, key);
}

int backend_build_put(struct backend_build *b, enum table t, struct bytes key, struct bytes value,
                      struct errmsg *em)
{
    int rc = check_order(b, t, key, em);
    if (rc < 0) return rc;
    if (value.len > VALUE_BYTES_MAX - key.len - KEY_LENGTH_BYTES)
        return wrong(em, E_TOOBIG, "a value is too long");
    rc = advance_to(b, t, key);
    if (rc == 0) rc = key.len >= KEY_HEAD_BYTES ? group_put(b, key, value) : row_put(b, key, value);
    return rc < 0 ? wrong(em, rc, err_text(rc)) : 0;
}

int backend_build_put_packed(struct backend_build *b, const struct row *row,
                             const struct row_head *head, struct errmsg *em)
{
    const struct record_sink sink = {sink_put, sink_room, b};
    ASSERT(head->codec != ROW_CODEC_NONE);
    ASSERT(b->writer.encoding.format >= (head->codec == ROW_CODEC_ZSTD ? 2U : 3U));
    ASSERT(row_is_revision(TABLE_KEY, row->key));
    int rc = check_order(b, TABLE_KEY, row->key, em);
    if (rc < 0) return rc;
    rc = advance_to(b, TABLE_KEY, row->key);
    struct row_head best = *head;
    buf_reset(&b->body);
    if (rc == 0 && (b->retried_codecs & 1U << head->codec) != 0)
        rc = row_pack_again(&b->writer, &b->reader, row->value.bytes, &best, &b->body);
    const struct bytes body = b->body.len > 0 ? buf_bytes(&b->body) : row->value.bytes;
    if (rc == 0) rc = row_write_body(&b->writer, row->key, &best, body, &sink);
    if (rc == 0) tally_add(&b->tally.table[TABLE_KEY], row);
    return rc < 0 ? wrong(em, rc, err_text(rc)) : 0;
}

static void store_record(uint8_t *p, const struct walk_record *r)
{
    endian_store_le32(p, r->pad);
    endian_store_le16(p + 4, r->flags);
    endian_store_le16(p + 6, r->depth);
    endian_store_le64(p + 8, r->branch_pages);
    endian_store_le64(p + 16, r->leaf_pages);
    endian_store_le64(p + 24, r->overflow_pages);
    endian_store_le64(p + 32, r->rows);
    endian_store_le64(p + 40, r->root);
}

/* Page 0 says what a store says before its first transaction, page 1 what is. */
static void make_meta(const struct backend_build *b, uint8_t *page, unsigned number,
                      const struct walk_record *main)
{
    const struct walk_record none = {.root = WALK_ROOT_NONE};
    const struct walk_record free_list = {
        .pad = BUILD_PAGE_BYTES, .flags = WALK_FLAG_INTEGER_KEY, .root = WALK_ROOT_NONE};
    memset(page, 0, BUILD_PAGE_BYTES);
    set_head(page, number, WALK_PAGE_META, 0, 0);
    endian_store_le32(page + 16, META_MAGIC);
    endian_store_le32(page + 20, META_VERSION);
    endian_store_le64(page + 32, b->next_page * BUILD_PAGE_BYTES);
    store_record(page + META_FREE_AT, &free_list);
    store_record(page + META_MAIN_AT, number == 0 ? &none : main);
    endian_store_le64(page + META_LAST_PAGE_AT, number == 0 ? 1 : b->next_page - 1);
    endian_store_le64(page + META_TXN_AT, number);
}

/* The file's state is that of transaction 1. */
static int put_tally(struct backend_build *b)
{
    uint8_t raw[TALLY_BYTES];
    if (b->writer.encoding.format == 1) return 0;
    tally_write(&b->tally, 1, raw);
    return leaf_put(b, bytes_str(TALLY_KEY), bytes_of(raw, sizeof raw), 0);
}

static int end_file(struct backend_build *b)
{
    struct walk_record main;
    uint8_t record[WALK_RECORD_BYTES], metas[FIRST_PAGE * BUILD_PAGE_BYTES];
    int rc = end_table(b);
    tree_begin(b);
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
        store_record(record, &b->record[t]);
        rc = leaf_put(b, bytes_str(table_name((enum table)t)), bytes_of(record, sizeof record),
                      WALK_NODE_TABLE);
        if (rc == 0 && t == TABLE_CLUSTER) rc = put_tally(b); /* where its key sorts */
    }
    if (rc == 0) rc = tree_end(b, &main);
    if (rc == 0) rc = flush(b);
    if (rc == 0) rc = b->disk->datasync(b->disk->arg, b->file);
    if (rc < 0) return rc;
    for (unsigned i = 0; i < FIRST_PAGE; i++)
        make_meta(b, metas + (size_t)i * BUILD_PAGE_BYTES, i, &main);
    rc = b->disk->write(b->disk->arg, b->file, 0, bytes_of(metas, sizeof metas));
    return rc < 0 ? rc : b->disk->datasync(b->disk->arg, b->file);
}

int backend_build_tally(struct backend_build *b, const struct tally **out, struct errmsg *em)
{
    const int rc = end_table(b);
    if (rc < 0) return wrong(em, rc, err_text(rc));
    *out = &b->tally;
    return 0;
}

int backend_build_end(struct backend_build *b, struct errmsg *em)
{
    int rc = end_file(b);
    return rc < 0 ? wrong(em, rc, err_text(rc)) : 0;
}
