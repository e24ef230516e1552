/* Turns the TLS flags into contexts, keeps their files current, and reports expiry dates. */
#include "server/tls.h"

#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/url.h"
#include "os/file_util.h"
#include "server/metrics_int.h"
#include "tls/clients.h"

enum {
    NAMES_BYTES_MAX = 1024 * 1024,
    DAY_S = 24 * 60 * 60,
    EXPIRY_WARNING_S = 30 * DAY_S,
    CONTEXT_COUNT = 4
};

/* The flags of one side: clients or peers. */
struct side {
    const char *name; /* "client" or "peer" */
    struct tls_opts opts;
    bool automatic;
    bool self_signed;                   /* the certificate in `opts` was generated */
    bool ungenerated;                   /* a start would generate it, but this is a check */
    const struct config_list *lists[2]; /* URLs that it listens on; the second may be NULL */
    const struct config_list *advertised;
};

static struct tls_list list_of(struct config_list list)
{
    return (struct tls_list){list.items, list.count};
}

static bool is_set(const char *text)
{
    return text != NULL && text[0] != '\0';
}

static bool has_certificate(const struct side *side)
{
    return is_set(side->opts.cert_file) || is_set(side->opts.key_file);
}

/* Returns the first URL of `list` with or without TLS, or NULL. */
static const char *find_url(const struct config_list *list, bool tls)
{
    for (size_t i = 0; list != NULL && i < list->count; i++) {
        struct net_address address;
        if (net_address_parse(&address, list->items[i], NULL) == 0 && address.tls == tls)
            return list->items[i];
    }
    return NULL;
}

static const char *find_listener(const struct side *side, bool tls)
{
    const char *url = find_url(side->lists[0], tls);
    return url != NULL ? url : find_url(side->lists[1], tls);
}

/* --- generated certificates ------------------------------------------------------------------- */

/* Appends the hosts of `urls` that `hosts` lacks; it has space for them. */
static int add_hosts(struct arena *arena, const struct config_list *urls, struct config_list *hosts)
{
    for (size_t i = 0; urls != NULL && i < urls->count; i++) {
        struct url u;
        if (url_parse(&u, bytes_str(urls->items[i]), NULL) < 0 || u.host.len == 0) continue;
        size_t at = 0;
        while (at < hosts->count && !bytes_eq(bytes_str(hosts->items[at]), u.host))
            at++;
        if (at < hosts->count) continue;
        hosts->items[at] = (const char *)arena_copy(arena, u.host).data;
        if (hosts->items[hosts->count++] == NULL) return E_NOMEM;
    }
    return 0;
}

static int generate(struct server *s, const struct side *side, const char *dir, struct errmsg *em)
{
    struct arena *arena = &s->net.tls.names;
    const struct config_list *const lists[] = {side->lists[0], side->lists[1], side->advertised};
    struct config_list hosts = {0};
    size_t url_count = 1;
    for (size_t i = 0; i < 3; i++)
        url_count += lists[i] != NULL ? lists[i]->count : 0;
    hosts.items = arena_new(arena, url_count * sizeof *hosts.items);
    int rc = hosts.items == NULL ? E_NOMEM : 0;
    for (size_t i = 0; i < 3 && rc == 0; i++)
        rc = add_hosts(arena, lists[i], &hosts);
    const struct tls_self_signed_opts opts = {side->opts.cert_file, side->opts.key_file,
                                              list_of(hosts), s->config->self_signed_cert_validity};
    if (rc == 0) rc = file_mkdir_all(s->disk, dir, 0700, em);
    if (rc == 0) rc = tls_write_self_signed(&opts, em);
    if (rc == 0) LOG(s->log, LOG_INFO, "created cert file", LOGF_STR("path", opts.cert_file));
    return rc;
}

static const char *fixture_path(struct server *s, const struct side *side, const char *file)
{
    char path[DATADIR_PATH_BYTES_MAX + 64];
    (void)snprintf(path, sizeof path, "%s/fixtures/%s%s", s->config->data_dir, side->name, file);
    return (const char *)arena_copy(&s->net.tls.names, bytes_str(path)).data;
}

/* A generated certificate replaces all of the side's files and checks. If a listener would need
 * those, config_parse() has failed. */
static int apply_auto_tls(struct server *s, struct side *side, struct errmsg *em)
{
    struct tls_opts *o = &side->opts;
    if (!side->automatic || has_certificate(side)) return 0;
    const char *dir = fixture_path(s, side, "");
    o->cert_file = fixture_path(s, side, "/cert.pem");
    o->key_file = fixture_path(s, side, "/key.pem");
    o->ca_file = o->crl_file = NULL;
    o->verify = false;
    side->self_signed = true;
    if (dir == NULL || o->cert_file == NULL || o->key_file == NULL) return E_NOMEM;
    if (tls_self_signed_exists(o->cert_file, o->key_file)) return 0;
    side->ungenerated = s->checking;
    return s->checking ? 0 : generate(s, side, dir, em);
}

/* --- expiry ----------------------------------------------------------------------------------- */

/* Visits every certificate in force once, although contexts share files. */
struct walk {
    int (*visit)(void *arg, const struct tls_certificate *cert);
    void *arg;
    const char *files[2 * CONTEXT_COUNT];
    size_t file_count;
    bool repeated; /* the current file was visited before */
};

static int walk_step(void *arg, const struct tls_certificate *cert)
{
    struct walk *w = arg;
    if (cert->index == 0) {
        w->repeated = false;
        for (size_t i = 0; i < w->file_count; i++)
            w->repeated = w->repeated || strcmp(w->files[i], cert->file) == 0;
        if (!w->repeated) w->files[w->file_count++] = cert->file;
    }
    return w->repeated ? 0 : w->visit(w->arg, cert);
}

static int each_certificate(const struct server_tls *t,
                            int (*visit)(void *arg, const struct tls_certificate *cert), void *arg)
{
    struct tls_context *const contexts[CONTEXT_COUNT] = {t->client, t->metrics, t->peer,
                                                         t->peer_dial};
    struct walk w = {.visit = visit, .arg = arg};
    int rc = 0;
    for (size_t i = 0; i < CONTEXT_COUNT && rc == 0; i++) {
        if (contexts[i] != NULL) rc = tls_context_certificates(contexts[i], walk_step, &w);
    }
    return rc;
}

static int64_t now_s(const struct server *s)
{
    return (int64_t)(s->clock.wall_ns(s->clock.arg) / 1000000000);
}

static int warn_of_expiry(void *arg, const struct tls_certificate *cert)
{
    const struct server *s = arg;
    int64_t left_s = cert->expires_s - now_s(s);
    if (left_s > EXPIRY_WARNING_S) return 0;
    LOG(s->log, LOG_WARN,
        left_s < 0 ? "certificate has expired; replace it" : "certificate expires soon; replace it",
        LOGF_STR("file", cert->file), LOGF_STR("subject", cert->subject),
        LOGF_STR("not-after", cert->expires));
    return 0;
}

static void check_expiry(void *arg)
{
    struct server *s = arg;
    if (now_s(s) < s->net.tls.next_check_s) return;
    s->net.tls.next_check_s = now_s(s) + DAY_S;
    (void)each_certificate(&s->net.tls, warn_of_expiry, s);
}

struct samples {
    const char *name;
    struct buf *out;
};

static int put_expiry(void *arg, const struct tls_certificate *cert)
{
    const struct samples *to = arg;
    const struct prom_number index = prom_decimal(cert->index);
    return prom_put_count(
        to->out, to->name,
        PROM_LABELS("file", cert->file, "index", index.text, "subject", cert->subject),
        cert->expires_s > 0 ? (uint64_t)cert->expires_s : 0);
}

int server__put_certificate_expiry(const struct scrape *c, const char *name_of, struct buf *out)
{
    return each_certificate(&c->s->net.tls, put_expiry, &(struct samples){name_of, out});
}

/* Peers report their own files. Their connections outlast a rotation, and keep the old date. */
int server__put_client_expiry(const struct scrape *c, const char *name_of, struct buf *out)
{
    const struct server_tls *t = &c->s->net.tls;
    int rc = tls_clients_put_expiry(t->client, name_of, "client", now_s(c->s), out);
    return rc < 0 ? rc : tls_clients_put_expiry(t->metrics, name_of, "metrics", now_s(c->s), out);
}

/* --- contexts --------------------------------------------------------------------------------- */

/* What the reloader passes to its callbacks. */
struct watched {
    struct server *s;
    struct tls_context *context;
};

static int load(void *arg, struct errmsg *em)
{
    const struct watched *w = arg;
    int rc = tls_context_load(w->context, em);
    if (rc == 0) w->s->net.tls.next_check_s = 0;
    return rc;
}

static void polled(void *arg)
{
    check_expiry(((const struct watched *)arg)->s);
}

static int open_context(struct server *s, const char *name, const struct tls_opts *o,
                        struct tls_context **out, struct errmsg *em)
{
    struct watched *w = arena_new(&s->net.tls.names, sizeof *w);
    int rc = w == NULL ? E_NOMEM : tls_context_new(o, out, em);
    /* Without files there is nothing to watch, and OpenSSL is not started before it is needed. */
    if (rc == 0 && (is_set(o->cert_file) || is_set(o->ca_file) || is_set(o->crl_file))) {
        const struct reloader_group group = {
            name, {o->cert_file, o->key_file, o->ca_file, o->crl_file}, load, polled, w};
        *w = (struct watched){s, *out};
        rc = reloader_add(s->net.tls.reloader, &group, em);
    }
    if (rc < 0) errmsg_prefix(em, "%s", name);
    return rc;
}

static void warn_of_plain_listener(const struct server *s, const struct side *side)
{
    const struct tls_opts *o = &side->opts;
    const char *plain = find_listener(side, false);
    const bool checks = o->verify || o->allowed_names.count > 0 || o->allowed_hosts.count > 0 ||
                        is_set(o->crl_file);
    if (plain != NULL && (has_certificate(side) || checks)) {
        LOG(s->log, LOG_WARN,
            "scheme is http or unix; ignoring key and cert files and client "
            "cert auth for this URL",
            LOGF_STR("for", side->name), LOGF_STR("url", plain));
    }
}

static struct tls_opts listener_opts(const struct server *s, struct config_list suites)
{
    const struct config *c = s->config;
    return (struct tls_opts){
        .server = true,
        .log = s->log,
        .min_version = c->tls_min_version,
        .max_version = c->tls_max_version,
        .cipher_suites = list_of(suites.count > 0 ? suites : c->cipher_suites)};
}

static int start_clients(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    struct side side = {.name = "client",
                        .opts = listener_opts(s, c->client_cipher_suites),
                        .automatic = c->auto_tls,
                        .lists = {&c->listen_client_urls, &c->listen_client_http_urls},
                        .advertised = &c->advertise_client_urls};
    struct tls_opts *o = &side.opts;
    o->cert_file = c->cert_file;
    o->key_file = c->key_file;
    o->ca_file = c->trusted_ca_file;
    o->crl_file = c->client_crl_file;
    o->verify = c->client_cert_auth || is_set(o->ca_file);
    o->allowed_names = list_of(c->client_cert_allowed_cn);
    o->allowed_hosts = list_of(c->client_cert_allowed_hostname);
    o->http2 = true;
    int rc = apply_auto_tls(s, &side, em);
    if (rc < 0) return rc;
    warn_of_plain_listener(s, &side);
    if (side.ungenerated) return 0;
    if (find_listener(&side, true) != NULL)
        rc = open_context(s, "client TLS", o, &s->net.tls.client, em);
    if (rc < 0 || find_url(&c->listen_metrics_urls, true) == NULL) return rc;
    /* Upstream's metrics listeners check it, unlike its client listeners. */
    o->check_address = !c->client_skip_client_san_verification;
    return open_context(s, "metrics TLS", o, &s->net.tls.metrics, em);
}

static int start_peers(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    struct side side = {.name = "peer",
                        .opts = listener_opts(s, c->peer_cipher_suites),
                        .automatic = c->peer_auto_tls,
                        .lists = {&c->listen_peer_urls},
                        .advertised = &c->initial_advertise_peer_urls};
    struct tls_opts *o = &side.opts;
    o->cert_file = c->peer_cert_file;
    o->key_file = c->peer_key_file;
    o->ca_file = c->peer_trusted_ca_file;
    o->crl_file = c->peer_crl_file;
    o->verify = c->peer_client_cert_auth || is_set(o->ca_file);
    o->check_address = !c->peer_skip_client_san_verification;
    o->allowed_names = list_of(c->peer_cert_allowed_cn);
    o->allowed_hosts = list_of(c->peer_cert_allowed_hostname);
    int rc = apply_auto_tls(s, &side, em);
    if (rc < 0) return rc;
    warn_of_plain_listener(s, &side);
    if (side.ungenerated) return 0;
    if (find_listener(&side, true) != NULL)
        rc = open_context(s, "peer TLS", o, &s->net.tls.peer, em);
    o->server = false;
    o->verify = !side.self_signed && !c->peer_insecure_skip_tls_verify;
    o->server_name = c->peer_server_name;
    if (is_set(c->peer_client_cert_file) && !side.self_signed) {
        o->cert_file = c->peer_client_cert_file;
        o->key_file = c->peer_client_key_file;
    }
    return rc < 0 ? rc : open_context(s, "peer client TLS", o, &s->net.tls.peer_dial, em);
}

int server__tls_start(struct server *s, struct errmsg *em)
{
    arena_init(&s->net.tls.names, s->alloc, NAMES_BYTES_MAX);
    int rc = reloader_new(s->log, &s->net.tls.reloader);
    if (rc == 0) rc = start_peers(s, em);
    return rc < 0 ? rc : start_clients(s, em);
}

int server__tls_watch(struct server *s, struct errmsg *em)
{
    if (!s->checking) return reloader_start(s->net.tls.reloader, em);
    check_expiry(s);
    return 0;
}

void server__tls_stop(struct server *s)
{
    struct server_tls *t = &s->net.tls;
    reloader_free(t->reloader);
    tls_context_free(t->client);
    tls_context_free(t->metrics);
    tls_context_free(t->peer);
    tls_context_free(t->peer_dial);
    arena_deinit(&t->names);
    *t = (struct server_tls){0};
}
