/* The members of an old data directory; see legacy_members.h.
 *
 * 3.4 stores its index only with a write, so the server applies the later changes again. They
 * should meet the members that they met the first time, so the result is that at the store's index.
 * But some changes are urgent: the store shows them, and applying them again would not bring them
 * about. Those are taken in advance, unless a change that was refused would then succeed. */
#include "v2/legacy_members.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "v2/legacy.h"

enum { MEMBERS_BYTES_MAX = 16 * 1024 * 1024 };

uint64_t v2__id_below(struct bytes path, const char *dir)
{
    uint64_t id = 0;
    const size_t skip = strlen(dir) + 1;
    if (!v2_path_below(path, bytes_str(dir))) return 0;
    (void)member_id_parse(bytes_of(path.data + skip, v2_path_prefix(path, 3).len - skip), &id);
    return id;
}

int v2__members_of(const struct v2_store *s, struct membership **out)
{
    struct arena arena;
    struct buf members;
    struct buf removed;
    struct bytes path;
    void *node = NULL;
    int rc = 0;
    arena_init(&arena, s->alloc, MEMBERS_BYTES_MAX);
    buf_init(&members, s->alloc, MEMBERS_BYTES_MAX);
    buf_init(&removed, s->alloc, MEMBERS_BYTES_MAX);
    for (size_t at = 0; rc == 0 && map_bytes_next(&s->nodes, &at, &path, &node);) {
        const struct bytes value = ((const struct v2_store_node *)node)->record.value;
        struct member_context c;
        uint64_t id = v2__id_below(path, "/0/removed_members");
        if (id != 0) rc = buf_put(&removed, &id, sizeof id);
        id = v2__id_below(path, "/0/members");
        if (id == 0 || member_decode(value, &arena, &c, NULL) < 0) continue;
        c.member.id = id;
        if (c.member.peer_url_count > 0) rc = buf_put(&members, &c.member, sizeof c.member);
    }
    const struct membership_content content = {.members = (const void *)members.data,
                                               .member_count = members.len / sizeof(struct member),
                                               .removed = (const void *)removed.data,
                                               .removed_count = removed.len / sizeof(uint64_t)};
    if (rc == 0) rc = membership_new(s->alloc, &content, out);
    arena_deinit(&arena);
    buf_deinit(&members);
    buf_deinit(&removed);
    return rc;
}

int v2__members_change(struct membership **members, const struct pb_conf_change *cc,
                       size_t learners_max)
{
    struct membership_change change;
    int rc = membership_conf_change(*members, cc, learners_max, &change, NULL);
    if (rc < 0) return rc == E_NOMEM || rc == E_CORRUPT ? rc : 0;
    membership_unref(*members);
    *members = change.next;
    return 1;
}

/* Takes a member's name and client URLs from a node of the old store, and skips other nodes. */
static int publish(struct membership **members, const struct alloc *alloc, struct bytes path,
                   struct bytes value)
{
    const uint64_t id = v2__id_below(path, "/0/members");
    struct membership_change change = {.next = NULL};
    struct member_context c;
    struct arena arena;
    if (membership_find(*members, id) == NULL) return 0;
    arena_init(&arena, alloc, MEMBERS_BYTES_MAX);
    int rc = member_decode(value, &arena, &c, NULL);
    if (rc == 0 && c.member.name.len > 0)
        rc = membership_set_attributes(*members, id, c.member.name, c.member.client_urls,
                                       c.member.client_url_count, &change);
    arena_deinit(&arena);
    if (change.next == NULL) return rc == E_NOMEM ? rc : 0;
    membership_unref(*members);
    *members = change.next;
    return 0;
}

int v2__members_publish(struct membership **members, const struct v2_store *s,
                        const struct wal_contents *wal, raft_index applied)
{
    struct bytes path;
    void *node = NULL;
    int rc = 0;
    for (size_t at = 0; rc == 0 && map_bytes_next(&s->nodes, &at, &path, &node);)
        rc = publish(members, s->alloc, path, ((const struct v2_store_node *)node)->record.value);
    for (size_t i = 0; rc == 0 && i < wal->entry_count && wal->entries[i].index <= applied; i++) {
        const struct raft_entry *e = &wal->entries[i];
        struct v2_store_request q;
        if (e->type == RAFT_ENTRY_NORMAL &&
            v2__store_decode(v2_legacy_request(rcbuf_bytes(e->data)), &q) == 0)
            rc = publish(members, s->alloc, q.path, q.record.value);
    }
    return rc;
}

/* When 3.4 updates the URLs of a learner, it also lists it as a voter. A member whose .snap file
 * is later has no trace of the learner, so the others must follow the store too. */
int v2__members_promote(struct membership **members, uint64_t id)
{
    char context[sizeof "{\"id\":18446744073709551615,\"isPromote\":true}"];
    (void)snprintf(context, sizeof context, "{\"id\":%" PRIu64 ",\"isPromote\":true}", id);
    const struct pb_conf_change cc = {
        .type = PB_ADD_NODE, .node_id = id, .context = bytes_str(context)};
    return v2__members_change(members, &cc, 0);
}

/* Applies a change to `*members`. Returns 1 if it is urgent: such a promotion, or a removal that
 * the WAL does not call committed, since the member may be gone and needed for a majority. */
static int replay(const struct wal_contents *wal, const struct raft_entry *e,
                  const struct membership *stored, struct membership **members)
{
    struct pb_conf_change cc;
    if (e->type == RAFT_ENTRY_NORMAL) return 0;
    if (pb_conf_change_decode(rcbuf_bytes(e->data), &cc) < 0) return E_CORRUPT;
    const struct member *row = membership_find(stored, cc.node_id);
    const bool gone = row == NULL && membership_is_removed(stored, cc.node_id);
    /* A learner that the store knows was accepted, whatever the limit was. */
    const size_t learners_max = row != NULL || gone ? SIZE_MAX : MEMBERSHIP_LEARNERS_MAX_DEFAULT;
    const int rc = v2__members_change(members, &cc, learners_max);
    if (rc < 0) return rc;
    if (cc.type == PB_UPDATE_NODE && row != NULL && !row->is_learner)
        return v2__members_promote(members, cc.node_id);
    return rc > 0 && cc.type == PB_REMOVE_NODE && gone && e->index > wal->hard_state.commit;
}

static bool same_members(const struct membership *a, const struct membership *b)
{
    bool same = membership_count(a) == membership_count(b) &&
                membership_removed_count(a) == membership_removed_count(b);
    for (size_t i = 0; same && i < membership_count(a); i++) {
        const struct member *x = membership_at(a, i);
        const struct member *y = membership_find(b, x->id);
        same = y != NULL && x->is_learner == y->is_learner &&
               x->peer_url_count == y->peer_url_count;
        for (size_t k = 0; same && k < x->peer_url_count; k++)
            same = bytes_eq(x->peer_urls[k], y->peer_urls[k]);
    }
    return same;
}

/* Returns 1 if the entries after `applied`, up to `last`, leave `members` as they are. */
static int survives_replay(struct membership *members, const struct wal_contents *wal,
                           const struct membership *stored, raft_index applied, raft_index last)
{
    struct membership *again = membership_ref(members);
    int rc = 0;
    for (size_t i = 0; rc >= 0 && i < wal->entry_count && wal->entries[i].index <= last; i++) {
        if (wal->entries[i].index > applied) rc = replay(wal, &wal->entries[i], stored, &again);
    }
    if (rc >= 0) rc = same_members(members, again);
    membership_unref(again);
    return rc;
}

static void remember(struct membership **place, struct membership *members)
{
    membership_unref(*place);
    *place = membership_ref(members);
}

int v2__members_at(struct membership *first, const struct wal_contents *wal,
                   const struct membership *stored, raft_index applied, struct membership **out)
{
    struct membership *now = membership_ref(first);
    struct membership *at_applied = membership_ref(first);
    struct membership *at_urgent = NULL;
    raft_index urgent = 0;
    int rc = 0;
    for (size_t i = 0; rc >= 0 && i < wal->entry_count; i++) {
        const struct raft_entry *e = &wal->entries[i];
        rc = replay(wal, e, stored, &now);
        if (e->index <= applied) {
            remember(&at_applied, now);
        } else if (rc > 0) {
            remember(&at_urgent, now);
            urgent = e->index;
        }
    }
    if (rc >= 0) rc = urgent == 0 ? 0 : survives_replay(at_urgent, wal, stored, applied, urgent);
    if (rc >= 0) *out = membership_ref(rc > 0 ? at_urgent : at_applied);
    membership_unref(now);
    membership_unref(at_applied);
    membership_unref(at_urgent);
    return rc < 0 ? rc : 0;
}
