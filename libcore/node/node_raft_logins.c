/* Keeps a request of the Auth service from outlasting its caller's login.
 *
 * Apply lets a root change users whatever the auth revision in the entry's header, as upstream's
 * members do. The proposer has checked the token, but the password may have changed while the
 * entry was on its way. Only the leader knows the order of the two, so it checks again. It takes
 * the name off an outdated entry, which every member then refuses as an anonymous one.
 *
 * The check needs the users as they will be at that entry. Requests of the Auth service therefore
 * wait while a change of a password or the deletion of a user is appended but not applied. */
#include "auth/live.h"
#include "node/node_raft_int.h"
#include "pb/wire.h"

/* Fields of InternalRaftRequest, and of its RequestHeader. */
enum {
    RAFT_HEADER = 100,
    RAFT_AUTH_FIRST = 1000,
    RAFT_AUTHENTICATE = 1012,
    RAFT_AUTH_STATUS = 1013,
    RAFT_USER_DELETE = 1101,
    RAFT_USER_CHANGE_PASSWORD = 1103,
    RAFT_AUTH_END = 1300
};
enum { HEADER_ID = 1, HEADER_USER = 2, HEADER_AUTH_REVISION = 3 };

struct request {
    struct bytes header;
    uint32_t kind;
    struct bytes rest; /* all that follows the header */
};

/* Returns false unless apply checks the caller's role. Fields are in ascending order, so other
 * requests do not begin with their header. */
static bool read_request(struct bytes entry, struct request *out)
{
    struct pb_reader r = pb_reader_of(entry);
    struct pb_field f;
    if (pb_next(&r, &f) != 1 || f.number != RAFT_HEADER) return false;
    out->header = f.data;
    out->rest = bytes_of(r.at, (size_t)(r.end - r.at));
    out->kind = pb_first(out->rest, 0).number;
    return out->kind >= RAFT_AUTH_FIRST && out->kind < RAFT_AUTH_END &&
           out->kind != RAFT_AUTHENTICATE && out->kind != RAFT_AUTH_STATUS;
}

/* The proposer may know of users that this member has yet to apply. */
static bool is_outdated(struct auth_live *live, struct bytes header)
{
    const struct auth_caller who = {pb_first(header, HEADER_USER).data,
                                    pb_first(header, HEADER_AUTH_REVISION).value};
    if (who.user.len == 0) return false;
    struct auth *version = auth_live_get(live);
    const bool outdated = who.revision < auth_revision(version) && !auth_login_holds(version, &who);
    auth_unref(version);
    return outdated;
}

/* Returns false without memory. */
static bool make_anonymous(struct node_raft *n, struct node__waiting *w, const struct request *q)
{
    const uint64_t id = pb_first(q->header, HEADER_ID).value;
    const size_t header_bytes = pb_uint_size(HEADER_ID, id);
    const size_t bytes = pb_len_size(RAFT_HEADER, header_bytes) + q->rest.len;
    struct rcbuf *entry = rcbuf_new(n->alloc, bytes);
    if (entry == NULL) return false;
    uint8_t *at = pb_write_len(entry->data, RAFT_HEADER, header_bytes);
    memcpy(pb_write_uint(at, HEADER_ID, id), q->rest.data, q->rest.len);
    ASSERT(n->waiting_bytes >= rcbuf_bytes(w->data).len);
    n->waiting_bytes = n->waiting_bytes - rcbuf_bytes(w->data).len + bytes;
    rcbuf_unref(w->data);
    w->data = entry;
    return true;
}

bool node__logins_admit(struct node_raft *n, const struct raft_status *st, struct node__waiting *w)
{
    struct node__logins *l = &n->logins;
    struct request q;
    ASSERT(st->state == RAFT_LEADER);
    ASSERT(w->type == RAFT_ENTRY_NORMAL);
    if (n->opts.auth == NULL || !read_request(rcbuf_bytes(w->data), &q)) return true;
    if (l->term != st->hard_state.term) /* any entry of an earlier leader may be one */
        *l = (struct node__logins){.term = st->hard_state.term, .index = st->last};
    if (l->admitted || st->applied < l->index) return false;
    if (is_outdated(n->opts.auth, q.header) && !make_anonymous(n, w, &q)) return false;
    l->admitted = q.kind == RAFT_USER_CHANGE_PASSWORD || q.kind == RAFT_USER_DELETE;
    return true;
}

void node__logins_proposed(struct node_raft *n)
{
    if (!n->logins.admitted) return;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.last >= n->logins.index);
    n->logins.index = st.last;
    n->logins.admitted = false;
}
