/* Where a replay has to end; see log.h. */
#include "offline/replay/log.h"

#include <inttypes.h>

#include "backup/times.h"
#include "base/err.h"
#include "membershippb.pb-c.h"
#include "offline/archive/verify.h"
#include "offline/wal_check_int.h"
#include "os/filelock.h"
#include "pb/raftpb.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "wal/wal_fs.h"

enum { CHANGES_BYTES_MAX = 1 << 20, STARTED_BYTES_MAX = 1 << 20 };
enum { MEMBER_ATTRIBUTES = 1301 }; /* a field of InternalRaftRequest */

struct change {
    raft_index index;
    struct wal_change what;
};

struct survey {
    struct offline__replay_log *rl;
    const struct wal_opts *o;
    const char *dir;
    raft_index start;
    struct offline__archive_end archive;
    bool is_archive;
    raft_index claimed; /* the highest commit index, also one beyond the entries */
};

bool offline__wal_is_damage(int rc)
{
    return rc == E_EOF || rc == E_WAL_CRC || rc == E_CORRUPT || rc == E_TOOBIG;
}

/* --- members that have started ---------------------------------------------------------------- */

bool offline__replay_log_has_started(const struct offline__replay_log *rl, uint64_t member_id)
{
    for (size_t at = 0; at < rl->started.len; at += sizeof member_id) {
        if (memcmp(rl->started.data + at, &member_id, sizeof member_id) == 0) return true;
    }
    return false;
}

static int note_start(struct offline__replay_log *rl, const struct pb_entry *e)
{
    Membershippb__ClusterMemberAttrSetRequest q =
        MEMBERSHIPPB__CLUSTER_MEMBER_ATTR_SET_REQUEST__INIT;
    (void)pb_unpack_flat(pb_last(e->data, MEMBER_ATTRIBUTES), &q.base);
    if (q.member_id == 0 || offline__replay_log_has_started(rl, q.member_id)) return 0;
    return buf_put(&rl->started, &q.member_id, sizeof q.member_id);
}

/* --- the scan: each function returns 0, an error, or 1 at a gap ------------------------------- */

static int bad_record(struct survey *s, const struct wal_view *v, const char *cause)
{
    errmsg_set(&s->rl->gap, "%s is damaged at offset %" PRIu64 ": %s", v->segment, v->offset,
               cause);
    return 1;
}

static int installed(struct survey *s, raft_index index)
{
    errmsg_set(&s->rl->gap,
               "the WAL has a gap: its member installed a snapshot in place of the entries up to "
               "index %" PRIu64,
               index);
    return 1;
}

static int on_entry(struct survey *s, const struct wal_step *step)
{
    struct offline__replay_log *rl = s->rl;
    const struct pb_entry *e = &step->entry;
    if (e->index == 0 || e->term == 0)
        return bad_record(s, &step->record, "the entry does not parse");
    if (step->hole) {
        errmsg_set(&rl->gap, "the WAL has a gap: entry %" PRIu64 " follows entry %" PRIu64,
                   e->index, rl->reader.log.last);
        return 1;
    }
    if (e->index > s->archive.highest) s->archive.highest = e->index;
    if (e->index > rl->commit) return e->type == PB_ENTRY_NORMAL ? note_start(rl, e) : 0;
    rl->last = rl->commit = e->index - 1;
    return bad_record(s, &step->record, "a committed entry is overwritten");
}

static void on_state(struct survey *s, const struct wal_step *step)
{
    const raft_index commit = step->state.commit;
    if (commit > s->claimed) s->claimed = commit;
    if (commit <= s->rl->reader.log.last || commit == step->installs) s->rl->commit = commit;
}

static int on_snapshot(struct survey *s, const struct wal_step *step)
{
    const struct change c = {step->snapshot.index, wal_change_of(step->record.data)};
    if (c.index <= s->start && c.index > s->rl->snapshot) s->rl->snapshot = c.index;
    if (c.index < s->start || (c.what.compacted | c.what.imported | c.what.raised) == 0) return 0;
    return buf_put(&s->rl->changes, &c, sizeof c);
}

static int on_metadata(struct survey *s, const struct wal_view *v)
{
    struct pb_metadata meta;
    if (pb_metadata_decode(v->data, &meta) < 0)
        return bad_record(s, v, "the metadata does not parse");
    if (s->rl->member_id != 0 && s->rl->member_id != meta.node_id)
        return bad_record(s, v, "the segment belongs to another member");
    s->rl->member_id = meta.node_id;
    return 0;
}

static int on_step(void *arg, const struct wal_step *step, struct errmsg *em)
{
    struct survey *s = arg;
    const int64_t type = step->record.type;
    if (step->installs > s->start) return installed(s, step->installs);
    if (type == WAL_STATE) on_state(s, step);
    if (type == WAL_METADATA) return on_metadata(s, &step->record);
    if (type == WAL_SNAPSHOT) return on_snapshot(s, step);
    return type == WAL_ENTRY ? on_entry(s, step) : 0;
}

/* A reader takes some damage for the end of the WAL. Later records that commit more entries show
 * that it is not, unless a running member has written them since. */
static int check_end(struct survey *s, struct errmsg *em)
{
    struct wal_log_reader *r = &s->rl->reader;
    struct offline_wal_report after = {.committed_index = s->claimed};
    const raft_index last = wal_log_reach(&r->log);
    if (r->log.received.index > s->start) return installed(s, r->log.received.index);
    int rc = offline__behind(s->o, s->dir, r->segment, r->offset, &after, em);
    if (rc != 0 || after.committed_index <= last) return rc;
    if (s->claimed <= last && wal_log_has_grown(r)) return 0;
    errmsg_set(&s->rl->gap,
               "%s is damaged at offset %" PRIu64 ": committed entries %" PRIu64 " to %" PRIu64
               " cannot be read",
               r->segment, r->offset, last + 1, after.committed_index);
    return 1;
}

/* A member's own WAL has no times, and may end in a torn write. */
static int read_times(struct survey *s, struct errmsg *em)
{
    const struct backup_dir dir = {s->o->disk, s->o->alloc, s->dir};
    struct wal_path times;
    struct disk_stat st;
    s->is_archive = wal_fs_join(s->dir, BACKUP_TIMES_DIR, &times, NULL) == 0 &&
                    dir.disk->stat(dir.disk->arg, times.text, &st) == 0;
    return s->is_archive ? offline__archive_copied(&dir, &s->archive.copied, em) : 0;
}

/* An archiver may have completed a torn record and ended since. */
static int check_archive(struct survey *s)
{
    struct wal_log_reader *r = &s->rl->reader;
    s->archive.last = wal_log_reach(&r->log);
    if (r->torn && filelock_test(s->dir) != E_LOCKED && !wal_log_has_grown(r))
        s->archive.torn = r->segment;
    return offline__archive_is_cut(&s->archive, &s->rl->gap);
}

static int survey_all(struct survey *s, struct errmsg *em)
{
    struct errmsg why = {""};
    int rc = wal_log_scan(&s->rl->reader, on_step, s, &why);
    if (rc == 0) {
        rc = check_end(s, em);
        return rc == 0 && s->is_archive ? check_archive(s) : rc;
    }
    if (rc != E_WAL_SEQUENCE && !offline__wal_is_damage(rc)) {
        if (rc < 0) *em = why;
        return rc;
    }
    errmsg_set(&s->rl->gap, "the WAL %s: %s", rc == E_WAL_SEQUENCE ? "has a gap" : "is damaged",
               why.text);
    return 1;
}

int offline__replay_log_open(struct offline__replay_log *rl, const struct wal_opts *o,
                             const char *dir, raft_index start, struct errmsg *em)
{
    struct survey s = {.rl = rl, .o = o, .dir = dir, .start = start};
    const struct wal_log *log = &rl->reader.log;
    struct pb_metadata owner;
    *rl = (struct offline__replay_log){.last = UINT64_MAX};
    buf_init(&rl->changes, o->alloc, CHANGES_BYTES_MAX);
    buf_init(&rl->started, o->alloc, STARTED_BYTES_MAX);
    int rc = read_times(&s, em);
    if (rc == 0) rc = wal_log_open_partial(&rl->reader, o, dir, start, em);
    if (rc == 0) rc = survey_all(&s, em);
    if (rc == 0 && rl->member_id == 0 && wal_read_owner(o, dir, &owner) == 0)
        rl->member_id = owner.node_id;
    if (log->last < rl->last) rl->last = log->last;
    if (start <= rl->last) rl->start_term = wal_log_term(log, start);
    /* The snapshot's record is the last one, so there is nothing to replay. */
    if (rc == 0 && start != 0 && log->received.index == start) {
        rl->last = start;
        rl->start_term = log->received.term;
    }
    return rc < 0 ? rc : 0;
}

void offline__replay_log_close(struct offline__replay_log *rl)
{
    wal_log_close(&rl->reader);
    buf_deinit(&rl->changes);
    buf_deinit(&rl->started);
}

uint64_t offline__replay_log_removal(struct offline__replay_log *rl, raft_index index)
{
    struct pb_entry e;
    struct pb_conf_change change;
    wal_log_rewind(&rl->reader, index - 1);
    if (wal_log_next(&rl->reader, &e, NULL, NULL) < 0 || e.type != PB_ENTRY_CONF_CHANGE ||
        pb_conf_change_decode(e.data, &change) < 0)
        return 0;
    return change.type == PB_REMOVE_NODE ? change.node_id : 0;
}

struct wal_change offline__replay_log_changes(const struct offline__replay_log *rl,
                                              raft_index index)
{
    const struct change *all = (const struct change *)(const void *)rl->changes.data;
    struct wal_change sum = {0};
    for (size_t i = 0; i < rl->changes.len / sizeof *all && all[i].index <= index; i++) {
        if (all[i].what.compacted > sum.compacted) sum.compacted = all[i].what.compacted;
        if (all[i].what.imported > sum.imported) sum.imported = all[i].what.imported;
        if (all[i].what.raised > sum.raised) sum.raised = all[i].what.raised;
    }
    return sum;
}
