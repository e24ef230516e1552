/* What a start tells the operator: the next step after damage, and the risks of
 * --force-new-cluster. */
#include <inttypes.h>

#include "base/err.h"
#include "base/err_kind.h"
#include "base/url.h"
#include "convert/convert.h"
#include "server/boot.h"
#include "server/convert_check.h"

enum { BACKUP_BLOCK_BYTES = 512, BACKUP_CHECKSUM_BYTES = 32 };

#define RESTORE "restore that file for all members, as under \"Restoring a cluster\" in backup.md"

static bool is_damage(int rc)
{
    static const int KINDS[] = {E_CORRUPT,      E_EOF,          E_WAL_CRC,    E_WAL_FILE_NOT_FOUND,
                                E_WAL_SEQUENCE, E_WAL_METADATA, E_NOT_REGULAR};
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++) {
        if (KINDS[i] == err_kind(rc)) return true;
    }
    return false;
}

static bool is_compressed(const struct server *s)
{
    static const uint8_t ZSTD_MAGIC[] = {0x28, 0xb5, 0x2f, 0xfd};
    const struct disk *d = s->disk;
    struct disk_file *file = NULL;
    uint8_t head[sizeof ZSTD_MAGIC] = {0};
    size_t got = 0;
    if (d->open(d->arg, s->dir.db, DISK_READ, 0, &file) < 0) return false;
    (void)d->read(d->arg, file, 0, head, sizeof head, &got);
    d->close(d->arg, file);
    return memcmp(head, ZSTD_MAGIC, sizeof head) == 0;
}

static bool is_upstreams_without_wal(const struct server *s, const struct start *st, int rc)
{
    enum convert_kind kind = CONVERT_OTHER;
    if (err_kind(rc) != E_UNSUPPORTED || st->wal_exists) return false;
    return convert_kind(s->disk, s->dir.db, &kind, NULL) == 0 && kind == CONVERT_BBOLT;
}

/* A backup is a bbolt file that ends with a checksum, which a restore removes. */
static bool store_is_a_backup(const struct server *s)
{
    enum convert_kind kind = CONVERT_OTHER;
    struct disk_stat st;
    if (convert_kind(s->disk, s->dir.db, &kind, NULL) < 0) return false;
    if (kind != CONVERT_BBOLT) return kind == CONVERT_OTHER && is_compressed(s);
    return s->disk->stat(s->disk->arg, s->dir.db, &st) == 0 &&
           st.size_bytes % BACKUP_BLOCK_BYTES == BACKUP_CHECKSUM_BYTES;
}

/* In a cluster, the peers may have writes that this store lacks, so only a single member is told to
 * restore its store. That store is newer than any backup, even if its WAL does not fit. */
static struct errmsg after_damage(struct server *s, const struct membership *members)
{
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    struct errmsg next = {""};
    size_t voters = members != NULL ? membership_voter_count(members) : 0;
    size_t count = members != NULL ? membership_count(members) : 0;
    if (members == NULL) (void)convert_count_members(&o, s->dir.db, &count, &voters, &next);
    server__advise(s, count == 0 ? "keep,replace,restore" : "keep,replace,restore-store");
    if (count == 1) {
        errmsg_set(&next,
                   "keep the data directory; run `etcd-utl snapshot save backup.db --data-dir %s "
                   "--store-only`, and restore that file, which may lack the last writes; "
                   "see \"Restoring a single member\" in backup.md",
                   s->dir.root);
    } else {
        errmsg_set(&next, "keep the data directory; start any other members, and replace this one "
                          "once they serve; see \"A damaged WAL or store\" in recovery.md");
    }
    return next;
}

static void advise_on_lost_wal(struct server *s, const struct membership *members,
                               struct errmsg *em)
{
    const struct errmsg next = after_damage(s, members);
    errmsg_set(em, "%s. If the WAL is lost: %s", em->text, next.text);
}

/* The start may succeed, as upstream's does, by applying the WAL to the backup. */
void server__boot_warn_of_backup(const struct server *s)
{
    if (!store_is_a_backup(s)) return;
    LOG(s->log, LOG_WARN, "the store is a copy of a backup, which does not restore that backup",
        LOGF_STR("path", s->dir.db), LOGF_STR("advice", RESTORE));
}

void server__boot_advise(struct server *s, const struct start *st, int rc, struct errmsg *em)
{
    const int kind = err_kind(rc);
    const bool unusable = is_damage(rc) || kind == E_NOENT || kind == E_EXIST ||
                          kind == E_UNSUPPORTED;
    if (unusable && store_is_a_backup(s)) {
        errmsg_set(em,
                   "%s is a backup, and a member cannot start from a copy of one; move it out of "
                   "the data directory, and " RESTORE,
                   s->dir.db);
    } else if (is_damage(rc) || (kind == E_NOENT && st->wal_exists)) {
        const struct errmsg next = after_damage(s, st->store.state.members);
        errmsg_advise(em, rc, next.text);
    } else if (is_upstreams_without_wal(s, st, rc)) {
        const struct storage storage = server__storage(s);
        (void)storage_refuse_without_wal(&storage, em); /* with a WAL it would be converted */
        advise_on_lost_wal(s, NULL, em);
    } else if (kind == E_EXIST && !st->wal_exists &&
               (st->store.state.consistent_index > 0 || st->store.state.has_keys)) {
        advise_on_lost_wal(s, st->store.state.members, em);
    }
    if (st->files.advice_code != NULL) server__advise(s, st->files.advice_code);
}

int server__boot_refuse_lone_store(struct server *s, struct errmsg *em)
{
    const struct storage storage = server__storage(s);
    struct start st = {.wal_exists = false};
    int rc = server__convert_applied(s, &st.store.state.consistent_index, em);
    if (rc < 0 || st.store.state.consistent_index == 0) return rc;
    rc = storage_refuse_without_wal(&storage, em);
    server__advise(s, NULL);
    server__boot_advise(s, &st, rc, em);
    return rc;
}

/* --- --force-new-cluster ---------------------------------------------------------------------- */

static void join_urls(const struct bytes *urls, size_t count, struct errmsg *out)
{
    out->text[0] = '\0';
    for (size_t i = 0; i < count; i++)
        errmsg_set(out, "%s%s%.*s", out->text, i > 0 ? "," : "", (int)urls[i].len, urls[i].data);
}

static bool has_url(const struct member *m, const char *url)
{
    for (size_t i = 0; i < m->peer_url_count; i++) {
        if (url_same(m->peer_urls[i], bytes_str(url))) return true;
    }
    return false;
}

static void warn_of_old_urls(const struct server *s, const struct member *self)
{
    const struct config *c = s->config;
    const size_t count = c->initial_advertise_peer_urls.count;
    struct errmsg kept;
    struct errmsg given = {""};
    struct errmsg advice;
    bool same = count == self->peer_url_count;
    for (size_t i = 0; i < count; i++) {
        const char *url = c->initial_advertise_peer_urls.items[i];
        same = same && has_url(self, url);
        errmsg_set(&given, "%s%s%s", given.text, i > 0 ? "," : "", url);
    }
    if (same) return;
    if (c->origin[CONFIG_initial_advertise_peer_urls] == CONFIG_FROM_DEFAULT)
        errmsg_set(&given, "URL");
    join_urls(self->peer_urls, self->peer_url_count, &kept);
    errmsg_set(&advice,
               "if the member has moved, no other can join until you run: etcd-ctl member update "
               "%" PRIx64 " --peer-urls=%s",
               self->id, given.text);
    LOG(s->log, LOG_WARN, "--force-new-cluster keeps this member's old peer URLs",
        LOGF_STR("peer-urls", kept.text), LOGF_STR("advice", advice.text));
}

void server__boot_warn_of_force(const struct server *s, const struct start *st)
{
    if (!s->rejoin.forces) return;
    LOG(s->log, LOG_WARN,
        s->config->allow_repeated_force
            ? "--force-new-cluster is set, so every start removes all other members from the "
              "cluster"
            : "--force-new-cluster is set, so a start is refused once two voters have been added",
        LOGF_STR("advice", "remove the setting now, before you add members"));
    const struct member *self = membership_find(st->store.state.members, s->member_id);
    if (self != NULL) warn_of_old_urls(s, self);
}
