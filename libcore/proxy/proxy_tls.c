/* The TLS contexts of both sides, which follow their files. */
#include "proxy/proxy_int.h"

#include <limits.h>
#include <stdio.h>

#include "os/disk.h"
#include "os/file_util.h"
#include "os/reloader.h"

static bool is_set(const char *text)
{
    return text != NULL && text[0] != '\0';
}

static bool has_files(const struct tls_opts *o)
{
    return is_set(o->cert_file) || is_set(o->key_file) || is_set(o->ca_file);
}

static int load(void *context, struct errmsg *em)
{
    return tls_context_load(context, em);
}

static int open_context(struct proxy *p, const char *name, const struct tls_opts *o,
                        struct tls_context **out, struct errmsg *em)
{
    int rc = tls_context_new(o, out, em);
    if (rc == 0 && has_files(o)) {
        const struct reloader_group group = {
            name, {o->cert_file, o->key_file, o->ca_file, o->crl_file}, load, NULL, *out};
        rc = reloader_add(p->reloader, &group, em);
    }
    if (rc < 0) errmsg_prefix(em, "%s", name);
    return rc;
}

static const char *fixture_path(struct proxy *p, const char *file)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/fixtures/proxy%s", p->opts.data_dir, file);
    return (const char *)arena_copy(&p->texts, bytes_str(path)).data;
}

/* Returns the host of "host:port" or "[host]:port", or NULL without memory. */
static const char *listen_host(struct proxy *p)
{
    const char *from = p->opts.listen + (p->opts.listen[0] == '[');
    const char *to = strrchr(from, from == p->opts.listen ? ':' : ']');
    struct bytes host = to != NULL ? bytes_of(from, (size_t)(to - from)) : bytes_str(from);
    return (const char *)arena_copy(&p->texts, host).data;
}

static int use_generated(struct proxy *p, struct tls_opts *o, struct errmsg *em)
{
    const char *dir = fixture_path(p, "");
    const char *host = listen_host(p);
    o->cert_file = fixture_path(p, "/cert.pem");
    o->key_file = fixture_path(p, "/key.pem");
    if (dir == NULL || host == NULL || o->cert_file == NULL || o->key_file == NULL) return E_NOMEM;
    if (tls_self_signed_exists(o->cert_file, o->key_file)) return 0;
    if (host[0] == '\0') host = "localhost";
    const struct tls_self_signed_opts opts = {
        o->cert_file, o->key_file, {&host, 1}, p->opts.auto_tls_years};
    int rc = file_mkdir_all(os_disk(), dir, 0700, em);
    if (rc == 0) rc = tls_write_self_signed(&opts, em);
    if (rc == 0) LOG(p->opts.log, LOG_INFO, "created cert file", LOGF_STR("path", o->cert_file));
    return rc;
}

static int open_listening(struct proxy *p, struct errmsg *em)
{
    struct tls_opts o = p->opts.listen_tls;
    if (!has_files(&o) && !p->opts.auto_tls) return 0;
    if (is_set(o.crl_file) && !is_set(o.ca_file)) {
        errmsg_set(em, "--client-crl-file cannot keep strangers out without a CA; set "
                       "--trusted-ca-file, or remove --client-crl-file");
        return E_CONFIG;
    }
    int rc = has_files(&o) ? 0 : use_generated(p, &o, em);
    if (rc < 0) return rc;
    if (!is_set(o.cert_file) || !is_set(o.key_file)) {
        errmsg_set(em, "TLS towards clients needs both --cert-file and --key-file");
        return E_CONFIG;
    }
    o.server = o.http2 = true;
    o.log = p->opts.log;
    o.verify = is_set(o.ca_file);
    return open_context(p, "TLS towards clients", &o, &p->listen_tls, em);
}

int proxy__tls_open(struct proxy *p, struct errmsg *em)
{
    struct tls_opts o = p->opts.dial_tls;
    /* A member would take the name for the user of every client that has no token. */
    o.without_common_name = true;
    int rc = reloader_new(p->opts.log, &p->reloader);
    if (rc == 0) rc = open_listening(p, em);
    o.http2 = true;
    o.log = p->opts.log;
    if (rc == 0) rc = open_context(p, "TLS towards the cluster", &o, &p->dial_tls, em);
    o.http2 = false;
    o.log = NULL; /* the files are the same */
    if (rc == 0) rc = open_context(p, "TLS for /metrics of the cluster", &o, &p->fetch_tls, em);
    return rc < 0 ? rc : reloader_start(p->reloader, em);
}

void proxy__tls_close(struct proxy *p)
{
    reloader_free(p->reloader);
    tls_context_free(p->listen_tls);
    tls_context_free(p->dial_tls);
    tls_context_free(p->fetch_tls);
}

void proxy_reload(struct proxy *p)
{
    reloader_force(p->reloader);
}
