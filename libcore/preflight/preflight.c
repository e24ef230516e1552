/* Finds the other members in upstream's files, and draws the conclusion from their responses. */
#include "base/backoff.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "membership/membership.h"
#include "os/seed.h"
#include "os/thread.h"
#include "preflight/preflight_int.h"
#include "wal/wal_read.h"

/* A peer also drops a connection when it stops, or while DNS still has our previous address. */
enum { DROPPED_ROUNDS_MAX = 4, PAUSE_FIRST_MS = 1000, PAUSE_MAX_MS = 4000 };

/* Silence is given longer when it would refuse the start. */
enum { PATIENCE_S = 5, PATIENCE_BEFORE_REFUSAL_S = 15 };

/* Every segment begins with the metadata, so the last one is read. */
static int read_own_id(const struct preflight_opts *o, uint64_t *out)
{
    struct wal_reader *reader = NULL;
    struct wal_view record = {.type = 0};
    struct pb_metadata metadata = {0, 0};
    int rc = wal_reader_open(o->wal, o->wal_dir, UINT64_MAX, &reader, NULL);
    if (rc < 0) return rc;
    while (rc == 0 && record.type != WAL_METADATA)
        rc = wal_reader_next(reader, &record, NULL);
    if (rc == 0) rc = pb_metadata_decode(record.data, &metadata);
    wal_reader_close(reader);
    *out = metadata.node_id;
    return rc;
}

static int read_members(const struct preflight_opts *o, struct membership **out)
{
    const struct bbolt_opts opts = {.alloc = o->wal->alloc, .disk = o->wal->disk, .path = o->db};
    struct bbolt *file = NULL;
    struct backend_read *read = NULL;
    int rc = bbolt_open(&opts, &file, NULL);
    if (rc < 0) return rc;
    const struct backend store = bbolt_face(file);
    rc = store.read_begin(store.arg, &read, NULL);
    if (rc == 0) rc = membership_load(opts.alloc, &store, read, out, NULL);
    if (read != NULL) store.read_end(read);
    bbolt_close(file);
    return rc;
}

static void add_urls(struct preflight_peers *peers, const struct member *m, bool own)
{
    if (own) peers->own_tls = m->peer_url_count > 0;
    for (size_t i = 0; i < m->peer_url_count; i++) {
        char url[NET_PLACE_BYTES_MAX];
        struct net_address address;
        (void)snprintf(url, sizeof url, "%.*s", (int)m->peer_urls[i].len,
                       (const char *)m->peer_urls[i].data);
        if (net_address_parse(&address, url, NULL) < 0) continue;
        if (own && !address.tls) peers->own_tls = false;
        if (own || peers->count == PREFLIGHT_URLS_MAX) continue;
        peers->addresses[peers->count++] = address;
        peers->any_tls = peers->any_tls || address.tls;
    }
}

static int find_peers(const struct preflight_opts *o, struct preflight_peers *out)
{
    struct membership *members = NULL;
    uint64_t own_id = 0;
    int rc = read_own_id(o, &own_id);
    if (rc == 0) rc = read_members(o, &members);
    for (size_t i = 0; rc == 0 && i < membership_count(members); i++)
        add_urls(out, membership_at(members, i), membership_at(members, i)->id == own_id);
    membership_unref(members);
    return rc == E_NOMEM || rc == E_FILES ? rc : 0;
}

/* Members usually have the same CA files, so this one stands in for the others. */
static int check_own(const struct preflight_opts *o, const struct preflight_peers *peers,
                     struct errmsg *why)
{
    if (o->listening == NULL) {
        errmsg_set(why, "the cluster dials this member with TLS, but no URL of --listen-peer-urls "
                        "has it");
        return peers->own_tls ? E_CONFIG : 0;
    }
    int rc = tls_context_verify(o->dialing, o->listening, why);
    return rc < 0 ? rc : tls_context_verify(o->listening, o->dialing, why);
}

static int probe(const struct preflight_opts *o, const struct preflight_peers *peers,
                 struct errmsg *why)
{
    struct backoff pauses;
    backoff_init(&pauses, PAUSE_FIRST_MS, PAUSE_MAX_MS, os_seed());
    int outcome = preflight__probe(o, peers, why);
    for (int round = 1; outcome == PREFLIGHT_DROPPED && round < DROPPED_ROUNDS_MAX; round++) {
        thread_pause(backoff_next_ms(&pauses) * 1000000);
        outcome = preflight__probe(o, peers, why);
    }
    return outcome;
}

static int refuse(const char *finding, const struct errmsg *why, struct errmsg *em)
{
    /* The reason is shortened, and not the advice. */
    errmsg_set(em,
               "the store was not converted, because %s: %.640s; correct the peer TLS flags, or "
               "start upstream's etcd again, or convert regardless with `etcd-utl migrate "
               "--to-storage lmdb`",
               finding, why->text);
    return E_CONFIG;
}

static int conclude(const struct preflight_opts *o, struct preflight_peers *peers,
                    struct errmsg *em)
{
    struct errmsg theirs = {""}, own = {""};
    bool own_fails = check_own(o, peers, &own) < 0;
    peers->patience_s = own_fails ? PATIENCE_BEFORE_REFUSAL_S : PATIENCE_S;
    int outcome = probe(o, peers, &theirs);
    if (outcome < 0) {
        errmsg_set(em, "cannot dial the peers before the conversion: %s", err_text(outcome));
        return outcome;
    }
    if (outcome == PREFLIGHT_DROPPED || outcome == PREFLIGHT_REFUSED)
        return refuse("TLS fails with every peer that can be reached", &theirs, em);
    if (outcome == PREFLIGHT_UNREACHABLE && own_fails)
        return refuse("no peer can be reached, and this member would refuse itself", &own, em);
    if (outcome == PREFLIGHT_UNREACHABLE) {
        LOG(o->wal->log, LOG_WARN,
            "no peer can be reached; converting the store without a handshake",
            LOGF_STR("error", theirs.text));
    } else if (own_fails) {
        LOG(o->wal->log, LOG_WARN, "peers with this member's TLS settings would refuse it",
            LOGF_STR("error", own.text));
    }
    return 0;
}

int preflight_check(const struct preflight_opts *o, struct errmsg *em)
{
    struct preflight_peers *peers = alloc_zero(o->wal->alloc, sizeof *peers);
    int rc = peers == NULL ? E_NOMEM : find_peers(o, peers);
    if (rc < 0) errmsg_set(em, "cannot read the members from %s: %s", o->db, err_text(rc));
    if (rc == 0 && peers->any_tls) rc = conclude(o, peers, em);
    alloc_free(o->wal->alloc, peers, sizeof *peers);
    return rc;
}
