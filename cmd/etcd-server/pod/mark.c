/* The setup job writes the mark (health/pod.h) into the ConfigMap NAME-mark. No rendering has that
 * object, so none resets it. Kubernetes deletes it with its owner, the ConfigMap NAME-pod. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/json_write.h"
#include "base/text.h"
#include "os/heap.h"
#include "os/thread.h"
#include "pod_int.h"

enum { ARENA_BYTES_MAX = 64 * 1024 * 1024, DONE = 1 };

static const struct pod_object MARK = {"api", "configmaps", "", "-mark"};
static const struct pod_object OWNER = {"api", "configmaps", "", "-pod"};

struct mark {
    bool exists;
    uint64_t number;
    struct bytes version; /* which keeps a slower job from lowering the number */
};

static int read_mark(const struct pod_api *a, struct mark *m, struct errmsg *em)
{
    struct bytes json;
    const int rc = pod__request(a, "GET", MARK, BYTES_EMPTY, &json, em);
    *m = (struct mark){.exists = rc == POD_FOUND};
    if (!m->exists) return rc;
    m->version = POD_JSON_AT(json, "metadata", "resourceVersion");
    if (text_parse_uint(POD_JSON_AT(json, "data", "mark"), 10, &m->number, NULL) == 0) return 0;
    errmsg_set(em, "the ConfigMap %s%s has no number under the key mark", a->s->name, MARK.suffix);
    return E_INVAL;
}

static void put_name(struct json_writer *w, const struct pod_api *a, struct pod_object o)
{
    struct wal_path name;
    (void)snprintf(name.text, sizeof name.text, "%s%s", a->s->name, o.suffix);
    json_put_str(w, "name", name.text);
}

/* It has no labels, by which Argo CD could take it for its own, and prune it. */
static int write_mark(const struct pod_api *a, const struct mark *m, struct errmsg *em)
{
    struct buf body = pod__new_buf(a);
    struct json_writer w = json_writer_of(&body, JSON_ESCAPE_PLAIN);
    struct bytes json;
    int rc = pod__request(a, "GET", OWNER, BYTES_EMPTY, &json, em);
    if (rc == 0) errmsg_set(em, "the ConfigMap %s%s is missing", a->s->name, OWNER.suffix);
    if (rc <= 0) return rc < 0 ? rc : E_IO;
    json_begin_object(&w, NULL);
    json_begin_object(&w, "metadata");
    put_name(&w, a, MARK);
    if (m->exists) json_put_text(&w, "resourceVersion", m->version);
    json_begin_array(&w, "ownerReferences");
    json_begin_object(&w, NULL);
    json_put_str(&w, "apiVersion", "v1");
    json_put_str(&w, "kind", "ConfigMap");
    put_name(&w, a, OWNER);
    json_put_text(&w, "uid", POD_JSON_AT(json, "metadata", "uid"));
    json_end_object(&w);
    json_end_array(&w);
    json_end_object(&w);
    json_begin_object(&w, "data");
    json_put_uint_quoted(&w, "mark", m->number);
    json_end_object(&w);
    json_end_object(&w);
    if (w.rc < 0) return w.rc;
    rc = pod__request(a, m->exists ? "PUT" : "POST", MARK, buf_bytes(&body), &json, em);
    if (rc < 0) return rc;
    LOG(a->s->log, LOG_INFO, "wrote the mark", LOGF_UINT("number", m->number));
    return DONE;
}

/* A new mark, or one that uses a consent up, would keep the cluster from bootstrapping, and so
 * waits until it serves. A restore is recorded at once, for the pods outside the StatefulSet. */
static int update(const struct pod_api *a, struct errmsg *em)
{
    struct mark m;
    struct bytes json;
    uint64_t wanted = 0, consent = 0;
    int rc = pod__read_setting(a->s->pod_dir, "restore", &wanted, em);
    if (rc >= 0) rc = pod__read_setting(a->s->pod_dir, "new-cluster", &consent, em);
    if (rc >= 0) rc = read_mark(a, &m, em);
    if (rc < 0) return rc;
    if (!m.exists || consent > m.number) {
        rc = pod__request(a, "GET", POD_STATEFULSET, BYTES_EMPTY, &json, em);
        if (rc != POD_FOUND || !pod__has_ready_pod(json)) return rc < 0 ? rc : 0;
    } else if (wanted <= m.number) {
        return DONE;
    }
    m.number = wanted > consent ? wanted : consent;
    return write_mark(a, &m, em);
}

/* Each round reads the account's token again, which expires. */
int pod__mark(const struct pod_setup *s, struct errmsg *em)
{
    for (bool first = true;; first = false) {
        struct arena arena;
        struct pod_api a;
        arena_init(&arena, &os_heap, ARENA_BYTES_MAX);
        int rc = pod__api_open(&a, s, &arena, em);
        if (rc == 0) rc = update(&a, em);
        pod__api_close(&a);
        arena_deinit(&arena);
        if (rc != 0) return rc < 0 ? rc : 0;
        if (first) LOG(s->log, LOG_INFO, "waiting for a ready member, to write the mark");
        thread_pause(POD_PAUSE_NS);
    }
}
