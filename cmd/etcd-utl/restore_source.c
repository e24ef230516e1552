/* What `snapshot restore` begins with: a file, standard input, a member's data directory, or one
 * backup out of a directory of backups. */
#include "restore_source.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "backup/archive.h"
#include "backup/clock.h"
#include "backup/lineage.h"
#include "base/err.h"
#include "offline/archive/archive.h"
#include "offline/dir/backups.h"
#include "offline/dir/paths.h"

static struct backup_dir dir_of(const struct utl *u, const char *path)
{
    return (struct backup_dir){u->tool.opts.disk, u->tool.opts.alloc, path};
}

static void print(void *source, bool expected, const char *text)
{
    const struct restore_source *s = source;
    cli_printf_visible(&s->u->err, "%s: %s\n", expected ? "note" : "warning", text);
    (void)cli_out_flush(&s->u->err);
}

/* A replay to an early point skips every later backup, which --quiet need not list. */
static void print_skipped(void *source, bool expected, const char *text)
{
    const struct restore_source *s = source;
    if (!expected || !s->u->globals.quiet) print(source, expected, text);
}

/* /tmp is often small, or in memory, while the target must have room for a store anyway. */
static const char *spool_dir(const struct offline_opts *o, const char *target, struct wal_path *dir)
{
    struct disk_stat st;
    if (o->temp_dir != NULL) return o->temp_dir;
    (void)snprintf(dir->text, sizeof dir->text, "%s", target);
    while (o->disk->stat(o->disk->arg, dir->text, &st) == E_NOENT) {
        const struct wal_path child = *dir;
        if (wal_fs_parent(child.text, dir, NULL) < 0 || strcmp(child.text, dir->text) == 0) break;
    }
    return access(dir->text, W_OK | X_OK) == 0 ? dir->text : NULL;
}

/* `m` is NULL for a snapshot without a manifest. */
static int check_lineage(struct restore_source *s, const struct backup_origin *origin,
                         const struct backup_manifest *m, struct errmsg *em)
{
    const enum backup_match match = m != NULL ? backup_origin_match(origin, m)
                                              : BACKUP_MATCH_UNKNOWN;
    struct errmsg text;
    if (match == BACKUP_MATCH_YES) return 0;
    if (match == BACKUP_MATCH_NO) {
        restore_offer(s, (struct backup_option){NULL, BACKUP_ALONE});
        errmsg_set(em, "%s and %s are of different lineages", s->given.path, s->archive.path);
        return E_INVAL;
    }
    errmsg_set(&text,
               "the lineage of %s is unknown; the result is wrong if the cluster was restored or "
               "bootstrapped again between the backup and this WAL",
               origin->count == 0 ? s->archive.path : "the backup");
    print(s, false, text.text);
    return 0;
}

static void mention_archive(struct restore_source *s, const struct backup_manifest *m)
{
    struct wal_path path = {""};
    struct errmsg text;
    const struct backup_dir archive = dir_of(s->u, path.text);
    int64_t end = 0;
    if (!backup_archive_beside(&s->given, &path) || backup_archive_end(&archive, &end, NULL) < 0 ||
        end <= m->content.index)
        return;
    const struct backup_origin origin = backup_origin_read(&archive);
    errmsg_set(&text, "skipping %" PRId64 " later entries in %s, which --replay would apply",
               end - m->content.index, archive.path);
    if (backup_origin_match(&origin, m) != BACKUP_MATCH_NO) print(s, true, text.text);
}

static int from_directory(struct restore_source *s, const struct backup_wish *wish,
                          struct offline_restore_source *r, struct errmsg *em)
{
    struct backup_manifest *m = &s->chosen;
    int rc = backup_choose(&s->given, wish, m, em);
    if (rc == 0) rc = wal_fs_join(s->given.path, m->file, &s->file, em);
    if (rc < 0) return rc;
    LOG(utl_log(s->u), LOG_INFO, "chose backup", LOGF_STR("path", s->file.text),
        LOGF_STR("time", backup_time_text(m->taken.time_ms).text),
        LOGF_INT("revision", m->content.revision), LOGF_INT("keys", m->content.keys),
        LOGF_BOOL("confirmed", m->confirmed));
    r->snapshot = s->file.text;
    if (r->replay == NULL) {
        mention_archive(s, m);
        return 0;
    }
    r->replay->refuses_doubt = true;
    return check_lineage(s, &wish->origin, m, em);
}

/* Reads the manifest beside the file that is named. */
static bool find_manifest(const struct restore_source *s, struct backup_manifest *m)
{
    const char *slash = strrchr(s->given.path, '/');
    struct wal_path parent = {""};
    const struct backup_dir dir = dir_of(s->u, parent.text);
    return wal_fs_parent(s->given.path, &parent, NULL) == 0 &&
           backup_manifest_of(&dir, slash != NULL ? slash + 1 : s->given.path, m) == 0;
}

/* A file that is named is never replaced by another, but its replay has to be right too. */
static int check_named(struct restore_source *s, const struct backup_wish *wish, struct errmsg *em)
{
    struct backup_manifest m;
    if (wish->archive == NULL) return 0;
    const int rc = check_lineage(s, &wish->origin, find_manifest(s, &m) ? &m : NULL, em);
    if (rc < 0 || wish->cut == NULL || !backup_cut_is_open(wish->cut)) return rc;
    if (s->cut.index != 0) restore_offer(s, (struct backup_option){NULL, BACKUP_TO_LOWER});
    if (!s->cut.at_end) restore_offer(s, (struct backup_option){NULL, BACKUP_TO_UPPER});
    return E_INVAL;
}

static int wish_replay(struct restore_source *s, struct offline_restore_replay *replay,
                       struct backup_wish *wish, struct errmsg *em)
{
    s->archive = dir_of(s->u, replay->wal_dir);
    wish->archive = &s->archive;
    wish->origin = backup_origin_read(&s->archive);
    if (wish->origin.count == 0) {
        wish->origin.lineage_ids[0] = offline_wal_lineage_id(s->archive.disk, s->archive.path);
        wish->origin.count = wish->origin.lineage_ids[0] != 0;
    }
    wish->revision = replay->to_revision;
    wish->index = (int64_t)replay->to_index;
    if (!s->by_time) return 0;
    int rc = restore_time_cut(s, em);
    wish->cut = &s->cut;
    wish->time_ms = s->time_ms;
    replay->to_index = s->cut.index;
    /* The archive had committed that much; if it has less now, segments are lost. */
    replay->or_less = s->cut.verdict != BACKUP_CUT_CURRENT || s->cut.upper_index < s->cut.index;
    replay->wants_end = s->cut.at_end && (s->cut.verdict == BACKUP_CUT_UNRECORDED ||
                                          s->cut.verdict == BACKUP_CUT_UNFOLLOWED);
    return rc;
}

/* --- archives that were set aside ------------------------------------------------------------- */

static void ignore_skipped(void *source, bool expected, const char *text)
{
}

/* A later lineage rivals the base of an earlier archive, which is then only offered. */
static void keep_base(void *source, struct backup_option option)
{
    struct restore_source *s = source;
    if (option.replay == BACKUP_AS_WISHED) s->chosen = *option.backup;
}

/* Returns whether the archive at `path` has the target and continues a backup, and sets `*s` to
 * that choice. A revision is only known to be after the backup. */
static bool finds_base(struct restore_source *s, const char *path,
                       struct offline_restore_replay replay)
{
    struct backup_wish wish = {.skipped = ignore_skipped, .offer = keep_base, .arg = s};
    struct errmsg ignored = {""};
    int64_t end = 0;
    replay.wal_dir = path;
    s->chosen.file[0] = '\0';
    if (wish_replay(s, &replay, &wish, &ignored) < 0 ||
        backup_archive_end(&s->archive, &end, NULL) < 0 || wish.index > end)
        return false;
    if (!s->is_dir)
        return find_manifest(s, &s->chosen) &&
               backup_origin_match(&wish.origin, &s->chosen) == BACKUP_MATCH_YES;
    (void)backup_choose(&s->given, &wish, &s->chosen, &ignored);
    return s->chosen.file[0] != '\0';
}

/* Offers the replay of each archive that was set aside in the one of --replay. With `other_than`,
 * only those of another lineage than that backup's; without, it also names the others. */
static void offer_earlier_archives(struct restore_source *s,
                                   const struct offline_restore_replay *replay,
                                   const struct backup_manifest *other_than)
{
    const struct backup_dir *a = &s->archive;
    struct wal_fs_names names = {0};
    if (a->path == NULL || wal_fs_list(a->disk, a->alloc, a->path, &names, NULL) < 0) return;
    for (size_t i = 0; i < names.count; i++) {
        struct restore_source earlier = *s;
        struct wal_path path;
        if (!wal_fs_has_prefix(names.v[i], BACKUP_ASIDE_PREFIX) ||
            wal_fs_join(a->path, names.v[i], &path, NULL) < 0)
            continue;
        if (other_than == NULL)
            cli_printf_visible(&s->u->err, "note: %s is an earlier archive, which --replay takes\n",
                               path.text);
        if (!finds_base(&earlier, path.text, *replay) ||
            (other_than != NULL && backup_same_branch(other_than, &earlier.chosen)))
            continue;
        earlier.replay_flag = path.text;
        restore_offer(&earlier,
                      (struct backup_option){s->is_dir ? &earlier.chosen : NULL, BACKUP_AS_WISHED});
        s->offered++;
    }
    wal_fs_names_deinit(&names);
}

/* Indexes begin again after a restore, so a replay that is repeated after it may mean either the
 * archive that it meant before, which has been set aside, or the new one. */
static int check_index(struct restore_source *s, const struct offline_restore_replay *replay,
                       struct errmsg *em)
{
    int64_t end = 0;
    if (replay == NULL || s->by_time || replay->to_index == 0 ||
        backup_archive_end(&s->archive, &end, NULL) < 0 || replay->to_index > (uint64_t)end)
        return 0;
    offer_earlier_archives(s, replay, &s->chosen);
    if (s->offered == 0) return 0;
    restore_offer(s, (struct backup_option){&s->chosen, BACKUP_AS_WISHED});
    errmsg_set(em, "%s and an archive from before a restore both have index %" PRIu64,
               s->archive.path, replay->to_index);
    s->has_offered_earlier = true;
    return E_INVAL;
}

/* --- the source ------------------------------------------------------------------------------- */

const char *restore_source_segments(struct utl *u, struct bytes dir)
{
    const struct disk *d = u->tool.opts.disk;
    struct datadir paths;
    struct disk_stat st;
    if (offline_dir_paths(d, cli_text(dir), NULL, &paths, NULL) < 0 ||
        d->stat(d->arg, paths.wal, &st) < 0)
        return cli_text(dir);
    const struct bytes inner = arena_copy(&u->arena, bytes_str(paths.wal));
    return cli_text(inner.data != NULL ? inner : dir);
}

static void classify(struct restore_source *s)
{
    const struct backup_dir *d = &s->given;
    struct disk_stat st;
    if (d->disk->stat(d->disk->arg, d->path, &st) < 0 || !st.is_dir) return;
    s->is_member = offline_is_data_dir(&s->u->tool.opts, d->path);
    s->is_dir = !s->is_member;
    if (s->is_member)
        print(s, true,
              "all members need the same source, so restore each from this data directory, and "
              "not from its own; --all does that");
}

int restore_source_find(struct restore_source *s, const char *target,
                        struct offline_restore_source *r, struct errmsg *em)
{
    struct offline_tool *tool = &s->u->tool;
    struct backup_wish wish = {.skipped = print_skipped, .offer = restore_offer, .arg = s};
    struct offline_opts spooling = tool->opts;
    s->given = dir_of(s->u, r->snapshot);
    r->spool_dir = spooling.temp_dir = spool_dir(&spooling, target, &s->spool_dir);
    const bool is_stdin = strcmp(r->snapshot, "-") == 0;
    int rc = is_stdin ? 0 : offline_check_unmixed(&tool->opts, s->given.path, em);
    if (rc < 0) return rc;
    if (!is_stdin) classify(s);
    r->is_member = s->is_member;
    rc = r->replay != NULL ? wish_replay(s, r->replay, &wish, em) : 0;
    if (r->replay != NULL && !s->by_time && wish.revision == 0 && wish.index == 0)
        restore_time_report_end(s);
    if (rc == 0) rc = s->is_dir ? from_directory(s, &wish, r, em) : check_named(s, &wish, em);
    if (rc == 0 && s->is_dir) rc = check_index(s, r->replay, em);
    if (rc < 0 || !is_stdin) return rc;
    r->snapshot = tool->input.path;
    r->name = "standard input";
    return offline_spool_stdin(&spooling, &tool->input, em);
}

void restore_source_describe(const struct restore_source *s)
{
    struct backup_manifest m = s->chosen;
    const bool is_chosen = m.file[0] != '\0';
    const char *path = is_chosen ? s->file.text : s->given.path;
    struct cli_out *out = &s->u->err;
    char store[DATADIR_PATH_BYTES_MAX];
    if (strcmp(path, "-") == 0) {
        cli_put(out, "Backup:   standard input, of an unknown date\n");
    } else if (s->is_member && offline_db_path(s->given.disk, path, store, NULL) == 0) {
        cli_printf_visible(out, "Backup:   %s, whose store was last modified at %s\n", path,
                           backup_time_text(backup_time_modified_ms(store)).text);
    } else if (is_chosen || find_manifest(s, &m)) {
        cli_printf_visible(out, "Backup:   %s, taken at %s\n", path,
                           backup_time_text(m.taken.time_ms).text);
    } else {
        cli_printf_visible(out, "Backup:   %s, last modified at %s\n", path,
                           backup_time_text(backup_time_modified_ms(path)).text);
    }
}

static void offer_up_to_gap(struct restore_source *s, const struct offline_restore_replay *replay)
{
    const struct backup_manifest *m = s->chosen.file[0] != '\0' ? &s->chosen : NULL;
    s->intact_index = replay->index;
    restore_offer(s, (struct backup_option){m, replay->index != 0 ? BACKUP_TO_GAP : BACKUP_ALONE});
}

void restore_source_advise(struct restore_source *s, const struct offline_restore_source *r, int rc,
                           struct errmsg *em)
{
    utl_progress_end(s->u);
    if (r->replay != NULL && r->replay->doubted) {
        restore_offer(s, (struct backup_option){&s->chosen, BACKUP_ALONE});
        restore_offer(s, (struct backup_option){&s->chosen, BACKUP_AS_WISHED});
    }
    if (r->replay != NULL && r->replay->meets_gap) offer_up_to_gap(s, r->replay);
    if ((rc == E_INVAL || rc == E_NOTFOUND) && r->replay != NULL && !s->has_offered_earlier)
        offer_earlier_archives(s, r->replay, NULL);
    if (s->offered > 0) errmsg_advise(em, rc, "choose from the commands above");
}
