/* Makes the queries that the checks ask for; diagnosis/diagnosis.h lists the steps of each. */
#include "base/err.h"
#include "doctor.h"
#include "net/blocking.h"
#include "os/heap.h"
#include "tls/tls.h"

enum {
    DIAL_MS_MAX = 2000,   /* the peer network often drops this machine's packets */
    LINKS_WAIT_MS = 3000, /* for members that have just started */
    NS_PER_MS = 1000 * 1000,
    NS_PER_S = 1000 * NS_PER_MS
};

#define DEFAULT_PEER_URL "http://localhost:2380"

/* --- peer URLs: a connection is opened and closed, without TLS or a request ------------------- */

static bool is_local(const struct net_address *a)
{
    static const char *const LOOPBACK[] = {"localhost:", "127.", "[::1]:"};
    for (size_t i = 0; i < sizeof LOOPBACK / sizeof *LOOPBACK; i++) {
        if (strncmp(a->place, LOOPBACK[i], strlen(LOOPBACK[i])) == 0) return true;
    }
    return a->unix_socket;
}

/* Returns 0, E_CONNREFUSED, or an error that says nothing about the member. */
static int try_url(const struct probe *p, const char *url)
{
    struct net_address address;
    struct net_dial_opts client;
    int rc = net_address_parse(&address, url, NULL);
    if (rc < 0) return rc;
    client_first_endpoint(p->client, &client);
    /* Such an address would lead to this machine, or depends on the member's directory. */
    if (address.unix_socket || (is_local(&address) && !is_local(client.address))) return E_NOTFOUND;
    address.tls = false;
    address.proxy = NET_PROXY_NONE;
    rc = net_visit(&os_heap, &(struct net_visit){.dial.address = &address}, DIAL_MS_MAX);
    /* A member with the default URL often runs in a container that exposes only its client port. */
    return rc == E_CONNREFUSED && strcmp(url, DEFAULT_PEER_URL) == 0 ? E_NOTFOUND : rc;
}

static void try_peer_urls(const struct probe *p, const struct diagnosis *d,
                          struct diagnosis_answer *a)
{
    const Etcdserverpb__Member *m =
        diagnosis_listed(diagnosis_member_list(d->cluster), p->facts.id);
    for (size_t k = 0; m != NULL && k < m->n_peerurls && k < DIAGNOSIS_URLS_MAX; k++)
        a->dials[k] = try_url(p, m->peerurls[k]);
}

/* --- certificates ----------------------------------------------------------------------------- */

static int note_certificate(void *arg, const struct tls_certificate *cert)
{
    struct errmsg which;
    errmsg_set(&which, "%s%s%s", cert->subject, cert->file != NULL ? " in " : "",
               cert->file != NULL ? cert->file : "");
    diagnosis_note_expiry(arg, cert->expires_s, bytes_str(which.text));
    return 0;
}

/* The caller's own are those of --cert and --cacert. */
static void read_certificates(const struct survey *s, struct diagnosis *d)
{
    struct tls_opts opts;
    struct tls_context *tls = NULL;
    struct tls_certificate cert;
    (void)ctl_tls_settings(&s->ctl->globals, &opts);
    if ((opts.cert_file != NULL || opts.ca_file != NULL) &&
        tls_context_new(&opts, &tls, NULL) == 0 && tls_context_load(tls, NULL) == 0)
        (void)tls_context_certificates(tls, note_certificate, &d->own_certificate);
    tls_context_free(tls);
    for (size_t i = 0; i < s->count; i++) {
        if (d->asked[i] && client_server_certificate(s->probes[i]->client, &cert))
            (void)note_certificate(&d->answers[i].certificate, &cert);
    }
    d->now_s = (int64_t)(os_clock.wall_ns(os_clock.arg) / NS_PER_S);
}

/* --- requests --------------------------------------------------------------------------------- */

static const Etcdserverpb__StatusResponse *fresh_status(struct probe *p)
{
    probe_update_status(p);
    return p->facts.status;
}

/* The read waits for all earlier writes, so the status after it shows them. */
static void read_and_update(struct probe *p)
{
    (void)probe_read(p);
    if (p->facts.serves) probe_update_status(p);
}

static void catch_up(struct probe *p)
{
    if (p->facts.serves) (void)probe_read(p);
    probe_update_status(p);
}

static void fetch_hash(struct probe *p, const struct diagnosis *d, struct diagnosis_answer *a)
{
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct ctl_rpc *rpc = PROBE_RPC(p);
    read_and_update(p);
    p->facts.serves = true; /* for the next round; `why` has a failure */
    if (diagnosis_lacks_revision(d, &p->facts)) return;
    request.revision = d->hash_revision;
    a->hash = ctl_call(p->ctl, rpc, &request.base, &p->facts.why);
    a->hash_rc = rpc->rc;
}

static void fetch_members(struct probe *p, struct diagnosis_answer *a)
{
    struct errmsg ignored = {""};
    catch_up(p);
    a->earlier = p->facts.status;
    if (p->facts.members == NULL) {
        probe_update_status(p);
    } else {
        a->members = ctl_members(p->ctl, PROBE_RPC(p), true, &ignored);
    }
}

static void try_empty_login(const struct survey *s, struct diagnosis *d)
{
    char root[] = "root";
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    request.name = root;
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        struct ctl_rpc *rpc = PROBE_RPC(p);
        if (!d->asked[i]) continue;
        rpc->rc = E_CLOSED;
        if (p->client != NULL) (void)ctl_call(p->ctl, rpc, &request.base, &p->facts.why);
        d->answers[i].login_rc = rpc->rc;
    }
}

struct asking {
    struct diagnosis *d;
    enum diagnosis_query query;
};

static void ask(void *arg, struct probe *p, size_t index)
{
    const struct asking *k = arg;
    struct diagnosis_answer *a = &k->d->answers[index];
    if (!k->d->asked[index]) return;
    switch (k->query) {
    case DIAGNOSIS_SAMPLE:
        a->earlier = fresh_status(p);
        read_and_update(p);
        probe_fetch_metrics(p);
        return;
    case DIAGNOSIS_STATUS: probe_update_status(p); return;
    case DIAGNOSIS_STATUS_TWICE:
        a->earlier = fresh_status(p);
        probe_update_status(p);
        return;
    case DIAGNOSIS_HASH: fetch_hash(p, k->d, a); return;
    case DIAGNOSIS_METRICS:
        catch_up(p);
        probe_fetch_metrics(p);
        return;
    case DIAGNOSIS_MEMBERS: fetch_members(p, a); return;
    case DIAGNOSIS_PEER_URLS: try_peer_urls(p, k->d, a); return;
    case DIAGNOSIS_EMPTY_LOGIN:
    case DIAGNOSIS_CERTIFICATES:
    case DIAGNOSIS_DONE: return;
    }
}

void doctor_examine(struct survey *s, struct diagnosis *d)
{
    struct asking k = {.d = d};
    survey_ask_silent(s);
    while ((k.query = diagnosis_next(d)) != DIAGNOSIS_DONE) {
        if (k.query == DIAGNOSIS_CERTIFICATES) {
            read_certificates(s, d);
        } else if (k.query == DIAGNOSIS_EMPTY_LOGIN) {
            try_empty_login(s, d);
        } else {
            survey_each(s, ask, &k);
        }
        if (k.query == DIAGNOSIS_PEER_URLS)
            survey_await_links(s, (int64_t)LINKS_WAIT_MS * NS_PER_MS);
    }
}
