/* The chart's setup job, a client of Kubernetes' API. Each step can be repeated. */
#include <stdio.h>

#include "base/err.h"
#include "base/json_write.h"
#include "base/text.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "pod_int.h"
#include "tls/issue.h"

enum {
    MESSAGE_BYTES_MAX = 4 * 1024 * 1024, /* above the limit of an object */
    SILENCE_MS = 30 * 1000,
    CA_DAYS = 3650,
    CERTIFICATE_DAYS = 365,
    STATUS_AT = sizeof "HTTP/1.0",
    FOUND = 1
};

struct api {
    const struct pod_setup *s;
    struct alloc alloc; /* of an arena, so nothing is freed */
    struct tls_context *tls;
    struct buf token, namespace;
};

struct object {
    const char *group, *kind;
    const char *prefix, *suffix; /* its name is the StatefulSet's between these */
};

static const struct object STATEFULSET = {"apis/apps", "statefulsets", "", ""};

static struct buf new_buf(const struct api *a)
{
    struct buf b;
    buf_init(&b, &a->alloc, MESSAGE_BYTES_MAX);
    return b;
}

static int put_request(const struct api *a, const char *method, struct object o, struct bytes body,
                       struct buf *out)
{
    const bool creates = strcmp(method, "POST") == 0;
    const char *type = strcmp(method, "PATCH") == 0 ? "merge-patch+json" : "json";
    char head[POD_TEXT_BYTES_MAX];
    const int len = snprintf(
        head, sizeof head,
        "%s /%s/v1/namespaces/%.*s/%s%s%s%s%s HTTP/1.0\r\n"
        "Authorization: Bearer %.*s\r\nContent-Type: application/%s\r\n"
        "Content-Length: %zu\r\n\r\n",
        method, o.group, (int)a->namespace.len, (const char *)a->namespace.data, o.kind,
        creates ? "" : "/", creates ? "" : o.prefix, creates ? "" : a->s->name,
        creates ? "" : o.suffix, (int)a->token.len, (const char *)a->token.data, type, body.len);
    const int rc = len < (int)sizeof head ? buf_put_str(out, head) : E_TOOBIG;
    return rc < 0 ? rc : buf_put_bytes(out, body);
}

/* Returns FOUND with the response's body in `*out`, or 0 if there is no such object. */
static int request(const struct api *a, const char *method, struct object o, struct bytes body,
                   struct bytes *out, struct errmsg *em)
{
    struct buf sent = new_buf(a), got = new_buf(a);
    int rc = put_request(a, method, o, body, &sent);
    const struct pod_call call = {a->s->url, a->tls, buf_bytes(&sent), &got, -1, SILENCE_MS};
    if (rc == 0) rc = pod__call(&call, em);
    if (rc < 0) return rc;
    const uint8_t *gap = got.len > STATUS_AT + 3 ? memmem(got.data, got.len, "\r\n\r\n", 4) : NULL;
    *out = gap == NULL ? BYTES_EMPTY : bytes_of(gap, got.len - (size_t)(gap - got.data));
    if (gap != NULL && got.data[STATUS_AT] == '2') return FOUND;
    if (gap != NULL && body.len == 0 && memcmp(got.data + STATUS_AT, "404", 3) == 0) return 0;
    const struct bytes why = POD_JSON_AT(*out, "message");
    errmsg_set(em, "Kubernetes has refused %s of %s/%s%s%s: %.*s", method, o.kind, o.prefix,
               a->s->name, o.suffix, (int)why.len, why.len > 0 ? (const char *)why.data : "");
    return E_IO;
}

/* --- certificates ----------------------------------------------------------------------------- */

struct secret {
    const char *suffix, *cert_key, *key_key;
    bool exists;
    struct tls_pair pair;
};

static int read_secret(const struct api *a, struct secret *s, struct errmsg *em)
{
    struct bytes json;
    s->pair = (struct tls_pair){new_buf(a), new_buf(a)};
    int rc =
        request(a, "GET", (struct object){"api", "secrets", "", s->suffix}, BYTES_EMPTY, &json, em);
    s->exists = rc == FOUND;
    if (!s->exists) return rc;
    rc = text_get_base64(&s->pair.cert, POD_JSON_AT(json, "data", s->cert_key));
    return rc < 0 ? rc : text_get_base64(&s->pair.key, POD_JSON_AT(json, "data", s->key_key));
}

/* The Secret has no labels, by which Argo CD could take it for its own, and prune it. A patch
 * keeps what others have added. */
static int write_secret(const struct api *a, struct secret *s, const struct tls_issue_opts *o,
                        struct errmsg *em)
{
    struct buf body = new_buf(a);
    struct json_writer w = json_writer_of(&body, JSON_ESCAPE_PLAIN);
    struct wal_path name;
    struct bytes ignored;
    s->pair = (struct tls_pair){new_buf(a), new_buf(a)};
    int rc = tls_issue(o, &s->pair, em);
    if (rc < 0) return rc;
    (void)snprintf(name.text, sizeof name.text, "%s%s", a->s->name, s->suffix);
    json_begin_object(&w, NULL);
    json_begin_object(&w, "metadata");
    json_put_str(&w, "name", name.text);
    json_end_object(&w);
    json_begin_object(&w, "data");
    if (o->ca != NULL) json_put_base64(&w, "ca.crt", buf_bytes(&o->ca->cert));
    json_put_base64(&w, s->cert_key, buf_bytes(&s->pair.cert));
    json_put_base64(&w, s->key_key, buf_bytes(&s->pair.key));
    json_end_object(&w);
    json_end_object(&w);
    if (w.rc < 0) return w.rc;
    rc = request(a, s->exists ? "PATCH" : "POST", (struct object){"api", "secrets", "", s->suffix},
                 buf_bytes(&body), &ignored, em);
    if (rc > 0) LOG(a->s->log, LOG_INFO, "wrote a Secret", LOGF_STR("name", name.text));
    return rc < 0 ? rc : 0;
}

/* Kubernetes refuses another clusterDomain in a StatefulSet, but still runs the job for it. The
 * members then need their old certificate. */
static int check_domain(const struct api *a, struct errmsg *em)
{
    const char *wildcard = a->s->hosts.items[0];
    struct wal_path peer;
    struct bytes json;
    const int rc = request(a, "GET", STATEFULSET, BYTES_EMPTY, &json, em);
    if (rc < 0) return rc;
    (void)snprintf(peer.text, sizeof peer.text, "%s:2380", wildcard + strspn(wildcard, "*"));
    if (rc == FOUND && memmem(json.data, json.len, peer.text, strlen(peer.text)) != NULL) return 0;
    errmsg_set(em,
               "the StatefulSet %s has no members under %s, so their certificate is kept; "
               "clusterDomain cannot change while the volumes exist",
               a->s->name, wildcard);
    return E_CONFIG;
}

/* The CA comes first, so that a repeat signs with the same one. Certificates without their CA are
 * the user's, and a new CA would lock their holders out. */
static int make_secrets(const struct api *a, struct errmsg *em)
{
    struct secret ca = {.suffix = "-ca", .cert_key = "ca.crt", .key_key = "ca.key"};
    struct secret member = {.suffix = "-tls", .cert_key = "etcd.crt", .key_key = "etcd.key"};
    struct secret client = {.suffix = "-client", .cert_key = "client.crt", .key_key = "client.key"};
    int rc = read_secret(a, &ca, em);
    if (rc == 0) rc = read_secret(a, &member, em);
    if (rc == 0) rc = read_secret(a, &client, em);
    if (rc < 0 || (member.exists && !ca.exists)) return rc;
    if (client.exists && !ca.exists) {
        errmsg_set(em,
                   "the Secret %s-client exists without the CA in %s-ca; delete it, or set "
                   "tls.existingSecret",
                   a->s->name, a->s->name);
        return E_CONFIG;
    }
    struct tls_issue_opts o = {.common_name = "etcd-ca", .days = CA_DAYS};
    if (!ca.exists) rc = write_secret(a, &ca, &o, em);
    o = (struct tls_issue_opts){.common_name = "client", .days = CERTIFICATE_DAYS, .ca = &ca.pair};
    if (rc == 0 && !client.exists) rc = write_secret(a, &client, &o, em);
    o.common_name = a->s->common_name;
    o.hosts = a->s->hosts;
    if (rc < 0 || tls_names_all(buf_bytes(&member.pair.cert), o.hosts)) return rc;
    if (member.exists) rc = check_domain(a, em);
    return rc < 0 ? rc : write_secret(a, &member, &o, em);
}

/* --- claims ----------------------------------------------------------------------------------- */

/* Once its StatefulSet is gone, a claim's labels make it look like an object that the reconciler
 * has applied and no longer wants. The claim template of a release cannot gain annotations. */
static int keep_claim(const struct api *a, int64_t ordinal, struct errmsg *em)
{
    static const char KEEP[] = "{\"metadata\":{\"annotations\":{"
                               "\"helm.sh/resource-policy\":\"keep\","
                               "\"argocd.argoproj.io/sync-options\":\"Prune=false,Delete=false\","
                               "\"kustomize.toolkit.fluxcd.io/prune\":\"disabled\"}}}";
    char suffix[sizeof "-9223372036854775807"];
    const struct object claim = {"api", "persistentvolumeclaims", "data-", suffix};
    struct bytes json;
    (void)snprintf(suffix, sizeof suffix, "-%lld", (long long)ordinal);
    int rc = request(a, "GET", claim, BYTES_EMPTY, &json, em);
    if (rc == FOUND) rc = request(a, "PATCH", claim, bytes_str(KEEP), &json, em);
    return rc < 0 ? rc : 0;
}

/* --- pods ------------------------------------------------------------------------------------- */

static int replace_if_outdated(const struct api *a, int64_t ordinal, struct bytes revision,
                               struct errmsg *em)
{
    char suffix[sizeof "-9223372036854775807"];
    const struct object pod = {"api", "pods", "", suffix};
    struct bytes json;
    (void)snprintf(suffix, sizeof suffix, "-%lld", (long long)ordinal);
    const int rc = request(a, "GET", pod, BYTES_EMPTY, &json, em);
    if (rc != FOUND ||
        bytes_eq(POD_JSON_AT(json, "metadata", "labels", "controller-revision-hash"), revision))
        return rc;
    LOG(a->s->log, LOG_WARN, "no member is ready; deleting an outdated pod",
        LOGF_INT("ordinal", ordinal));
    return request(a, "DELETE", pod, BYTES_EMPTY, &json, em);
}

/* A roll waits for its first pod, which cannot become ready without the others. While no pod is
 * ready, deleting them takes nothing from any client. */
static int end_stuck_roll(const struct api *a, struct errmsg *em)
{
    struct bytes json;
    int rc = request(a, "GET", STATEFULSET, BYTES_EMPTY, &json, em);
    if (rc < 0) return rc;
    const struct bytes revision = POD_JSON_AT(json, "status", "updateRevision");
    const struct bytes ready = POD_JSON_AT(json, "status", "readyReplicas");
    if (revision.len == 0 || !bytes_eq(POD_JSON_AT(json, "metadata", "generation"),
                                       POD_JSON_AT(json, "status", "observedGeneration"))) {
        errmsg_set(em, "the StatefulSet %s has no current status yet; try again", a->s->name);
        return E_AGAIN;
    }
    if (ready.len > 0 && !bytes_eq(ready, bytes_str("0"))) return 0;
    for (int64_t n = 0; rc >= 0 && n < a->s->members; n++)
        rc = replace_if_outdated(a, n, revision, em);
    return rc < 0 ? rc : 0;
}

static int read_account(const struct api *a, const char *name, struct buf *out, struct errmsg *em)
{
    struct wal_path path;
    *out = new_buf(a);
    const int rc = wal_fs_join(a->s->account_dir, name, &path, em);
    return rc < 0 ? rc : file_read_all(os_disk(), path.text, out, em);
}

int pod__set_up(const struct pod_setup *s, struct arena *arena, struct errmsg *em)
{
    struct api a = {.s = s, .alloc = arena_alloc(arena)};
    struct wal_path ca;
    int rc = read_account(&a, "token", &a.token, em);
    if (rc == 0) rc = read_account(&a, "namespace", &a.namespace, em);
    if (rc == 0) rc = wal_fs_join(s->account_dir, "ca.crt", &ca, em);
    if (rc == 0)
        rc = tls_context_new(&(struct tls_opts){.ca_file = ca.text, .verify = true}, &a.tls, em);
    if (rc == 0 && s->hosts.count > 0) rc = make_secrets(&a, em);
    if (rc == 0) rc = end_stuck_roll(&a, em);
    for (int64_t n = 0; rc == 0 && n < s->members; n++)
        rc = keep_claim(&a, n, em);
    tls_context_free(a.tls);
    return rc;
}
