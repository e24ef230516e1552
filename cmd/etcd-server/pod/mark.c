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
    struct health_pod_mark stored;
    bool has_object;
    struct bytes version; /* which keeps a slower job from undoing a change */
};

/* Returns 0 if there is no such number. Kubernetes leaves out a count of 0. */
static uint64_t count_at(struct bytes json, const char *part, const char *key)
{
    uint64_t count = 0;
    return text_parse_uint(POD_JSON_AT(json, part, key), 10, &count, NULL) == 0 ? count : 0;
}

/* Without the object, the count is the one by which the pods go. */
static int read_mark(const struct pod_api *a, struct mark *m, struct errmsg *em)
{
    struct bytes json;
    int rc = pod__request(a, "GET", MARK, BYTES_EMPTY, &json, em);
    *m = (struct mark){.has_object = rc == POD_FOUND};
    if (rc == 0) rc = pod__read_setting(a->s->pod_dir, "first-members", &m->stored.current, em);
    if (!m->has_object) return rc < 0 ? rc : 0;
    m->stored.current = count_at(json, "data", "current");
    m->version = POD_JSON_AT(json, "metadata", "resourceVersion");
    const struct bytes number = POD_JSON_AT(json, "data", "mark");
    m->stored.exists = number.len > 0;
    if (!m->stored.exists || text_parse_uint(number, 10, &m->stored.number, NULL) == 0) return 0;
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
static int write_mark(const struct pod_api *a, const struct mark *m, struct health_pod_mark next,
                      struct errmsg *em)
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
    if (m->has_object) json_put_text(&w, "resourceVersion", m->version);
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
    if (next.exists) json_put_uint_quoted(&w, "mark", next.number);
    json_put_uint_quoted(&w, "current", next.current);
    json_end_object(&w);
    json_end_object(&w);
    if (w.rc < 0) return w.rc;
    rc = pod__request(a, m->has_object ? "PUT" : "POST", MARK, buf_bytes(&body), &json, em);
    if (rc < 0) return rc;
    if (next.exists)
        LOG(a->s->log, LOG_INFO, "wrote the mark", LOGF_UINT("number", next.number),
            LOGF_UINT("current", next.current));
    return 0;
}

/* A status that is older than the StatefulSet's last change counts no pod. */
static int read_release(const struct pod_api *a, struct health_pod_release *r, struct errmsg *em)
{
    struct bytes json;
    *r = (struct health_pod_release){.pods = 0};
    int rc = pod__read_setting(a->s->pod_dir, "restore", &r->wanted, em);
    if (rc >= 0) rc = pod__read_setting(a->s->pod_dir, "new-cluster", &r->consent, em);
    if (rc >= 0) rc = pod__read_setting(a->s->pod_dir, "members", &r->members, em);
    if (rc >= 0) rc = pod__request(a, "GET", POD_STATEFULSET, BYTES_EMPTY, &json, em);
    if (rc != POD_FOUND) return rc;
    if (count_at(json, "metadata", "generation") != count_at(json, "status", "observedGeneration"))
        return 0;
    r->pods = count_at(json, "status", "replicas");
    r->ready = count_at(json, "status", "readyReplicas");
    return 0;
}

static int update(const struct pod_api *a, struct errmsg *em)
{
    struct mark m;
    struct health_pod_release r;
    int rc = read_mark(a, &m, em);
    if (rc == 0) rc = read_release(a, &r, em);
    if (rc < 0) return rc;
    struct health_pod_mark next = m.stored;
    const bool is_done = health_pod_update_mark(&next, &r);
    if (next.exists != m.stored.exists || next.number != m.stored.number ||
        next.current != m.stored.current)
        rc = write_mark(a, &m, next, em);
    return rc == 0 && is_done ? DONE : rc;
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
        if (first) LOG(s->log, LOG_INFO, "waiting for ready members, to write the mark");
        thread_pause(POD_PAUSE_NS);
    }
}
