/* Chains of renames under PLAN_IF_UNCHANGED.
 *
 * If a becomes b and b becomes c, the put of b looks like an edit. It destroys the value of b if
 * the put of c then has a conflict. A stream cannot know that in advance, and no plan can if
 * another client causes the conflict. So such a value is put back from the history afterwards.
 *
 * A put is noted as a key whose `mod_revision` is that of its guard, whose `create_revision` is the
 * one that it has made, and whose `version` is a hash of its value. */
#include "../keys/call.h"
#include "os/heap.h"
#include "plan_int.h"

enum { STRANDED_BYTES_MAX = INT32_MAX };

/* A value that has not reached its name. */
struct stranded {
    int64_t hash, revision; /* of the value and of its line */
};

/* A put that has overwritten a value. Nothing tells apart those that have the same origin(). */
struct victim {
    struct pb_kv put;
    struct victim *next;
};

struct rescue {
    struct buf stranded;
    int64_t first, last;    /* the revisions that their old names can have had */
    struct map_u64 victims; /* origin() of an overwritten value -> a list */
};

/* A renamed line keeps the revision of its old name, unless it has none. */
static uint64_t origin(const struct rescue *r, struct stranded value)
{
    return (uint64_t)value.hash + (r->first == 0 ? 0 : (uint64_t)value.revision);
}

static int strand(struct rescue *r, const struct pb_kv *put)
{
    const struct stranded value = {put->version, put->mod_revision};
    return buf_put(&r->stranded, &value, sizeof value);
}

static int64_t hash(struct bytes value)
{
    return (int64_t)map_hash_bytes(0, value);
}

void plan__note_guarded(void *plan, const struct op *op, int64_t revision)
{
    struct plan *p = plan;
    const struct pb_kv put = {op->key, revision, op->revision, hash(op->value), BYTES_EMPTY, 0};
    if (op->deletes || (revision > 0 && op->revision == 0) || p->unnoted.text[0] != '\0') return;
    (void)key_sort_put(revision > 0 ? &p->overwritten : &p->refused, &put, &p->unnoted);
}

/* Returns 1 if a refused put may carry another key's value, 0 if not, or the error of a read. If
 * the cluster lacks the export's revision, as after a compaction, a key that has existed since then
 * counts as another client's. */
static int is_stranded(struct plan *p, const struct pb_kv *put)
{
    struct errmsg why = {""};
    struct pb_kv kv;
    int rc = key_read(p->out.ctl, put->key, 0, &kv, &p->unnoted);
    if (rc < 0) return rc;
    const int64_t created = kv.create_revision;
    if (created != 0 && hash(kv.value) == put->version) return 0; /* it has its name */
    if (put->mod_revision == 0) return 1;
    rc = key_read(p->out.ctl, put->key, plan__exported_revision(p), &kv, &why);
    if (rc == 0) return kv.mod_revision != put->mod_revision || hash(kv.value) != put->version;
    if (rc == E_COMPACTED || rc == E_FUTURE_REV) return created == 0 || created > put->mod_revision;
    p->unnoted = why;
    return rc;
}

static int find_stranded(struct plan *p, struct rescue *r)
{
    struct pb_kv put;
    int rc = 0;
    while (rc == 0 && (rc = key_sort_next(&p->refused, &put, &p->unnoted)) == 0) {
        rc = is_stranded(p, &put);
        if (rc <= 0) continue;
        const int64_t last = put.mod_revision > 0 ? put.mod_revision : INT64_MAX;
        if (put.mod_revision < r->first) r->first = put.mod_revision;
        if (last > r->last) r->last = last;
        rc = strand(r, &put);
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

static int find_victims(struct plan *p, struct rescue *r)
{
    struct ctl *ctl = p->out.ctl;
    struct pb_kv put;
    struct pb_kv old;
    int rc = 0;
    while (rc == 0 && (rc = key_sort_next(&p->overwritten, &put, &p->unnoted)) == 0) {
        if (put.mod_revision < r->first || put.mod_revision > r->last) continue;
        rc = key_read(ctl, put.key, put.create_revision - 1, &old, &p->unnoted);
        if (rc < 0 || hash(old.value) == put.version) continue;
        struct victim *kept = arena_new(&ctl->arena, sizeof *kept);
        put.key = arena_copy(&ctl->arena, put.key);
        if (kept == NULL || put.key.data == NULL) return E_NOMEM;
        const uint64_t from = origin(r, (struct stranded){hash(old.value), put.mod_revision});
        *kept = (struct victim){put, map_u64_remove(&r->victims, from)};
        rc = map_u64_put(&r->victims, from, kept);
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

/* Putting a value back strands the one that had replaced it. */
static int put_back(struct plan *p, struct rescue *r, struct stranded value)
{
    const struct victim *v = map_u64_remove(&r->victims, origin(r, value));
    struct pb_kv old;
    int rc = 0;
    for (; rc == 0 && v != NULL; v = v->next) {
        const struct pb_kv *put = &v->put;
        rc = key_read(p->out.ctl, put->key, put->create_revision - 1, &old, &p->unnoted);
        if (rc == 0)
            rc = writer_add(&p->out, &(struct op){.key = put->key,
                                                  .value = old.value,
                                                  .lease = old.lease,
                                                  .revision = put->create_revision,
                                                  .guard = OP_IF_AT});
        if (rc == 0) writer_conflict(&p->out, put->key);
        p->written -= rc == 0;
        p->spares_all = true;
        if (rc == 0) rc = strand(r, put);
    }
    return rc;
}

int plan__rescue(struct plan *p)
{
    struct rescue r = {.first = INT64_MAX};
    if (p->out.conflicts == 0 || p->overwritten.count == 0) return 0;
    p->out.on_guarded = NULL;
    buf_init(&r.stranded, &os_heap, STRANDED_BYTES_MAX);
    map_u64_init(&r.victims, &os_heap, ctl_now_ns());
    int rc = p->unnoted.text[0] == '\0' ? find_stranded(p, &r) : E_IO;
    if (rc == 0) rc = find_victims(p, &r);
    for (size_t i = 0; rc == 0 && i < r.stranded.len / sizeof(struct stranded); i++)
        rc = put_back(p, &r, ((const struct stranded *)(const void *)r.stranded.data)[i]);
    if (cli_explain(rc, &p->unnoted) != CLI_OK) {
        p->spares_all = true;
        cli_warn(&p->out.ctl->err,
                 "cannot tell whether a chain of renames has overwritten a value (%s); keep the "
                 "input, which has it",
                 p->unnoted.text);
    }
    map_u64_deinit(&r.victims);
    buf_deinit(&r.stranded);
    return writer_flush(&p->out);
}
