/* Gathers the facts for health/pod.h, and carries out its steps. Each pod reports two ports above
 * its peer port. --pod-dir has these files, which change while the pod runs. Only the first
 * must exist:
 *
 *   source        the URL of the pod that has the backup
 *   restore       the number of the wanted restore
 *   new-cluster   the number of a consent to a new cluster
 *   members       the number of pods that the StatefulSet is to have; missing if it never changes
 *   mark          the mark's number; missing until the cluster has served
 *   current       the number of pods that the mark counts
 *   first-members stands in for `current`, if no mark has ever been written */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/thread.h"
#include "pod_int.h"

enum {
    ARENA_BYTES_MAX = 1024 * 1024,
    ROUNDS_PER_REMINDER = 60,
    QUICK_ROUNDS = 5, /* for pods that start together */
    PORT_OFFSET = 2,
    STARTS = 1
};

struct pod {
    const struct config *c;
    const struct log *log;
    struct arena arena;
    const char *names[HEALTH_PODS_MAX], *urls[HEALTH_PODS_MAX], *source_url;
    struct tls_context *tls, *source_tls;
    struct pod_listener *listener;

    struct health_pod_facts f;     /* of this round */
    struct health_pod_report *own; /* in `f` */
    struct errmsg silence, source_silence;

    const char *logged; /* the last reason to wait */
    unsigned rounds;
};

/* --- settings --------------------------------------------------------------------------------- */

static int read_setting(struct pod *p, const char *name, const char **out, struct errmsg *em)
{
    const struct alloc alloc = arena_alloc(&p->arena);
    struct wal_path path;
    struct buf text;
    buf_init(&text, &alloc, POD_TEXT_BYTES_MAX);
    int rc = wal_fs_join(p->c->pod_dir, name, &path, em);
    if (rc == 0) rc = file_read_all(os_disk(), path.text, &text, em);
    if (rc == 0) rc = buf_put_u8(&text, 0);
    if (rc == 0) *out = (const char *)text.data;
    return rc;
}

static int add_member(struct pod *p, const char *item, struct errmsg *em)
{
    const size_t len = strcspn(item, "=");
    struct url peer;
    struct wal_path url;
    uint64_t port = 0;
    int rc = url_parse(&peer, bytes_str(item + len + (item[len] == '=')), em);
    if (rc == 0) rc = text_parse_uint(peer.port, 10, &port, NULL);
    if (rc < 0) return rc;
    (void)snprintf(url.text, sizeof url.text, "https://%.*s%" PRIu64,
                   (int)(peer.authority.len - peer.port.len), (const char *)peer.authority.data,
                   port + PORT_OFFSET);
    p->names[p->f.count] = (const char *)arena_copy(&p->arena, bytes_of(item, len)).data;
    p->urls[p->f.count] = (const char *)arena_copy(&p->arena, bytes_str(url.text)).data;
    if (p->names[p->f.count] == NULL || p->urls[p->f.count] == NULL) return E_NOMEM;
    if (strcmp(p->names[p->f.count], p->c->name) == 0) p->f.own = p->f.count;
    p->f.count++;
    return 0;
}

/* The list is not in the ConfigMap, which Kubernetes updates even when it refuses the same change
 * of members in the StatefulSet. */
static int read_members(struct pod *p, struct errmsg *em)
{
    struct config_list list = {NULL, 0};
    int rc = config_split(&p->arena, p->c->initial_cluster, &list);
    p->f.own = HEALTH_PODS_MAX;
    for (size_t i = 0; rc == 0 && i < list.count && i < HEALTH_PODS_MAX; i++)
        rc = add_member(p, list.items[i], em);
    if (rc < 0 || (p->f.count == list.count && p->f.own < p->f.count)) return rc;
    errmsg_set(em, "with --pod-dir, --initial-cluster must list %s, and at most %d members",
               p->c->name, HEALTH_PODS_MAX);
    return E_CONFIG;
}

/* The source has the members' certificate, which need not name it. */
static int open_port(struct pod *p, struct errmsg *em)
{
    const struct config *c = p->c;
    struct url own = {.unix_socket = false}, peer = own;
    struct wal_path url;
    struct pod_listener_opts o = {
        .url = url.text,
        .name = c->name,
        .tls = {.cert_file = c->peer_cert_file,
                .key_file = c->peer_key_file,
                .ca_file = c->peer_trusted_ca_file,
                .crl_file = c->peer_crl_file,
                .min_version = c->tls_min_version,
                .max_version = c->tls_max_version,
                .cipher_suites = {c->cipher_suites.items, c->cipher_suites.count},
                .verify = true,
                .allowed_names = {c->peer_cert_allowed_cn.items, c->peer_cert_allowed_cn.count}}};
    int rc = url_parse(&own, bytes_str(p->urls[p->f.own]), em);
    if (rc == 0) rc = url_parse(&peer, bytes_str(c->listen_peer_urls.items[0]), em);
    if (rc < 0) return rc;
    (void)snprintf(url.text, sizeof url.text, "https://%.*s%.*s",
                   (int)(peer.authority.len - peer.port.len), (const char *)peer.authority.data,
                   (int)own.port.len, (const char *)own.port.data);
    rc = pod__listen(&o, *p->own, &p->listener, em);
    if (rc == 0) rc = tls_context_new(&o.tls, &p->tls, em);
    o.tls.server_name = (const char *)arena_copy(&p->arena, own.host).data;
    return rc < 0 ? rc : tls_context_new(&o.tls, &p->source_tls, em);
}

/* --- facts ------------------------------------------------------------------------------------ */

/* `members` is read after `restore`, so that it is not the older of the two. */
static int read_orders(struct pod *p, struct errmsg *em)
{
    const char *dir = p->c->pod_dir;
    uint64_t members = 0;
    int rc = pod__read_setting(dir, "restore", &p->f.wanted, em);
    if (rc >= 0) rc = pod__read_setting(dir, "new-cluster", &p->f.consent, em);
    if (rc >= 0) rc = pod__read_setting(dir, "members", &members, em);
    if (rc >= 0) rc = pod__read_setting(dir, "current", &p->f.mark.current, em);
    if (rc == 0) rc = pod__read_setting(dir, "first-members", &p->f.mark.current, em);
    if (rc >= 0) rc = pod__read_setting(dir, "mark", &p->f.mark.number, em);
    p->f.mark.exists = rc > 0;
    if (members == 0) p->f.mark.current = p->f.count; /* no pod is ever outside */
    p->f.list_is_outdated = members != 0 && members != p->f.count;
    return rc < 0 ? rc : 0;
}

static int read_own(struct pod *p, struct errmsg *em)
{
    p->own->answered = true;
    p->own->has_data = pod__has_data(p->c);
    p->own->has_auth = pod__exists(p->c, POD_AUTH);
    int rc = pod__read_number(pod__path(p->c, POD_NUMBER).text, &p->own->number, em);
    if (rc >= 0) rc = pod__read_number(pod__path(p->c, POD_PROMISE).text, &p->f.promised, em);
    if (rc >= 0 && p->listener != NULL) pod__publish(p->listener, *p->own);
    return rc < 0 ? rc : read_orders(p, em);
}

static int open_pod(struct pod *p, bool runs, struct errmsg *em)
{
    const struct config *c = p->c;
    arena_init(&p->arena, &os_heap, ARENA_BYTES_MAX);
    if (!c->auto_rejoin || c->peer_trusted_ca_file[0] == '\0' || c->wal_dir[0] != '\0' ||
        wal_fs_has_suffix(c->data_dir, "/")) {
        errmsg_set(em, "--pod-dir needs --auto-rejoin and --peer-trusted-ca-file, a --data-dir "
                       "without a final slash, and no --wal-dir");
        return E_CONFIG;
    }
    int rc = read_members(p, em);
    if (rc < 0) return rc;
    p->own = &p->f.reports[p->f.own];
    p->own->runs = runs;
    rc = read_setting(p, "source", &p->source_url, em);
    if (rc == 0) rc = read_own(p, em);
    return rc < 0 ? rc : open_port(p, em);
}

static struct health_pod_step ask_and_decide(struct pod *p)
{
    struct errmsg ignored;
    p->silence = p->source_silence = (struct errmsg){""};
    (void)tls_context_load(p->tls, &ignored); /* the old files stay in use after an error */
    for (size_t i = 0; i < p->f.count; i++) {
        if (i != p->f.own) p->f.reports[i] = pod__ask(p->names[i], p->urls[i], p->tls, &p->silence);
    }
    p->f.source_is_ready = false;
    if (health_pod_needs_source(&p->f)) {
        (void)tls_context_load(p->source_tls, &ignored);
        p->f.source_is_ready =
            pod__ask(POD_SOURCE_NAME, p->source_url, p->source_tls, &p->source_silence).number ==
            p->f.wanted;
    }
    return health_pod_decide(&p->f);
}

static void log_wait(struct pod *p, const char *cause, uint64_t number, const struct errmsg *detail)
{
    if (cause == p->logged && ++p->rounds < ROUNDS_PER_REMINDER) return;
    p->logged = cause;
    p->rounds = 0;
    LOG(p->log, LOG_WARN, "pod: waiting", LOGF_UINT("number", number), LOGF_STR("cause", cause),
        LOGF_STR("detail", detail->text));
}

static void log_cause(struct pod *p, struct health_pod_step step)
{
    log_wait(p, health_pod_cause_text(step.cause), step.number,
             step.cause == HEALTH_POD_NO_SOURCE ? &p->source_silence : &p->silence);
}

/* --- the steps of a held pod: each returns STARTS, or 0 if another round follows -------------- */

/* The next round publishes it. */
static void set_attempt(struct pod *p, uint64_t id, uint64_t number)
{
    p->own->attempt_id = id;
    p->own->attempt_number = number;
}

static uint64_t random_id(void)
{
    uint64_t id = 0;
    os_rand.fill(os_rand.arg, &id, sizeof id);
    return id | 1;
}

static int write_next(const struct pod *p, struct errmsg *em)
{
    const struct config *c = p->c;
    const struct wal_path file = pod__path(c, POD_DOWNLOAD), dir = pod__path(c, POD_NEXT);
    const char *const words[] = {"etcd-utl",
                                 "snapshot",
                                 "restore",
                                 file.text,
                                 "--quiet",
                                 "--bump-revision=auto",
                                 "--only",
                                 "--name",
                                 c->name,
                                 "--data-dir",
                                 dir.text,
                                 "--initial-cluster",
                                 c->initial_cluster,
                                 "--initial-advertise-peer-urls",
                                 c->initial_advertise_peer_urls.items[0],
                                 NULL};
    struct buf output;
    buf_init(&output, &os_heap, POD_TEXT_BYTES_MAX);
    int rc = pod__download(p->source_url, p->source_tls, file.text, em);
    if (rc == 0) rc = pod__run(words, "/dev/null", &output, em);
    buf_deinit(&output);
    return rc < 0 ? rc : pod__remove(c, POD_DOWNLOAD, em);
}

/* The restore takes long, so the facts are gathered again before the commit. */
static int restore(struct pod *p, uint64_t number, struct errmsg *em)
{
    LOG(p->log, LOG_WARN, "restore: all members have stopped; restoring the backup",
        LOGF_UINT("number", number));
    int rc = write_next(p, em);
    if (rc == 0) rc = read_own(p, em);
    if (rc < 0) return rc;
    if (ask_and_decide(p).action != HEALTH_POD_RESTORE) return pod__recover(p->c, p->log, em);
    rc = pod__install(p->c, number, p->log, em);
    if (rc == 0) LOG(p->log, LOG_WARN, "restore: installed", LOGF_UINT("number", number));
    return rc < 0 ? rc : STARTS;
}

/* Enabling authentication restarts the member, which would cost two voters their quorum. A member
 * that joins gets it with the data. */
static int start(const struct pod *p, bool has_auth, struct errmsg *em)
{
    int rc = 0;
    if (!p->own->has_data)
        rc = has_auth ? pod__write_number(p->c, POD_AUTH, 1, em) : pod__remove(p->c, POD_AUTH, em);
    return rc < 0 ? rc : STARTS;
}

static int take_step(struct pod *p, struct health_pod_step step, struct errmsg *em)
{
    switch (step.action) {
    case HEALTH_POD_START: return start(p, step.has_auth, em);
    case HEALTH_POD_RESTORE: return restore(p, step.number, em);
    case HEALTH_POD_RESET: set_attempt(p, 0, 0); return pod__install(p->c, step.number, p->log, em);
    case HEALTH_POD_RELEASE: set_attempt(p, 0, 0); return pod__remove(p->c, POD_PROMISE, em);
    case HEALTH_POD_ATTEMPT: set_attempt(p, random_id(), step.number); return 0;
    case HEALTH_POD_PROMISE:
        set_attempt(p, p->f.reports[0].attempt_id, step.number);
        return pod__write_number(p->c, POD_PROMISE, step.number, em);
    case HEALTH_POD_WAIT: break;
    }
    log_cause(p, step);
    thread_pause(p->rounds < QUICK_ROUNDS ? POD_PAUSE_NS / QUICK_ROUNDS : POD_PAUSE_NS);
    return 0;
}

/* Bitnami's chart has claims of the same names, and keeps the member in `data`. */
static int refuse_foreign_data(const struct pod *p, struct errmsg *em)
{
    struct wal_path volume, foreign;
    struct disk_stat st;
    if (p->own->has_data || p->own->number > 0 || p->f.wanted > 0) return 0;
    int rc = wal_fs_parent(p->c->data_dir, &volume, em);
    if (rc == 0) rc = wal_fs_join(volume.text, "data", &foreign, em);
    if (rc < 0 || os_disk()->stat(os_disk()->arg, foreign.text, &st) == E_NOENT) return rc;
    errmsg_set(em,
               "the volume has %s, which another chart has made, and this member would start "
               "empty beside it; see \"Coming from another chart\" in kubernetes.md",
               foreign.text);
    return E_CONFIG;
}

int pod__hold(const struct config *c, const struct log *log, struct errmsg *em)
{
    struct pod p = {.c = c, .log = log};
    int rc = pod__recover(c, log, em);
    if (rc == 0) rc = open_pod(&p, false, em);
    while (rc == 0) {
        rc = read_own(&p, em);
        if (rc == 0) rc = refuse_foreign_data(&p, em);
        if (rc == 0) rc = take_step(&p, ask_and_decide(&p), em);
    }
    return rc < 0 ? rc : 0;
}

/* An error of one round, as on a full disk, must not stop a member that serves. */
int pod__watch(const struct config *c, const struct log *log, struct errmsg *em)
{
    struct pod p = {.c = c, .log = log};
    const int rc = open_pod(&p, true, em);
    if (rc < 0) return rc;
    for (;;) {
        struct errmsg why = {""};
        thread_pause(POD_PAUSE_NS);
        if (read_own(&p, &why) < 0) {
            log_wait(&p, "a file cannot be read", p.f.wanted, &why);
        } else if (health_pod_may_stop(&p.f)) {
            const struct health_pod_step step = ask_and_decide(&p);
            if (health_pod_stops(step)) break;
            if (step.cause != HEALTH_POD_NO_CAUSE) log_cause(&p, step);
        }
    }
    LOG(log, LOG_WARN, "restore: stopping the member", LOGF_UINT("number", p.f.wanted));
    return 0;
}
