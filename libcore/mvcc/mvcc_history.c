/* The changes of [from, to] in order, from the backend and both runs.
 *
 * A view's pair was taken before its transaction began, so the backend may hold rows that the runs hold as well, never
 * the other way round a gap. The first row of the older run is the border: below it the backend speaks, from it on the runs. */
#include "mvcc/mvcc_int.h"

enum { STAGE_BACKEND, STAGE_FROZEN, STAGE_ACTIVE, STAGE_END };
enum { GAP = 1 }; /* a result of from_backend(): a row is missing */

void mvcc_history_init(struct mvcc_history *h, struct mvcc_view *v, int64_t from, int64_t to)
{
    ASSERT(to <= v->rev || v->rev < 0);
    *h = (struct mvcc_history){.v = v, .from = from < 0 ? 0 : from, .to = to};
    h->last_main = h->from - 1;
}

void mvcc_history_deinit(struct mvcc_history *h)
{
    if (h->cursor != NULL) h->v->m->backend->cursor_close(h->cursor);
    h->cursor = NULL;
    h->stage = STAGE_END;
    if (h->rows != NULL) alloc_free(h->v->m->alloc, h->rows, h->row_cap * sizeof *h->rows);
    h->rows = NULL;
    h->narrow = false;
}

static size_t run_rows(const struct mvcc_run *run)
{
    return run == NULL ? 0 : atomic_load_explicit(&run->row_count, memory_order_acquire);
}

/* The first row of the runs; false when they are empty. */
static bool runs_first(const struct mvcc_pair *p, struct mvcc_rev *out)
{
    const struct mvcc_run *run = run_rows(p->frozen) > 0 ? p->frozen : p->active;
    if (run_rows(run) == 0) return false;
    const struct mvcc_run_row row = mvcc__run_at(run, 0);
    *out = (struct mvcc_rev){row.main, row.sub};
    return true;
}

static int next_stage(struct mvcc_history *h)
{
    h->stage++;
    h->positioned = false;
    return E_NOTFOUND;
}

/* Moves to the first row of revision `from` or later. A search passes rows without verifying them,
 * so a damaged key can lead it too far, and a watch would miss events. Unless it finds the very
 * row, it steps there from a verified earlier one. */
static int backend_seek(struct mvcc_history *h, struct bytes *k, struct bytes *v)
{
    const struct backend *b = h->v->m->backend;
    uint8_t room[2][REV_KEY_TOMB_BYTES];
    const struct bytes wanted = mvcc__rev_key(h->from, 0, false, room[0]);
    int rc = b->seek(h->cursor, wanted, k, v);
    if (rc == 0 && k->len >= wanted.len && memcmp(k->data, wanted.data, wanted.len) == 0) return 0;
    for (int64_t at = h->from; at > 0;) {
        if (rc != E_NOTFOUND && (rc < 0 || bytes_cmp(*k, wanted) < 0)) break;
        const int64_t back = h->from - at + 1;
        at = back < at ? at - back : 0;
        rc = b->seek(h->cursor, mvcc__rev_key(at, 0, false, room[1]), k, v);
    }
    while (rc == 0 && bytes_cmp(*k, wanted) < 0)
        rc = b->next(h->cursor, k, v);
    return rc;
}

static int backend_row(struct mvcc_history *h, struct bytes *k, struct bytes *v, struct errmsg *em)
{
    const struct backend *b = h->v->m->backend;
    if (h->positioned) return b->next(h->cursor, k, v);
    int rc = mvcc__view_begin_read(h->v, em);
    if (rc == 0) rc = b->cursor_open(h->v->read, TABLE_KEY, &h->cursor);
    if (rc < 0) return rc;
    h->positioned = true;
    if (h->mode == MVCC_HISTORY_BRIEF) h->brief = backend_cursor_brief(b, h->cursor);
    if (h->mode == MVCC_HISTORY_VERIFIED) h->brief = backend_cursor_verified(b, h->cursor);
    return h->from == 0 ? b->seek(h->cursor, BYTES_EMPTY, k, v) : backend_seek(h, k, v);
}

/* A history from the beginning is a hash's. It reads on to the end of the table, where the backend
 * finds out whether a row was missing. */
static int backend_finish(struct mvcc_history *h, int rc, struct errmsg *em)
{
    const struct backend *b = h->v->m->backend;
    while (rc == 0 && h->from == 0)
        rc = b->next(h->cursor, NULL, NULL);
    return rc < 0 && rc != E_NOTFOUND ? backend_read_failed(b, h->v->read, rc, em) : 0;
}

static void backend_done(struct mvcc_history *h)
{
    if (h->cursor != NULL) h->v->m->backend->cursor_close(h->cursor);
    h->cursor = NULL;
}

static struct backend_brief brief_of(const struct mvcc_history *h, struct bytes kv)
{
    return h->brief != NULL ? *h->brief : backend_brief_of(kv);
}

/* Checks that nothing lies between the latest row and `row`. Returns 0, GAP or E_COMPACTED. A page
 * that the disk returns in an outdated state has valid checksums, but revisions and their sub
 * revisions are consecutive above the compaction. */
static int check_sequence(const struct mvcc_history *h, struct mvcc_rev row)
{
    const struct mvcc *m = h->v->m;
    const bool begun = h->last_main >= h->from;
    if (h->from == 0 || h->v->pin_rev > h->from) return 0;
    if (mvcc__rev_follows((struct mvcc_rev){h->last_main, h->last_sub}, row)) return 0;
    if (begun && !mvcc__rev_less(h->last_main, h->last_sub, row.main, row.sub)) return GAP;
    const bool from_is_incomplete = row.main == h->from || (!begun && h->from > 1);
    if (from_is_incomplete && h->from <= atomic_load(&m->compacted)) return E_COMPACTED;
    const int64_t last_incomplete = row.sub > 0 ? row.main : row.main - 1;
    return last_incomplete >= m->gapless_from ? GAP : 0;
}

/* The same where the backend's part ends: before the first row of the runs, or after `to`. */
static int check_end(const struct mvcc_history *h)
{
    struct mvcc_rev first;
    if (runs_first(h->v->pair, &first) && first.main <= h->to) return check_sequence(h, first);
    return h->last_main >= h->to ? 0 : check_sequence(h, (struct mvcc_rev){h->to + 1, 0});
}

/* `rc` is the result of the last move of the cursor. Returns as from_backend(). */
static int leave_backend(struct mvcc_history *h, int rc, struct errmsg *em)
{
    rc = backend_finish(h, rc, em);
    if (rc == 0) rc = check_end(h);
    if (rc != 0) return rc;
    backend_done(h);
    return next_stage(h);
}

/* The next one from the backend; E_NOTFOUND moves on to the runs. Also returns GAP. */
static int from_backend(struct mvcc_history *h, struct mvcc_change *out, struct errmsg *em)
{
    struct mvcc_rev first = {0};
    bool runs = runs_first(h->v->pair, &first);
    /* An entry's rows are in one run: what begins with `from` has all of it. */
    if (runs && first.main <= h->from) return next_stage(h);
    struct bytes k, v;
    struct mvcc_rev rev;
    bool tomb;
    int rc = backend_row(h, &k, &v, em);
    if (rc < 0 && rc != E_NOTFOUND) return h->positioned ? backend_finish(h, rc, em) : rc;
    if (rc == 0 && mvcc__rev_parse(k, &rev, &tomb) < 0) {
        errmsg_set(em, "table \"key\": a key of %zu bytes is not a valid revision", k.len);
        return E_CORRUPT;
    }
    bool over = rc == E_NOTFOUND || rev.main > h->to ||
                (runs && !mvcc__rev_less(rev.main, rev.sub, first.main, first.sub));
    if (over) return leave_backend(h, rc, em);
    rc = check_sequence(h, rev);
    if (rc != 0) return rc;
    h->last_main = rev.main;
    h->last_sub = rev.sub;
    *out = (struct mvcc_change){.main = rev.main, .sub = rev.sub, .deletion = tomb, .kv = v};
    out->brief = brief_of(h, v);
    return 0;
}

/* Calling the store damaged halts the member, so a new transaction repeats the step first. Returns
 * E_CORRUPT if that finds a gap too, and E_INTR if not. */
static int confirm_gap(const struct mvcc_history *h, struct errmsg *em)
{
    const struct backend *b = h->v->m->backend;
    struct mvcc_view fresh = *h->v;
    struct mvcc_history again;
    struct mvcc_change c = {0};
    int rc = 0;
    fresh.read = NULL;
    mvcc_history_init(&again, &fresh, h->last_main < h->from ? h->from : h->last_main, h->to);
    again.mode = MVCC_HISTORY_BRIEF;
    while (rc == 0 && c.main <= h->last_main)
        rc = from_backend(&again, &c, em);
    mvcc_history_deinit(&again);
    if (rc == GAP) {
        struct errmsg what;
        errmsg_set(&what, "table \"key\": rows after revision %lld are missing or outdated",
                   (long long)h->last_main);
        backend_read_damaged(b, fresh.read, what.text);
        errmsg_set(em, "%s", what.text);
        rc = E_CORRUPT;
    }
    if (fresh.read != NULL) b->read_end(fresh.read);
    return rc == 0 || rc == E_NOTFOUND || rc == E_COMPACTED ? E_INTR : rc;
}

static int from_run(struct mvcc_history *h, const struct mvcc_run *run, struct mvcc_change *out)
{
    size_t n = run_rows(run);
    if (n == 0) return next_stage(h);
    if (!h->positioned) {
        h->at = mvcc__run_lower(run, n, h->from, 0);
        h->positioned = true;
    }
    if (h->at >= n) return next_stage(h);
    const struct mvcc_run_row row = mvcc__run_at(run, h->at);
    if (row.main > h->to) return next_stage(h);
    h->at++;
    *out =
        (struct mvcc_change){.main = row.main, .sub = row.sub, .deletion = row.tomb, .kv = row.kv};
    out->brief = backend_brief_of(row.kv);
    return 0;
}

int mvcc_history_next(struct mvcc_history *h, struct mvcc_change *out, struct errmsg *em)
{
    ASSERT(!h->v->suspended);
    if (h->narrow) return mvcc__history_next_listed(h, out, em);
    int rc = E_NOTFOUND;
    while (rc == E_NOTFOUND && h->stage != STAGE_END) {
        if (h->stage == STAGE_BACKEND) {
            rc = from_backend(h, out, em);
            if (rc == GAP) rc = confirm_gap(h, em);
        } else {
            const struct mvcc_pair *p = h->v->pair;
            rc = from_run(h, h->stage == STAGE_FROZEN ? p->frozen : p->active, out);
        }
    }
    return rc;
}

int mvcc_history_kv(struct mvcc_history *h, const struct mvcc_change *c, uint8_t *to,
                    struct errmsg *em)
{
    const struct backend *b = h->v->m->backend;
    ASSERT(!c->deletion && c->kv.len < c->brief.whole_bytes);
    if (h->cursor != NULL && b->cursor_whole != NULL) {
        const int rc = b->cursor_whole(h->cursor, to);
        return rc < 0 ? backend_read_failed(b, h->v->read, rc, em) : 0;
    }
    struct bytes kv = BYTES_EMPTY;
    const int rc = mvcc_view_kv(h->v, &(struct mvcc_row){.mod = c->main, .sub = c->sub}, &kv, em);
    if (rc < 0) return rc;
    if (kv.len != c->brief.whole_bytes) {
        errmsg_set(em, "table \"key\": two reads of revision %lld,%u differ in length",
                   (long long)c->main, c->sub);
        return E_CORRUPT;
    }
    memcpy(to, kv.data, kv.len);
    return 0;
}
