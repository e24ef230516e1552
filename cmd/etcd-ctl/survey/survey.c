/* Finds the members of a cluster, and queries them in parallel. */
#include "survey.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "diagnosis/links.h"
#include "diagnosis/route.h"
#include "os/heap.h"
#include "os/thread.h"

enum {
    RESPONSES_BYTES_MAX = 16 * 1024 * 1024,
    LINKS_POLL_NS = 100 * 1000 * 1000,
    SILENT_WAIT_NS = 1000 * 1000 * 1000
};

/* --- one probe -------------------------------------------------------------------------------- */

void probe_update_status(struct probe *p)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    request.uncompressedsize = true;
    request.allreasons = true;
    request.history = true;
    request.countclientsseconds = p->survey->count_clients_s;
    struct ctl_rpc *rpc = PROBE_RPC(p);
    const Etcdserverpb__StatusResponse *status =
        ctl_call(p->ctl, rpc, &request.base, &p->facts.why);
    p->facts.rc = rpc->rc;
    if (status == NULL) {
        const char *failure = client_connect_failure(p->client);
        if (*failure != '\0') errmsg_set(&p->facts.why, "%s", failure);
    } else if (status->header == NULL) {
        errmsg_set(&p->facts.why, "its status has no header");
    } else if (p->facts.id != 0 && status->header->member_id != p->facts.id) {
        errmsg_set(&p->facts.why, "that address leads to member %" PRIx64,
                   status->header->member_id);
    } else {
        p->facts.status = status;
    }
}

int probe_read(struct probe *p)
{
    static uint8_t key[] = "health";
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct ctl_rpc *rpc = PROBE_RPC(p);
    if (p->facts.status->islearner) return E_NOT_SUPPORTED_FOR_LEARNER;
    request.key = (ProtobufCBinaryData){sizeof key - 1, key};
    request.count_only = true;
    uint64_t start_ns = ctl_now_ns();
    const Etcdserverpb__RangeResponse *read = ctl_call(p->ctl, rpc, &request.base, &p->facts.why);
    p->read_ns = (int64_t)(ctl_now_ns() - start_ns);
    p->facts.serves = rpc->rc == 0 || rpc->rc == E_PERMISSION_DENIED;
    p->facts.read_rc = rpc->rc;
    if (read != NULL) p->facts.read_revision = read->header != NULL ? read->header->revision : 0;
    return rpc->rc;
}

bool probe_is_given(const struct probe *p)
{
    return cli_words_have(&p->ctl->globals.endpoints, bytes_str(p->facts.endpoint));
}

void probe_fetch_metrics(struct probe *p)
{
    (void)metrics_fetch(&p->metrics, p->ctl, p->client,
                        (uint64_t)p->ctl->globals.command_timeout_ns);
    p->facts.metrics = buf_bytes(&p->metrics.text);
}

static bool dial_anonymously(const struct probe *p, struct client **out)
{
    struct ctl anonymous = *p->ctl;
    struct bytes endpoint = bytes_str(p->facts.endpoint);
    struct errmsg ignored = {""};
    anonymous.login.user = NULL;
    return ctl_dial(&anonymous, &(struct cli_words){&endpoint, 1}, out, &ignored, NULL) == CLI_OK;
}

/* A request without credentials is answered at once, if only with a refusal. A member that has lost
 * its users with its store takes no login, but reports its condition: `p` keeps that client. */
static bool is_running(struct probe *p)
{
    struct ctl_rpc rpc = {.arena = &p->arena};
    struct errmsg ignored = {""};
    if (!dial_anonymously(p, &rpc.client)) return false;
    const Etcdserverpb__StatusResponse *status = ctl_status(p->ctl, &rpc, &ignored);
    if (status != NULL && diagnosis_is_brief(status)) {
        p->client = rpc.client;
    } else {
        client_free(rpc.client);
    }
    return status != NULL || rpc.rc == E_USER_EMPTY;
}

static void fetch_members(struct probe *p)
{
    struct errmsg ignored = {""};
    const Etcdserverpb__MemberListResponse *list =
        ctl_members(p->ctl, PROBE_RPC(p), true, &ignored);
    /* A member that has stopped while it joined lists nobody, not even itself. */
    if (list == NULL || list->n_members == 0) return;
    if (diagnosis_lists_proxies(list)) {
        p->facts.proxy = p->facts.id == 0;
    } else {
        p->facts.members = list;
    }
}

static void query(void *arg, struct probe *p, size_t index)
{
    const struct survey *s = arg;
    struct bytes endpoint = bytes_str(p->facts.endpoint);
    const struct cli_words words = {&endpoint, 1};
    if (p->client == NULL &&
        ctl_dial(p->ctl, &words, &p->client, &p->facts.why, &p->facts.rc) != CLI_OK) {
        const bool waited = p->facts.rc == E_DEADLINE_EXCEEDED || p->facts.rc == E_TIMEOUT ||
                            p->facts.rc == E_NO_LEADER;
        const bool asks = s->diagnoses_logins && (waited || p->facts.rc == E_STEPPED_ASIDE);
        p->facts.login_stalls = asks && is_running(p) && waited;
        if (p->client == NULL) return;
    }
    p->facts.knows_root = client_login_count(p->client) > 0 &&
                          strcmp(p->ctl->login.user, "root") == 0;
    probe_update_status(p);
    if (p->facts.status == NULL || p->facts.status->islearner) return;
    fetch_members(p);
}

static void forget_responses(struct probe *p)
{
    arena_reset(&p->arena);
    p->facts.status = p->facts.split_off = NULL;
    p->facts.members = NULL;
    p->facts.why.text[0] = '\0';
    p->facts.rc = p->facts.read_rc = 0;
    p->facts.serves = p->facts.foreign = p->facts.login_stalls = false;
}

static void probe_free(struct probe *p)
{
    client_free(p->client);
    metrics_deinit(&p->metrics);
    arena_deinit(&p->arena);
    alloc_free(&os_heap, p, sizeof *p);
}

/* --- all probes at once ----------------------------------------------------------------------- */

struct job {
    survey_visit_fn visit;
    void *arg;
    struct probe *probe;
    size_t index;
    struct thread thread;
    bool started;
};

static void run_job(void *arg)
{
    struct job *j = arg;
    j->visit(j->arg, j->probe, j->index);
}

static void visit_chosen(struct survey *s, bool (*chosen)(const struct probe *p),
                         survey_visit_fn visit, void *arg)
{
    struct job jobs[DIAGNOSIS_MEMBERS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < s->count; i++) {
        if (!chosen(s->probes[i])) continue;
        struct job *j = &jobs[count++];
        *j = (struct job){.visit = visit, .arg = arg, .probe = s->probes[i], .index = i};
        j->started = thread_start(&j->thread, "probe", run_job, j, NULL) == 0;
        if (!j->started) run_job(j);
    }
    for (size_t i = 0; i < count; i++) {
        if (jobs[i].started) thread_join(&jobs[i].thread);
    }
}

static bool has_status(const struct probe *p)
{
    return p->facts.status != NULL;
}

static bool is_unqueried(const struct probe *p)
{
    return p->facts.endpoint[0] != '\0' && p->facts.status == NULL && p->facts.why.text[0] == '\0';
}

void survey_each(struct survey *s, survey_visit_fn visit, void *arg)
{
    visit_chosen(s, has_status, visit, arg);
}

static void fetch_metrics(void *arg, struct probe *p, size_t index)
{
    probe_fetch_metrics(p);
}

static bool has_timed_out(const struct probe *p)
{
    return p->facts.rc == E_DEADLINE_EXCEEDED;
}

static void fetch_from_silent(void *arg, struct probe *p, size_t index)
{
    struct client *client = p->client;
    if (client == NULL && !dial_anonymously(p, &client)) return;
    (void)metrics_fetch(&p->metrics, p->ctl, client,
                        ctl_min((uint64_t)p->ctl->globals.command_timeout_ns, SILENT_WAIT_NS));
    p->facts.metrics = buf_bytes(&p->metrics.text);
    if (client != p->client) client_free(client);
}

void survey_ask_silent(struct survey *s)
{
    if (survey_newest(s, false) == NULL) visit_chosen(s, has_timed_out, fetch_from_silent, NULL);
}

void survey_await_links(struct survey *s, int64_t wait_ns)
{
    const struct diagnosis_cluster facts = survey_facts(s);
    const uint64_t began_ns = ctl_now_ns();
    while (diagnosis_links_down(&facts) && (int64_t)(ctl_now_ns() - began_ns) < wait_ns) {
        thread_pause(LINKS_POLL_NS);
        survey_each(s, fetch_metrics, NULL);
    }
}

/* --- the member list -------------------------------------------------------------------------- */

static int add_probe(struct survey *s, const char *endpoint, struct errmsg *em)
{
    if (s->count == DIAGNOSIS_MEMBERS_MAX)
        return cli_fail(em, CLI_ERROR, "there are more than %d endpoints and members",
                        DIAGNOSIS_MEMBERS_MAX);
    struct probe *p = alloc_zero(&os_heap, sizeof *p);
    if (p == NULL) return cli_fail_rc(em, E_NOMEM);
    p->ctl = s->ctl;
    p->survey = s;
    (void)snprintf(p->facts.endpoint, sizeof p->facts.endpoint, "%s", endpoint);
    arena_init(&p->arena, &os_heap, RESPONSES_BYTES_MAX);
    metrics_init(&p->metrics);
    s->probes[s->count++] = p;
    return CLI_OK;
}

/* Learns the member behind each endpoint from its status. */
static void identify(struct survey *s)
{
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        if (p->facts.status == NULL) continue;
        const Etcdserverpb__ResponseHeader *h = p->facts.status->header;
        if (s->cluster_id == 0) s->cluster_id = h->cluster_id;
        p->facts.foreign = h->cluster_id != s->cluster_id;
        if (p->facts.foreign) {
            errmsg_set(&p->facts.why, "it belongs to cluster %" PRIx64 ", not %" PRIx64,
                       h->cluster_id, s->cluster_id);
            p->facts.status = NULL;
        } else if (p->facts.proxy) {
            (void)snprintf(p->facts.name, sizeof p->facts.name, "proxy");
        } else if (p->facts.id == 0) {
            p->facts.id = h->member_id;
            (void)snprintf(p->facts.name, sizeof p->facts.name, "%" PRIx64, p->facts.id);
        }
    }
}

struct diagnosis_cluster survey_facts(const struct survey *s)
{
    struct diagnosis_cluster c = {.count = s->count, .has_members = s->has_members};
    for (size_t i = 0; i < s->count; i++)
        c.members[i] = &s->probes[i]->facts;
    return c;
}

const struct probe *survey_newest(const struct survey *s, bool with_list)
{
    _Static_assert(offsetof(struct probe, facts) == 0, "a probe begins with its facts");
    const struct diagnosis_cluster c = survey_facts(s);
    return (const struct probe *)diagnosis_newest(&c, with_list);
}

static const char *without_scheme(const char *url)
{
    const char *end = strstr(url, "://");
    return end == NULL ? url : end + strlen("://");
}

/* Returns the probe that is known to be `m`, or else one with an address of `m`, or NULL. */
static struct probe *find_probe(const struct survey *s, const Etcdserverpb__Member *m)
{
    struct probe *by_address = NULL;
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        if (p->facts.id == m->id) return p;
        for (size_t k = 0;
             k < m->n_clienturls && p->facts.id == 0 && !p->facts.foreign && !p->facts.proxy; k++) {
            if (strcmp(without_scheme(p->facts.endpoint), without_scheme(m->clienturls[k])) == 0)
                by_address = p;
        }
    }
    return by_address;
}

static void describe(struct probe *p, const Etcdserverpb__Member *m)
{
    p->facts.id = m->id;
    p->facts.learner = m->islearner;
    if (p->facts.endpoint[0] == '\0')
        (void)snprintf(p->facts.endpoint, sizeof p->facts.endpoint, "%s",
                       ctl_member_url(p->ctl, m));
    if (m->name[0] == '\0') {
        (void)snprintf(p->facts.name, sizeof p->facts.name, "%" PRIx64, m->id);
    } else {
        (void)snprintf(p->facts.name, sizeof p->facts.name, "%s", m->name);
    }
}

/* Returns whether `p` is a member by its own list, under a leader, and `other` lists neither. A
 * member that was only removed has no such leader, or knows of its removal. */
static bool is_stranger_to(const struct probe *p, const struct probe *other)
{
    return p->facts.status->leader != 0 &&
           diagnosis_listed(p->facts.members, p->facts.id) != NULL &&
           diagnosis_listed(other->facts.members, p->facts.id) == NULL &&
           diagnosis_listed(other->facts.members, p->facts.status->leader) == NULL;
}

/* Returns whether `p` serves under another leader than `other`. Under the same one, it only lags.
 * A member that has stepped aside reports a leader too, but does not serve. */
static bool serves_apart(const struct probe *p, const struct probe *other)
{
    return p->facts.status != NULL && p->facts.members != NULL && !diagnosis_is_closed(&p->facts) &&
           p->facts.status->leader != 0 && p->facts.status->leader != other->facts.status->leader;
}

/* Returns the probe that stands for the cluster, or NULL. A side that lacks a given member, which
 * still lists it, is the one that has split off, however many entries it has applied. */
static const struct probe *main_side(const struct survey *s)
{
    const struct probe *source = survey_newest(s, true);
    for (size_t i = 0; source != NULL && source->facts.status->leader != 0 && i < s->count; i++) {
        const struct probe *p = s->probes[i];
        if (serves_apart(p, source) && probe_is_given(p) && is_stranger_to(p, source) &&
            diagnosis_listed(p->facts.members, source->facts.id) != NULL)
            return p;
    }
    return source;
}

/* --force-new-cluster keeps the cluster ID, as does a founder that starts again without its data.
 * So both sides can serve under that ID. */
static void mark_split_off(struct survey *s)
{
    const struct probe *source = main_side(s);
    for (size_t i = 0; source != NULL && i < s->count; i++) {
        struct probe *p = s->probes[i];
        if (!serves_apart(p, source)) continue;
        if (!(is_stranger_to(p, source) && probe_is_given(p)) && !is_stranger_to(source, p))
            continue;
        errmsg_set(&p->facts.why,
                   "it has the cluster's ID, but other members and another leader, as after "
                   "--force-new-cluster");
        p->facts.foreign = true;
        p->facts.split_off = p->facts.status;
        p->facts.status = NULL;
    }
}

/* Removes the probes of former members, and all but the first probe of each member. */
static void drop_surplus(struct survey *s, const Etcdserverpb__MemberListResponse *list)
{
    bool needed[DIAGNOSIS_MEMBERS_MAX];
    size_t kept = 0;
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        if (p->facts.split_off != NULL && probe_is_given(p) &&
            diagnosis_listed(list, p->facts.id) == NULL) {
            p->facts.id = 0; /* it stays, as an endpoint of another cluster */
            p->facts.name[0] = '\0';
        }
        needed[i] = p->facts.id == 0;
        for (size_t k = 0; k < list->n_members; k++)
            needed[i] = needed[i] || find_probe(s, list->members[k]) == p;
    }
    /* Only now, since `list` lives in one of the probes. */
    for (size_t i = 0; i < s->count; i++) {
        if (needed[i]) {
            s->probes[kept++] = s->probes[i];
        } else {
            probe_free(s->probes[i]);
        }
    }
    s->count = kept;
}

static int follow_members(struct survey *s, const Etcdserverpb__MemberListResponse *list,
                          struct errmsg *em)
{
    for (size_t i = 0; i < list->n_members; i++) {
        struct probe *p = find_probe(s, list->members[i]);
        if (p == NULL && add_probe(s, "", em) != CLI_OK) return CLI_ERROR;
        describe(p != NULL ? p : s->probes[s->count - 1], list->members[i]);
    }
    drop_surplus(s, list);
    s->has_members = true;
    return CLI_OK;
}

static int by_name(const void *a, const void *b)
{
    const struct probe *p = *(struct probe *const *)a;
    const struct probe *q = *(struct probe *const *)b;
    int order = strcmp(p->facts.name, q->facts.name);
    return order != 0 ? order : strcmp(p->facts.endpoint, q->facts.endpoint);
}

int survey_refresh(struct survey *s, struct errmsg *em)
{
    for (size_t i = 0; i < s->count; i++)
        forget_responses(s->probes[i]);
    visit_chosen(s, is_unqueried, query, s);
    identify(s);
    mark_split_off(s);
    const struct probe *source = survey_newest(s, true);
    int status = source == NULL ? CLI_OK : follow_members(s, source->facts.members, em);
    if (status != CLI_OK) return status;
    visit_chosen(s, is_unqueried, query, s);
    identify(s);
    mark_split_off(s);
    qsort(s->probes, s->count, sizeof *s->probes, by_name);
    return CLI_OK;
}

int survey_init(struct survey *s, struct ctl *ctl, struct errmsg *em)
{
    const struct cli_words *endpoints = &ctl->globals.endpoints;
    *s = (struct survey){.ctl = ctl};
    for (size_t i = 0; i < endpoints->count; i++) {
        if (endpoints->items[i].len > 0 &&
            add_probe(s, cli_text(endpoints->items[i]), em) != CLI_OK)
            return CLI_ERROR;
    }
    return s->count > 0 ? CLI_OK
                        : cli_fail(em, CLI_BAD_CONNECTION, "etcdclient: no available endpoints");
}

void survey_deinit(struct survey *s)
{
    while (s->count > 0)
        probe_free(s->probes[--s->count]);
}
