/* The check for a forgotten --force-new-cluster (storage/force.h). */
#include "base/err.h"
#include "health/verdict.h"
#include "pb/raftpb.h"
#include "snap/marker.h"
#include "storage/force.h"

enum last_start { LAST_UNKNOWN, LAST_PLAIN, LAST_FORCED };

static enum last_start read_last_start(const struct storage *s)
{
    char first = 0;
    const int len =
        snap_marker_read(s->opts->disk, s->dir->member, SNAP_MARKER_LAST_START, &first, 1, NULL);
    if (len < 0) return LAST_UNKNOWN;
    return len == 0 ? LAST_PLAIN : LAST_FORCED;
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
