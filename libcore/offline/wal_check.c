/* The pass over a log. */
#include "offline/wal_check.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "offline/wal_check_int.h"
#include "pb/raftpb.h"
#include "wal/wal_fs.h"

struct pass {
    const struct wal_opts *o;
    const char *dir;
    struct wal_reader *r;
    offline_wal_segment_fn each;
    void *arg;
    struct offline_wal_report *report;
    struct offline__rules rules;
    size_t at; /* the segment being summed up */
    struct offline_wal_sum sum;
    struct offline_wal_sum past;       /* report->all as it was when the segment began */
    uint64_t before_used, before_file; /* of the segment before */
};

const char *offline_wal_fault_name(enum offline_wal_fault f)
{
    static const char *const NAMES[OFFLINE_WAL_FAULTS] = {
        [OFFLINE_WAL_SOUND] = "clean",       [OFFLINE_WAL_TORN] = "torn",
        [OFFLINE_WAL_LOST] = "lost",         [OFFLINE_WAL_CRC] = "crc",
        [OFFLINE_WAL_SHORT] = "short",       [OFFLINE_WAL_ZEROS] = "zeros",
        [OFFLINE_WAL_PARSE] = "parse",       [OFFLINE_WAL_SIZE] = "size",
        [OFFLINE_WAL_SEQUENCE] = "sequence", [OFFLINE_WAL_HEAD] = "head",
        [OFFLINE_WAL_METADATA] = "metadata", [OFFLINE_WAL_HOLE] = "hole",
        [OFFLINE_WAL_TERM] = "term",         [OFFLINE_WAL_VOTE] = "vote",
        [OFFLINE_WAL_COMMIT] = "commit",     [OFFLINE_WAL_SNAPSHOT] = "snapshot",
        [OFFLINE_WAL_START] = "start"};
    ASSERT(f < OFFLINE_WAL_FAULTS);
    return NAMES[f];
}

/* ---- segments --------------------------------------------------------------------------------------- */

static int file_bytes(const struct pass *p, const char *name, uint64_t *out, struct errmsg *em)
{
    struct wal_path path;
    struct disk_stat st;
    int rc = wal_fs_join(p->dir, name, &path, em);
    if (rc < 0) return rc;
    rc = p->o->disk->stat(p->o->disk->arg, path.text, &st);
    if (rc < 0) return wal_fs_fail(em, rc, "stat", path.text);
    *out = st.size_bytes;
    return 0;
}

/* The sum of the segment at hand out of what was met in it. */
static void sum_up(struct pass *p)
{
    const struct offline_wal_sum *all = &p->report->all;
    struct offline_wal_sum *s = &p->sum;
    s->records = all->records - p->past.records;
    for (size_t i = 0; i < OFFLINE_WAL_TYPES; i++)
        s->by_type[i] = all->by_type[i] - p->past.by_type[i];
}

static int segment_end(struct pass *p)
{
    struct wal_segment_info info = wal_reader_segment(p->r, p->at);
    sum_up(p);
    p->report->all.used_bytes += p->sum.used_bytes;
    p->report->all.file_bytes += p->sum.file_bytes;
    p->before_used = p->sum.used_bytes;
    p->before_file = p->sum.file_bytes;
    struct offline_wal_segment s = {info.name, info.seq, p->sum};
    return p->each == NULL ? 0 : p->each(p->arg, &s);
}

static void place(struct offline_wal_report *out, const struct pass *p, size_t segment,
                  uint64_t offset)
{
    struct wal_segment_info info = wal_reader_segment(p->r, segment);
    (void)snprintf(out->file, sizeof out->file, "%s", info.name);
    out->offset = offset;
    out->in_last = segment + 1 == wal_reader_segment_count(p->r);
}

static int segment_begin(struct pass *p, size_t at, struct errmsg *em)
{
    struct wal_segment_info info = wal_reader_segment(p->r, at);
    p->at = at;
    p->sum = (struct offline_wal_sum){0};
    p->past = p->report->all;
    p->report->segment_count++;
    int rc = file_bytes(p, info.name, &p->sum.file_bytes, em);
    if (rc < 0 || at == 0) return rc;
    struct wal_segment_info before = wal_reader_segment(p->r, at - 1);
    if (info.seq == before.seq + 1) return 0;
    place(p->report, p, at, 0);
    return offline__fault(p->report, OFFLINE_WAL_SEQUENCE, "\"%s\" does not follow \"%s\"",
                          info.name, before.name);
}

/* Steps on to the segment that the reader is in. E_CORRUPT: a fault, placed. */
static int catch_up(struct pass *p, size_t to, struct errmsg *em)
{
    while (p->at < to) {
        int rc = segment_end(p);
        if (rc == 0) rc = segment_begin(p, p->at + 1, em);
        if (rc != 0) return rc;
    }
    return 0;
}

/* ---- records ---------------------------------------------------------------------------------------- */

static void count(struct pass *p, const struct wal_view *v)
{
    struct offline_wal_sum *all = &p->report->all;
    all->records++;
    if (v->type > 0 && v->type < OFFLINE_WAL_TYPES) all->by_type[v->type]++;
    p->sum.used_bytes = v->end_offset;
    if (v->type != WAL_ENTRY && v->type != WAL_STATE) return;
    if (v->type == WAL_ENTRY) {
        /* A segment's own range: its entries come one after the other. */
        uint64_t last = p->rules.log.last;
        if (p->sum.first_index == 0 || last < p->sum.first_index) p->sum.first_index = last;
        if (last > p->sum.last_index) p->sum.last_index = last;
    }
    struct pb_entry e;
    uint64_t term = p->report->state.term;
    if (v->type == WAL_ENTRY && pb_entry_decode(v->data, &e) == 0) term = e.term;
    if (p->sum.first_term == 0 || term < p->sum.first_term) p->sum.first_term = term;
    if (term > p->sum.last_term) p->sum.last_term = term;
}

/* A crc that does not fit, in a head: the segment before has lost its end when it holds more than was read. */
static int chain_fault(struct pass *p, const struct wal_view *v)
{
    bool head = v->type == WAL_CRC && v->offset == 0 && p->at > 0;
    if (head && p->before_file > p->before_used) {
        place(p->report, p, p->at - 1, p->before_used);
        return offline__fault(
            p->report, OFFLINE_WAL_ZEROS,
            "the last %" PRIu64
            " bytes of the segment are zeros, but the next segment expects more records",
            p->before_file - p->before_used);
    }
    place(p->report, p, p->at, v->offset);
    return offline__fault(p->report, OFFLINE_WAL_CRC, "%s", wal_reader_cause(p->r));
}

/* What ended the reading. E_CORRUPT: a fault. */
static int reader_fault(struct pass *p, int rc, const struct wal_view *v)
{
    bool last = p->at + 1 == wal_reader_segment_count(p->r);
    if (rc == E_WAL_CRC) return chain_fault(p, v);
    place(p->report, p, p->at, wal_reader_offset(p->r));
    switch (rc) {
    case E_EOF:
        if (last)
            return offline__fault(p->report, OFFLINE_WAL_TORN, "the last record is incomplete");
        return offline__fault(p->report, OFFLINE_WAL_SHORT,
                              "the segment ends inside a record, but is not the last segment");
    case E_CORRUPT:
        return offline__fault(p->report, OFFLINE_WAL_PARSE, "%s", wal_reader_cause(p->r));
    case E_TOOBIG: return offline__fault(p->report, OFFLINE_WAL_SIZE, "%s", wal_reader_cause(p->r));
    default: return rc;
    }
}

/* 0 with a record, E_NOTFOUND at the clean end, E_CORRUPT a fault. */
static int next(struct pass *p, struct wal_view *v, struct errmsg *em)
{
    struct errmsg why = {""};
    int rc = wal_reader_next(p->r, v, &why);
    int step = catch_up(p, wal_reader_at(p->r), em);
    if (step != 0) return step;
    if (rc < 0 && rc != E_NOTFOUND) {
        int fault = reader_fault(p, rc, v);
        if (fault != E_CORRUPT) errmsg_set(em, "%s", why.text);
        return fault;
    }
    if (rc < 0) return rc;
    rc = offline__rules_record(&p->rules, v);
    if (rc == E_CORRUPT) place(p->report, p, p->at, v->offset);
    if (rc == 0) count(p, v);
    return rc;
}

/* ---- the end ---------------------------------------------------------------------------------------- */

/* Returns whether the record at which the pass has ended can be read now. */
static bool has_grown(struct pass *p)
{
    const enum offline_wal_fault fault = p->report->fault;
    struct wal_view v;
    if (fault == OFFLINE_WAL_TORN) wal_reader_again(p->r);
    return (fault == OFFLINE_WAL_SOUND || fault == OFFLINE_WAL_TORN) &&
           wal_reader_next(p->r, &v, NULL) == 0;
}

/* A fault in the last segment may have more behind it, and the end may hide something. */
static int look_behind(struct pass *p, struct errmsg *em)
{
    struct offline_wal_report *out = p->report;
    bool sound = out->fault == OFFLINE_WAL_SOUND;
    if (!sound && !out->in_last) return 0;
    size_t last = wal_reader_segment_count(p->r) - 1;
    struct wal_segment_info info = wal_reader_segment(p->r, last);
    uint64_t from = sound ? p->sum.used_bytes : out->offset;
    struct offline_wal_report behind = *out;
    int rc = offline__behind(p->o, p->dir, info.name, from, &behind, em);
    /* What a running member has appended since the pass was not hidden from it. */
    if (rc == 0 && behind.behind_bytes > 0 && !has_grown(p)) *out = behind;
    return rc;
}

/* A WAL whose only segment has no entry yet does not show the term of the entry before it. */
static raft_term last_term(const struct wal_log *log, raft_term current)
{
    if (log->received.index != 0) return log->received.term;
    const raft_term term = wal_log_term(log, log->last);
    return term == 0 && log->last > 0 ? current : term;
}

static int finish(struct pass *p, struct errmsg *em)
{
    struct offline_wal_report *out = p->report;
    out->last_index = wal_log_reach(&p->rules.log);
    out->last_term = last_term(&p->rules.log, out->state.term);
    uint64_t known = out->committed_index;
    if (out->fault == OFFLINE_WAL_SOUND && offline__rules_end(&p->rules) == E_CORRUPT)
        place(out, p, wal_reader_segment_count(p->r) - 1, p->sum.used_bytes);
    if (out->fault == OFFLINE_WAL_START) place(out, p, 0, 0);
    if (out->fault == OFFLINE_WAL_SOUND && !out->has_metadata) {
        place(out, p, 0, 0);
        (void)offline__fault(out, OFFLINE_WAL_HEAD, "the WAL has no metadata record");
    }
    if (out->state.commit > out->committed_index) out->committed_index = out->state.commit;
    /* Entries that end below a snapshot follow an installation that a crash has cut short. */
    if (p->rules.start_found > out->committed_index && p->rules.start_found <= out->last_index)
        out->committed_index = p->rules.start_found;
    int rc = look_behind(p, em);
    if (rc < 0) return rc;
    bool hit = out->committed_index > out->last_index;
    if (hit && (out->fault == OFFLINE_WAL_TORN || out->fault == OFFLINE_WAL_SOUND)) {
        if (out->fault == OFFLINE_WAL_SOUND) place(out, p, p->at, p->sum.used_bytes);
        (void)offline__fault(
            out, OFFLINE_WAL_LOST,
            "committed entries %" PRIu64 " to %" PRIu64 " are damaged or missing, according to %s",
            out->last_index + 1, out->committed_index,
            known == out->committed_index ? "the store" : "the records after them");
    }
    return 0;
}

static int run(struct pass *p, struct errmsg *em)
{
    struct wal_view v;
    struct wal_segment_info first = wal_reader_segment(p->r, 0);
    p->rules.start_needed = first.first;
    wal_log_init(&p->rules.log, p->o->alloc, first.first);
    int rc = segment_begin(p, 0, em);
    while (rc == 0)
        rc = next(p, &v, em);
    if (rc != E_NOTFOUND && rc != E_CORRUPT) return rc;
    bool summed = rc == E_CORRUPT && p->report->fault == OFFLINE_WAL_SEQUENCE;
    rc = summed ? 0 : segment_end(p);
    return rc == 0 ? finish(p, em) : rc;
}

int offline_wal_check(const struct wal_opts *o, const char *dir, uint64_t committed,
                      offline_wal_segment_fn each, void *arg, struct offline_wal_report *out,
                      struct errmsg *em)
{
    struct pass p = {.o = o, .dir = dir, .each = each, .arg = arg, .report = out};
    *out = (struct offline_wal_report){.committed_index = committed};
    p.rules.report = out;
    int rc = wal_reader_open_all(o, dir, &p.r, em);
    if (rc < 0) return rc;
    arena_init(&p.rules.arena, o->alloc, SIZE_MAX / 2);
    rc = run(&p, em);
    wal_log_deinit(&p.rules.log);
    arena_deinit(&p.rules.arena);
    wal_reader_close(p.r);
    return rc;
}
