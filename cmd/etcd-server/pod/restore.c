/* Decides when a pod's member may run, and restores the cluster (doc/decisions/restore.md).
 *
 * A restore is a commit in two phases, which the first pod of --initial-cluster leads. Each pod
 * reports two ports above its peer port. --pod-dir has two files:
 *
 *   source    the URL of the pod that has the backup
 *   restore   the number of the wanted restore, or 0; it changes while the pod runs
 *
 * Each volume records the number of the restore from which its data descends. A restore is due if
 * the source offers the wanted number, and no pod reports data of that number or a higher one:
 *
 *   1. Each pod stops its member.
 *   2. The first pod announces an attempt with a random ID. Each other pod syncs a promise not to
 *      serve, and repeats the ID.
 *   3. Once all repeat the ID, the first pod restores into a new directory.
 *   4. The first pod commits by syncing a file, and swaps the directories.
 *   5. Each other pod sees the first pod's number, swaps in an empty directory, and joins.
 *
 * Before step 4, a crash leads to another attempt, and a rollback of the values releases all pods.
 * From step 4 on, the restore is always finished. A promise ends only on the first pod's own report
 * of the committed number or of no attempt, so the old cluster acknowledges nothing after the
 * commit. An empty pod starts only if another pod has data, or if both its numbers are 0. */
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

enum { ARENA_BYTES_MAX = 1024 * 1024, ROUNDS_PER_REMINDER = 60, PORT_OFFSET = 2, STARTS = 1 };

struct pod {
    const struct config *c;
    const struct log *log;
    struct arena arena;
    const char *names[POD_MEMBERS_MAX], *urls[POD_MEMBERS_MAX], *source_url;
    size_t count, own;
    struct tls_context *tls, *source_tls;
    struct pod_listener *listener;

    struct pod_report reports[POD_MEMBERS_MAX]; /* of this round, with its own */
    bool knows_number;
    uint64_t wanted, promised; /* numbers of restores, or 0 */
    bool source_is_ready;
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
    p->names[p->count] = (const char *)arena_copy(&p->arena, bytes_of(item, len)).data;
    p->urls[p->count] = (const char *)arena_copy(&p->arena, bytes_str(url.text)).data;
    if (p->names[p->count] == NULL || p->urls[p->count] == NULL) return E_NOMEM;
    if (strcmp(p->names[p->count], p->c->name) == 0) p->own = p->count;
    p->count++;
    return 0;
}

/* The list is not in the ConfigMap, which Kubernetes updates even when it refuses the same change
 * of members in the StatefulSet. */
static int read_members(struct pod *p, struct errmsg *em)
{
    struct config_list list = {NULL, 0};
    int rc = config_split(&p->arena, p->c->initial_cluster, &list);
    p->own = POD_MEMBERS_MAX;
    for (size_t i = 0; rc == 0 && i < list.count && i < POD_MEMBERS_MAX; i++)
        rc = add_member(p, list.items[i], em);
    if (rc < 0 || (p->count == list.count && p->own < p->count)) return rc;
    errmsg_set(em, "with --pod-dir, --initial-cluster must list %s, and at most %d members",
               p->c->name, POD_MEMBERS_MAX);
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
    int rc = url_parse(&own, bytes_str(p->urls[p->own]), em);
    if (rc == 0) rc = url_parse(&peer, bytes_str(c->listen_peer_urls.items[0]), em);
    if (rc < 0) return rc;
    (void)snprintf(url.text, sizeof url.text, "https://%.*s%.*s",
                   (int)(peer.authority.len - peer.port.len), (const char *)peer.authority.data,
                   (int)own.port.len, (const char *)own.port.data);
    rc = pod__listen(&o, p->reports[p->own], &p->listener, em);
    if (rc == 0) rc = tls_context_new(&o.tls, &p->tls, em);
    o.tls.server_name = (const char *)arena_copy(&p->arena, own.host).data;
    return rc < 0 ? rc : tls_context_new(&o.tls, &p->source_tls, em);
}

/* --- facts ------------------------------------------------------------------------------------ */

static int read_own(struct pod *p, struct errmsg *em)
{
    struct pod_report *own = &p->reports[p->own];
    struct wal_path wanted;
    own->answered = true;
    own->has_data = pod__has_data(p->c);
    int rc = pod__read_number(pod__path(p->c, POD_NUMBER).text, &own->number, em);
    p->knows_number = rc > 0;
    if (rc >= 0) rc = pod__read_number(pod__path(p->c, POD_PROMISE).text, &p->promised, em);
    if (rc >= 0) rc = wal_fs_join(p->c->pod_dir, "restore", &wanted, em);
    if (rc >= 0) rc = pod__read_number(wanted.text, &p->wanted, em);
    if (rc == 0) return wal_fs_fail(em, E_NOENT, "open", wanted.text);
    if (rc > 0 && p->listener != NULL) pod__publish(p->listener, *own);
    return rc < 0 ? rc : 0;
}

static int open_pod(struct pod *p, struct errmsg *em)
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
    if (rc == 0) rc = read_setting(p, "source", &p->source_url, em);
    if (rc == 0) rc = read_own(p, em);
    return rc < 0 ? rc : open_port(p, em);
}

/* Returns whether a pod has data of the restore `number`, or of a later one. */
static bool any_has_data(const struct pod *p, uint64_t number)
{
    for (size_t i = 0; i < p->count; i++) {
        if (p->reports[i].has_data && p->reports[i].number >= number) return true;
    }
    return false;
}

static bool is_due(const struct pod *p)
{
    return p->wanted > 0 && p->source_is_ready && !any_has_data(p, p->wanted);
}

/* A new volume learns the number from the others, so that the cluster never forgets it. */
static int adopt_number(struct pod *p, struct errmsg *em)
{
    uint64_t highest = 0;
    bool all_answered = true;
    if (p->knows_number || p->promised > 0) return 0;
    for (size_t i = 0; i < p->count; i++) {
        all_answered &= p->reports[i].answered;
        if (p->reports[i].has_data && p->reports[i].number > highest)
            highest = p->reports[i].number;
    }
    if (highest == 0 && !all_answered) return 0;
    p->reports[p->own].number = highest;
    return pod__write_number(p->c, POD_NUMBER, highest, em);
}

static void ask_others(struct pod *p)
{
    struct errmsg ignored;
    p->silence = p->source_silence = (struct errmsg){""};
    (void)tls_context_load(p->tls, &ignored); /* the old files stay in use after an error */
    for (size_t i = 0; i < p->count; i++) {
        if (i != p->own) p->reports[i] = pod__ask(p->names[i], p->urls[i], p->tls, &p->silence);
    }
    p->source_is_ready = false;
    if (p->wanted == 0 || any_has_data(p, p->wanted)) return;
    (void)tls_context_load(p->source_tls, &ignored);
    p->source_is_ready =
        pod__ask(POD_SOURCE_NAME, p->source_url, p->source_tls, &p->source_silence).number ==
        p->wanted;
}

/* Gathers the facts of one round. Returns 1, without asking anybody, if no restore concerns this
 * pod. `learns`: it asks for a number that it lacks all the same. */
static int survey(struct pod *p, bool learns, struct errmsg *em)
{
    const struct pod_report *own = &p->reports[p->own];
    int rc = read_own(p, em);
    if (rc < 0) return rc;
    const bool is_settled = own->has_data ? own->number >= p->wanted
                                          : own->number == 0 && p->wanted == 0;
    if (is_settled && p->promised == 0 && (p->knows_number || !learns)) return 1;
    ask_others(p);
    return adopt_number(p, em);
}

static int wait_for(struct pod *p, const char *cause, const struct errmsg *detail)
{
    if (cause == p->logged && ++p->rounds < ROUNDS_PER_REMINDER) return 0;
    p->logged = cause;
    p->rounds = 0;
    LOG(p->log, LOG_WARN, "restore: waiting", LOGF_UINT("number", p->wanted),
        LOGF_STR("cause", cause), LOGF_STR("detail", detail->text));
    return 0;
}

static int wait_for_source(struct pod *p)
{
    return wait_for(p, "the backup is not ready; see the log of the pod that fetches it",
                    &p->source_silence);
}

/* --- the steps of a held pod: each returns STARTS, or 0 if another round follows -------------- */

static void set_attempt(struct pod *p, uint64_t id, uint64_t number)
{
    p->reports[p->own].attempt_id = id;
    p->reports[p->own].attempt_number = number;
    pod__publish(p->listener, p->reports[p->own]);
}

/* An empty pod must not help to bootstrap a cluster in the place of a restored one. */
static int start_unless_empty(struct pod *p)
{
    if (any_has_data(p, 0) || (p->wanted == 0 && p->reports[p->own].number == 0)) return STARTS;
    if (p->wanted > 0) return wait_for_source(p);
    return wait_for(p, "no pod has the restored data; start the one that has, or restore again",
                    &p->silence);
}

static bool all_have_promised(const struct pod *p)
{
    const struct pod_report *first = &p->reports[0];
    for (size_t i = 1; i < p->count; i++) {
        if (p->reports[i].attempt_id != first->attempt_id) return false;
    }
    return is_due(p) && first->attempt_number == p->wanted;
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
static int restore(struct pod *p, struct errmsg *em)
{
    const uint64_t number = p->wanted;
    LOG(p->log, LOG_WARN, "restore: all members have stopped; restoring the backup",
        LOGF_UINT("number", number));
    int rc = write_next(p, em);
    if (rc == 0) rc = survey(p, false, em);
    if (rc < 0) return rc;
    if (rc > 0 || !all_have_promised(p)) return pod__recover(p->c, p->log, em);
    rc = pod__install(p->c, number, p->log, em);
    if (rc == 0) LOG(p->log, LOG_WARN, "restore: installed", LOGF_UINT("number", number));
    return rc < 0 ? rc : STARTS;
}

static int lead(struct pod *p, struct errmsg *em)
{
    if (!is_due(p)) {
        set_attempt(p, 0, 0);
        return start_unless_empty(p);
    }
    if (p->reports[0].attempt_number != p->wanted) {
        uint64_t id = 0;
        os_rand.fill(os_rand.arg, &id, sizeof id);
        set_attempt(p, id | 1, p->wanted);
    }
    if (all_have_promised(p)) return restore(p, em);
    return wait_for(p, "not all members have stopped; a restore needs every pod", &p->silence);
}

/* Only the first pod's own word ends a promise, since it may have committed before it fell silent.
 * An attempt that it no longer reports is over, because the next one has another ID. */
static int follow(struct pod *p, struct errmsg *em)
{
    const struct pod_report *first = &p->reports[0];
    int rc = 0;
    if (p->promised > 0 && first->has_data && first->number >= p->promised) {
        rc = pod__install(p->c, first->number, p->log, em);
        return rc < 0 ? rc : STARTS;
    }
    if (is_due(p) && first->attempt_number == p->wanted) {
        if (p->promised != p->wanted) rc = pod__write_number(p->c, POD_PROMISE, p->wanted, em);
        if (rc < 0) return rc;
        set_attempt(p, first->attempt_id, p->wanted);
    } else if (p->promised > 0 && first->answered && first->attempt_id == 0) {
        set_attempt(p, 0, 0);
        return pod__remove(p->c, POD_PROMISE, em);
    } else if (p->promised == 0 && !is_due(p)) {
        return start_unless_empty(p);
    }
    return wait_for(p, "the first pod has not finished or abandoned the restore", &p->silence);
}

/* Bitnami's chart has claims of the same names, and keeps the member in `data`. */
static int refuse_foreign_data(const struct pod *p, struct errmsg *em)
{
    const struct pod_report *own = &p->reports[p->own];
    struct wal_path volume, foreign;
    struct disk_stat st;
    if (own->has_data || own->number > 0 || p->wanted > 0) return 0;
    int rc = wal_fs_parent(p->c->data_dir, &volume, em);
    if (rc == 0) rc = wal_fs_join(volume.text, "data", &foreign, em);
    if (rc < 0 || os_disk()->stat(os_disk()->arg, foreign.text, &st) == E_NOENT) return rc;
    errmsg_set(em,
               "the volume has %s, which another chart has made, and this member would start "
               "empty beside it; see \"Coming from another chart\" in kubernetes.md",
               foreign.text);
    return E_CONFIG;
}

static int hold_round(struct pod *p, struct errmsg *em)
{
    int rc = survey(p, false, em);
    if (rc == 0) rc = p->own == 0 ? lead(p, em) : follow(p, em);
    if (rc != STARTS) return rc;
    rc = read_own(p, em);
    if (rc == 0) rc = refuse_foreign_data(p, em);
    return rc < 0 ? rc : STARTS;
}

int pod__hold(const struct config *c, const struct log *log, struct errmsg *em)
{
    struct pod p = {.c = c, .log = log};
    int rc = pod__recover(c, log, em);
    if (rc == 0) rc = open_pod(&p, em);
    while (rc == 0) {
        rc = hold_round(&p, em);
        if (rc == 0) thread_pause(POD_PAUSE_NS);
    }
    return rc < 0 ? rc : 0;
}

/* An error of one round, as on a full disk, must not stop a member that serves. */
int pod__watch(const struct config *c, const struct log *log, struct errmsg *em)
{
    struct pod p = {.c = c, .log = log};
    const int rc = open_pod(&p, em);
    for (; rc == 0; thread_pause(POD_PAUSE_NS)) {
        struct errmsg why = {""};
        const int surveyed = survey(&p, true, &why);
        if (surveyed < 0) (void)wait_for(&p, "a file cannot be read or written", &why);
        if (surveyed != 0 || p.wanted == 0 || any_has_data(&p, p.wanted)) continue;
        if (is_due(&p)) break;
        (void)wait_for_source(&p);
    }
    if (rc == 0) LOG(log, LOG_WARN, "restore: stopping the member", LOGF_UINT("number", p.wanted));
    return rc;
}
