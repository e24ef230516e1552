/* --force-new-cluster: the entries that leave this member alone in its cluster. */
#include "node/node_int.h"
#include "pb/raftpb.h"

/* The members, learners included, in ascending order. */
struct id_set {
    raft_id ids[2 * RAFT_MEMBERS_MAX];
    size_t count;
    bool self_votes;
};

static void set_remove(struct id_set *s, raft_id id)
{
    size_t kept = 0;
    ASSERT(s->count <= sizeof s->ids / sizeof *s->ids);
    for (size_t i = 0; i < s->count; i++) {
        if (s->ids[i] != id) s->ids[kept++] = s->ids[i];
    }
    s->count = kept;
}

static int set_add(struct id_set *s, raft_id id)
{
    set_remove(s, id);
    if (s->count == sizeof s->ids / sizeof *s->ids) return E_CORRUPT;
    size_t at = s->count++;
    for (; at > 0 && s->ids[at - 1] > id; at--)
        s->ids[at] = s->ids[at - 1];
    s->ids[at] = id;
    return 0;
}

/* A change that apply will refuse may leave an ID too many. Its removal is refused as well. */
static int follow_change(struct id_set *s, raft_id self, const struct raft_entry *e)
{
    struct pb_conf_change cc;
    ASSERT(e->type == RAFT_ENTRY_CONF_CHANGE);
    if (pb_conf_change_decode(rcbuf_bytes(e->data), &cc) < 0) return E_CORRUPT;
    if (cc.node_id == self && cc.type == PB_ADD_NODE) s->self_votes = true;
    if (cc.node_id == self && cc.type == PB_REMOVE_NODE) s->self_votes = false;
    if (cc.type == PB_REMOVE_NODE) set_remove(s, cc.node_id);
    bool adds = cc.type == PB_ADD_NODE || cc.type == PB_ADD_LEARNER_NODE;
    return adds ? set_add(s, cc.node_id) : 0;
}

static int others_at_commit(const struct node_disk_state *disk, raft_id self, raft_index commit,
                            struct id_set *out)
{
    const struct raft_conf_state *conf = disk->conf;
    int rc = 0;
    ASSERT(commit >= disk->consistent_index);
    for (uint32_t i = 0; i < conf->voter_count && rc == 0; i++) {
        out->self_votes |= conf->voters[i] == self;
        rc = set_add(out, conf->voters[i]);
    }
    for (uint32_t i = 0; i < conf->learner_count && rc == 0; i++)
        rc = set_add(out, conf->learners[i]);
    for (size_t i = 0; i < disk->entry_count && rc == 0; i++) {
        const struct raft_entry *e = &disk->entries[i];
        bool pending = e->index > disk->consistent_index && e->index <= commit;
        if (pending && e->type == RAFT_ENTRY_CONF_CHANGE) rc = follow_change(out, self, e);
    }
    set_remove(out, self);
    return rc;
}

static struct rcbuf *removal_of(const struct alloc *alloc, raft_id id)
{
    const struct pb_conf_change cc = {.type = PB_REMOVE_NODE, .node_id = id};
    struct rcbuf *data = rcbuf_new(alloc, pb_conf_change_size(&cc));
    ASSERT(id != 0);
    if (data != NULL) (void)pb_conf_change_write(&cc, data->data);
    return data;
}

static int force_entries(const struct alloc *alloc, const struct id_set *others, size_t kept,
                         struct raft_restored *restored, struct raft_entry **out)
{
    size_t count = kept + others->count;
    struct raft_hard_state *state = &restored->hard_state;
    ASSERT(kept <= restored->entry_count);
    ASSERT(others->count > 0);
    struct raft_entry *v = alloc_zero(alloc, count * sizeof *v);
    if (v == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++) {
        v[i] = i < kept ? restored->entries[i]
                        : (struct raft_entry){.term = state->term,
                                              .index = state->commit + 1 + i - kept,
                                              .type = RAFT_ENTRY_CONF_CHANGE};
        v[i].data = i < kept ? rcbuf_ref(v[i].data) : removal_of(alloc, others->ids[i - kept]);
        if (i < kept || v[i].data != NULL) continue;
        raft_entries_free(alloc, v, count);
        return E_NOMEM;
    }
    state->commit += others->count;
    restored->entries = *out = v;
    restored->entry_count = count;
    return (int)others->count;
}

int node_force_new_cluster(const struct alloc *alloc, raft_id id,
                           const struct node_disk_state *disk, struct raft_restored *restored,
                           struct raft_entry **out, struct errmsg *em)
{
    struct id_set others = {.count = 0};
    raft_index commit = restored->hard_state.commit;
    ASSERT(commit >= restored->snapshot.index);
    if (commit - restored->snapshot.index > restored->entry_count ||
        others_at_commit(disk, id, commit, &others) < 0) {
        errmsg_set(em, "--force-new-cluster: the committed entries of the WAL are damaged");
        return E_CORRUPT;
    }
    if (!others.self_votes) {
        errmsg_set(em, "--force-new-cluster: this member is not a voter; use the data directory of "
                       "a voter, or run `etcd-utl snapshot save` on this one and restore that");
        return E_CONFIG;
    }
    /* A sole voter's commit index is not synced, and every entry that it has is committed. */
    if (others.count == 0) {
        *out = NULL;
        return 0;
    }
    /* The WAL's commit index lags, so writes behind it may have been acknowledged. */
    size_t kept = (size_t)(commit - restored->snapshot.index);
    while (kept < restored->entry_count && restored->entries[kept].type == RAFT_ENTRY_NORMAL)
        kept++;
    restored->hard_state.commit = restored->snapshot.index + kept;
    return force_entries(alloc, &others, kept, restored, out);
}
