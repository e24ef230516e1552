/* What must hold from record to record. Terms are judged along the resolved log (wal/wal_log.h). */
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

/* ---- records ---------------------------------------------------------------------------------------- */

static void note_term(struct offline_wal_sum *s, uint64_t term)
{
    if (term == 0) return;
    if (s->first_term == 0 || term < s->first_term) s->first_term = term;
    if (term > s->last_term) s->last_term = term;
}

static int entry_place(struct offline__rules *r, const struct wal_step *step)
{
    const struct pb_entry *e = &step->entry;
    struct offline_wal_report *out = r->report;
    if (e->type < 0 || e->type > PB_ENTRY_CONF_CHANGE_V2)
        return offline__fault(out, OFFLINE_WAL_PARSE, "entry %" PRIu64 " is of unknown type %d",
                              e->index, e->type);
    if (step->hole)
        return offline__fault(out, OFFLINE_WAL_HOLE,
                              "entry %" PRIu64 " follows entry %" PRIu64
                              ": the entries between them are missing",
                              e->index, r->log.last);
    if (r->has_state && e->index <= out->state.commit)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "entry %" PRIu64 " is overwritten, although entries up to %" PRIu64
                              " were committed",
                              e->index, out->state.commit);
    return 0;
}

static int on_entry(struct offline__rules *r, const struct wal_step *step)
{
    const struct pb_entry e = step->entry;
    struct offline_wal_report *out = r->report;
    int rc = entry_place(r, step);
    if (rc < 0) return rc;
    if (e.term < step->known_term)
        return offline__fault(out, OFFLINE_WAL_TERM,
                              "entry %" PRIu64 " has term %" PRIu64
                              ", but the previous entry has term %" PRIu64,
                              e.index, e.term, step->known_term);
    if (out->all.first_index == 0 || e.index < out->all.first_index) out->all.first_index = e.index;
    if (e.index > out->all.last_index) out->all.last_index = e.index;
    note_term(&out->all, e.term);
    return 0;
}

static int on_state(struct offline__rules *r, struct raft_hard_state s)
{
    struct offline_wal_report *out = r->report;
    const struct raft_hard_state *was = &out->state;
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
    out->state = s;
    r->has_state = true;
    note_term(&out->all, s.term);
    return 0;
}

static int on_snapshot(struct offline__rules *r, const struct wal_step *step)
{
    struct pb_wal_snapshot s;
    struct offline_wal_report *out = r->report;
    int rc = pb_wal_snapshot_decode(step->record.data, &r->arena, &s);
    arena_reset(&r->arena);
    if (rc == E_NOMEM) return rc;
    if (rc < 0) return offline__fault(out, OFFLINE_WAL_PARSE, "snapshot record does not parse");
    if (step->void_from != 0 && s.index <= out->state.commit)
        return offline__fault(out, OFFLINE_WAL_SNAPSHOT,
                              "the snapshot at index %" PRIu64 " has term %" PRIu64
                              ", but the entry has term %" PRIu64,
                              s.index, s.term, step->known_term);
    r->any_snapshot = true;
    if (s.index > r->start_found) r->start_found = s.index;
    return 0;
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
    struct wal_step step;
    if (v->type < WAL_METADATA || v->type > WAL_SNAPSHOT)
        return offline__fault(r->report, OFFLINE_WAL_PARSE, "record of unknown type %" PRId64,
                              v->type);
    if (wal_log_judge(&r->log, v, &step, NULL) < 0)
        return offline__fault(r->report, OFFLINE_WAL_PARSE, "%s", step.fault);
    int rc = 0;
    if (v->type == WAL_METADATA) rc = on_metadata(r, v);
    if (v->type == WAL_ENTRY) rc = on_entry(r, &step);
    if (v->type == WAL_STATE) rc = on_state(r, step.state);
    if (v->type == WAL_SNAPSHOT) rc = on_snapshot(r, &step);
    return rc < 0 ? rc : wal_log_apply(&r->log, &step);
}

int offline__rules_end(struct offline__rules *r)
{
    struct offline_wal_report *out = r->report;
    const raft_index last = wal_log_reach(&r->log);
    if (out->state.commit > last)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "entries up to %" PRIu64
                              " were committed, but the WAL ends at %" PRIu64,
                              out->state.commit, last);
    if (out->committed_index > last)
        return offline__fault(out, OFFLINE_WAL_COMMIT,
                              "the store has applied entries up to %" PRIu64
                              ", but the WAL ends at %" PRIu64,
                              out->committed_index, last);
    if (r->start_needed > 0 && (!r->any_snapshot || r->start_found < r->start_needed))
        return offline__fault(out, OFFLINE_WAL_START,
                              "entries before %" PRIu64
                              " are missing, and no snapshot record covers them",
                              r->start_needed);
    return 0;
}
