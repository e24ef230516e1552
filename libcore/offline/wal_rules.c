/* What must hold from record to record.
 *
 * Entries replace those with their index and behind (a change of leader), so terms are judged along the log as it then
 * stands: that is kept as runs of one term, a few numbers for a million entries. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "offline/wal_check_int.h"
#include "pb/raftpb.h"

int offline__fault(struct offline_wal_report *out, enum offline_wal_fault f, const char *format,
                   ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(out->words, sizeof out->words, format, args);
    va_end(args);
    out->fault = f;
    return E_CORRUPT;
}

/* ---- runs ------------------------------------------------------------------------------------------- */

static struct offline__run *runs(const struct offline__rules *r, size_t *count)
{
    *count = r->runs.len / sizeof(struct offline__run);
    return (struct offline__run *)(void *)r->runs.data;
}

/* Forgets entries from `index` on. */
static void runs_drop(struct offline__rules *r, uint64_t index)
{
    size_t count;
    const struct offline__run *v = runs(r, &count);
    while (count > 0 && v[count - 1].index >= index)
        count--;
    r->runs.len = count * sizeof *v;
}

/* The term of the entry at `index`; 0 when it is not known. */
static uint64_t term_at(const struct offline__rules *r, uint64_t index)
{
    size_t count;
    const struct offline__run *v = runs(r, &count);
    if (index > r->last) return 0;
    while (count > 0 && v[count - 1].index > index)
        count--;
    return count == 0 ? 0 : v[count - 1].term;
}

static int runs_add(struct offline__rules *r, uint64_t index, uint64_t term)
{
    size_t count;
    const struct offline__run *v = runs(r, &count);
    if (count > 0 && v[count - 1].term == term) return 0;
    struct offline__run run = {index, term};
    return buf_put(&r->runs, &run, sizeof run);
}

/* ---- records ---------------------------------------------------------------------------------------- */

static void note_term(struct offline_wal_sum *s, uint64_t term)
{
    if (term == 0) return;
    if (s->first_term == 0 || term < s->first_term) s->first_term = term;
    if (term > s->last_term) s->last_term = term;
}

static int entry_place(struct offline__rules *r, const struct pb_entry *e)
{
    struct offline_wal_report *out = r->report;
    if (e->type < 0 || e->type > PB_ENTRY_CONF_CHANGE_V2)
        return offline__fault(out, OFFLINE_WAL_PARSE, "entry %" PRIu64 " is of unknown type %d",
                              e->index, e->type);
    if (e->index == 0 || e->index > r->last + 1)
        return offline__fault(out, OFFLINE_WAL_HOLE,
                              "entry %" PRIu64 " follows entry %" PRIu64
                              ": the entries between them are missing",
                              e->index, r->last);
    if (r->has_state && e->index <= out->state.commit)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "entry %" PRIu64 " is overwritten, although entries up to %" PRIu64
                              " were committed",
                              e->index, out->state.commit);
    return 0;
}

static int on_entry(struct offline__rules *r, const struct wal_view *v)
{
    struct pb_entry e;
    struct offline_wal_report *out = r->report;
    if (pb_entry_decode(v->data, &e) < 0)
        return offline__fault(out, OFFLINE_WAL_PARSE, "entry does not parse");
    int rc = entry_place(r, &e);
    if (rc < 0) return rc;
    runs_drop(r, e.index);
    uint64_t before = term_at(r, e.index - 1);
    if (e.term < before)
        return offline__fault(out, OFFLINE_WAL_TERM,
                              "entry %" PRIu64 " has term %" PRIu64
                              ", but the previous entry has term %" PRIu64,
                              e.index, e.term, before);
    rc = runs_add(r, e.index, e.term);
    if (rc < 0) return rc;
    r->last = e.index;
    if (out->all.first_index == 0 || e.index < out->all.first_index) out->all.first_index = e.index;
    if (e.index > out->all.last_index) out->all.last_index = e.index;
    note_term(&out->all, e.term);
    return 0;
}

static int on_state(struct offline__rules *r, const struct wal_view *v)
{
    struct pb_hard_state s;
    struct offline_wal_report *out = r->report;
    const struct raft_hard_state *was = &out->state;
    if (pb_hard_state_decode(v->data, &s) < 0)
        return offline__fault(out, OFFLINE_WAL_PARSE, "state does not parse");
    if (s.term < was->term)
        return offline__fault(out, OFFLINE_WAL_TERM, "term %" PRIu64 " after term %" PRIu64, s.term,
                              was->term);
    if (s.commit < was->commit)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "commit index %" PRIu64 " after commit index %" PRIu64, s.commit,
                              was->commit);
    if (s.term == was->term && was->vote != 0 && s.vote != was->vote)
        return offline__fault(out, OFFLINE_WAL_VOTE,
                              "votes for %" PRIx64 " and %" PRIx64 " in term %" PRIu64, was->vote,
                              s.vote, s.term);
    out->state = (struct raft_hard_state){s.term, s.vote, s.commit};
    r->has_state = true;
    note_term(&out->all, s.term);
    return 0;
}

static int on_snapshot(struct offline__rules *r, const struct wal_view *v)
{
    struct pb_wal_snapshot s;
    struct offline_wal_report *out = r->report;
    int rc = pb_wal_snapshot_decode(v->data, &r->arena, &s);
    arena_reset(&r->arena);
    if (rc == E_NOMEM) return rc;
    if (rc < 0) return offline__fault(out, OFFLINE_WAL_PARSE, "snapshot record does not parse");
    uint64_t term = term_at(r, s.index);
    bool replaces = term != 0 && term != s.term; /* as a leader's may, what was not committed */
    if (replaces && s.index <= out->state.commit)
        return offline__fault(out, OFFLINE_WAL_SNAPSHOT,
                              "the snapshot at index %" PRIu64 " has term %" PRIu64
                              ", but the entry has term %" PRIu64,
                              s.index, s.term, term);
    r->any_snapshot = true;
    if (s.index > r->start_found) r->start_found = s.index;
    if (s.index <= r->last && !replaces) return 0;
    /* The log goes on behind the snapshot; what it holds before is none of its business any more. */
    runs_drop(r, 0);
    r->last = s.index;
    return runs_add(r, s.index, s.term);
}

static int on_metadata(struct offline__rules *r, const struct wal_view *v)
{
    struct pb_metadata m;
    struct offline_wal_report *out = r->report;
    if (pb_metadata_decode(v->data, &m) < 0)
        return offline__fault(out, OFFLINE_WAL_PARSE, "metadata does not parse");
    if (out->has_metadata && (m.node_id != out->node_id || m.cluster_id != out->cluster_id))
        return offline__fault(out, OFFLINE_WAL_METADATA,
                              "member %" PRIx64 " of cluster %" PRIx64
                              ", but earlier segments belong to member %" PRIx64
                              " of cluster %" PRIx64,
                              m.node_id, m.cluster_id, out->node_id, out->cluster_id);
    out->has_metadata = true;
    out->node_id = m.node_id;
    out->cluster_id = m.cluster_id;
    return 0;
}

int offline__rules_record(struct offline__rules *r, const struct wal_view *v)
{
    if (r->report->all.records == 0 && v->type != WAL_CRC)
        return offline__fault(r->report, OFFLINE_WAL_HEAD,
                              "the first segment has no header records");
    switch (v->type) {
    case WAL_METADATA: return on_metadata(r, v);
    case WAL_ENTRY: return on_entry(r, v);
    case WAL_STATE: return on_state(r, v);
    case WAL_SNAPSHOT: return on_snapshot(r, v);
    case WAL_CRC: return 0;
    }
    return offline__fault(r->report, OFFLINE_WAL_PARSE, "record of unknown type %" PRId64, v->type);
}

int offline__rules_end(struct offline__rules *r)
{
    struct offline_wal_report *out = r->report;
    if (out->state.commit > r->last)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "entries up to %" PRIu64
                              " were committed, but the WAL ends at %" PRIu64,
                              out->state.commit, r->last);
    if (out->committed_index > r->last)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "the store has applied entries up to %" PRIu64
                              ", but the WAL ends at %" PRIu64,
                              out->committed_index, r->last);
    if (r->start_needed > 0 && (!r->any_snapshot || r->start_found < r->start_needed))
        return offline__fault(out, OFFLINE_WAL_START,
                              "entries before %" PRIu64
                              " are missing, and no snapshot record covers them",
                              r->start_needed);
    return 0;
}
