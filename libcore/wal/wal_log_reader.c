/* Reads the entries that remain of a WAL of any length; see wal_log.h.
 *
 * Only later records show whether an entry remains. The scan therefore notes which record begins
 * each run, and a later pass skips the records before that one. */
#include <inttypes.h>

#include "base/assert.h"
#include "base/err.h"
#include "wal/wal_int.h"

int wal_log_open(struct wal_log_reader *r, const struct wal_opts *o, const char *dir,
                 raft_index start, struct errmsg *em)
{
    *r = (struct wal_log_reader){.start = start};
    const int rc = wal_reader_open(o, dir, start, &r->records, em);
    if (rc == 0) wal__log_init_at(&r->log, r->records);
    return rc;
}

int wal_log_open_partial(struct wal_log_reader *r, const struct wal_opts *o, const char *dir,
                         raft_index start, struct errmsg *em)
{
    *r = (struct wal_log_reader){.start = start};
    const int rc = wal_reader_open_all(o, dir, &r->records, em);
    if (rc < 0) return rc;
    r->first_segment = wal_reader_segment_count(r->records) - 1;
    while (r->first_segment > 0 && wal_reader_segment(r->records, r->first_segment).first > start)
        r->first_segment--;
    wal_reader_seek(r->records, r->first_segment, 0, 0);
    wal__log_init_at(&r->log, r->records);
    return 0;
}

void wal_log_close(struct wal_log_reader *r)
{
    wal_reader_close(r->records);
    r->records = NULL;
    wal_log_deinit(&r->log);
}

/* --- the first pass --------------------------------------------------------------------------- */

/* Reads the next record, unless a segment is missing after number `*seq`. */
static int read_in_sequence(struct wal_reader *records, uint64_t *seq, struct wal_view *out,
                            struct errmsg *em)
{
    const int rc = wal_reader_next(records, out, em);
    if (wal_reader_seq(records) > *seq + 1) {
        errmsg_set(em, "segment %016" PRIx64 " is missing", *seq + 1);
        return E_WAL_SEQUENCE;
    }
    *seq = wal_reader_seq(records);
    return rc;
}

static int take(struct wal_log_reader *r, const struct wal_step *step)
{
    if (!wal_step_is_gap(step, r->start)) return wal_log_apply(&r->log, step);
    r->log.records++;
    return 0;
}

int wal_log_scan(struct wal_log_reader *r, wal_step_fn each, void *arg, struct errmsg *em)
{
    ASSERT(r->log.records == 0);
    const struct wal_segment_info first = wal_reader_segment(r->records, r->first_segment);
    struct errmsg why = {""};
    struct wal_view record;
    uint64_t seq = first.seq;
    int rc = 0;
    if (first.first > r->start) {
        errmsg_set(em, "it begins at index %" PRIu64, first.first);
        return E_WAL_SEQUENCE;
    }
    while ((rc = read_in_sequence(r->records, &seq, &record, &why)) == 0) {
        struct wal_step step;
        rc = wal_log_judge(&r->log, &record, &step, em);
        if (rc == 0 && each != NULL) rc = each(arg, &step, em);
        if (rc == 0) rc = take(r, &step);
        if (rc != 0) return rc;
    }
    const size_t at = wal_reader_at(r->records);
    if (rc != E_NOTFOUND && (rc != E_EOF || at + 1 < wal_reader_segment_count(r->records))) {
        errmsg_set(em, "%s", why.text[0] != '\0' ? why.text : err_text(rc));
        return rc;
    }
    wal_reader_again(r->records);
    r->segment = wal_reader_segment(r->records, at).name;
    r->torn = rc == E_EOF;
    r->offset = wal_reader_offset(r->records);
    return 0;
}

bool wal_log_has_grown(struct wal_log_reader *r)
{
    struct wal_view record;
    ASSERT(r->segment != NULL);
    const bool grown = wal_reader_next(r->records, &record, NULL) == 0;
    wal_reader_again(r->records);
    return grown;
}

/* --- later passes ----------------------------------------------------------------------------- */

void wal_log_rewind(struct wal_log_reader *r, raft_index after)
{
    wal_reader_seek(r->records, r->first_segment, 0, 0);
    r->run = 0;
    r->ordinal = 0;
    r->given = after;
}

int wal_log_next(struct wal_log_reader *r, struct pb_entry *out, struct wal_view *record,
                 struct errmsg *em)
{
    const struct wal_log *log = &r->log;
    if (r->given >= log->last || r->given + 1 < log->first) return E_NOTFOUND;
    const raft_index index = r->given + 1;
    while (r->run + 1 < wal__run_count(log) && wal__run(log, r->run + 1)->first <= index)
        r->run++;
    const struct wal__run *run = wal__run(log, r->run);
    ASSERT(run->first <= index);
    struct wal_view v;
    struct pb_entry e = {.index = 0};
    int rc = 0;
    while (rc == 0 && e.index != index) {
        rc = wal_reader_next(r->records, &v, em);
        const bool in_run = r->ordinal++ >= run->ordinal;
        if (rc == 0 && in_run && v.type == WAL_ENTRY) rc = pb_entry_decode(v.data, &e);
    }
    if (rc == E_NOTFOUND || (rc == 0 && e.term != run->term)) {
        errmsg_set(em, "the WAL changed while it was read");
        return E_IO;
    }
    if (rc < 0) return rc;
    r->given = index;
    *out = e;
    if (record != NULL) *record = v;
    return 0;
}
