/* What a restore chooses for a new history; see restore_auto.h and doc/decisions/restore.md. */
#include "restore_auto.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/clock.h"
#include "backup/receipt.h"
#include "backup/revision.h"
#include "base/err.h"
#include "base/long_revision.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/rand.h"

enum { CLUSTER_BYTES_MAX = 1024 * 1024 };

struct bytes restore_auto_token(struct utl *u)
{
    char text[32];
    uint64_t random = 0;
    os_rand.fill(os_rand.arg, &random, sizeof random);
    (void)snprintf(text, sizeof text, "restored-%016" PRIx64, random);
    return arena_copy(&u->arena, bytes_str(text));
}

/* --- the members ------------------------------------------------------------------------------ */

/* The name must stand for one member in --initial-cluster, and for one directory. */
static bool has_usable_name(const struct membership *members, const struct member *m)
{
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *other = membership_at(members, i);
        if (other != m && !other->is_learner && bytes_eq(other->name, m->name)) return false;
    }
    for (size_t i = 0; i < m->name.len; i++) {
        if (strchr("/,=", m->name.data[i]) != NULL) return false;
    }
    return !bytes_eq(m->name, bytes_str(".")) && !bytes_eq(m->name, bytes_str(".."));
}

static int put_member(const struct member *m, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; i < m->peer_url_count && rc == 0; i++) {
        rc = buf_put_str(out, out->len > 0 ? "," : "");
        if (rc == 0) rc = buf_put_bytes(out, m->name);
        if (rc == 0) rc = buf_put_str(out, "=");
        if (rc == 0) rc = buf_put_bytes(out, m->peer_urls[i]);
    }
    return rc;
}

int restore_auto_members(struct utl *u, const struct membership *members, struct bytes *out,
                         struct errmsg *em)
{
    struct buf text;
    int rc = 0;
    buf_init(&text, &os_heap, CLUSTER_BYTES_MAX);
    for (size_t i = 0; i < membership_count(members) && rc == 0; i++) {
        const struct member *m = membership_at(members, i);
        if (m->is_learner || m->name.len == 0) {
            cli_printf(&u->err, "note: leaving out member %" PRIx64 ", which %s\n", m->id,
                       m->is_learner ? "is a learner" : "had never started");
        } else {
            rc = has_usable_name(members, m) ? put_member(m, &text) : E_CONFIG;
        }
    }
    (void)cli_out_flush(&u->err);
    if (rc == E_CONFIG || (rc == 0 && text.len == 0)) {
        errmsg_set(em, "the backup's voters lack distinct, plain names; give --initial-cluster");
        rc = E_CONFIG;
    }
    if (rc == 0) *out = arena_copy(&u->arena, buf_bytes(&text));
    buf_deinit(&text);
    return rc == 0 && out->data == NULL ? E_NOMEM : rc;
}

/* --- the revision ----------------------------------------------------------------------------- */

/* Returns the highest revision in the manifests of the given directory, or beside the given file.
 * Suspect backups and other lineages count, since clients have seen their revisions too. */
static int64_t highest_saved(const struct restore_source *s)
{
    struct backup_dir dir = s->given;
    struct backup_catalog c;
    struct wal_path parent;
    int64_t highest = 0;
    if (strcmp(dir.path, "-") == 0) return 0;
    if (s->chosen.file[0] == '\0' && wal_fs_parent(dir.path, &parent, NULL) == 0)
        dir.path = parent.text;
    const int rc = backup_catalog_read(&dir, &c, NULL);
    for (size_t i = 0; rc == 0 && i < c.count; i++) {
        if (c.v[i].manifest.content.revision > highest) highest = c.v[i].manifest.content.revision;
    }
    backup_catalog_deinit(&c);
    return highest;
}

int restore_auto_revision(const struct restore_source *s, int64_t latest, int64_t *out,
                          struct errmsg *em)
{
    const int64_t now_ms = backup_time_now_ms();
    const int64_t saved = highest_saved(s);
    const int64_t highest = saved > latest ? saved : latest;
    const struct backup_revision next = backup_revision_after(highest, now_ms);
    const bool is_long = highest >= LONG_REVISION;
    if (next.way >= BACKUP_REVISION_BEYOND_LIMIT) {
        errmsg_set(em,
                   "--bump-revision auto cannot stay below %s at %s, after revision %" PRId64
                   "; check the clock, or give a number",
                   is_long ? "2^53" : "10^14", backup_time_text(now_ms).text, highest);
        return E_INVAL;
    }
    if (is_long)
        cli_printf(&s->u->err,
                   "warning: the new revision stays above a backup's %" PRId64
                   ", which " LONG_REVISION_TEXT "\n",
                   highest);
    *out = next.revision;
    if (next.way == BACKUP_REVISION_BY_CLOCK) return 0;
    cli_printf(&s->u->err,
               "warning: a backup has revision %" PRId64 ", which is ahead of the clock, so the "
               "new revision is a billion above it; check the clock\n",
               highest);
    return 0;
}

int restore_next_revision(const struct restore_source *s, int64_t latest, int64_t *out,
                          struct errmsg *em)
{
    const int64_t saved = highest_saved(s);
    const int64_t highest = saved > latest ? saved : latest;
    const struct backup_revision next = backup_revision_after(highest, backup_time_now_ms());
    if (next.way == BACKUP_REVISION_NONE_LEFT) {
        errmsg_set(em, "revision %" PRId64 " cannot be raised; give --bump-revision 0", highest);
        return E_INVAL;
    }
    *out = next.revision;
    em->text[0] = '\0';
    cli_printf(&s->u->err,
               "warning: the new revision cannot follow the clock (%s), so it is only above a "
               "backup's %" PRId64 "; check the clock\n",
               backup_time_text(backup_time_now_ms()).text, highest);
    return 0;
}

void restore_warn_of_low_revision(const struct restore_source *s, int64_t revision)
{
    const int64_t highest = highest_saved(s);
    if (revision >= highest) return;
    cli_printf(&s->u->err,
               "warning: the new revision %" PRId64 " is below another backup's %" PRId64
               ", so watchers may miss events; restore all members in one run, without "
               "--bump-revision\n",
               revision, highest);
}

int restore_auto_receipt(struct utl *u, const char *dir, const struct config_cluster *c,
                         int64_t revision, struct errmsg *em)
{
    const struct backup_receipt receipt = {c->id, (uint64_t)revision, c->count};
    struct wal_path path;
    struct buf text;
    buf_init(&text, &os_heap, BACKUP_RECEIPT_BYTES_MAX);
    int rc = wal_fs_join(dir, BACKUP_RECEIPT_NAME, &path, em);
    if (rc == 0) rc = backup_receipt_put(&receipt, &text);
    if (rc == 0) rc = file_write_atomic(u->tool.opts.disk, path.text, buf_bytes(&text), 0600, em);
    buf_deinit(&text);
    return rc;
}
