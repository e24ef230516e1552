/* The rules by which records make a raft log; see wal_log.h. */
#include "wal/wal_log.h"

#include "base/assert.h"
#include "base/err.h"
#include "pb/unpack.h"
#include "wal/wal_int.h"
#include "walpb.pb-c.h"

enum { RUNS_BYTES_MAX = 256 << 20 }; /* ten million leader changes */

void wal_log_init(struct wal_log *log, const struct alloc *alloc, raft_index first)
{
    *log = (struct wal_log){.first = first > 0 ? first : 1};
    log->last = log->first - 1;
    buf_init(&log->runs, alloc, RUNS_BYTES_MAX);
}

void wal_log_deinit(struct wal_log *log)
{
    buf_deinit(&log->runs);
}

/* Returns how many runs begin at or before `index`. */
static size_t runs_up_to(const struct wal_log *log, raft_index index)
{
    size_t count = wal__run_count(log);
    while (count > 0 && wal__run(log, count - 1)->first > index)
        count--;
    return count;
}

raft_term wal_log_term(const struct wal_log *log, raft_index index)
{
    const size_t count = index > log->last ? 0 : runs_up_to(log, index);
    return count == 0 ? 0 : wal__run(log, count - 1)->term;
}

raft_index wal_log_reach(const struct wal_log *log)
{
    ASSERT(log->received.index == 0 || log->received.index > log->last);
    return log->received.index != 0 ? log->received.index : log->last;
}

bool wal_step_is_gap(const struct wal_step *step, raft_index start)
{
    return step->installs > start || (step->hole && step->entry.index - 1 > start);
}

/* --- judging: each function returns why the record cannot be decoded, or NULL ----------------- */

static const char *judge_entry(const struct wal_log *log, struct wal_step *s)
{
    if (pb_entry_decode(s->record.data, &s->entry) < 0) return "entry does not parse";
    const raft_index before = s->entry.index - 1;
    if (log->received.index != 0 && before == log->received.index) {
        s->installs = log->received.index;
        s->known_term = log->received.term;
        return NULL;
    }
    s->hole = s->entry.index == 0 || before > log->last;
    s->known_term = wal_log_term(log, before);
    if (before < log->last) s->void_from = s->entry.index;
    return NULL;
}

static const char *judge_state(const struct wal_log *log, struct wal_step *s)
{
    struct pb_hard_state state;
    if (pb_hard_state_decode(s->record.data, &state) < 0) return "state does not parse";
    s->state = (struct raft_hard_state){state.term, state.vote, state.commit};
    if (state.commit >= log->received.index) s->installs = log->received.index;
    return NULL;
}

/* The conf state is not decoded. Upstream keeps the conflicting entries, and so may read a log
 * whose entries never followed each other. */
static const char *judge_snapshot(const struct wal_log *log, struct wal_step *s)
{
    Walpb__Snapshot m = WALPB__SNAPSHOT__INIT;
    if (pb_unpack_flat(s->record.data, &m.base) < 0) return "snapshot record does not parse";
    s->snapshot = (struct wal_snapshot){.index = m.index, .term = m.term};
    s->known_term = wal_log_term(log, s->snapshot.index);
    if (s->known_term != 0 && s->known_term != s->snapshot.term) s->void_from = s->snapshot.index;
    s->received = s->void_from != 0 || s->snapshot.index > log->last;
    return NULL;
}

int wal_log_judge(const struct wal_log *log, const struct wal_view *record, struct wal_step *out,
                  struct errmsg *em)
{
    *out = (struct wal_step){.record = *record};
    switch (record->type) {
    case WAL_ENTRY: out->fault = judge_entry(log, out); break;
    case WAL_STATE: out->fault = judge_state(log, out); break;
    case WAL_SNAPSHOT: out->fault = judge_snapshot(log, out); break;
    case WAL_METADATA:
    case WAL_CRC: break;
    default:
        out->fault = "record of unknown type";
        errmsg_set(em, "unexpected block type %lld", (long long)record->type);
        return E_CORRUPT;
    }
    if (out->void_from != 0) out->remaining_term = wal_log_term(log, out->void_from - 1);
    return out->fault == NULL ? 0 : wal__record_fault(record, E_CORRUPT, out->fault, em);
}

/* --- applying: there is capacity for two more runs -------------------------------------------- */

static void begin_run(struct wal_log *log, raft_index index, raft_term term)
{
    const struct wal__run run = {index, term, log->records};
    const int rc = buf_put(&log->runs, &run, sizeof run);
    ASSERT(rc == 0);
    log->cut = false;
}

static void drop_from(struct wal_log *log, raft_index index)
{
    ASSERT(index > 0 && index <= log->last);
    log->runs.len = runs_up_to(log, index - 1) * sizeof(struct wal__run);
    log->last = index - 1;
    log->cut = true;
    if (log->first > index) log->first = index;
}

static void restart_after(struct wal_log *log, raft_index index)
{
    buf_reset(&log->runs);
    log->first = index + 1;
    log->last = index;
    log->received.index = 0;
}

/* --force-new-cluster rewrites an index within one term, so that begins a run too. */
static void append(struct wal_log *log, const struct wal_step *s)
{
    if (s->hole) restart_after(log, s->entry.index - 1);
    ASSERT(s->entry.index == log->last + 1);
    if (log->cut || log->runs.len == 0 || s->entry.term != s->known_term)
        begin_run(log, s->entry.index, s->entry.term);
    log->last = s->entry.index;
    log->received.index = 0;
}

int wal_log_apply(struct wal_log *log, const struct wal_step *step)
{
    ASSERT(step->fault == NULL);
    const int rc = buf_reserve(&log->runs, 2 * sizeof(struct wal__run));
    if (rc < 0) return rc;
    if (step->installs != 0) {
        ASSERT(step->installs == log->received.index);
        restart_after(log, step->installs);
        begin_run(log, step->installs, log->received.term);
    }
    if (step->void_from != 0) drop_from(log, step->void_from);
    if (step->received) log->received = step->snapshot;
    if (step->record.type == WAL_ENTRY && step->entry.index != 0) append(log, step);
    log->records++;
    return 0;
}

int wal__log_step(struct wal_log *log, struct wal_reader *r, struct wal_step *out,
                  struct errmsg *em)
{
    struct wal_view record;
    out->fault = NULL;
    int rc = wal_reader_next(r, &record, em);
    if (rc == 0) rc = wal_log_judge(log, &record, out, em);
    return rc < 0 ? rc : wal_log_apply(log, out);
}
