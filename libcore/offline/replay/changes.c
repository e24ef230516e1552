/* Joins the rows of a store with the entries that made them; see changes.h.
 *
 * The replay records an author for each revision that it makes: the revision, a byte that is 1 for
 * the end of a lease, and then the user and the two ends of each deletion, each after its length.
 * Authors and rows both come in the order of revisions. */
#include "offline/replay/changes.h"

#include "auth/auth.h"
#include "base/endian.h"
#include "base/err.h"
#include "offline/db_rows.h"
#include "offline/replay/evidence.h"
#include "offline/replay/replay.h"

enum { REVISION_BYTES = 8, HEAD_BYTES = REVISION_BYTES + 1, LENGTH_BYTES = 4 };

/* --- recording authors ------------------------------------------------------------------------ */

struct recorder {
    struct offline_sort *authors;
    struct buf record;
};

static int put_text(struct buf *record, struct bytes text)
{
    uint8_t length[LENGTH_BYTES];
    endian_store_le32(length, (uint32_t)text.len);
    const int rc = buf_put(record, length, sizeof length);
    return rc < 0 ? rc : buf_put_bytes(record, text);
}

static struct bytes take_text(struct bytes *rest)
{
    const struct bytes text = bytes_of(rest->data + LENGTH_BYTES, endian_load_le32(rest->data));
    *rest = bytes_of(text.data + text.len, rest->len - LENGTH_BYTES - text.len);
    return text;
}

static int put_deletion(void *record, struct bytes key, struct bytes end)
{
    const int rc = put_text(record, key);
    return rc < 0 ? rc : put_text(record, end);
}

static int record_author(void *arg, int64_t revision, const struct apply_entry *e,
                         struct errmsg *em)
{
    struct recorder *r = arg;
    const bool ends_lease = offline_wal_ends_lease(e->data);
    struct bytes user = offline_wal_user(e->data);
    uint8_t head[HEAD_BYTES];
    /* The leader revokes an expired lease in the name of root. */
    if (ends_lease && bytes_eq(user, AUTH_ROOT)) user = BYTES_EMPTY;
    endian_store_be64(head, (uint64_t)revision);
    head[REVISION_BYTES] = ends_lease;
    buf_reset(&r->record);
    int rc = buf_put(&r->record, head, sizeof head);
    if (rc == 0) rc = put_text(&r->record, user);
    const size_t plain_bytes = r->record.len;
    if (rc == 0) rc = offline_wal_deletions(e->data, put_deletion, &r->record);
    if (rc < 0 && rc != E_UNSUPPORTED) return rc;
    return offline_sort_put(r->authors,
                            bytes_of(r->record.data, rc == 0 ? r->record.len : plain_bytes), em);
}

static int replay(struct offline_changes *c, const char *wal_dir, struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(c->db);
    int rc = offline_sort_new(o, 0, &c->authors, em);
    struct recorder r = {.authors = c->authors};
    buf_init(&r.record, o->alloc, OFFLINE_SORT_RECORD_BYTES_MAX);
    if (rc == 0)
        rc = offline__replay_observed(wal_dir, &c->db,
                                      (struct offline__observer){record_author, &r}, em);
    buf_deinit(&r.record);
    return rc < 0 ? rc : offline_sort_end(c->authors, em);
}

int offline_changes_open(struct offline_changes *c, const char *wal_dir, struct errmsg *em)
{
    struct offline__marks marks;
    const int rc = offline__marks_read(c->db, &marks, em);
    if (rc < 0) return rc;
    c->compacted = marks.compacted > 0 ? marks.compacted : 0;
    return wal_dir != NULL ? replay(c, wal_dir, em) : 0;
}

void offline_changes_close(struct offline_changes *c)
{
    offline_sort_free(c->authors);
    offline_db_close(c->db);
    *c = (struct offline_changes){.db = NULL};
}

/* --- reading changes -------------------------------------------------------------------------- */

struct scan {
    struct offline_sort *authors;
    const struct offline_keys_opts *range;
    offline_event_fn each;
    void *arg;
    struct bytes author; /* the last that was read */
    int64_t author_revision;
    struct errmsg *em;
};

/* A request does not show which of its branches ran, so the cause is known only if all deletions
 * that cover the key are of one kind. */
static enum offline_cause cause_of(struct bytes deletions, struct bytes key)
{
    bool by_key = false;
    bool by_range = false;
    while (deletions.len > 0) {
        struct offline_keys_opts range = {.key = take_text(&deletions)};
        range.end = take_text(&deletions);
        if (offline_keys_in_range(&range, key)) *(range.end.len > 0 ? &by_range : &by_key) = true;
    }
    if (by_key == by_range) return OFFLINE_CAUSE_UNKNOWN;
    return by_key ? OFFLINE_CAUSE_KEY : OFFLINE_CAUSE_RANGE;
}

static int add_author(struct scan *s, struct offline_event *c)
{
    while (s->author_revision < c->id.revision) {
        const int rc = offline_sort_next(s->authors, &s->author, s->em);
        if (rc < 0 && rc != E_NOTFOUND) return rc;
        s->author_revision = rc == 0 ? (int64_t)endian_load_be64(s->author.data) : INT64_MAX;
    }
    if (s->author_revision != c->id.revision || s->author_revision == INT64_MAX) return 0;
    struct bytes rest = bytes_of(s->author.data + HEAD_BYTES, s->author.len - HEAD_BYTES);
    c->user = take_text(&rest);
    if (c->deleted)
        c->cause = s->author.data[REVISION_BYTES] ? OFFLINE_CAUSE_LEASE : cause_of(rest, c->key);
    return 0;
}

static int take_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct scan *s = arg;
    struct offline__rev rev;
    struct pb_kv kv;
    int rc = offline__row(key, value, &rev, &kv, s->em);
    if (rc < 0 || !offline_keys_in_range(s->range, kv.key)) return rc;
    struct offline_event c = {.id = {rev.main, rev.sub},
                              .key = kv.key,
                              .value_bytes = kv.value.len,
                              .lease = kv.lease,
                              .version = kv.version,
                              .deleted = rev.tomb};
    if (s->authors != NULL) rc = add_author(s, &c);
    return rc < 0 ? rc : s->each(s->arg, &c);
}

int offline_changes_scan(struct offline_changes *c, const struct offline_keys_opts *range,
                         offline_event_fn each, void *arg, struct errmsg *em)
{
    struct scan s = {.authors = c->authors, .range = range, .each = each, .arg = arg, .em = em};
    const struct convert_scan scan = {.row = take_row, .arg = &s, .tables = 1U << TABLE_KEY};
    return offline_db_scan(c->db, &scan, em);
}

int offline_changes_value(const struct offline_changes *c, struct offline_event_id id,
                          struct buf *out, struct errmsg *em)
{
    const struct backend *b = offline_db_face(c->db);
    struct offline__rev rev = {.main = id.revision, .sub = id.sub};
    struct backend_read *read = NULL;
    struct bytes row = BYTES_EMPTY;
    struct pb_kv kv;
    uint8_t space[OFFLINE_REV_TOMB_BYTES];
    const struct bytes key = offline__rev_key(&rev, space);
    int rc = b->read_begin(b->arg, &read, em);
    if (rc < 0) return rc;
    rc = b->get(read, TABLE_KEY, key, &row);
    if (rc == 0) rc = offline__row(key, row, &rev, &kv, em);
    if (rc == 0) rc = buf_put_bytes(out, kv.value);
    b->read_end(read);
    return rc == E_NOTFOUND ? E_CORRUPT : rc;
}
