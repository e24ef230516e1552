/* Entries opened, records as JSON. */
#include "offline/wal_record.h"

#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/json.h"
#include "base/json_write.h"
#include "offline/wal_message.h"
#include "pb/unpack.h"

/* ---- entries ---------------------------------------------------------------------------------------- */

/* Upstream's dump shows that there is a password, and nothing of it. */
static void mask(Etcdserverpb__InternalRaftRequest *r)
{
    static char MASK[] = "<value removed>";
    Etcdserverpb__AuthUserChangePasswordRequest *change = r->auth_user_change_password;
    if (change != NULL && change->password != NULL && *change->password != '\0')
        change->password = MASK;
}

static int request_open(struct bytes data, struct arena *arena, struct offline_entry *out)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    ProtobufCMessage *m = NULL;
    int rc = pb_unpack_opts(&etcdserverpb__internal_raft_request__descriptor, data, &opts, arena,
                            &m, NULL);
    if (rc == E_NOMEM) return rc;
    out->kind = rc == 0 ? OFFLINE_ENTRY_REQUEST : OFFLINE_ENTRY_OPAQUE;
    if (rc < 0) return 0;
    mask((Etcdserverpb__InternalRaftRequest *)m);
    out->request = (const Etcdserverpb__InternalRaftRequest *)m;
    return 0;
}

int offline_entry_open(const struct pb_entry *e, struct arena *arena, struct offline_entry *out)
{
    *out = (struct offline_entry){.e = *e, .kind = OFFLINE_ENTRY_OTHER};
    if (e->type == PB_ENTRY_NORMAL) return request_open(e->data, arena, out);
    if (e->type != PB_ENTRY_CONF_CHANGE) return 0;
    out->kind = pb_conf_change_decode(e->data, &out->change) == 0 ? OFFLINE_ENTRY_CONF
                                                                  : OFFLINE_ENTRY_BAD_CONF;
    return 0;
}

const char *offline_request_name(const Etcdserverpb__InternalRaftRequest *r)
{
    const ProtobufCMessageDescriptor *d = r->base.descriptor;
    for (unsigned i = 0; i < d->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &d->fields[i];
        if (f->type != PROTOBUF_C_TYPE_MESSAGE) continue;
        const void *message = *(void *const *)(const void *)((const uint8_t *)r + f->offset);
        if (message != NULL && message != r->header) return f->name;
    }
    return "";
}

const char *offline_conf_change_name(int32_t type)
{
    switch (type) {
    case PB_ADD_NODE: return "ConfChangeAddNode";
    case PB_REMOVE_NODE: return "ConfChangeRemoveNode";
    case PB_UPDATE_NODE: return "ConfChangeUpdateNode";
    case PB_ADD_LEARNER_NODE: return "ConfChangeAddLearnerNode";
    }
    return NULL;
}

/* ---- pieces of JSON --------------------------------------------------------------------------------- */

static void put_ids(struct json_writer *w, const char *name, struct pb_ids ids)
{
    json_begin_array(w, name);
    for (size_t i = 0; i < ids.count; i++)
        json_put_hex(w, NULL, ids.data[i]);
    json_end_array(w);
}

static void put_conf(struct json_writer *w, const char *name, const struct pb_conf_state *cs)
{
    json_begin_object(w, name);
    put_ids(w, "voters", cs->voters);
    if (cs->learners.count > 0) put_ids(w, "learners", cs->learners);
    if (cs->voters_outgoing.count > 0) put_ids(w, "voters_outgoing", cs->voters_outgoing);
    if (cs->learners_next.count > 0) put_ids(w, "learners_next", cs->learners_next);
    if (cs->auto_leave) json_put_bool(w, "auto_leave", true);
    json_end_object(w);
}

int offline_put_json_conf(struct buf *out, const struct pb_conf_state *cs)
{
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_VISIBLE);
    put_conf(&w, NULL, cs);
    return w.rc;
}

/* ---- one kind of record each ------------------------------------------------------------------------ */

/* Whether `text` is one whole JSON value. */
static bool is_json(struct bytes text)
{
    struct json_reader r;
    struct json_token t;
    json_init(&r, text);
    int rc;
    while ((rc = json_next(&r, &t)) == 0 && t.kind != JSON_END) {}
    return rc == 0;
}

static void conf_json(const struct pb_conf_change *c, struct json_writer *w)
{
    const char *method = offline_conf_change_name(c->type);
    json_put_str(w, "kind", "conf_change");
    if (method == NULL) {
        json_put_int(w, "method", c->type);
    } else {
        json_put_str(w, "method", method);
    }
    json_put_hex(w, "id", c->node_id);
    if (c->id != 0) json_put_hex(w, "request_id", c->id);
    if (c->context.len > 0 && is_json(c->context)) {
        json_put_raw(w, "context", c->context);
    } else if (c->context.len > 0) {
        json_put_base64(w, "data_b64", c->context);
    }
}

static void request_json(const Etcdserverpb__InternalRaftRequest *r, struct json_writer *w)
{
    const char *name = offline_request_name(r);
    json_put_str(w, "kind", *name == '\0' ? "empty" : name);
    if (*name == '\0') return;
    json_put_raw(w, "request", BYTES_EMPTY);
    if (w->rc == 0) w->rc = offline_message_json(&r->base, w->out);
}

static void entry_json(const struct pb_entry *e, struct arena *arena, struct json_writer *w)
{
    struct offline_entry entry;
    char other[sizeof "type -2147483648"];
    json_put_uint(w, "term", e->term);
    json_put_uint(w, "index", e->index);
    if (w->rc < 0) return;
    w->rc = offline_entry_open(e, arena, &entry);
    if (w->rc < 0) return;
    switch (entry.kind) {
    case OFFLINE_ENTRY_REQUEST: request_json(entry.request, w); return;
    case OFFLINE_ENTRY_CONF: conf_json(&entry.change, w); return;
    case OFFLINE_ENTRY_BAD_CONF: json_put_str(w, "kind", "bad_conf_change"); break;
    case OFFLINE_ENTRY_OPAQUE: json_put_str(w, "kind", "unknown"); break;
    case OFFLINE_ENTRY_OTHER:
        (void)snprintf(other, sizeof other, "type %d", e->type);
        json_put_str(w, "kind", other);
        break;
    }
    json_put_base64(w, "data_b64", e->data);
}

/* The fields that the record's type has. */
static void body_json(const struct wal_view *v, struct arena *arena, struct json_writer *w)
{
    struct pb_metadata m;
    struct pb_entry e;
    struct pb_hard_state s;
    struct pb_wal_snapshot snap;
    if (v->type == WAL_METADATA && pb_metadata_decode(v->data, &m) == 0) {
        json_put_hex(w, "node_id", m.node_id);
        json_put_hex(w, "cluster_id", m.cluster_id);
    } else if (v->type == WAL_ENTRY && pb_entry_decode(v->data, &e) == 0) {
        entry_json(&e, arena, w);
    } else if (v->type == WAL_STATE && pb_hard_state_decode(v->data, &s) == 0) {
        json_put_uint(w, "term", s.term);
        json_put_hex(w, "vote", s.vote);
        json_put_uint(w, "commit", s.commit);
    } else if (v->type == WAL_CRC) {
        json_put_uint(w, "crc", v->crc);
    } else if (v->type == WAL_SNAPSHOT && pb_wal_snapshot_decode(v->data, arena, &snap) == 0) {
        json_put_uint(w, "index", snap.index);
        json_put_uint(w, "term", snap.term);
        if (snap.has_conf_state) put_conf(w, "conf_state", &snap.conf_state);
    } else {
        json_put_base64(w, "data_b64", v->data);
    }
}

static const char *type_name(int64_t type)
{
    switch (type) {
    case WAL_METADATA: return "metadata";
    case WAL_ENTRY: return "entry";
    case WAL_STATE: return "state";
    case WAL_CRC: return "crc";
    case WAL_SNAPSHOT: return "snapshot";
    }
    return "unknown";
}

int offline_record_json(const struct wal_view *v, struct arena *arena, struct buf *out)
{
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_VISIBLE);
    json_begin_object(&w, NULL);
    json_put_str(&w, "type", type_name(v->type));
    body_json(v, arena, &w);
    json_put_str(&w, "segment", v->segment);
    json_put_uint(&w, "offset", v->offset);
    json_end_object(&w);
    return w.rc;
}
