/* Random requests (draw.h). */
#include "draw.h"

#include "apply/check.h"
#include "base/assert.h"
#include "sim.h"

enum {
    DRAW_BYTES_MAX = 1 << 20,
    VALUE_BYTES_MAX = 700, /* spans several sectors of the WAL */
    COMPARES_MAX = 4,
    NESTING_MAX = 2,
    CHANGES_MAX = 64,
    DEFAULT_PERCENT = 25
};

struct span {
    struct bytes key, end;
};

struct draw {
    struct sim *s;
    struct world *w;
    struct arena arena;
    bool writes;
    unsigned depth;                   /* of open transactions */
    struct span changed[CHANGES_MAX]; /* a transaction may change a key only once */
    size_t change_count;
};

static void *member_of(ProtobufCMessage *m, unsigned offset)
{
    return (uint8_t *)m + offset;
}

/* --- values ----------------------------------------------------------------------------------- */

static void set_key(struct draw *d, ProtobufCMessage *m, void *to)
{
    *(ProtobufCBinaryData *)to = client_binary(client_key(d->s, (int)world_below(d->w, 2)));
}

/* Replaces the key too. Only reads go on to the last key, since the locks are there. */
static void set_range(struct draw *d, ProtobufCMessage *m, void *to)
{
    const ProtobufCFieldDescriptor *key =
        protobuf_c_message_descriptor_get_field_by_name(m->descriptor, "key");
    struct span span;
    client_range(d->s, &span.key, &span.end);
    if (m->descriptor != &etcdserverpb__delete_range_request__descriptor && world_chance(d->w, 5))
        span.end = bytes_of("", 1);
    *(ProtobufCBinaryData *)member_of(m, key->offset) = client_binary(span.key);
    *(ProtobufCBinaryData *)to = client_binary(span.end);
}

/* Most values are unique; some are equal, for compares and for ties in a sort. */
static void set_value(struct draw *d, ProtobufCMessage *m, void *to)
{
    const uint64_t head = world_chance(d->w, 15) ? 0 : prng_next(&d->w->prng);
    const size_t len = world_chance(d->w, 5) ? VALUE_BYTES_MAX : sizeof head;
    uint8_t *value = arena_new(&d->arena, len);
    memset(value, 'v', len);
    memcpy(value, &head, sizeof head);
    *(ProtobufCBinaryData *)to = (ProtobufCBinaryData){len, value};
}

static void set_revision(struct draw *d, ProtobufCMessage *m, void *to)
{
    *(int64_t *)to = client_revision(d->s);
}

static void set_count(struct draw *d, ProtobufCMessage *m, void *to)
{
    *(int64_t *)to = world_scale(d->w, 1, d->s->plan.keys_per_area);
}

static void set_lease(struct draw *d, ProtobufCMessage *m, void *to)
{
    *(int64_t *)to = d->s->last_lease;
}

static void set_text(struct draw *d, void *to, const char *text)
{
    *(char **)to = (char *)(uintptr_t)text;
}

static void set_hash(struct draw *d, ProtobufCMessage *m, void *to)
{
    set_text(d, to, "aGFzaA==");
}

static void set_version(struct draw *d, ProtobufCMessage *m, void *to)
{
    set_text(d, to, REF_DOWNGRADE);
}

static const struct rule {
    const char *name;
    uint64_t percent;                                           /* in a oneof, the weight */
    void (*set)(struct draw *d, ProtobufCMessage *m, void *to); /* NULL: by the field's type */
} RULES[] = {
    {"key", 100, set_key},
    {"range_end", 85, set_range},
    {"value", 100, set_value},
    {"lease", 20, set_lease},
    {"limit", 20, set_count},
    {"version", 50, set_count},
    {"revision", 25, set_revision},
    {"create_revision", 50, set_revision},
    {"mod_revision", 100, set_revision},
    {"min_mod_revision", 5, set_revision},
    {"max_mod_revision", 5, set_revision},
    {"min_create_revision", 5, set_revision},
    {"max_create_revision", 5, set_revision},
    {"count_only", 5, NULL},
    {"keys_only", 10, NULL},
    {"result", 100, NULL},
    {"request_put", 60, NULL},
    {"request_range", 20, NULL},
    {"request_delete_range", 15, NULL},
    {"request_txn", 5, NULL},
    {"name", 100, NULL},
    {"user", 100, NULL},
    {"role", 100, NULL},
    {"perm", 100, NULL},
    {"no_password", 50, NULL},
    {"hashedPassword", 100, set_hash},
    {"ver", 100, set_version},
};

static struct rule rule_of(const ProtobufCFieldDescriptor *f)
{
    for (size_t i = 0; i < sizeof RULES / sizeof *RULES; i++) {
        if (strcmp(RULES[i].name, f->name) == 0) return RULES[i];
    }
    return (struct rule){f->name, DEFAULT_PERCENT, NULL};
}

/* --- what the fields of one message must agree on --------------------------------------------- */

/* One operation that is refused fails its whole transaction, so those are kept rare there. */
static bool may_fail(struct draw *d)
{
    return world_chance(d->w, d->depth > 0 && d->writes ? 5 : 50);
}

static void settle_put(struct draw *d, Etcdserverpb__PutRequest *p)
{
    const struct ref *r = &d->s->ref;
    /* A lease with many keys takes many steps to list and to revoke. */
    if (d->s->plan.keys_per_area > CLIENT_KEYS_FEW && world_chance(d->w, 50))
        p->lease = d->s->last_lease;
    if (!may_fail(d)) {
        if (!ref_has_key(r, ref_bytes(p->key))) p->ignore_value = p->ignore_lease = false;
        if (!ref_lease_exists(r, p->lease, r->index)) p->lease = 0;
    }
    if (p->ignore_value) p->value = client_binary(BYTES_EMPTY);
    if (p->ignore_lease) p->lease = 0;
}

static void settle_range(struct draw *d, Etcdserverpb__RangeRequest *q)
{
    const struct ref_state *now = &d->s->ref.now;
    const bool refused = q->revision > now->revision || q->revision < now->compacted;
    if (refused && d->writes && !world_chance(d->w, 30)) q->revision = 0;
}

/* Wide deletions would keep a large store empty, and leave a transaction no keys to put. */
static void settle_delete(struct draw *d, Etcdserverpb__DeleteRangeRequest *q)
{
    const bool many = d->s->plan.keys_per_area > CLIENT_KEYS_FEW;
    if (d->depth > 0 && world_chance(d->w, 80)) q->range_end.len = 0;
    if (many && world_chance(d->w, 80)) q->range_end.len = 0;
}

/* The targets are numbered in the order of their fields. One that does not fit compares with 0. */
static void settle_compare(struct draw *d, Etcdserverpb__Compare *c)
{
    if (world_chance(d->w, 10)) return;
    c->target = (Etcdserverpb__Compare__CompareTarget)(c->target_union_case -
                                                       ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION);
}

static void settle(struct draw *d, ProtobufCMessage *m)
{
    if (m->descriptor == &etcdserverpb__put_request__descriptor)
        settle_put(d, (Etcdserverpb__PutRequest *)m);
    if (m->descriptor == &etcdserverpb__range_request__descriptor)
        settle_range(d, (Etcdserverpb__RangeRequest *)m);
    if (m->descriptor == &etcdserverpb__delete_range_request__descriptor)
        settle_delete(d, (Etcdserverpb__DeleteRangeRequest *)m);
    if (m->descriptor == &etcdserverpb__compare__descriptor)
        settle_compare(d, (Etcdserverpb__Compare *)m);
    /* The model knows one permission of the guest's role. */
    if (m->descriptor == &authpb__permission__descriptor) {
        ((Authpb__Permission *)m)->key = client_binary(bytes_str("a"));
        ((Authpb__Permission *)m)->range_end = client_binary(bytes_str("b"));
    }
}

static bool is_in(struct bytes key, struct span s)
{
    if (s.end.len == 0) return bytes_eq(key, s.key);
    return bytes_cmp(key, s.key) >= 0 && bytes_cmp(key, s.end) < 0;
}

/* Returns false if the transaction cannot take the operation. */
static bool admit(struct draw *d, const Etcdserverpb__RequestOp *op)
{
    struct span s = {BYTES_EMPTY, BYTES_EMPTY};
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        s.key = ref_bytes(op->request_put->key);
    } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
        s.key = ref_bytes(op->request_delete_range->key);
        s.end = ref_bytes(op->request_delete_range->range_end);
    } else {
        return true;
    }
    for (size_t i = 0; i < d->change_count; i++) {
        if (is_in(s.key, d->changed[i]) || is_in(d->changed[i].key, s)) return false;
    }
    if (d->change_count == CHANGES_MAX) return false;
    d->changed[d->change_count++] = s;
    return true;
}

/* --- the walk; NESTING_MAX bounds its recursion ----------------------------------------------- */

static ProtobufCMessage *draw_message(struct draw *d, const ProtobufCMessageDescriptor *desc);

static void set_field(struct draw *d, ProtobufCMessage *m, const ProtobufCFieldDescriptor *f)
{
    void *to = member_of(m, f->offset);
    const struct rule rule = rule_of(f);
    if (rule.set != NULL) {
        rule.set(d, m, to);
    } else if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        *(ProtobufCMessage **)to = draw_message(d, f->descriptor);
    } else if (f->type == PROTOBUF_C_TYPE_ENUM) {
        const ProtobufCEnumDescriptor *e = f->descriptor;
        *(int *)to = e->values[world_below(d->w, e->n_values)].value;
    } else if (f->type == PROTOBUF_C_TYPE_STRING) {
        set_text(d, to, REF_GUEST);
    } else if (f->type == PROTOBUF_C_TYPE_BYTES) {
        set_value(d, m, to);
    } else if (f->type == PROTOBUF_C_TYPE_BOOL) {
        *(protobuf_c_boolean *)to = true;
    } else {
        ASSERT(f->type == PROTOBUF_C_TYPE_INT64 || f->type == PROTOBUF_C_TYPE_UINT64);
        set_count(d, m, to);
    }
}

static uint64_t weight_of(const struct draw *d, const ProtobufCFieldDescriptor *f)
{
    if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0) return 0;
    if (f->type != PROTOBUF_C_TYPE_MESSAGE) return rule_of(f).percent;
    if (!d->writes) return f->descriptor == &etcdserverpb__range_request__descriptor;
    const bool nests = f->descriptor == &etcdserverpb__txn_request__descriptor;
    return nests && d->depth > NESTING_MAX ? 0 : rule_of(f).percent;
}

/* No request has more than one oneof. */
static void set_oneof(struct draw *d, ProtobufCMessage *m)
{
    const ProtobufCFieldDescriptor *f = m->descriptor->fields;
    uint64_t total = 0;
    for (size_t i = 0; i < m->descriptor->n_fields; i++)
        total += weight_of(d, &f[i]);
    if (total == 0) return;
    for (uint64_t left = world_below(d->w, total); left >= weight_of(d, f); f++)
        left -= weight_of(d, f);
    *(uint32_t *)member_of(m, f->quantifier_offset) = f->id;
    set_field(d, m, f);
}

/* A third of the transactions that write have compares, and few of the others. */
static size_t draw_length(struct draw *d, const Etcdserverpb__TxnRequest *txn,
                          const ProtobufCFieldDescriptor *f)
{
    if (f->descriptor == &etcdserverpb__compare__descriptor)
        return world_chance(d->w, d->writes ? 35 : 10) * (size_t)world_scale(d->w, 1, COMPARES_MAX);
    if (txn->n_compare == 0 && txn->n_success > 0) return 0;
    return (size_t)world_scale(d->w, 1, d->writes && d->depth == 1 ? d->s->plan.txn_ops_max : 2);
}

/* Only transactions have lists. An operation that does not fit is left out. */
static void set_list(struct draw *d, ProtobufCMessage *m, const ProtobufCFieldDescriptor *f)
{
    ASSERT(m->descriptor == &etcdserverpb__txn_request__descriptor);
    const size_t wanted = draw_length(d, (const Etcdserverpb__TxnRequest *)m, f);
    size_t *count = member_of(m, f->quantifier_offset);
    ProtobufCMessage **list = arena_new(&d->arena, (wanted + 1) * sizeof *list);
    *(ProtobufCMessage ***)member_of(m, f->offset) = list;
    for (size_t i = 0; i < wanted; i++) {
        list[*count] = draw_message(d, f->descriptor);
        *count += f->descriptor != &etcdserverpb__request_op__descriptor ||
                  admit(d, (const Etcdserverpb__RequestOp *)list[*count]);
    }
}

static ProtobufCMessage *draw_message(struct draw *d, const ProtobufCMessageDescriptor *desc)
{
    ProtobufCMessage *m = arena_new(&d->arena, desc->sizeof_message);
    const bool is_txn = desc == &etcdserverpb__txn_request__descriptor;
    protobuf_c_message_init(desc, m);
    d->depth += is_txn;
    for (const ProtobufCFieldDescriptor *f = desc->fields; f < desc->fields + desc->n_fields; f++) {
        if (f->label == PROTOBUF_C_LABEL_REPEATED)
            set_list(d, m, f);
        else if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0 &&
                 world_chance(d->w, rule_of(f).percent))
            set_field(d, m, f);
    }
    set_oneof(d, m);
    settle(d, m);
    d->depth -= is_txn;
    return m;
}

static struct bytes draw(struct client *c, const ProtobufCMessageDescriptor *desc, bool writes)
{
    struct draw d = {.s = c->sim, .w = &c->sim->world, .writes = writes};
    const struct alloc *alloc = &c->sim->region.alloc;
    arena_init(&d.arena, alloc, DRAW_BYTES_MAX);
    const ProtobufCMessage *m = draw_message(&d, desc);
    if (desc == &etcdserverpb__txn_request__descriptor) {
        int rc = apply_check_txn((const Etcdserverpb__TxnRequest *)m, DRAW_BYTES_MAX, alloc);
        ASSERT(rc == 0 || rc == E_COMPARE_OPERAND); /* upstream proposes those too */
    }
    const struct bytes encoded = client_encode(c, m);
    arena_deinit(&d.arena);
    return encoded;
}

struct bytes draw_request(struct client *c, uint32_t field)
{
    const ProtobufCFieldDescriptor *f = protobuf_c_message_descriptor_get_field(
        &etcdserverpb__internal_raft_request__descriptor, field);
    return draw(c, f->descriptor, true);
}

struct bytes draw_read(struct client *c)
{
    return draw(c, &etcdserverpb__txn_request__descriptor, false);
}
