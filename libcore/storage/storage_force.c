/* A forced start, and the check for a forgotten flag (storage/force.h). */
#include "base/assert.h"
#include "base/err.h"
#include "health/verdict.h"
#include "pb/raftpb.h"
#include "snap/marker.h"
#include "storage/force.h"
#include "storage/raise.h"

/* --- whether the others can have gone on alone ------------------------------------------------ */

static bool is_pending_change(const struct node_disk_state *disk, const struct raft_entry *e,
                              struct pb_conf_change *cc)
{
    return e->index > disk->consistent_index && e->type == RAFT_ENTRY_CONF_CHANGE &&
           pb_conf_change_decode(rcbuf_bytes(e->data), cc) == 0;
}

struct other_voters {
    const struct node_disk_state *disk;
    uint64_t self, first;
    bool several;
};

static void count_voter(struct other_voters *v, uint64_t id)
{
    if (v->several || id == v->self || id == v->first) return;
    for (size_t i = 0; i < v->disk->entry_count; i++) {
        const struct raft_entry *e = &v->disk->entries[i];
        struct pb_conf_change cc;
        if (e->index <= v->disk->hard_state.commit && is_pending_change(v->disk, e, &cc) &&
            cc.type == PB_REMOVE_NODE && cc.node_id == id)
            return;
    }
    v->several = v->first != 0;
    v->first = id;
}

static bool has_several_other_voters(uint64_t self, const struct membership *members,
                                     const struct node_disk_state *disk)
{
    struct other_voters v = {.disk = disk, .self = self};
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (!m->is_learner) count_voter(&v, m->id);
    }
    for (size_t i = 0; i < disk->entry_count; i++) {
        struct pb_conf_change cc;
        if (is_pending_change(disk, &disk->entries[i], &cc) && cc.type == PB_ADD_NODE)
            count_voter(&v, cc.node_id);
    }
    return v.several;
}

/* --- a forgotten flag ------------------------------------------------------------------------- */

enum last_start { LAST_UNKNOWN, LAST_PLAIN, LAST_FORCED };

static enum last_start read_last_start(const struct storage *s)
{
    char first = 0;
    const int len = snap_marker_read_line(s->opts->disk, s->dir->member, SNAP_MARKER_LAST_START,
                                          &first, 1, NULL);
    if (len < 0) return LAST_UNKNOWN;
    return len == 0 || first == '\n' ? LAST_PLAIN : LAST_FORCED;
}

/* Returns true for a change of members after the bootstrap, whose entries have term 1. */
static bool is_later_change(const struct raft_entry *e, struct pb_conf_change *cc)
{
    return e->term > 1 && e->type == RAFT_ENTRY_CONF_CHANGE &&
           pb_conf_change_decode(rcbuf_bytes(e->data), cc) == 0;
}

/* A cluster's ID is the hash of its founders' IDs. */
static bool has_only_founders(uint64_t cluster_id, const struct membership *members,
                              const struct node_disk_state *disk)
{
    for (size_t i = 0; i < disk->entry_count; i++) {
        struct pb_conf_change cc;
        if (is_later_change(&disk->entries[i], &cc) &&
            (cc.type == PB_ADD_NODE || cc.type == PB_ADD_LEARNER_NODE))
            return false;
    }
    return membership_count(members) == 0 || disk->consistent_term == 1 ||
           membership_cluster_id(members) == cluster_id;
}

static bool log_removes(const struct node_disk_state *disk, uint64_t id)
{
    for (size_t i = 0; i < disk->entry_count; i++) {
        struct pb_conf_change cc;
        if (is_later_change(&disk->entries[i], &cc) && cc.type == PB_REMOVE_NODE &&
            cc.node_id == id)
            return true;
    }
    return false;
}

/* Only a founder's ID is the hash of its peer URLs and the token, without a time. */
static bool keeps_other_founder(struct storage_identity self, const struct membership *members,
                                const struct node_disk_state *disk)
{
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (m->id != self.member_id && !log_removes(disk, m->id) &&
            m->id == member_id(m->peer_urls, m->peer_url_count, self.token, -1))
            return true;
    }
    return false;
}

/* A forced start of a sole member leaves no trace in the log. So without the file, the only proof
 * that this member was never forced is another founder, which such a start would have removed. */
int storage_check_force(const struct storage *s, struct storage_identity self,
                        const struct membership *members, const struct node_disk_state *disk,
                        struct errmsg *em)
{
    if (!has_several_other_voters(self.member_id, members, disk)) return 0;
    const enum last_start last = read_last_start(s);
    const bool never_forced = has_only_founders(self.cluster_id, members, disk) ||
                              keeps_other_founder(self, members, disk);
    const struct health_facts facts = {.forced_before = last == LAST_FORCED ||
                                                        (last == LAST_UNKNOWN && !never_forced)};
    const struct health_verdict verdict = health_judge(&facts);
    if (health_permits(verdict, HEALTH_MAY_SERVE)) return 0;
    const struct health_cause_text *text = health_cause_text(verdict.cause);
    errmsg_set(em, "%s; %s", text->cause, text->advice);
    return E_EXIST;
}

/* A full disk has no block for the word. Without the file, the next start is checked too. */
int storage_note_start(const struct storage *s, bool forced, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    struct errmsg why = {""};
    if (read_last_start(s) == (forced ? LAST_FORCED : LAST_PLAIN)) return 0;
    const struct bytes content = forced ? bytes_str("forced\n") : BYTES_EMPTY;
    if (snap_marker_write(d, s->dir->member, SNAP_MARKER_LAST_START, content, &why) == 0) return 0;
    LOG(s->opts->log, LOG_WARN, "cannot record whether this start was forced",
        LOGF_STR("error", why.text));
    return forced ? snap_marker_remove(d, s->dir->member, SNAP_MARKER_LAST_START, em) : 0;
}

/* --- the removals ----------------------------------------------------------------------------- */

static void log_removal(const struct log *log, const struct membership *members,
                        const struct raft_entry *removal)
{
    struct pb_conf_change cc;
    struct errmsg name = {""};
    struct errmsg url = {""};
    if (pb_conf_change_decode(rcbuf_bytes(removal->data), &cc) < 0) return;
    const struct member *m = membership_find(members, cc.node_id);
    if (m != NULL) errmsg_set(&name, "%.*s", (int)m->name.len, m->name.data);
    if (m != NULL && m->peer_url_count > 0)
        errmsg_set(&url, "%.*s", (int)m->peer_urls[0].len, m->peer_urls[0].data);
    LOG(log, LOG_WARN, "--force-new-cluster removes a member from the cluster",
        LOGF_HEX("removed-member-id", cc.node_id), LOGF_STR("name", name.text),
        LOGF_STR("peer-url", url.text),
        LOGF_STR("advice", "if that is a mistake, remove the setting, stop that member, move its "
                           "data directory away, and add it again"),
        LOGF_STR("advice-code", "keep,replace-peer"));
}

struct forcing {
    struct storage_start *st;
    const struct membership *members;
    struct node_disk_state disk;
    struct raft_restored restored;
    struct raft_entry *entries; /* all of `restored`, or NULL if nothing is removed */
    size_t removed;
};

/* The writes after a change of members that is not known to be committed may have been. */
static bool drops_writes(const struct forcing *f)
{
    for (size_t i = f->restored.entry_count - f->removed; i < f->disk.entry_count; i++) {
        const struct raft_entry *e = &f->disk.entries[i];
        if (e->type == RAFT_ENTRY_NORMAL && rcbuf_bytes(e->data).len > 0) return true;
    }
    return false;
}

/* Each entry that the store lacks makes one revision at most. */
static int plan(const struct forcing *f, const struct storage_force_opts *o, struct errmsg *em)
{
    const struct storage_start *st = f->st;
    const struct storage_identity self = {st->cluster_id, st->member_id, o->token};
    const raft_index last = f->restored.hard_state.commit;
    const int64_t lacking = (int64_t)(last - f->disk.consistent_index);
    const int64_t highest = o->revision > INT64_MAX - lacking ? INT64_MAX : o->revision + lacking;
    const int rc = o->checks ? storage_check_force(&st->storage, self, f->members, &f->disk, em)
                             : 0;
    if (rc < 0) return rc;
    if (!has_several_other_voters(st->member_id, f->members, &f->disk) && !drops_writes(f))
        return 0;
    return storage_raise_plan(&st->storage,
                              (struct storage_raise){last, o->choose(o->arg, highest)}, em);
}

static int write_removals(const struct forcing *f, struct errmsg *em)
{
    const struct storage_start *st = f->st;
    const struct log *log = st->storage.opts->log;
    ASSERT(f->removed <= f->restored.entry_count);
    const struct raft_entry *removals = f->entries + (f->restored.entry_count - f->removed);
    LOG(log, LOG_WARN, "forcing restart member", LOGF_HEX("cluster-id", st->cluster_id),
        LOGF_HEX("local-member-id", st->member_id), LOGF_UINT("removed-members", f->removed),
        LOGF_UINT("commit-index", f->restored.hard_state.commit));
    for (size_t i = 0; i < f->removed; i++)
        log_removal(log, f->members, &removals[i]);
    const int rc = wal_save(st->wal, &f->restored.hard_state, removals, f->removed, em);
    return rc < 0 ? rc : wal_sync(st->wal, em);
}

/* Gives `st` the entries that its WAL has now. */
static void adopt(struct forcing *f)
{
    struct wal_contents *c = &f->st->contents;
    ASSERT(f->restored.snapshot.index == f->st->snapshot.index);
    for (size_t i = 0; i < c->entry_count; i++)
        rcbuf_unref(c->entries[i].data);
    alloc_free(c->alloc, c->entries, c->entry_cap * sizeof *c->entries);
    c->entries = f->entries;
    c->entry_count = c->entry_cap = f->restored.entry_count;
    c->hard_state = f->restored.hard_state;
    c->last_index = c->hard_state.commit;
    c->entry_bytes = 0;
    for (size_t i = 0; i < c->entry_count; i++)
        c->entry_bytes += rcbuf_bytes(c->entries[i].data).len;
    f->entries = NULL;
}

static int find_removals(struct forcing *f, struct errmsg *em)
{
    struct raft_conf_state conf;
    struct node_disk_state disk = f->disk;
    disk.conf = &conf;
    int rc = node_conf_of_members(f->members, &conf);
    if (rc == 0) rc = node_restore(&disk, &f->restored, em);
    if (rc == 0)
        rc = node_force_new_cluster(f->st->storage.opts->alloc, f->st->member_id, &disk,
                                    &f->restored, &f->entries, em);
    f->removed = rc > 0 ? (size_t)rc : 0;
    return rc < 0 ? rc : 0;
}

static int remove_others(struct forcing *f, const struct storage_force_opts *o, bool is_planned,
                         struct errmsg *em)
{
    int rc = is_planned ? 0 : plan(f, o, em);
    if (rc == 0) rc = write_removals(f, em);
    if (rc == 0) adopt(f);
    return rc;
}

/* A plan is continued only on the log for which it was made. */
int storage_force(struct storage_start *st, const struct storage_state *state,
                  const struct storage_force_opts *o, struct errmsg *em)
{
    ASSERT(st->wal != NULL);
    struct forcing f = {.st = st, .members = state->members, .disk = storage_disk_state(st, state)};
    struct storage_raise planned;
    int rc = storage_raise_read(&st->storage, &planned, em);
    if (rc < 0 || storage_is_fresh(st, state)) return rc;
    if (!o->forced && (planned.index == 0 || st->awaits_repair)) return 0;
    rc = find_removals(&f, em);
    const bool continues = rc == 0 && planned.index == f.restored.hard_state.commit;
    const bool goes_on = o->forced || continues;
    if (rc == E_CONFIG && !goes_on) rc = 0;
    if (goes_on && f.removed > 0) rc = remove_others(&f, o, continues, em);
    if (f.entries != NULL)
        raft_entries_free(st->storage.opts->alloc, f.entries, f.restored.entry_count);
    return rc < 0 ? rc : goes_on;
}
