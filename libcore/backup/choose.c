/* The choice of a backup; see choose.h.
 *
 * Each lineage has a *head*, its newest good backup that fits the request, and with an archive a
 * *base*, the newest from which the archive can reach the target.
 *
 * A lineage is the latest only if it began last by both the clock and the sequence numbers. The
 * user must choose if none did; if a backup that fits the target is newer than the replay's result,
 * or of a later lineage than the archive's; and if both the archive and one that was set aside have
 * a backup for the wished index, since indexes begin again at a restore. If the archived member has
 * moved to upstream and back, its backups from both lineages count. */
#include "backup/choose.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/archive.h"
#include "backup/lineage.h"
#include "backup/loose.h"
#include "backup/retention.h"
#include "base/err.h"

struct choice {
    const struct backup_dir *dir;
    const struct backup_wish *wish;
    struct backup_catalog catalog;
    int64_t archive_end; /* its last index */
    int64_t reach;       /* the highest index that the result of the replay can have */
};

static const char *name_of(const struct backup_entry *e)
{
    return e->state == BACKUP_UNDESCRIBED ? e->name.text : e->manifest.file;
}

static void offer(const struct choice *c, const struct backup_entry *e, int replay)
{
    if (e != NULL) c->wish->offer(c->wish->arg, (struct backup_option){&e->manifest, replay});
}

/* --- heads and bases -------------------------------------------------------------------------- */

/* Reads the file once, and records the outcome in `e`. */
static bool is_good(const struct choice *c, struct backup_entry *e)
{
    struct errmsg why = {""};
    if (e->rc < 0 || e->manifest.suspect) return false;
    if (e->checked) return true;
    e->checked = true;
    e->rc = backup_file_check(c->dir, e, &why);
    (void)snprintf(e->problem, sizeof e->problem, "%.*s", BACKUP_PROBLEM_BYTES - 1, why.text);
    return e->rc == 0;
}

static bool is_within(const struct backup_wish *w, const struct backup_manifest *m)
{
    return (w->revision == 0 || m->content.revision <= w->revision) &&
           (w->index == 0 || m->content.index <= w->index);
}

static bool fits(const struct backup_wish *w, const struct backup_manifest *m)
{
    return is_within(w, m) && (w->cut == NULL || m->taken.time_ms <= w->time_ms);
}

static const struct backup_entry *head_of(const struct choice *c, size_t lineage)
{
    for (size_t i = c->catalog.count; i-- > 0;) {
        struct backup_entry *e = &c->catalog.v[i];
        if (e->lineage == lineage && fits(c->wish, &e->manifest) && is_good(c, e)) return e;
    }
    return NULL;
}

static const struct backup_entry *base_of(const struct choice *c, size_t lineage, int64_t reach)
{
    for (size_t i = c->catalog.count; i-- > 0;) {
        struct backup_entry *e = &c->catalog.v[i];
        const struct backup_manifest *m = &e->manifest;
        if (e->lineage != lineage || m->content.index > reach || !is_within(c->wish, m)) continue;
        if (backup_origin_match(&c->wish->origin, m) != BACKUP_MATCH_NO && is_good(c, e)) return e;
    }
    return NULL;
}

/* Returns whether the lineage of `e` began after `other` was taken. */
static bool supersedes(const struct choice *c, const struct backup_entry *e,
                       const struct backup_entry *other)
{
    while (e > c->catalog.v && e[-1].lineage == e->lineage)
        e--;
    return backup_surely_before(&other->manifest, &e->manifest);
}

/* Returns whether the archived member went on from `earlier` to `later` under another lineage ID,
 * as after a move to upstream and back. A restore would have given it another WAL. */
static bool goes_on(const struct choice *c, const struct backup_entry *earlier,
                    const struct backup_entry *later)
{
    const struct backup_manifest *a = &earlier->manifest;
    const struct backup_manifest *b = &later->manifest;
    return backup_lineage_id(a) != backup_lineage_id(b) &&
           backup_origin_match(&c->wish->origin, a) == BACKUP_MATCH_YES &&
           backup_origin_match(&c->wish->origin, b) == BACKUP_MATCH_YES &&
           backup_leads_to(&a->content, &b->content);
}

static const struct backup_entry *latest_head(const struct choice *c)
{
    const struct backup_entry *best = NULL;
    for (size_t h = 1; h <= c->catalog.lineage_count; h++) {
        const struct backup_entry *e = head_of(c, h);
        if (e != NULL && (best == NULL || !supersedes(c, best, e))) best = e;
    }
    return best;
}

/* Returns the base with the best evidence that the archive continues it. `*equal` is set to one of
 * another lineage that it may continue just as well, or to NULL. */
static const struct backup_entry *best_base(const struct choice *c, int64_t reach,
                                            const struct backup_entry **equal)
{
    const struct backup_entry *best = NULL;
    int best_rank = 0;
    *equal = NULL;
    for (size_t h = 1; h <= c->catalog.lineage_count; h++) {
        const struct backup_entry *e = base_of(c, h, reach);
        if (e == NULL) continue;
        const bool held = c->catalog.lineage_count == 1 ||
                          backup_archive_holds(c->wish->archive, &e->manifest.content);
        const int rank = 2 * (int)backup_origin_match(&c->wish->origin, &e->manifest) + held;
        if (rank < best_rank) continue;
        const bool ties = best != NULL && rank == best_rank && held;
        if (!ties) {
            *equal = NULL;
        } else if (!goes_on(c, best, e)) {
            if (goes_on(c, e, best)) continue;
            *equal = best;
        }
        best = e;
        best_rank = rank;
    }
    return best;
}

/* Returns whether `head` is or may be newer than the result of restoring `chosen`. If the member
 * was current at the time, the archive overrules the clock of the machine that took a backup. */
static bool rivals(const struct choice *c, const struct backup_entry *chosen,
                   const struct backup_entry *head)
{
    const struct backup_cut *cut = c->wish->cut;
    if (head == NULL || head == chosen) return false;
    if (chosen == NULL) return true;
    if (head->lineage != chosen->lineage)
        return !supersedes(c, chosen, head) && !goes_on(c, head, chosen);
    if (cut != NULL && cut->verdict == BACKUP_CUT_CURRENT) return false;
    return head->manifest.content.index > c->reach;
}

/* Offers the heads that rival `chosen`, which may be NULL, and returns the last or NULL. */
static const struct backup_entry *offer_rivals(const struct choice *c,
                                               const struct backup_entry *chosen)
{
    const struct backup_entry *last = NULL;
    for (size_t h = 1; h <= c->catalog.lineage_count; h++) {
        const struct backup_entry *head = head_of(c, h);
        if (!rivals(c, chosen, head)) continue;
        offer(c, head, BACKUP_ALONE);
        last = head;
    }
    return last;
}

/* --- what is skipped -------------------------------------------------------------------------- */

static void report(const struct choice *c, const struct backup_entry *e, bool expected,
                   const char *reason)
{
    struct errmsg text;
    errmsg_set(&text, "skipping %s: %s", name_of(e), reason);
    c->wish->skipped(c->wish->arg, expected, text.text);
}

/* Of a file without a readable manifest, only the time and the number in its name are known. */
static bool has_later_name(const char *name, const struct backup_entry *chosen)
{
    int64_t sequence = 0;
    (void)backup_name_suffix(name, &sequence);
    return chosen == NULL || sequence > chosen->manifest.sequence ||
           strcmp(name, chosen->name.text) > 0;
}

static void report_other(const struct choice *c, const struct backup_entry *e)
{
    const struct backup_manifest *m = &e->manifest;
    struct errmsg reason;
    errmsg_set(&reason,
               "it is of another lineage (cluster %" PRIx64 ", %" PRId64
               " keys at revision %" PRId64 "); to restore it, name the file",
               m->cluster_id, m->content.keys, m->content.revision);
    report(c, e, false, reason.text);
}

static void report_newer(const struct choice *c, const struct backup_entry *chosen,
                         const struct backup_entry *e)
{
    if (e->rc < 0) {
        report(c, e, false, e->problem);
    } else if (e->manifest.suspect && chosen != NULL && e->lineage != chosen->lineage) {
        report(c, e, false,
               "it is of another lineage, whose revision fell or whose keys halved; if that "
               "cluster was restored on purpose, this restore undoes it, so name the file");
    } else if (e->manifest.suspect) {
        report(c, e, false, "its revision fell or its keys halved; to restore it, name the file");
    } else if (chosen != NULL && e->lineage != chosen->lineage) {
        report_other(c, e);
    } else if (chosen != NULL && e < chosen) {
        report(c, e, false, "it has a later time, but a lower raft index");
    } else if (chosen != NULL) {
        report(c, e, true, "it is after the target");
    }
}

static bool may_be_newer(const struct backup_entry *e, const struct backup_entry *chosen)
{
    if (e->lineage == 0) return has_later_name(e->name.text, chosen);
    if (e->manifest.taken.time_ms > chosen->manifest.taken.time_ms) return true;
    return e->lineage == chosen->lineage ? e > chosen
                                         : !backup_surely_before(&e->manifest, &chosen->manifest);
}

/* Reports all that may be newer than `chosen`, and the heads of earlier lineages. Fails at a newer
 * backup that may be intact but cannot be read. */
static int report_skipped(const struct choice *c, const struct backup_entry *chosen,
                          struct errmsg *em)
{
    for (size_t i = c->catalog.count; i-- > 0;) {
        const struct backup_entry *e = &c->catalog.v[i];
        if (chosen != NULL && e->lineage != 0 && goes_on(c, e, chosen)) continue;
        if (chosen != NULL && !may_be_newer(e, chosen)) {
            if (e->checked && e->rc == 0 && e->lineage != chosen->lineage) report_other(c, e);
        } else if (e->rc == 0 || e->rc == E_CORRUPT || e->rc == E_NOENT) {
            report_newer(c, chosen, e);
        } else {
            errmsg_set(em, "%s/%s: %s", c->dir->path, name_of(e), e->problem);
            return e->rc;
        }
    }
    return 0;
}

/* Returns whether `name` is a file without a manifest that was written after `e`. If `e` is NULL,
 * only a file with a backup's name counts, so a directory of other files gets a short error. */
static bool is_later_loose(const struct backup_dir *d, const char *name,
                           const struct backup_entry *e)
{
    int64_t sequence = 0;
    if (backup_loose_kind(d, name) == BACKUP_NOT_LOOSE) return false;
    if (backup_name_suffix(name, &sequence) != NULL) return has_later_name(name, e);
    return e != NULL && backup_loose_time_ms(d, name) > e->manifest.taken.time_ms;
}

static int report_files_without_manifest(const struct choice *c, const struct backup_entry *chosen,
                                         struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(c->dir->disk, c->dir->alloc, c->dir->path, &names, em);
    for (size_t i = 0; i < names.count; i++) {
        struct errmsg text;
        if (!is_later_loose(c->dir, names.v[i], chosen)) continue;
        errmsg_set(&text, "skipping %s: it has no manifest; to restore it, name the file",
                   names.v[i]);
        c->wish->skipped(c->wish->arg, false, text.text);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

/* A cluster that has lost its keys and partly filled again no longer looks suspect. */
static void report_shrink(const struct choice *c, const struct backup_entry *chosen)
{
    const struct backup_entry *suspect = backup_unaccepted(&c->catalog, chosen->lineage);
    struct errmsg text;
    if (suspect == NULL || !backup_came_before(suspect, chosen)) return;
    errmsg_set(&text,
               "%s follows the suspect %s, so earlier backups may have keys that it lacks; "
               "`etcd-snap list` shows them",
               name_of(chosen), name_of(suspect));
    c->wish->skipped(c->wish->arg, false, text.text);
}

/* --- failures --------------------------------------------------------------------------------- */

static int refuse_open_cut(const struct choice *c)
{
    const struct backup_cut *cut = c->wish->cut;
    const int64_t upper = cut->upper_index != 0 ? (int64_t)cut->upper_index : c->archive_end;
    const struct backup_entry *equal = NULL;
    const struct backup_entry *lower = best_base(c, c->reach, &equal);
    offer(c, lower, BACKUP_TO_LOWER);
    offer(c, equal, BACKUP_TO_LOWER);
    (void)offer_rivals(c, lower);
    if (!cut->at_end) {
        offer(c, best_base(c, upper, &equal), BACKUP_TO_UPPER);
        offer(c, equal, BACKUP_TO_UPPER);
    }
    for (size_t i = 0; i < c->catalog.count; i++) {
        struct backup_entry *e = &c->catalog.v[i];
        if (fits(c->wish, &e->manifest) || !is_good(c, e)) continue;
        offer(c, e, BACKUP_ALONE);
        break;
    }
    return E_INVAL;
}

static int refuse_for_empty(const struct backup_dir *d, struct errmsg *em)
{
    errmsg_set(em, "open %s: is a directory without backups of `etcd-ctl backup`; name a file",
               d->path);
    return E_NOTFOUND;
}

static int refuse_for_none(const struct choice *c, struct errmsg *em)
{
    if (c->catalog.count == 0) return refuse_for_empty(c->dir, em);
    if (c->wish->archive == NULL) {
        errmsg_set(em, "%s has no intact backup; `etcd-snap list` shows what it has", c->dir->path);
    } else {
        errmsg_set(em,
                   "%s has no intact backup of the lineage of %s from before the target and that "
                   "WAL's end at index %" PRId64 "; `etcd-snap list` shows what it has",
                   c->dir->path, c->wish->archive->path, c->archive_end);
    }
    return E_NOTFOUND;
}

static int refuse_for_rival(const struct choice *c, const struct backup_entry *chosen,
                            const struct backup_entry *rival, struct errmsg *em)
{
    const struct backup_dir *archive = c->wish->archive;
    offer(c, chosen, archive != NULL ? BACKUP_AS_WISHED : BACKUP_ALONE);
    if (archive == NULL) {
        errmsg_set(em, "%s and %s are of different lineages, and either may be the current one",
                   name_of(chosen), name_of(rival));
    } else if (rival->lineage != chosen->lineage) {
        errmsg_set(em, "%s and the backup %s, which may be newer, are of different lineages",
                   archive->path, name_of(rival));
    } else {
        errmsg_set(em, "%s has index %" PRId64 ", but a replay of %s gets only to index %" PRId64,
                   name_of(rival), rival->manifest.content.index, archive->path, c->reach);
    }
    return E_INVAL;
}

/* --- the choice ------------------------------------------------------------------------------- */

static int choose(const struct choice *c, struct backup_manifest *out, struct errmsg *em)
{
    const struct backup_wish *w = c->wish;
    const struct backup_entry *equal = NULL;
    if (w->cut != NULL && backup_cut_is_open(w->cut)) return refuse_open_cut(c);
    const struct backup_entry *chosen = w->archive != NULL ? best_base(c, c->reach, &equal)
                                                           : latest_head(c);
    if (equal != NULL) {
        offer(c, equal, BACKUP_AS_WISHED);
        offer(c, chosen, BACKUP_AS_WISHED);
        errmsg_set(em, "%s and %s are of different lineages, and %s may continue either",
                   name_of(equal), name_of(chosen), w->archive->path);
        return E_INVAL;
    }
    const struct backup_entry *rival = offer_rivals(c, chosen);
    if (chosen != NULL && rival != NULL) return refuse_for_rival(c, chosen, rival, em);
    int rc = report_skipped(c, chosen, em);
    if (rc == 0) rc = report_files_without_manifest(c, chosen, em);
    if (rc < 0) return rc;
    if (chosen == NULL) return refuse_for_none(c, em);
    report_shrink(c, chosen);
    if (chosen->manifest.filtered) {
        errmsg_set(em,
                   "%s/%s is the backup to restore, but it is filtered; undo the filter, and pipe "
                   "the result into `snapshot restore -`",
                   c->dir->path, name_of(chosen));
        return E_UNSUPPORTED;
    }
    *out = chosen->manifest;
    return 0;
}

int backup_choose(const struct backup_dir *d, const struct backup_wish *wish,
                  struct backup_manifest *out, struct errmsg *em)
{
    struct choice c = {.dir = d, .wish = wish};
    int rc = backup_catalog_read(d, &c.catalog, em);
    if (rc == 0 && wish->archive != NULL) {
        rc = backup_archive_end(wish->archive, &c.archive_end, em);
        if (rc < 0) (void)offer_rivals(&c, NULL);
    }
    c.reach = c.archive_end;
    if (wish->cut != NULL && (int64_t)wish->cut->index < c.reach)
        c.reach = (int64_t)wish->cut->index;
    if (rc == 0) rc = choose(&c, out, em);
    backup_catalog_deinit(&c.catalog);
    return rc;
}

/* --- the newest ------------------------------------------------------------------------------- */

/* The raft index orders the backups of a lineage, whatever the clock did. */
static bool is_newer(const struct backup_entry *e, const struct backup_entry *other)
{
    if (e->lineage == 0 || other->lineage == 0)
        return e->lineage == 0 ? has_later_name(e->name.text, other)
                               : !has_later_name(other->name.text, e);
    if (e->lineage == other->lineage) return e > other;
    return e->manifest.taken.time_ms > other->manifest.taken.time_ms;
}

/* Returns 1 if a backup without a manifest is later than `newest`, which may be NULL. Other
 * snapshots do not count, since a copy of the directory may have made an old one look new. */
static int name_later_file(const struct backup_dir *d, const struct backup_entry *newest,
                           struct wal_path *out, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    const char *last = NULL;
    int rc = wal_fs_list(d->disk, d->alloc, d->path, &names, em);
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.v[i];
        int64_t sequence = 0;
        if (backup_name_suffix(name, &sequence) != NULL && is_later_loose(d, name, newest) &&
            (last == NULL || strcmp(name, last) > 0))
            last = name;
    }
    const bool found = last != NULL;
    if (found) rc = wal_fs_join(d->path, last, out, em);
    wal_fs_names_deinit(&names);
    return rc < 0 ? rc : found;
}

static int name_checked(const struct backup_dir *d, const struct backup_entry *e,
                        struct wal_path *out, struct errmsg *em)
{
    int rc = backup_file_check(d, e, em);
    if (rc == 0 && e->manifest.filtered) {
        errmsg_set(em, "it is filtered; undo the filter, and pipe the result into `etcd-snap "
                       "verify -`");
        rc = E_UNSUPPORTED;
    }
    if (rc < 0) errmsg_prefix(em, "the newest backup, %s/%s", d->path, name_of(e));
    if (rc == 0) rc = wal_fs_join(d->path, e->manifest.file, out, em);
    return rc == E_NOENT ? E_CORRUPT : rc;
}

int backup_newest(const struct backup_dir *d, struct wal_path *out, struct errmsg *em)
{
    const struct backup_entry *newest = NULL;
    struct backup_catalog c;
    int rc = backup_catalog_read(d, &c, em);
    for (size_t i = 0; i < c.count; i++) {
        if (newest == NULL || is_newer(&c.v[i], newest)) newest = &c.v[i];
    }
    if (rc == 0) rc = name_later_file(d, newest, out, em);
    if (rc == 0) rc = newest != NULL ? name_checked(d, newest, out, em) : refuse_for_empty(d, em);
    backup_catalog_deinit(&c);
    return rc < 0 ? rc : 0;
}
