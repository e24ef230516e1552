/* The v2 store's JSON, written as the store would have come about.
 *
 * A store with the folders /0 and /1; then one step per attribute: each raises the index by one and gives it to the
 * node it makes and to the folders that it has to make on the way (disk-format.md 3.1). The tree is written first,
 * with the step numbers worked out in advance, then the last 1000 steps as events. */
#include "snap/snap_v2.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/json_write.h"

enum {
    EVENTS_MAX = 1000, /* slots of the event ring */
    HEX_BYTES_MAX = 17,
    VALUE_BYTES_MAX = 16 * 1024 * 1024 /* attributes of one member */
};

/* A member or a removed one, with the step that makes it. */
struct slot {
    char hex[HEX_BYTES_MAX];     /* id, lower case, not padded: the key's text */
    const struct member *member; /* NULL: removed */
    uint64_t step;
};

struct enc {
    const struct snap_v2_store *s;
    struct json_writer w; /* its rc is the first error; nothing is written after it */
    struct buf value;     /* scratch: a node's value */
    struct slot *slots;   /* members, then removed ones, each in order of making */
    size_t slot_count;
    uint64_t step_count;
    uint64_t set_count;
};

/* ---- values ---------------------------------------------------------------------------------------------- */

static bool has_attributes(const struct slot *s)
{
    return s->member != NULL && s->member->client_url_count > 0;
}

/* The value of a slot's node as bytes of the scratch. */
static struct bytes slot_value(struct enc *e, const struct slot *s, bool attributes)
{
    buf_reset(&e->value);
    const struct member *m = s->member;
    if (m == NULL || e->w.rc < 0) return BYTES_EMPTY;
    struct json_writer w = json_writer_of(&e->value, JSON_ESCAPE_HTML);
    json_begin_object(&w, NULL);
    if (attributes) {
        if (m->name.len > 0) json_put_text(&w, "name", m->name);
        member_put_urls(&w, "clientURLs", m->client_urls, m->client_url_count);
    } else {
        member_put_urls(&w, "peerURLs", m->peer_urls, m->peer_url_count);
        if (m->is_learner) json_put_bool(&w, "isLearner", true);
    }
    json_end_object(&w);
    e->w.rc = w.rc;
    return buf_bytes(&e->value);
}

/* ---- the tree -------------------------------------------------------------------------------------------- */

/* A node up to its children. */
static void put_node(struct enc *e, const char *key, const char *path, uint64_t step,
                     struct bytes value)
{
    json_begin_object(&e->w, key);
    json_put_str(&e->w, "Path", path);
    json_put_uint(&e->w, "CreatedIndex", step);
    json_put_uint(&e->w, "ModifiedIndex", step);
    json_put_str(&e->w, "ExpireTime", "0001-01-01T00:00:00Z");
    json_put_text(&e->w, "Value", value);
}

static void begin_directory(struct enc *e, const char *key, const char *path, uint64_t step)
{
    put_node(e, key, path, step, BYTES_EMPTY);
    json_begin_object(&e->w, "Children");
}

static void end_directory(struct enc *e)
{
    json_end_object(&e->w);
    json_end_object(&e->w);
}

static void put_leaf(struct enc *e, const char *key, const char *path, uint64_t step,
                     struct bytes value)
{
    put_node(e, key, path, step, value);
    json_put_null(&e->w, "Children");
    json_end_object(&e->w);
}

enum { PATH_BYTES_MAX = 64 };

static const char *slot_path(const struct slot *s, const char *below, char out[PATH_BYTES_MAX])
{
    int n = snprintf(out, PATH_BYTES_MAX, "/0/%s/%s%s",
                     s->member == NULL ? "removed_members" : "members", s->hex, below);
    ASSERT(n > 0);
    ASSERT(n < PATH_BYTES_MAX);
    return out;
}

static void put_slot(struct enc *e, const struct slot *s)
{
    char path[PATH_BYTES_MAX];
    if (s->member == NULL) {
        put_leaf(e, s->hex, slot_path(s, "", path), s->step, BYTES_EMPTY);
        return;
    }
    begin_directory(e, s->hex, slot_path(s, "", path), s->step);
    if (has_attributes(s)) {
        put_leaf(e, "attributes", slot_path(s, "/attributes", path), s->step + 1,
                 slot_value(e, s, true));
    }
    put_leaf(e, "raftAttributes", slot_path(s, "/raftAttributes", path), s->step,
             slot_value(e, s, false));
    end_directory(e);
}

static int slot_cmp(const void *a, const void *b)
{
    return strcmp(((const struct slot *)a)->hex, ((const struct slot *)b)->hex);
}

/* A folder with `n` slots, which are sorted by text for it. */
static void put_folder(struct enc *e, const char *key, const char *path, const struct slot *slots,
                       size_t n)
{
    begin_directory(e, key, path, slots[0].step);
    struct slot *sorted = alloc_new(e->w.out->alloc, n * sizeof *sorted);
    if (sorted == NULL) {
        if (e->w.rc == 0) e->w.rc = E_NOMEM;
        return;
    }
    memcpy(sorted, slots, n * sizeof *sorted);
    qsort(sorted, n, sizeof *sorted, slot_cmp);
    for (size_t i = 0; i < n; i++) {
        put_slot(e, &sorted[i]);
    }
    end_directory(e);
    alloc_free(e->w.out->alloc, sorted, n * sizeof *sorted);
}

static void put_tree(struct enc *e)
{
    size_t members = e->s->member_count;
    size_t removed = e->s->removed_count;
    bool version = e->s->version.len > 0;
    begin_directory(e, "Root", "/", 0);
    begin_directory(e, "0", "/0", 0);
    if (members > 0) put_folder(e, "members", "/0/members", e->slots, members);
    if (removed > 0)
        put_folder(e, "removed_members", "/0/removed_members", e->slots + members, removed);
    if (version) put_leaf(e, "version", "/0/version", e->step_count, e->s->version);
    end_directory(e);
    begin_directory(e, "1", "/1", 0);
    end_directory(e);
    end_directory(e);
}

/* ---- the events ------------------------------------------------------------------------------------------ */

static void put_event(struct enc *e, const char *action, const char *path, struct bytes value,
                      uint64_t step)
{
    json_begin_object(&e->w, NULL);
    json_put_str(&e->w, "action", action);
    json_begin_object(&e->w, "node");
    json_put_str(&e->w, "key", path);
    json_put_text(&e->w, "value", value);
    json_put_uint(&e->w, "modifiedIndex", step);
    json_put_uint(&e->w, "createdIndex", step);
    json_end_object(&e->w);
    json_end_object(&e->w);
}

/* The event of step `step`; `*at` is the slot to look at first and moves on. */
static void put_step(struct enc *e, uint64_t step, size_t *at)
{
    char path[PATH_BYTES_MAX];
    if (e->s->version.len > 0 && step == e->step_count) {
        put_event(e, "set", "/0/version", e->s->version, step);
        return;
    }
    while (*at + 1 < e->slot_count && e->slots[*at + 1].step <= step)
        (*at)++;
    const struct slot *s = &e->slots[*at];
    bool set = step == s->step + 1;
    ASSERT(set || step == s->step);
    const char *below = set ? "/attributes" : s->member != NULL ? "/raftAttributes" : "";
    put_event(e, set ? "set" : "create", slot_path(s, below, path), slot_value(e, s, set), step);
}

/* Slot i of the ring holds the last step that is i + 1 modulo its size. */
static void put_ring(struct enc *e)
{
    uint64_t n = e->step_count;
    uint64_t wrapped = n > EVENTS_MAX ? n % EVENTS_MAX : 0; /* slots of the newest lap */
    uint64_t lap = n > EVENTS_MAX ? n - wrapped : 0;        /* steps before it */
    size_t at = 0;
    json_begin_array(&e->w, "Events");
    for (uint64_t i = 0; i < EVENTS_MAX; i++) {
        uint64_t step = i < wrapped ? lap + i + 1 : i + 1;
        if (n > EVENTS_MAX && i >= wrapped) step = lap - EVENTS_MAX + i + 1;
        if (i == wrapped) at = 0;
        if (step > n)
            json_put_null(&e->w, NULL);
        else
            put_step(e, step, &at);
    }
    json_end_array(&e->w);
}

static void put_history(struct enc *e)
{
    uint64_t n = e->step_count;
    bool full = n >= EVENTS_MAX;
    json_begin_object(&e->w, "WatcherHub");
    json_begin_object(&e->w, "EventHistory");
    json_begin_object(&e->w, "Queue");
    put_ring(e);
    json_put_uint(&e->w, "Size", full ? EVENTS_MAX : n);
    json_put_uint(&e->w, "Front", full ? n % EVENTS_MAX : 0);
    json_put_uint(&e->w, "Back", n % EVENTS_MAX);
    json_put_uint(&e->w, "Capacity", EVENTS_MAX);
    json_end_object(&e->w);
    json_put_uint(&e->w, "StartIndex", n == 0 ? 0 : full ? n - EVENTS_MAX + 1 : 1);
    json_put_uint(&e->w, "LastIndex", n);
    json_end_object(&e->w);
    json_end_object(&e->w);
}

static void put_stats(struct enc *e)
{
    const struct {
        const char *name;
        uint64_t count;
    } stats[] = {{"getsSuccess", 0},
                 {"getsFail", 1},
                 {"setsSuccess", e->set_count},
                 {"setsFail", 0},
                 {"deleteSuccess", 0},
                 {"deleteFail", 0},
                 {"updateSuccess", 0},
                 {"updateFail", 0},
                 {"createSuccess", e->step_count - e->set_count},
                 {"createFail", 0},
                 {"compareAndSwapSuccess", 0},
                 {"compareAndSwapFail", 0},
                 {"compareAndDeleteSuccess", 0},
                 {"compareAndDeleteFail", 0},
                 {"expireCount", 0},
                 {"watchers", 0}};
    json_begin_object(&e->w, "Stats");
    for (size_t i = 0; i < sizeof stats / sizeof *stats; i++)
        json_put_uint(&e->w, stats[i].name, stats[i].count);
    json_end_object(&e->w);
}

/* ---- the whole ------------------------------------------------------------------------------------------- */

static void number_slot(struct enc *e, uint64_t id, const struct member *m)
{
    struct slot *s = &e->slots[e->slot_count++];
    *s = (struct slot){.member = m, .step = ++e->step_count};
    int n = snprintf(s->hex, sizeof s->hex, "%llx", (unsigned long long)id);
    ASSERT(n > 0);
    if (!has_attributes(s)) return;
    e->step_count++;
    e->set_count++;
}

static void number_steps(struct enc *e)
{
    for (size_t i = 0; i < e->s->member_count; i++)
        number_slot(e, e->s->members[i].id, &e->s->members[i]);
    for (size_t i = 0; i < e->s->removed_count; i++)
        number_slot(e, e->s->removed[i], NULL);
    if (e->s->version.len == 0) return;
    e->step_count++;
    e->set_count++;
}

static void put_all(struct enc *e)
{
    json_begin_object(&e->w, NULL);
    put_tree(e);
    put_history(e);
    json_put_uint(&e->w, "CurrentIndex", e->step_count);
    put_stats(e);
    json_put_uint(&e->w, "CurrentVersion", 2);
    json_end_object(&e->w);
}

int snap_v2_encode(const struct snap_v2_store *s, struct buf *out)
{
    struct enc e = {.s = s, .w = json_writer_of(out, JSON_ESCAPE_HTML)};
    size_t slots = s->member_count + s->removed_count;
    size_t before = out->len;
    if (slots > 0) {
        e.slots = alloc_new(out->alloc, slots * sizeof *e.slots);
        if (e.slots == NULL) return E_NOMEM;
    }
    buf_init(&e.value, out->alloc, VALUE_BYTES_MAX);
    number_steps(&e);
    put_all(&e);
    buf_deinit(&e.value);
    if (slots > 0) alloc_free(out->alloc, e.slots, slots * sizeof *e.slots);
    if (e.w.rc < 0) out->len = before;
    return e.w.rc;
}
