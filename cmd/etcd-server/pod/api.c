/* The setup job's client of Kubernetes' API. */
#include <stdio.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "pod_int.h"

enum {
    MESSAGE_BYTES_MAX = 4 * 1024 * 1024, /* above the limit of an object */
    SILENCE_MS = 30 * 1000,
    STATUS_AT = sizeof "HTTP/1.0"
};

struct buf pod__new_buf(const struct pod_api *a)
{
    struct buf b;
    buf_init(&b, &a->alloc, MESSAGE_BYTES_MAX);
    return b;
}

static int put_request(const struct pod_api *a, const char *method, struct pod_object o,
                       struct bytes body, struct buf *out)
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

int pod__request(const struct pod_api *a, const char *method, struct pod_object o,
                 struct bytes body, struct bytes *out, struct errmsg *em)
{
    struct buf sent = pod__new_buf(a), got = pod__new_buf(a);
    int rc = put_request(a, method, o, body, &sent);
    const struct pod_call call = {a->s->url, a->tls, buf_bytes(&sent), &got, -1, SILENCE_MS};
    if (rc == 0) rc = pod__call(&call, em);
    if (rc < 0) return rc;
    const uint8_t *gap = got.len > STATUS_AT + 3 ? memmem(got.data, got.len, "\r\n\r\n", 4) : NULL;
    *out = gap == NULL ? BYTES_EMPTY : bytes_of(gap, got.len - (size_t)(gap - got.data));
    if (gap != NULL && got.data[STATUS_AT] == '2') return POD_FOUND;
    if (gap != NULL && body.len == 0 && memcmp(got.data + STATUS_AT, "404", 3) == 0) return 0;
    const struct bytes why = POD_JSON_AT(*out, "message");
    errmsg_set(em, "Kubernetes has refused %s of %s/%s%s%s: %.*s", method, o.kind, o.prefix,
               a->s->name, o.suffix, (int)why.len, why.len > 0 ? (const char *)why.data : "");
    return E_IO;
}

static int read_account(const struct pod_api *a, const char *name, struct buf *out,
                        struct errmsg *em)
{
    struct wal_path path;
    *out = pod__new_buf(a);
    const int rc = wal_fs_join(a->s->account_dir, name, &path, em);
    return rc < 0 ? rc : file_read_all(os_disk(), path.text, out, em);
}

int pod__api_open(struct pod_api *a, const struct pod_setup *s, struct arena *arena,
                  struct errmsg *em)
{
    *a = (struct pod_api){.s = s, .alloc = arena_alloc(arena)};
    int rc = read_account(a, "token", &a->token, em);
    if (rc == 0) rc = read_account(a, "namespace", &a->namespace, em);
    if (rc == 0) rc = wal_fs_join(s->account_dir, "ca.crt", &a->ca, em);
    if (rc < 0) return rc;
    return tls_context_new(&(struct tls_opts){.ca_file = a->ca.text, .verify = true}, &a->tls, em);
}

void pod__api_close(struct pod_api *a)
{
    tls_context_free(a->tls);
}
