/* Membership: the list that clients get, this proxy's registration, and following the cluster's
 * own list of members. */
#include "proxy/endpoint.h"

#include <limits.h>
#include <unistd.h>

#include "base/json_write.h"
#include "proxy/registry.h"
#include "proxy/session.h"

enum { TIMEOUT_S = 5, LIST_TIMEOUT_S = 2, URLS_BYTES_MAX = 1024 * 1024 };

struct members {
    struct session session;
    struct forward *registration;
    struct loop_timer *sync_timer;
    struct forward *sync;
    uint64_t synced_hash; /* of the URLs that were logged last */
    char host[HOST_NAME_MAX + 1];
};

/* Writes the namespace, the resolver prefix and a slash. */
static void put_directory(struct pb_writer *w, const struct proxy *p)
{
    pb_add_raw(w, p->opts.key_prefix);
    pb_add_raw(w, bytes_str(p->opts.resolver_prefix));
    pb_add_raw(w, bytes_str("/"));
}

/* --- the member list -------------------------------------------------------------------------- */

/* Responds with the proxies in a RangeResponse, or else with this one. */
static void list_proxies(struct call *c, struct bytes registered)
{
    struct pb_writer w = proxy__writer(c->p->alloc);
    struct pb_reader r = pb_reader_of(registered);
    struct bytes kv;
    while (proxy__next(&r, RANGE_KVS, &kv))
        proxy__put_registered(&w, proxy__field(kv, KV_VALUE));
    if (w.buf.len == 0)
        proxy__put_member(&w, bytes_str(c->p->opts.advertise_url), bytes_str(c->p->members->host));
    if (w.rc < 0) {
        proxy__fail(c, w.rc);
    } else {
        proxy__complete(c, &(struct outcome){.response = buf_bytes(&w.buf)});
    }
    buf_deinit(&w.buf);
}

static void on_registry_read(void *arg, const struct outcome *o)
{
    list_proxies(arg, o->response);
}

static int read_registry(struct call *c)
{
    static const struct forward_events EVENTS = {.end = on_registry_read};
    struct pb_writer directory = proxy__writer(c->p->alloc);
    struct pb_writer w = proxy__writer(c->p->alloc);
    put_directory(&directory, c->p);
    const struct key_range all = {.end = bytes_of("", 1)};
    proxy__put_prefixed(&w, buf_bytes(&directory.buf), all, KEY_FIELD, END_FIELD);
    struct forward_opts opts = proxy__forward_opts(c, buf_bytes(&w.buf), &EVENTS);
    opts.path = PATH_RANGE;
    opts.deadline_ns = proxy__now() + LIST_TIMEOUT_S * PROXY_SECOND_NS;
    int rc = directory.rc < 0 || w.rc < 0 ? E_NOMEM : proxy__forward(c->p, &opts, &c->forward);
    buf_deinit(&directory.buf);
    buf_deinit(&w.buf);
    return rc;
}

/* Clients that synchronize their endpoints must not learn of the members and bypass the proxy. */
static void on_member_list(struct call *c, struct bytes msg)
{
    const struct proxy_opts *o = &c->p->opts;
    if (o->advertise_url[0] == '\0') {
        proxy__relay(c, msg);
    } else if (o->resolver_prefix[0] == '\0' || !proxy__connected(c->p) || read_registry(c) < 0) {
        list_proxies(c, BYTES_EMPTY);
    }
}

const struct handler proxy__member_list_handler = {.message = on_member_list};

/* --- registration ----------------------------------------------------------------------------- */

static void on_registered(void *arg, const struct outcome *o)
{
    struct proxy *p = arg;
    if (o->code != GRPC_OK) {
        proxy__warn(p, "failed to register the proxy", o);
        proxy__session_drop(&p->members->session);
        return;
    }
    LOG(p->opts.log, LOG_INFO, "registered session with lease",
        LOGF_STR("addr", p->opts.advertise_url), LOGF_INT("lease-ttl", p->opts.resolver_ttl_s));
}

static void on_session(struct session *s)
{
    static const struct forward_events EVENTS = {.end = on_registered};
    struct proxy *p = s->p;
    proxy__forward_cancel(&p->members->registration);
    if (s->lease == 0) return;
    struct pb_writer w = proxy__writer(p->alloc);
    size_t mark = pb_begin(&w, KEY_FIELD);
    put_directory(&w, p);
    pb_add_raw(&w, bytes_str(p->opts.advertise_url));
    pb_end(&w, mark);
    mark = pb_begin(&w, PUT_VALUE);
    proxy__put_registration(&w, p->opts.advertise_url, p->members->host);
    pb_end(&w, mark);
    pb_add_number(&w, PUT_LEASE, s->lease);
    const struct forward_opts opts = {.path = PATH_PUT,
                                      .request = buf_bytes(&w.buf),
                                      .deadline_ns = proxy__now() + TIMEOUT_S * PROXY_SECOND_NS,
                                      .own = true,
                                      .events = &EVENTS,
                                      .arg = p};
    int rc = w.rc < 0 ? w.rc : proxy__forward(p, &opts, &p->members->registration);
    buf_deinit(&w.buf);
    if (rc < 0) proxy__session_drop(s);
}

/* --- following the cluster's members ---------------------------------------------------------- */

/* Gives the client URLs of the voting members that have started, in `arena`. */
static size_t urls_of(struct bytes list, struct arena *arena, const char *urls[PROXY_ENDPOINTS_MAX])
{
    struct pb_reader members = pb_reader_of(list);
    struct bytes member;
    size_t count = 0;
    while (proxy__next(&members, LIST_MEMBERS, &member)) {
        struct pb_reader r = pb_reader_of(member);
        struct bytes url;
        if (proxy__number(member, MEMBER_IS_LEARNER) != 0) continue;
        while (count < PROXY_ENDPOINTS_MAX && proxy__next(&r, MEMBER_CLIENT_URLS, &url)) {
            urls[count] = (const char *)arena_copy(arena, url).data;
            if (urls[count++] == NULL) return 0;
        }
    }
    return count;
}

static void log_endpoints(struct proxy *p, const char *const *urls, size_t count)
{
    struct pb_writer text = proxy__writer(p->alloc);
    struct json_writer w = json_writer_of(&text.buf, JSON_ESCAPE_PLAIN);
    json_begin_array(&w, NULL);
    for (size_t i = 0; i < count; i++)
        json_put_str(&w, NULL, urls[i]);
    json_end_array(&w);
    pb_add_raw(&text, bytes_of("", 1));
    uint64_t hash = map_hash_bytes(0, buf_bytes(&text.buf));
    if (w.rc == 0 && text.rc == 0 && hash != p->members->synced_hash) {
        LOG(p->opts.log, LOG_INFO, "set etcd endpoints by autoSync",
            LOGF_JSON("endpoints", (const char *)text.buf.data));
    }
    p->members->synced_hash = hash;
    buf_deinit(&text.buf);
}

static void on_synced(void *arg, const struct outcome *o)
{
    static const char FAILED[] = "Auto sync endpoints failed.";
    struct proxy *p = arg;
    if (o->code != GRPC_OK) {
        proxy__warn(p, FAILED, o);
        return;
    }
    const char *urls[PROXY_ENDPOINTS_MAX];
    struct errmsg em = {"out of memory"};
    struct arena arena;
    arena_init(&arena, p->opts.alloc, URLS_BYTES_MAX);
    size_t count = urls_of(o->response, &arena, urls);
    if (proxy__endpoints_follow(p, urls, &count, &em) < 0) {
        LOG(p->opts.log, LOG_WARN, FAILED, LOGF_STR("error", em.text));
    } else {
        log_endpoints(p, urls, count);
    }
    arena_deinit(&arena);
}

static void on_sync_timer(void *arg)
{
    static const struct forward_events EVENTS = {.end = on_synced};
    static const uint8_t LINEARIZABLE[] = {1 << 3, 1};
    struct proxy *p = arg;
    const struct forward_opts opts = {.path = "/etcdserverpb.Cluster/MemberList",
                                      .request = bytes_of(LINEARIZABLE, sizeof LINEARIZABLE),
                                      .deadline_ns = proxy__now() + TIMEOUT_S * PROXY_SECOND_NS,
                                      .read = true,
                                      .own = true,
                                      .events = &EVENTS,
                                      .arg = p};
    if (p->members->sync == NULL) (void)proxy__forward(p, &opts, &p->members->sync);
}

/* --- life ------------------------------------------------------------------------------------- */

int proxy__members_open(struct proxy *p)
{
    struct members *m = p->members = alloc_zero(p->alloc, sizeof *m);
    if (m == NULL) return E_NOMEM;
    (void)gethostname(m->host, sizeof m->host - 1);
    m->session = (struct session){.p = p, .ttl_s = p->opts.resolver_ttl_s, .changed = on_session};
    int rc = p->opts.resolver_prefix[0] != '\0' ? proxy__session_open(&m->session) : 0;
    if (rc < 0 || p->opts.sync_interval_ns == 0) return rc;
    uint64_t interval_ms = (p->opts.sync_interval_ns + PROXY_MS_NS - 1) / PROXY_MS_NS;
    rc = loop_timer_open(p->loop, on_sync_timer, p, &m->sync_timer);
    if (rc == 0) loop_timer_start(m->sync_timer, interval_ms, interval_ms);
    return rc;
}

void proxy__members_stop(struct proxy *p)
{
    proxy__session_drop(&p->members->session);
}

void proxy__members_close(struct proxy *p)
{
    struct members *m = p->members;
    if (m == NULL) return;
    proxy__session_close(&m->session);
    proxy__forward_cancel(&m->registration);
    proxy__forward_cancel(&m->sync);
    if (m->sync_timer != NULL) loop_timer_close(m->sync_timer);
    alloc_free(p->alloc, m, sizeof *m);
}
