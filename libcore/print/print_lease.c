/* Answers about leases. In json the header's fields stand in the answer itself, and nothing is left out. */
#include "base/err.h"
#include "print/print_int.h"

/* --- json --------------------------------------------------------------------------------------------- */

/* An object that begins with the fields of the header. */
static struct json open_flat(struct cli_out *out, const Etcdserverpb__ResponseHeader *h)
{
    struct json j = json__open(out);
    if (h == NULL) return j;
    json__id(&j, "cluster_id", h->cluster_id, false);
    json__id(&j, "member_id", h->member_id, false);
    json__int(&j, "revision", h->revision);
    json__uint(&j, "raft_term", h->raft_term);
    return j;
}

static void json_keys(struct json *j, const Etcdserverpb__LeaseTimeToLiveResponse *r)
{
    if (r->n_keys == 0) {
        json_put_null(&j->w, "keys");
        return;
    }
    json_begin_array(&j->w, "keys");
    for (size_t i = 0; i < r->n_keys; i++)
        json_put_base64(&j->w, NULL, cli__bytes(r->keys[i]));
    json_end_array(&j->w);
}

static void json_leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r)
{
    struct json j = open_flat(p->out, r->header);
    json_begin_array(&j.w, "leases");
    for (size_t i = 0; i < r->n_leases; i++) {
        json__name(&j, NULL);
        struct json in = json__open(p->out);
        json__lease(&in, "id", r->leases[i]->id);
        json__close(&in);
    }
    json_end_array(&j.w);
    json__close_line(&j);
}

/* --- the answers ---------------------------------------------------------------------------------------- */

/* In protobuf form only the header is written, as a message of its own. */
static int header_only(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h,
                       struct errmsg *em)
{
    return h == NULL ? CLI_OK : cli__protobuf(p, &h->base, em);
}

/* Decimal, or with --hex as wide as in simple lines. */
static void fields_lease(struct cli_printer *p, int64_t id)
{
    cli_printf(p->out, p->hex ? "\"ID\" : %016llx\n" : "\"ID\" : %lld\n", (long long)id);
}

static void fields_grant(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h, int64_t id,
                         int64_t ttl_s)
{
    fields__header(p, h);
    fields_lease(p, id);
    fields__int(p, "TTL", ttl_s);
}

static void json_grant(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h, int64_t id,
                       int64_t ttl_s, bool granted)
{
    struct json j = open_flat(p->out, h);
    json__lease(&j, "ID", id);
    json_put_int(&j.w, "TTL", ttl_s);
    if (granted) json_put_str(&j.w, "Error", "");
    json__close_line(&j);
}

int cli_print_grant(struct cli_printer *p, const Etcdserverpb__LeaseGrantResponse *r,
                    struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_printf(p->out, "lease %016llx granted with TTL(%llds)\n", (unsigned long long)r->id,
                   (long long)r->ttl);
        return CLI_OK;
    case CLI_JSON: json_grant(p, r->header, r->id, r->ttl, true); return CLI_OK;
    case CLI_FIELDS: fields_grant(p, r->header, r->id, r->ttl); return CLI_OK;
    case CLI_PROTOBUF: return header_only(p, r->header, em);
    case CLI_JSONL: jsonl__lease(p, r->id, r->ttl); return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_keep_alive(struct cli_printer *p, const Etcdserverpb__LeaseKeepAliveResponse *r,
                         struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_printf(p->out, "lease %016llx keepalived with TTL(%lld)\n", (unsigned long long)r->id,
                   (long long)r->ttl);
        return CLI_OK;
    case CLI_JSON: json_grant(p, r->header, r->id, r->ttl, false); return CLI_OK;
    case CLI_FIELDS: fields_grant(p, r->header, r->id, r->ttl); return CLI_OK;
    case CLI_PROTOBUF: return header_only(p, r->header, em);
    case CLI_JSONL: jsonl__lease(p, r->id, r->ttl); return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_revoke(struct cli_printer *p, int64_t id, const Etcdserverpb__LeaseRevokeResponse *r,
                     struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_printf(p->out, "lease %016llx revoked\n", (unsigned long long)id);
        return CLI_OK;
    case CLI_JSON: {
        struct json j = json__open(p->out);
        json__header(&j, r->header, false);
        json__close_line(&j);
        return CLI_OK;
    }
    case CLI_FIELDS: fields__header(p, r->header); return CLI_OK;
    case CLI_PROTOBUF:
        return cli_fail(em, CLI_BAD_FEATURE,
                        "marshal unsupported for type *clientv3.LeaseRevokeResponse");
    case CLI_JSONL: jsonl__revoked(p, id); return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

static void simple_left(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r,
                        bool keys)
{
    if (r->grantedttl == 0 && r->ttl == -1) {
        cli_printf(p->out, "lease %016llx already expired\n", (unsigned long long)r->id);
        return;
    }
    cli_printf(p->out, "lease %016llx granted with TTL(%llds), remaining(%llds)",
               (unsigned long long)r->id, (long long)r->grantedttl, (long long)r->ttl);
    if (keys) cli_put(p->out, ", attached keys([");
    for (size_t i = 0; keys && i < r->n_keys; i++) {
        cli_put(p->out, i == 0 ? "" : " ");
        cli_put_shown(p->out, cli__bytes(r->keys[i]));
    }
    cli_put(p->out, keys ? "])\n" : "\n");
}

static void json_left(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r)
{
    struct json j = open_flat(p->out, r->header);
    json__lease(&j, "id", r->id);
    json_put_int(&j.w, "ttl", r->ttl);
    json_put_int(&j.w, "granted-ttl", r->grantedttl);
    json_keys(&j, r);
    json__close_line(&j);
}

int cli_print_time_to_live(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r,
                           bool keys, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE: simple_left(p, r, keys); return CLI_OK;
    case CLI_JSON: json_left(p, r); return CLI_OK;
    case CLI_FIELDS:
        fields_grant(p, r->header, r->id, r->ttl);
        fields__int(p, "GrantedTTL", r->grantedttl);
        for (size_t i = 0; i < r->n_keys; i++)
            fields__quoted(p, "Key", cli__bytes(r->keys[i]));
        return CLI_OK;
    case CLI_PROTOBUF: return header_only(p, r->header, em);
    case CLI_JSONL: jsonl__time_to_live(p, r); return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r,
                     struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_printf(p->out, "found %zu leases\n", r->n_leases);
        for (size_t i = 0; i < r->n_leases; i++)
            cli_printf(p->out, "%016llx\n", (unsigned long long)r->leases[i]->id);
        return CLI_OK;
    case CLI_JSON: json_leases(p, r); return CLI_OK;
    case CLI_FIELDS:
        fields__header(p, r->header);
        for (size_t i = 0; i < r->n_leases; i++)
            fields_lease(p, r->leases[i]->id);
        return CLI_OK;
    case CLI_PROTOBUF: return header_only(p, r->header, em);
    case CLI_JSONL: jsonl__leases(p, r); return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}
