/* JSON lines about leases and the cluster: one object a lease, member, alarm or endpoint, none for an empty list.
 *
 * Nothing is left out where it is zero, so that a filter finds each name in each line. Ids are hexadecimal strings, as other
 * commands take them, names those of the pairs' lines (print_jsonl.c): key_b64 for what is not UTF-8. */
#include "pb/wire.h"
#include "print/print_int.h"

static void put_number(struct json *j, const char *name, int64_t v)
{
    json__name(j, name);
    cli_printf(j->out, "%lld", (long long)v);
}

static void put_unsigned(struct json *j, const char *name, uint64_t v)
{
    json__name(j, name);
    cli_printf(j->out, "%llu", (unsigned long long)v);
}

static void put_bool(struct json *j, const char *name, bool v)
{
    json__name(j, name);
    cli_put(j->out, v ? "true" : "false");
}

static void put_text(struct json *j, const char *name, struct bytes s)
{
    json__name(j, name);
    cli_put_json(j->out, s);
}

static void put_texts(struct json *j, const char *name, char *const *texts, size_t count)
{
    json__name(j, name);
    cli_put(j->out, "[");
    for (size_t i = 0; i < count; i++) {
        cli_put(j->out, i == 0 ? "" : ",");
        cli_put_json(j->out, bytes_str(texts[i]));
    }
    cli_put(j->out, "]");
}

static void put_id(struct json *j, const char *name, uint64_t id)
{
    json__name(j, name);
    cli_printf(j->out, "\"%llx\"", (unsigned long long)id);
}

static void end_line(struct json *j)
{
    json__close(j);
    cli_put(j->out, "\n");
}

/* --- leases --------------------------------------------------------------------------------------------------- */

void jsonl__lease(struct cli_printer *p, int64_t id, int64_t ttl_s)
{
    struct json j = json__open(p->out);
    put_id(&j, "lease", (uint64_t)id);
    put_number(&j, "ttl", ttl_s);
    end_line(&j);
}

void jsonl__revoked(struct cli_printer *p, int64_t id)
{
    struct json j = json__open(p->out);
    put_id(&j, "lease", (uint64_t)id);
    put_bool(&j, "revoked", true);
    end_line(&j);
}

/* Those keys that are UTF-8, or those that are not. */
static void put_keys(struct json *j, const Etcdserverpb__LeaseTimeToLiveResponse *r, bool utf8)
{
    bool any = false;
    for (size_t i = 0; i < r->n_keys; i++) {
        struct bytes key = cli__bytes(r->keys[i]);
        if (pb_utf8_valid(key) != utf8) continue;
        if (!any) json__name(j, utf8 ? "keys" : "keys_b64");
        cli_put(j->out, any ? "," : "[");
        any = true;
        if (utf8) {
            cli_put_json(j->out, key);
            continue;
        }
        cli_put(j->out, "\"");
        cli_put_base64(j->out, key);
        cli_put(j->out, "\"");
    }
    if (any) cli_put(j->out, "]");
}

void jsonl__time_to_live(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r)
{
    struct json j = json__open(p->out);
    put_id(&j, "lease", (uint64_t)r->id);
    put_number(&j, "ttl", r->ttl);
    put_number(&j, "granted_ttl", r->grantedttl);
    put_keys(&j, r, true);
    put_keys(&j, r, false);
    end_line(&j);
}

void jsonl__leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r)
{
    for (size_t i = 0; i < r->n_leases; i++) {
        struct json j = json__open(p->out);
        put_id(&j, "lease", (uint64_t)r->leases[i]->id);
        end_line(&j);
    }
}

/* --- the cluster ---------------------------------------------------------------------------------------------- */

void jsonl__members(struct cli_printer *p, const Etcdserverpb__MemberListResponse *r)
{
    for (size_t i = 0; i < r->n_members; i++) {
        const Etcdserverpb__Member *m = r->members[i];
        struct json j = json__open(p->out);
        put_id(&j, "id", m->id);
        put_bool(&j, "started", *m->name != '\0');
        put_text(&j, "name", bytes_str(m->name));
        put_texts(&j, "peer_urls", m->peerurls, m->n_peerurls);
        put_texts(&j, "client_urls", m->clienturls, m->n_clienturls);
        put_bool(&j, "is_learner", m->islearner);
        end_line(&j);
    }
}

void jsonl__alarms(struct cli_printer *p, const Etcdserverpb__AlarmResponse *r)
{
    for (size_t i = 0; i < r->n_alarms; i++) {
        struct json j = json__open(p->out);
        put_id(&j, "member_id", r->alarms[i]->memberid);
        put_text(&j, "alarm", bytes_str(cli__alarm_name(r->alarms[i]->alarm)));
        end_line(&j);
    }
}

/* --- endpoints ------------------------------------------------------------------------------------------------ */

void jsonl__health(struct cli_printer *p, const struct cli_health *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct json j = json__open(p->out);
        put_text(&j, "endpoint", rows[i].endpoint);
        put_bool(&j, "healthy", rows[i].healthy);
        json__name(&j, "took_seconds");
        cli_printf(p->out, "%.6f", (double)rows[i].took_ns / 1e9);
        if (!rows[i].healthy) put_text(&j, "error", bytes_str(rows[i].error));
        end_line(&j);
    }
}

static void put_raft(struct json *j, const Etcdserverpb__StatusResponse *s)
{
    put_unsigned(j, "raft_term", s->raftterm);
    put_unsigned(j, "raft_index", s->raftindex);
    put_unsigned(j, "raft_applied_index", s->raftappliedindex);
    put_texts(j, "errors", s->errors, s->n_errors);
    const Etcdserverpb__DowngradeInfo *d = s->downgradeinfo;
    put_bool(j, "downgrade_enabled", d != NULL && d->enabled);
    put_text(j, "downgrade_target_version", bytes_str(d == NULL ? "" : d->targetversion));
}

void jsonl__status(struct cli_printer *p, const struct cli_status *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__StatusResponse *s = rows[i].status;
        uint64_t id = s->header == NULL ? 0 : s->header->member_id;
        struct json j = json__open(p->out);
        put_text(&j, "endpoint", rows[i].endpoint);
        put_id(&j, "id", id);
        put_text(&j, "version", bytes_str(s->version));
        put_text(&j, "storage_version", bytes_str(s->storageversion));
        put_number(&j, "db_size", s->dbsize);
        put_number(&j, "db_size_in_use", s->dbsizeinuse);
        put_number(&j, "db_size_quota", s->dbsizequota);
        put_bool(&j, "is_leader", s->leader == id);
        put_bool(&j, "is_learner", s->islearner);
        put_raft(&j, s);
        put_number(&j, "revision", s->header == NULL ? 0 : s->header->revision);
        end_line(&j);
    }
}

void jsonl__hash(struct cli_printer *p, const struct cli_hash *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__HashKVResponse *h = rows[i].hash;
        struct json j = json__open(p->out);
        put_text(&j, "endpoint", rows[i].endpoint);
        put_unsigned(&j, "hash", h->hash);
        put_number(&j, "hash_revision", h->hash_revision);
        put_number(&j, "compact_revision", h->compact_revision);
        end_line(&j);
    }
}
