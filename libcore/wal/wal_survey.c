/* One reading of the whole log: its snapshots, its end, and what a start needs of it.
 *
 * Which snapshot a start begins at is known only at the log's end, while the entries behind it come before. So the caller
 * guesses, and what wal_open() would gather for that guess is gathered on the way, under the same locks. Whatever is
 * unusual (a wrong guess, a torn end, a lock, a hole) only drops what was gathered: wal_open() then meets it again and has the words.
 * Rejected: gathering behind every snapshot in turn, which copies each entry of the log to keep the last few. */
#include "base/assert.h"
#include "base/err.h"
#include "base/log_limit.h"
#include "wal/wal_int.h"

/* ---- what is gathered for the guess ----------------------------------------------------------------------- */

struct wal_gathered {
    struct wal_snapshot start;
    struct wal__segments segs; /* locked, from the one that has `start` on */
    struct wal_contents contents;
    struct wal__end end;
};

static void gathered_drop(struct wal_survey *s)
{
    struct wal_gathered *g = s->gathered;
    if (g == NULL) return;
    wal__segments_close(&g->segs, s->opts.disk);
    wal__segments_deinit(&g->segs);
    wal_contents_deinit(&g->contents);
    alloc_free(s->opts.alloc, g, sizeof *g);
    s->gathered = NULL;
}

static void gather_begin(struct wal_survey *s, struct wal_snapshot start)
{
    ASSERT(s->gathered == NULL);
    struct wal_gathered *g = alloc_new(s->opts.alloc, sizeof *g);
    if (g == NULL) return;
    *g = (struct wal_gathered){.start = start, .contents.alloc = s->opts.alloc};
    s->gathered = g;
    if (wal__lock_from(&s->opts, s->dir, start.index, &g->segs, NULL) < 0) gathered_drop(s);
}

static void gather(struct wal_survey *s, struct wal_reader *r, const struct wal_step *step)
{
    struct wal_gathered *g = s->gathered;
    if (g == NULL || wal_reader_at(r) + g->segs.count < wal_reader_segment_count(r)) return;
    if (step->fault != NULL || wal__collect_step(r, step, g->start, &g->contents, NULL) < 0)
        gathered_drop(s);
}

/* The reader has listed the folder later than the locks were taken: its last segment must be theirs. */
static void gather_end(struct wal_survey *s, const struct wal_reader *r, bool torn)
{
    struct wal_gathered *g = s->gathered;
    if (g == NULL) return;
    ASSERT(g->segs.count > 0);
    g->end = (struct wal__end){wal_reader_offset(r), wal_reader_crc(r), g->start.index};
    if (torn || wal_reader_seq(r) != g->segs.v[g->segs.count - 1].seq) gathered_drop(s);
}

/* ---- snapshots ------------------------------------------------------------------------------------------- */

struct snapshot_list {
    const struct alloc *alloc;
    struct wal_snapshot *v;
    size_t count;
    size_t cap;
};

static int snapshot_add(struct snapshot_list *l, struct wal_snapshot s)
{
    if (l->count == l->cap) {
        size_t cap = l->cap == 0 ? 16 : l->cap * 2;
        struct wal_snapshot *v =
            l->alloc->resize(l->alloc->arg, l->v, l->cap * sizeof *v, cap * sizeof *v);
        if (v == NULL) return E_NOMEM;
        l->v = v;
        l->cap = cap;
    }
    l->v[l->count++] = s;
    return 0;
}

/* Keeps those that are committed, in an array of exactly their number. */
static int snapshot_trim(struct snapshot_list *l, raft_index commit, struct wal_snapshot **out,
                         size_t *n)
{
    size_t kept = 0;
    for (size_t i = 0; i < l->count; i++)
        if (l->v[i].index <= commit) l->v[kept++] = l->v[i];
    struct wal_snapshot *v = NULL;
    if (kept > 0) {
        v = alloc_new(l->alloc, kept * sizeof *v);
        if (v == NULL) return E_NOMEM;
        memcpy(v, l->v, kept * sizeof *v);
    }
    *out = v;
    *n = kept;
    return 0;
}

/* As in upstream's scan, only a state or a snapshot that does not parse is an error here. */
static int next_step(struct wal_log *log, struct wal_reader *r, struct wal_step *step,
                     struct errmsg *em)
{
    const int rc = wal__log_step(log, r, step, em);
    if (step->fault == NULL || step->record.type == WAL_STATE || step->record.type == WAL_SNAPSHOT)
        return rc;
    errmsg_set(em, "%s", "");
    return 0;
}

static int note_step(struct wal_survey *s, const struct wal_step *step, struct snapshot_list *l,
                     raft_index *commit)
{
    const struct wal_observer *observer = s->opts.observer;
    if (step->fault != NULL) return 0;
    if (observer != NULL) observer->step(observer->arg, step);
    if (step->record.type == WAL_STATE) *commit = step->state.commit;
    if (step->record.type == WAL_ENTRY) s->last_index = step->entry.index;
    if (step->record.type != WAL_SNAPSHOT) return 0;
    if (step->snapshot.index > s->last_index) s->last_index = step->snapshot.index;
    return snapshot_add(l, step->snapshot);
}

enum { TIMED_BYTES = 128 * 1024, PROGRESS_NS = 1000 * 1000 * 1000 };

struct progress {
    size_t untimed_bytes;
    struct log_limit limit; /* 0: the clock was not looked at yet */
};

static void tell_progress(const struct wal_survey *s, const struct wal_reader *r,
                          struct progress *p, size_t bytes)
{
    const struct clock *clock = s->opts.clock;
    p->untimed_bytes += bytes;
    if (p->untimed_bytes < TIMED_BYTES || clock == NULL) return;
    uint64_t now = clock->mono_ns(clock->arg);
    p->untimed_bytes = 0;
    if (p->limit.paid_until_ns == 0) p->limit.paid_until_ns = now + PROGRESS_NS;
    if (!log_limit_admit(&p->limit, now, PROGRESS_NS, 1)) return;
    LOG(s->opts.log, LOG_INFO, "reading the WAL", LOGF_UINT("segment", wal_reader_at(r) + 1),
        LOGF_UINT("segments", wal_reader_segment_count(r)), LOGF_UINT("index", s->last_index));
}

/* Reads from the reader's segment on. */
static int scan(struct wal_survey *s, struct wal_reader *r, struct snapshot_list *l,
                struct errmsg *em)
{
    raft_index commit = 0;
    struct progress progress = {0};
    struct wal_log log;
    struct wal_step step;
    int rc = 0;
    wal__log_init_at(&log, r);
    while (rc == 0 && (rc = next_step(&log, r, &step, em)) == 0) {
        rc = note_step(s, &step, l, &commit);
        gather(s, r, &step);
        tell_progress(s, r, &progress, step.record.data.len);
    }
    wal_log_deinit(&log);
    if (rc != E_NOTFOUND && rc != E_EOF) return rc;
    gather_end(s, r, rc == E_EOF);
    return snapshot_trim(l, commit, &s->snapshots, &s->snapshot_count);
}

/* --- gaps between segments -------------------------------------------------------------------- */

/* Returns the first segment after the last missing one, or 0. */
static size_t after_last_missing(const struct wal_reader *r)
{
    size_t i = wal_reader_segment_count(r) - 1;
    while (i > 0 && wal_reader_segment(r, i).seq == wal_reader_segment(r, i - 1).seq + 1)
        i--;
    return i;
}

/* Returns true if the reader has stopped at the checksum with which a later segment begins. */
static bool stopped_at_seam(const struct wal_survey *s, const struct wal_reader *r, int rc)
{
    return rc == E_WAL_CRC && wal_reader_at(r) > s->stray_segments && r->offset_before == 0;
}

static void begin_at(struct wal_survey *s, struct wal_reader *r, struct snapshot_list *l, size_t i)
{
    const struct wal_observer *observer = s->opts.observer;
    ASSERT(i > s->stray_segments);
    s->stray_segments = i;
    s->last_index = l->count = 0;
    wal_reader_seek(r, i, 0, 0);
    if (observer != NULL) observer->restart(observer->arg, wal_reader_segment(r, i).first);
}

/* Checks that a start needs no segment before the gap. */
static int check_gap(const struct wal_survey *s, const struct wal_reader *r, struct errmsg *em)
{
    ASSERT(s->stray_segments > 0);
    const struct wal_segment_info before = wal_reader_segment(r, s->stray_segments - 1);
    const struct wal_segment_info after = wal_reader_segment(r, s->stray_segments);
    if (s->snapshot_count > 0 && s->snapshots[s->snapshot_count - 1].index >= after.first) return 0;
    const bool missing = after.seq != before.seq + 1;
    const int rc = missing ? E_WAL_SEQUENCE : E_WAL_CRC;
    errmsg_set(em, "%s: %s between \"%s\" and \"%s\", and no snapshot follows that gap",
               err_text(rc), missing ? "a segment is missing" : "records are missing", before.name,
               after.name);
    return rc;
}

static int scan_after_gaps(struct wal_survey *s, struct wal_reader *r, struct snapshot_list *l,
                           struct errmsg *em)
{
    const size_t first = after_last_missing(r);
    if (first > 0) begin_at(s, r, l, first);
    int rc = scan(s, r, l, em);
    while (stopped_at_seam(s, r, rc)) {
        gathered_drop(s);
        begin_at(s, r, l, wal_reader_at(r));
        errmsg_set(em, "%s", "");
        rc = scan(s, r, l, em);
    }
    return rc == 0 && s->stray_segments > 0 ? check_gap(s, r, em) : rc;
}

/* ---- the face ---------------------------------------------------------------------------------------------- */

int wal_survey(const struct wal_opts *o, const char *dir, const struct wal_snapshot *guess,
               struct wal_survey *out, struct errmsg *em)
{
    struct wal_survey s = {.opts = *o, .dir = dir};
    struct snapshot_list l = {.alloc = o->alloc};
    struct wal_reader *r = NULL;
    if (guess != NULL) gather_begin(&s, *guess);
    int rc = wal_reader_open_all(o, dir, &r, em);
    if (rc == 0) rc = scan_after_gaps(&s, r, &l, em);
    s.opts.observer = NULL;
    wal_reader_close(r);
    alloc_free(o->alloc, l.v, l.cap * sizeof *l.v);
    if (rc < 0) {
        wal_survey_deinit(&s);
        return rc;
    }
    *out = s;
    return 0;
}

int wal_survey_open(struct wal_survey *s, struct wal_snapshot start, struct wal_contents *contents,
                    struct wal **out, struct errmsg *em)
{
    ASSERT(s->dir != NULL);
    struct wal_gathered *g = s->gathered;
    if (g == NULL || g->start.index != start.index || g->start.term != start.term) {
        gathered_drop(s);
        return wal_open_repair(&s->opts, s->dir, start, contents, &s->repaired, out, em);
    }
    int rc = wal__resume(&s->opts, s->dir, &g->segs, &g->contents, g->end, out, em);
    if (rc == 0) {
        *contents = g->contents;
        g->contents = WAL_CONTENTS_EMPTY;
    }
    gathered_drop(s);
    return rc;
}

void wal_survey_deinit(struct wal_survey *s)
{
    gathered_drop(s);
    wal_snapshots_free(&s->opts, s->snapshots, s->snapshot_count);
    *s = (struct wal_survey){0};
}

int wal_snapshots(const struct wal_opts *o, const char *dir, struct wal_snapshot **out, size_t *n,
                  struct errmsg *em)
{
    struct wal_survey s;
    int rc = wal_survey(o, dir, NULL, &s, em);
    if (rc < 0) return rc;
    ASSERT(s.gathered == NULL);
    *out = s.snapshots;
    *n = s.snapshot_count;
    return 0;
}

void wal_snapshots_free(const struct wal_opts *o, struct wal_snapshot *list, size_t n)
{
    if (list != NULL) alloc_free(o->alloc, list, n * sizeof *list);
}
