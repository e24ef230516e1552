/* JSON lines about leases and the cluster: one object a lease, member, alarm or endpoint, none for an empty list.
 *
 * Nothing is left out where it is zero, so that a filter finds each name in each line. Ids are hexadecimal strings, as other
 * commands take them, names those of the pairs' lines (print_jsonl.c): key_b64 for what is not UTF-8. */
#include "pb/wire.h"
#include "print/print_int.h"

/* --- leases --------------------------------------------------------------------------------------------------- */

void jsonl__lease(struct cli_printer *p, int64_t id, int64_t ttl_s)
{
    struct json j = json__open(p->out);
    json_put_hex(&j.w, "lease", (uint64_t)id);
    json_put_int(&j.w, "ttl", ttl_s);
    json__close_line(&j);
}

void jsonl__revoked(struct cli_printer *p, int64_t id)
{
    struct json j = json__open(p->out);
    json_put_hex(&j.w, "lease", (uint64_t)id);
    json_put_bool(&j.w, "revoked", true);
    json__close_line(&j);
}

/* Those keys that are UTF-8, or those that are not. */
static void put_keys(struct json *j, const Etcdserverpb__LeaseTimeToLiveResponse *r, bool utf8)
{
    bool any = false;
    for (size_t i = 0; i < r->n_keys; i++) {
        struct bytes key = cli__bytes(r->keys[i]);
        if (pb_utf8_valid(key) != utf8) continue;
        if (!any) json_begin_array(&j->w, utf8 ? "keys" : "keys_b64");
        any = true;
        (utf8 ? json_put_text : json_put_base64)(&j->w, NULL, key);
    }
    if (any) json_end_array(&j->w);
}

void jsonl__time_to_live(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r)
{
    struct json j = json__open(p->out);
    json_put_hex(&j.w, "lease", (uint64_t)r->id);
    json_put_int(&j.w, "ttl", r->ttl);
    json_put_int(&j.w, "granted_ttl", r->grantedttl);
    put_keys(&j, r, true);
    put_keys(&j, r, false);
    json__close_line(&j);
}

void jsonl__leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r)
{
    for (size_t i = 0; i < r->n_leases; i++) {
        struct json j = json__open(p->out);
        json_put_hex(&j.w, "lease", (uint64_t)r->leases[i]->id);
        json__close_line(&j);
    }
}

/* --- the cluster ---------------------------------------------------------------------------------------------- */

void jsonl__members(struct cli_printer *p, const Etcdserverpb__MemberListResponse *r)
{
    for (size_t i = 0; i < r->n_members; i++) {
        const Etcdserverpb__Member *m = r->members[i];
        struct json j = json__open(p->out);
        json_put_hex(&j.w, "id", m->id);
        json_put_bool(&j.w, "started", *m->name != '\0');
        json_put_text(&j.w, "name", bytes_str(m->name));
        json__all_texts(&j, "peer_urls", m->peerurls, m->n_peerurls);
        json__all_texts(&j, "client_urls", m->clienturls, m->n_clienturls);
        json_put_bool(&j.w, "is_learner", m->islearner);
        json__close_line(&j);
    }
}

void jsonl__alarms(struct cli_printer *p, const Etcdserverpb__AlarmResponse *r)
{
    for (size_t i = 0; i < r->n_alarms; i++) {
        struct json j = json__open(p->out);
        json_put_hex(&j.w, "member_id", r->alarms[i]->memberid);
        json_put_text(&j.w, "alarm", bytes_str(cli__alarm_name(r->alarms[i]->alarm)));
        json__close_line(&j);
    }
}

/* --- endpoints ------------------------------------------------------------------------------------------------ */

void jsonl__health(struct cli_printer *p, const struct cli_health *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct json j = json__open(p->out);
        json_put_text(&j.w, "endpoint", rows[i].endpoint);
        json_put_bool(&j.w, "healthy", rows[i].healthy);
        json__name(&j, "took_seconds");
        cli_printf(p->out, "%.6f", (double)rows[i].took_ns / 1e9);
        if (!rows[i].healthy) json_put_text(&j.w, "error", bytes_str(rows[i].error));
        json__close_line(&j);
    }
}

static void put_raft(struct json *j, const Etcdserverpb__StatusResponse *s)
{
    json_put_uint(&j->w, "raft_term", s->raftterm);
    json_put_uint(&j->w, "raft_index", s->raftindex);
    json_put_uint(&j->w, "raft_applied_index", s->raftappliedindex);
    json__all_texts(j, "errors", s->errors, s->n_errors);
    const Etcdserverpb__DowngradeInfo *d = s->downgradeinfo;
    json_put_bool(&j->w, "downgrade_enabled", d != NULL && d->enabled);
    json_put_text(&j->w, "downgrade_target_version", bytes_str(d == NULL ? "" : d->targetversion));
}

void jsonl__status(struct cli_printer *p, const struct cli_response *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__StatusResponse *s = rows[i].status;
        uint64_t id = s->header == NULL ? 0 : s->header->member_id;
        struct json j = json__open(p->out);
        json_put_text(&j.w, "endpoint", rows[i].endpoint);
        json_put_hex(&j.w, "id", id);
        json_put_text(&j.w, "version", bytes_str(s->version));
        json_put_text(&j.w, "storage_version", bytes_str(s->storageversion));
        json_put_int(&j.w, "db_size", s->dbsize);
        json_put_int(&j.w, "db_size_in_use", s->dbsizeinuse);
        json_put_int(&j.w, "db_size_quota", s->dbsizequota);
        json_put_bool(&j.w, "is_leader", s->leader == id);
        json_put_bool(&j.w, "is_learner", s->islearner);
        put_raft(&j, s);
        json_put_int(&j.w, "revision", s->header == NULL ? 0 : s->header->revision);
        json_put_int(&j.w, "db_size_uncompressed", status__uncompressed(s));
        json__close_line(&j);
    }
}

void jsonl__hash(struct cli_printer *p, const struct cli_response *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__HashKVResponse *h = rows[i].hash;
        struct json j = json__open(p->out);
        json_put_text(&j.w, "endpoint", rows[i].endpoint);
        json_put_uint(&j.w, "hash", h->hash);
        json_put_int(&j.w, "hash_revision", h->hash_revision);
        json_put_int(&j.w, "compact_revision", h->compact_revision);
        json__close_line(&j);
    }
}
