/* The table of other members: their roles, URLs, and whether they are active. */
#include <stdio.h>

#include "peer/peer_int.h"

enum {
    REMOTES_MAX = 4 * RAFT_MEMBERS_MAX, /* anyone who knows the cluster ID can make one */
    REFUSAL_BYTES_MAX = 200             /* of a response body that is logged */
};

static struct peer_member *member_at(struct list *link)
{
    return LIST_OBJECT(link, struct peer_member, link);
}

struct peer_member *peer__member_find(struct peer_transport *t, raft_id id)
{
    struct list *at;
    LIST_EACH(&t->members, at)
    {
        if (member_at(at)->id == id) return member_at(at);
    }
    return NULL;
}

bool peer__is_removed(struct peer_transport *t, raft_id id)
{
    const struct peer_member *m = peer__member_find(t, id);
    return m != NULL && m->role == PEER_ROLE_REMOVED;
}

void peer__member_url(const struct peer_member *m, size_t index, char out[PEER_URL_BYTES_MAX])
{
    const char *url = m->urls.len == 0 ? "" : (const char *)m->urls.data;
    size_t count = 1;
    for (const char *at = url; *at != '\0'; at++) {
        count += *at == ',';
    }
    for (index %= count; index > 0; index--) {
        url += strcspn(url, ",") + 1;
    }
    (void)snprintf(out, PEER_URL_BYTES_MAX, "%.*s", (int)strcspn(url, ","), url);
}

/* Two threads may report the same failure, and must not skip a URL between them. */
void peer__url_failed(struct peer_member *m, const char *url)
{
    char current[PEER_URL_BYTES_MAX];
    size_t index = m->url_index;
    peer__member_url(m, index, current);
    if (strcmp(url, current) == 0) atomic_compare_exchange_strong(&m->url_index, &index, index + 1);
}

bool peer_url_of(struct peer_transport *t, raft_id id, char *out, size_t cap)
{
    char url[PEER_URL_BYTES_MAX] = "";
    mutex_lock(&t->members_lock);
    const struct peer_member *m = peer__member_find(t, id);
    if (m != NULL) peer__member_url(m, m->url_index, url);
    mutex_unlock(&t->members_lock);
    return snprintf(out, cap, "%s", url) > 0;
}

void peer_url_failed(struct peer_transport *t, raft_id id, const char *url)
{
    mutex_lock(&t->members_lock);
    struct peer_member *m = peer__member_find(t, id);
    if (m != NULL) peer__url_failed(m, url);
    mutex_unlock(&t->members_lock);
}

/* --- active or not ---------------------------------------------------------------------------- */

uint64_t peer_foreign_since_ns(struct peer_transport *t, raft_id id)
{
    mutex_lock(&t->members_lock);
    const struct peer_member *m = peer__member_find(t, id);
    uint64_t since_ns = m == NULL ? 0 : atomic_load(&m->foreign_since_ns);
    mutex_unlock(&t->members_lock);
    return since_ns;
}

uint64_t peer_active_since_ns(struct peer_transport *t, raft_id id)
{
    mutex_lock(&t->members_lock);
    const struct peer_member *m = peer__member_find(t, id);
    uint64_t since_ns = m == NULL ? 0 : atomic_load(&m->active_since_ns);
    mutex_unlock(&t->members_lock);
    return since_ns;
}

/* Every dial of a stream ends by activating or deactivating the peer. So do the peer's own dials,
 * which is why being active does not show that the peer's URL is right. */
static void note_streams(struct peer_member *m)
{
    atomic_store(&m->counts.reachable, peer__reader_is_up(&m->readers[PEER_STREAM_MESSAGE]));
    atomic_store(&m->counts.inbound, m->writers[PEER_STREAM_MESSAGE].conn != NULL);
}

void peer__activate(struct peer_member *m)
{
    note_streams(m);
    bool known = m->role == PEER_ROLE_PEER || m->role == PEER_ROLE_REMOTE;
    if (!known || atomic_load(&m->active_since_ns) != 0) return;
    atomic_store(&m->counts.active, 1);
    counter_add_own(&m->counts.activations, 1);
    atomic_store(&m->active_since_ns, peer__mono_ns());
    peer__probe_hurry(m);
    LOG(m->t->opts.log, LOG_INFO, "peer became active", LOGF_HEX("peer-id", m->id));
}

static bool set_inactive(struct peer_member *m)
{
    note_streams(m);
    atomic_store(&m->counts.active, 0);
    return atomic_exchange(&m->active_since_ns, 0) != 0;
}

void peer__deactivate(struct peer_member *m, const char *action, const char *why)
{
    if (!set_inactive(m)) return;
    counter_add_own(&m->counts.disconnects, 1);
    LOG(m->t->opts.log, LOG_WARN, "peer became inactive (message send to peer failed)",
        LOGF_HEX("peer-id", m->id), LOGF_STR("action", action), LOGF_STR("error", why));
}

/* A proxy before the peer's port refuses dials too while it restarts, but the peer's own
 * connections do not pass through it. */
void peer__check_gone(struct peer_member *m)
{
    if (!m->refuses || m->t->down) return;
    for (size_t i = 0; i < PEER_STREAM_COUNT; i++) {
        if (m->writers[i].conn != NULL) return;
    }
    m->refuses = false;
    m->t->opts.handler.on_refused(m->t->opts.handler.arg, m->id);
}

void peer__refusal(struct peer_member *m, const struct peer_response *resp, int gone_status,
                   struct errmsg *em)
{
    struct peer_transport *t = m->t;
    if (resp->rc < 0) {
        errmsg_set(em, "%s", resp->error);
        return;
    }
    const struct peer_contact contact = {
        .id = m->id,
        .lineage = peer__lineage_parse(peer_response_get(resp, PEER_LINEAGE_HEADER),
                                       peer_response_get(resp, PEER_DATA_HEADER))};
    const bool of_cluster =
        bytes_eq(peer_response_get(resp, "X-Etcd-Cluster-ID"), bytes_str(t->cluster_text));
    if (of_cluster) (void)peer__admits(t, &contact);
    struct bytes text = resp->body.len == 0 ? bytes_str("") : resp->body;
    if (text.len > 0 && text.data[text.len - 1] == '\n') text.len--;
    errmsg_set(em, "status %d: %.*s", resp->status,
               (int)(text.len < REFUSAL_BYTES_MAX ? text.len : REFUSAL_BYTES_MAX),
               (const char *)text.data);
    /* Any web server at a peer's address may respond with that status, and upstream also gives a
     * 403 when the message has reached the wrong member. */
    static const char REMOVED[] = "removed member";
    if (resp->status != gone_status || !of_cluster || m->removal_reported) return;
    if (memmem(text.data, text.len, REMOVED, sizeof REMOVED - 1) == NULL) return;
    m->removal_reported = true;
    t->opts.handler.on_removed(t->opts.handler.arg, m->id);
}

bool peer__post_succeeded(struct peer_member *m, const char *url, const struct peer_response *resp,
                          struct errmsg *em)
{
    if (resp->rc == 0 && resp->status == 204) {
        peer__activate(m);
        return true;
    }
    peer__url_failed(m, url);
    counter_add_own(&m->counts.sent_failures, 1);
    peer__refusal(m, resp, 403, em);
    /* A post from before the streams came back says nothing about the present, and no later event
     * would make the peer active again. */
    bool streams_up = peer__reader_is_up(&m->readers[PEER_STREAM_MESSAGE]) &&
                      m->writers[PEER_STREAM_MESSAGE].conn != NULL;
    if (!streams_up) peer__deactivate(m, "post", em->text);
    return false;
}

/* --- roles ------------------------------------------------------------------------------------ */

static void member_close(struct peer_member *m)
{
    for (size_t i = 0; i < PEER_STREAM_COUNT; i++) {
        peer__reader_stop(&m->readers[i]);
        peer__writer_end(&m->writers[i]);
    }
    peer__probe_stop(m);
    peer__snapshots_cancel(m->t, m->id);
    (void)set_inactive(m);
}

static void member_open(struct peer_member *m)
{
    const struct log *log = m->t->opts.log;
    int rc = peer__reader_start(m, PEER_STREAM_MESSAGE);
    if (rc == 0) rc = peer__reader_start(m, PEER_STREAM_MSGAPP);
    if (rc == 0) rc = peer__probe_start(m);
    if (rc < 0) {
        LOG(log, LOG_ERROR, "failed to start the streams of a remote peer",
            LOGF_HEX("remote-peer-id", m->id), LOGF_STR("error", err_text(rc)));
    }
}

static void log_change(const struct peer_member *m, const char *text)
{
    LOG(m->t->opts.log, LOG_INFO, text, LOGF_HEX("local-member-id", m->t->opts.id),
        LOGF_HEX("remote-peer-id", m->id),
        LOGF_STR("remote-peer-urls", (const char *)m->urls.data));
}

/* Returns whether a member may go from one role to the other. */
static bool may_become(enum peer_role from, enum peer_role to)
{
    if (from == PEER_ROLE_REMOVED) return false;
    return to != PEER_ROLE_REMOTE || from == PEER_ROLE_NONE;
}

/* Gives `m` its role; swaps in `urls` if the role has any. */
static void member_change(struct peer_member *m, enum peer_role role, struct buf *urls)
{
    enum peer_role was = m->role;
    if (!may_become(was, role)) return;
    m->role = role;
    atomic_store(&m->counts.dialled, role == PEER_ROLE_PEER);
    if (role == PEER_ROLE_REMOVED) {
        member_close(m);
        if (was == PEER_ROLE_PEER) log_change(m, "removed remote peer");
        return;
    }
    bool same = bytes_eq(buf_bytes(urls), buf_bytes(&m->urls));
    struct buf old = m->urls;
    mutex_lock(&m->t->members_lock);
    m->urls = *urls;
    mutex_unlock(&m->t->members_lock);
    *urls = old;
    if (role == PEER_ROLE_REMOTE) {
        log_change(m, "added new remote peer");
    } else if (was != PEER_ROLE_PEER) {
        member_open(m);
        log_change(m, "added remote peer");
    } else if (!same) {
        log_change(m, "updated remote peer");
    }
}

static struct peer_member *member_new(struct peer_transport *t, raft_id id)
{
    struct peer_member *m = alloc_zero(t->opts.alloc, sizeof *m);
    if (m == NULL) return NULL;
    m->t = t;
    m->id = id;
    return m;
}

static void member_free(struct peer_member *m)
{
    if (m == NULL) return;
    buf_deinit(&m->urls);
    alloc_free(m->t->opts.alloc, m, sizeof *m);
}

/* Keeps removed members at the end, so that finding a live one does not depend on their number. */
static void member_insert(struct peer_member *m, enum peer_role role)
{
    struct peer_transport *t = m->t;
    mutex_lock(&t->members_lock);
    list_insert_after(role == PEER_ROLE_REMOVED ? t->members.prev : &t->members, &m->link);
    mutex_unlock(&t->members_lock);
}

void peer__note_remote(struct peer_transport *t, raft_id id, struct bytes urls)
{
    if (id == 0 || id == t->opts.id || urls.len == 0 || t->remote_count == REMOTES_MAX) return;
    if (peer__member_find(t, id) != NULL) return;
    struct buf text;
    buf_init(&text, t->opts.alloc, (size_t)PEER_URLS_MAX * PEER_URL_BYTES_MAX);
    bool copied = buf_put_bytes(&text, urls) == 0 && buf_put_u8(&text, 0) == 0;
    struct peer_member *m = copied ? member_new(t, id) : NULL;
    if (m != NULL) {
        t->remote_count++;
        member_insert(m, PEER_ROLE_REMOTE);
        member_change(m, PEER_ROLE_REMOTE, &text);
    }
    buf_deinit(&text);
}

void peer__members_close(struct peer_transport *t)
{
    struct list *at;
    LIST_EACH(&t->members, at)
    {
        member_close(member_at(at));
    }
}

void peer__members_free(struct peer_transport *t)
{
    for (struct list *at; (at = list_pop_front(&t->members)) != NULL;) {
        member_free(member_at(at));
    }
}

/* --- changes from other threads --------------------------------------------------------------- */

struct change {
    struct task task;
    struct peer_transport *t;
    enum peer_role role;
    struct peer_member *spare; /* allocated by the caller, which can report a failure */
    struct buf urls;
};

static void change_free(struct change *c)
{
    member_free(c->spare);
    buf_deinit(&c->urls);
    alloc_free(c->t->opts.alloc, c, sizeof *c);
}

static void on_change(struct task *task)
{
    struct change *c = LIST_OBJECT(task, struct change, task);
    struct peer_member *m = peer__member_find(c->t, c->spare->id);
    if (m == NULL) {
        m = c->spare;
        c->spare = NULL;
        member_insert(m, c->role);
    }
    if (!c->t->down) member_change(m, c->role, &c->urls);
    change_free(c);
}

static int post_change(struct peer_transport *t, raft_id id, enum peer_role role,
                       const char *const *urls, size_t url_count)
{
    if (id == t->opts.id || id == 0) return 0;
    struct change *c = alloc_new(t->opts.alloc, sizeof *c);
    if (c == NULL) return E_NOMEM;
    *c = (struct change){.task.run = on_change, .t = t, .role = role, .spare = member_new(t, id)};
    int rc = c->spare == NULL ? E_NOMEM : peer__urls_join(&c->urls, t->opts.alloc, urls, url_count);
    if (rc < 0 || !peer__post(t, &c->task)) change_free(c);
    return rc;
}

int peer_set(struct peer_transport *t, raft_id id, const char *const *urls, size_t url_count)
{
    return post_change(t, id, PEER_ROLE_PEER, urls, url_count);
}

int peer_set_remote(struct peer_transport *t, raft_id id, const char *const *urls, size_t url_count)
{
    return post_change(t, id, PEER_ROLE_REMOTE, urls, url_count);
}

int peer_remove(struct peer_transport *t, raft_id id)
{
    return post_change(t, id, PEER_ROLE_REMOVED, NULL, 0);
}
