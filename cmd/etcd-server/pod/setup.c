/* The chart's setup job, a client of Kubernetes' API. Each step can be repeated. */
#include <stdio.h>

#include "base/err.h"
#include "base/json_write.h"
#include "base/text.h"
#include "pod_int.h"
#include "tls/issue.h"

enum { CA_DAYS = 3650, CERTIFICATE_DAYS = 365 };

/* --- certificates ----------------------------------------------------------------------------- */

struct secret {
    const char *suffix, *cert_key, *key_key;
    bool exists;
    struct tls_pair pair;
};

static int read_secret(const struct pod_api *a, struct secret *s, struct errmsg *em)
{
    struct bytes json;
    s->pair = (struct tls_pair){pod__new_buf(a), pod__new_buf(a)};
    int rc = pod__request(a, "GET", (struct pod_object){"api", "secrets", "", s->suffix},
                          BYTES_EMPTY, &json, em);
    s->exists = rc == POD_FOUND;
    if (!s->exists) return rc;
    rc = text_get_base64(&s->pair.cert, POD_JSON_AT(json, "data", s->cert_key));
    return rc < 0 ? rc : text_get_base64(&s->pair.key, POD_JSON_AT(json, "data", s->key_key));
}

/* The Secret has no labels, by which Argo CD could take it for its own, and prune it. A patch
 * keeps what others have added. */
static int write_secret(const struct pod_api *a, struct secret *s, const struct tls_issue_opts *o,
                        struct errmsg *em)
{
    struct buf body = pod__new_buf(a);
    struct json_writer w = json_writer_of(&body, JSON_ESCAPE_PLAIN);
    struct wal_path name;
    struct bytes ignored;
    s->pair = (struct tls_pair){pod__new_buf(a), pod__new_buf(a)};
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
    rc = pod__request(a, s->exists ? "PATCH" : "POST",
                      (struct pod_object){"api", "secrets", "", s->suffix}, buf_bytes(&body),
                      &ignored, em);
    if (rc > 0) LOG(a->s->log, LOG_INFO, "wrote a Secret", LOGF_STR("name", name.text));
    return rc < 0 ? rc : 0;
}

/* Kubernetes refuses another clusterDomain in a StatefulSet, but still runs the job for it. The
 * members then need their old certificate. */
static int check_domain(const struct pod_api *a, struct errmsg *em)
{
    const char *wildcard = a->s->hosts.items[0];
    struct wal_path peer;
    struct bytes json;
    const int rc = pod__request(a, "GET", POD_STATEFULSET, BYTES_EMPTY, &json, em);
    if (rc < 0) return rc;
    (void)snprintf(peer.text, sizeof peer.text, "%s:2380", wildcard + strspn(wildcard, "*"));
    if (rc == POD_FOUND && memmem(json.data, json.len, peer.text, strlen(peer.text)) != NULL)
        return 0;
    errmsg_set(em,
               "the StatefulSet %s has no members under %s, so their certificate is kept; "
               "clusterDomain cannot change while the volumes exist",
               a->s->name, wildcard);
    return E_CONFIG;
}

/* The CA comes first, so that a repeat signs with the same one. Certificates without their CA are
 * the user's, and a new CA would lock their holders out. */
static int make_secrets(const struct pod_api *a, struct errmsg *em)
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
static int keep_claim(const struct pod_api *a, int64_t ordinal, struct errmsg *em)
{
    static const char KEEP[] = "{\"metadata\":{\"annotations\":{"
                               "\"helm.sh/resource-policy\":\"keep\","
                               "\"argocd.argoproj.io/sync-options\":\"Prune=false,Delete=false\","
                               "\"kustomize.toolkit.fluxcd.io/prune\":\"disabled\"}}}";
    char suffix[sizeof "-9223372036854775807"];
    const struct pod_object claim = {"api", "persistentvolumeclaims", "data-", suffix};
    struct bytes json;
    (void)snprintf(suffix, sizeof suffix, "-%lld", (long long)ordinal);
    int rc = pod__request(a, "GET", claim, BYTES_EMPTY, &json, em);
    if (rc == POD_FOUND) rc = pod__request(a, "PATCH", claim, bytes_str(KEEP), &json, em);
    return rc < 0 ? rc : 0;
}

/* --- pods ------------------------------------------------------------------------------------- */

static int replace_if_outdated(const struct pod_api *a, int64_t ordinal, struct bytes revision,
                               struct errmsg *em)
{
    char suffix[sizeof "-9223372036854775807"];
    const struct pod_object pod = {"api", "pods", "", suffix};
    struct bytes json;
    (void)snprintf(suffix, sizeof suffix, "-%lld", (long long)ordinal);
    const int rc = pod__request(a, "GET", pod, BYTES_EMPTY, &json, em);
    if (rc != POD_FOUND ||
        bytes_eq(POD_JSON_AT(json, "metadata", "labels", "controller-revision-hash"), revision))
        return rc;
    LOG(a->s->log, LOG_WARN, "no member is ready; deleting an outdated pod",
        LOGF_INT("ordinal", ordinal));
    return pod__request(a, "DELETE", pod, BYTES_EMPTY, &json, em);
}

/* A roll waits for its first pod, which cannot become ready without the others. While no pod is
 * ready, deleting them takes nothing from any client. */
static int end_stuck_roll(const struct pod_api *a, struct errmsg *em)
{
    struct bytes json;
    int rc = pod__request(a, "GET", POD_STATEFULSET, BYTES_EMPTY, &json, em);
    if (rc < 0) return rc;
    const struct bytes revision = POD_JSON_AT(json, "status", "updateRevision");
    if (revision.len == 0 || !bytes_eq(POD_JSON_AT(json, "metadata", "generation"),
                                       POD_JSON_AT(json, "status", "observedGeneration"))) {
        errmsg_set(em, "the StatefulSet %s has no current status yet; try again", a->s->name);
        return E_AGAIN;
    }
    const struct bytes ready = POD_JSON_AT(json, "status", "readyReplicas");
    if (ready.len > 0 && !bytes_eq(ready, bytes_str("0"))) return 0;
    for (int64_t n = 0; rc >= 0 && n < a->s->members; n++)
        rc = replace_if_outdated(a, n, revision, em);
    return rc < 0 ? rc : 0;
}

int pod__set_up(const struct pod_setup *s, struct arena *arena, struct errmsg *em)
{
    struct pod_api a;
    int rc = pod__api_open(&a, s, arena, em);
    if (rc == 0 && s->hosts.count > 0) rc = make_secrets(&a, em);
    if (rc == 0) rc = end_stuck_roll(&a, em);
    for (int64_t n = 0; rc == 0 && n < s->members; n++)
        rc = keep_claim(&a, n, em);
    pod__api_close(&a);
    return rc;
}
