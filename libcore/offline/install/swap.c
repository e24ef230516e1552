/* Exchanging a member's files; see swap.h.
 *
 * The store leaves first and arrives last, and no server starts beside the marker without a store.
 * The journal, member.restore/journal, is the line "PHASE FROM ASIDE WAL-DIR". Its phase tells
 * whether the files that are in place are old or new ones. */
#include "offline/install/swap.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/small_file.h"
#include "os/file_util.h"
#include "os/nocow.h"
#include "os/owner.h"

#define STAGED_SUFFIX ".restore"
#define JOURNAL       "journal"

/* Leaves space for the longest name that is appended to a place. */
enum { PLACE_BYTES_MAX = WAL_PATH_BYTES_MAX - 512 };

enum phase { LEAVING = 1, ARRIVING = 2 };

struct journal {
    unsigned phase, from, aside;
};

static const char *const NAMES[OFFLINE_PLACES] = {"member", "snap", "wal", "wal"};

/* --- names ------------------------------------------------------------------------------------ */

static struct wal_path join(const char *dir, const char *name)
{
    struct wal_path path = {""};
    (void)wal_fs_join(dir, name, &path, NULL);
    return path;
}

static struct wal_path resolved(const char *path)
{
    struct wal_path real;
    _Static_assert(sizeof real.text >= PATH_MAX, "realpath() needs that much");
    if (realpath(path, real.text) == NULL) (void)snprintf(real.text, sizeof real.text, "%s", path);
    return real;
}

/* Returns whether `inner` is `outer`, or lies below it. */
static bool contains(const char *outer, const char *inner)
{
    const struct wal_path a = join(resolved(outer).text, "");
    return wal_fs_has_prefix(join(resolved(inner).text, "").text, a.text);
}

bool offline_swap_exists(const struct offline_swap *s, const char *path)
{
    struct disk_stat st;
    return s->disk->stat(s->disk->arg, path, &st) != E_NOENT;
}

/* Returns `path` or its nearest ancestor that exists. `*missing` is the name below that. */
static struct wal_path nearest(const struct offline_swap *s, struct wal_path path,
                               struct wal_path *missing)
{
    while (!offline_swap_exists(s, path.text)) {
        *missing = path;
        if (wal_fs_parent(missing->text, &path, NULL) < 0 || strcmp(path.text, missing->text) == 0)
            break;
    }
    return path;
}

int offline_swap_init(struct offline_swap *s, const struct snap_opts *o, const char *root,
                      const char *wal_dir, storage_fixed_fn is_fixed, struct errmsg *em)
{
    struct wal_path missing;
    *s = (struct offline_swap){.disk = o->disk, .alloc = o->alloc};
    if (strlen(root) + strlen(wal_dir) > PLACE_BYTES_MAX ||
        datadir_init(&s->paths, root, wal_dir) < 0)
        return wal_fs_fail(em, E_TOOBIG, "open", root);
    s->marker = join(root, DATADIR_RESTORING);
    s->dir[OFFLINE_MEMBER] = join(root, NAMES[OFFLINE_MEMBER]);
    const char *member = s->dir[OFFLINE_MEMBER].text;
    s->dir[OFFLINE_SNAP] = join(member, NAMES[OFFLINE_SNAP]);
    s->dir[OFFLINE_OWN_WAL] = join(member, NAMES[OFFLINE_OWN_WAL]);
    (void)snprintf(s->dir[OFFLINE_OTHER_WAL].text, WAL_PATH_BYTES_MAX, "%s", s->paths.wal);
    const char *own = s->dir[OFFLINE_OWN_WAL].text;
    const bool same = contains(own, s->paths.wal) && contains(s->paths.wal, own);
    s->wal = same ? OFFLINE_OWN_WAL : OFFLINE_OTHER_WAL;
    for (enum offline_place p = OFFLINE_MEMBER; p < OFFLINE_PLACES; p++)
        s->apart[p] = p == OFFLINE_OTHER_WAL || (is_fixed != NULL && is_fixed(s->dir[p].text));
    s->owner = nearest(s, s->dir[OFFLINE_MEMBER], &missing);
    return 0;
}

struct wal_path offline_swap_path(const struct offline_swap *s, enum offline_place place,
                                  unsigned generation)
{
    ASSERT(place <= s->wal);
    const enum offline_place top = s->apart[place] ? place : OFFLINE_MEMBER;
    char name[64];
    (void)snprintf(name, sizeof name, "%s" STAGED_SUFFIX, NAMES[top]);
    if (generation != OFFLINE_STAGED)
        (void)snprintf(name, sizeof name, "%s" WAL_FS_REPLACED "%u", NAMES[top], generation);
    const struct wal_path path = join(s->apart[top] ? s->dir[top].text : s->paths.root, name);
    return place == top ? path : join(path.text, NAMES[place]);
}

enum offline_place offline_swap_absent(const struct offline_swap *s, unsigned generation)
{
    if (!offline_swap_exists(s, offline_swap_path(s, s->wal, generation).text)) return s->wal;
    if (offline_swap_exists(s, offline_swap_path(s, OFFLINE_SNAP, generation).text))
        return OFFLINE_PLACES;
    /* Release 0.4.0 made no such directory for a member without one. A mount point without its
     * volume does not look apart, but has no store. */
    const bool is_there = !s->apart[OFFLINE_SNAP] && offline_swap_exists(s, s->paths.db);
    return is_there ? OFFLINE_PLACES : OFFLINE_SNAP;
}

/* A directory that does not exist has no names. */
static int list(const struct offline_swap *s, const char *dir, struct wal_fs_names *out,
                struct errmsg *em)
{
    return offline_swap_exists(s, dir) ? wal_fs_list(s->disk, s->alloc, dir, out, em) : 0;
}

int offline_swap_last(const struct offline_swap *s, unsigned *out, struct errmsg *em)
{
    unsigned next = 1;
    for (int p = -1; p <= (int)s->wal; p++) {
        struct wal_fs_names names = {0};
        const int rc = list(s, p < 0 ? s->paths.root : s->dir[p].text, &names, em);
        if (rc < 0) return rc;
        next = storage_next_generation(&names, next);
        wal_fs_names_deinit(&names);
    }
    *out = next - 1;
    return 0;
}

/* --- directories ------------------------------------------------------------------------------ */

static int sync_dir(const struct offline_swap *s, const char *dir, struct errmsg *em)
{
    const int rc = s->disk->sync_dir(s->disk->arg, dir);
    return rc < 0 ? wal_fs_fail(em, rc, "sync directory", dir) : 0;
}

static int give_away(const struct offline_swap *s, const char *path, struct errmsg *em)
{
    const struct disk *d = s->disk;
    const int rc = d->own_tree_like == NULL ? 0 : d->own_tree_like(d->arg, path, s->owner.text);
    return rc < 0 ? wal_fs_fail(em, rc, "set the owner of", path) : 0;
}

/* The owner of a new volume need not be the member's user, but that of `member` is. */
static int give_to_member(const struct offline_swap *s, const char *path, struct errmsg *em)
{
    const int rc = give_away(s, path, em);
    if (rc < 0 || s->disk->own_tree_like == NULL ||
        strcmp(s->owner.text, s->dir[OFFLINE_MEMBER].text) != 0 ||
        owner_check(path, s->owner.text) == 0)
        return rc;
    errmsg_set(em, "cannot keep the owner of %s; run the command as that owner", s->owner.text);
    return E_ACCES;
}

/* It syncs also what exists, which a run that was killed may have created. */
static int make_dir(const struct offline_swap *s, struct wal_path dir, struct errmsg *em)
{
    struct wal_path first = {""};
    (void)nearest(s, dir, &first);
    int rc = wal_fs_mkdir_all(s->disk, dir.text, em);
    if (rc == 0 && first.text[0] != '\0') rc = give_away(s, first.text, em);
    return rc < 0 ? rc : storage_sync_dirs(s->disk, dir.text, SIZE_MAX, em);
}

int offline_swap_mark(const struct offline_swap *s, struct errmsg *em)
{
    return make_dir(s, s->marker, em);
}

int offline_swap_stage(const struct offline_swap *s, struct errmsg *em)
{
    const enum offline_place places[] = {OFFLINE_SNAP, s->wal};
    int rc = 0;
    offline_swap_clean(s, false);
    for (size_t i = 0; i < sizeof places / sizeof *places && rc == 0; i++) {
        const struct wal_path dir = offline_swap_path(s, places[i], OFFLINE_STAGED);
        rc = make_dir(s, dir, em);
        if (rc == 0) nocow_mark_if_empty(dir.text);
    }
    return rc;
}

/* Removes the directories of a generation that are empty. */
static void remove_empty(const struct offline_swap *s, unsigned generation)
{
    for (int p = (int)s->wal; p >= OFFLINE_MEMBER; p--) {
        const struct wal_path dir = offline_swap_path(s, (enum offline_place)p, generation);
        if (strcmp(dir.text, s->marker.text) != 0) (void)s->disk->rmdir(s->disk->arg, dir.text);
    }
}

/* --- moving ----------------------------------------------------------------------------------- */

/* Returns whether `name`, in a directory for `place`, belongs to the member and is not a place. */
static bool moves(const struct offline_swap *s, enum offline_place place, const char *dir,
                  const char *name)
{
    if (wal_fs_is_lost_found(name) || wal_fs_is_replaced(name) ||
        wal_fs_has_suffix(name, STAGED_SUFFIX))
        return false;
    /* Other programs may keep files in a --wal-dir too. */
    if (place == OFFLINE_OTHER_WAL)
        return strstr(name, ".wal") != NULL || wal_fs_has_suffix(name, ".tmp");
    if (contains(join(dir, name).text, s->paths.wal)) return false;
    if (place != OFFLINE_MEMBER) return true;
    return strcmp(name, NAMES[OFFLINE_SNAP]) != 0 && strcmp(name, NAMES[OFFLINE_OWN_WAL]) != 0 &&
           !wal_fs_has_prefix(name, JOURNAL);
}

bool offline_swap_has_files(const struct offline_swap *s, unsigned generation)
{
    bool any = false;
    for (enum offline_place p = OFFLINE_MEMBER; p <= s->wal; p++) {
        const struct wal_path dir = offline_swap_path(s, p, generation);
        struct wal_fs_names names = {0};
        any |= list(s, dir.text, &names, NULL) < 0;
        for (size_t i = 0; i < names.count; i++)
            any |= moves(s, p, dir.text, names.v[i]);
        wal_fs_names_deinit(&names);
    }
    return any;
}

enum selection { ONLY_STORE, ALL_BUT_STORE };

/* Moves files between a place and its directory of `generation`, durably. */
static int move_files(const struct offline_swap *s, enum offline_place place, unsigned generation,
                      enum phase direction, enum selection which, struct errmsg *em)
{
    ASSERT(which == ALL_BUT_STORE || place == OFFLINE_SNAP);
    /* offline_swap_clean() deletes the staged files, so old ones must never be among them. */
    ASSERT(direction == ARRIVING || generation != OFFLINE_STAGED);
    const struct wal_path beside = offline_swap_path(s, place, generation);
    const struct wal_path *from = direction == LEAVING ? &s->dir[place] : &beside;
    const struct wal_path *to = direction == LEAVING ? &beside : &s->dir[place];
    struct wal_fs_names names = {0};
    if (!offline_swap_exists(s, from->text)) return 0;
    int rc = wal_fs_list(s->disk, s->alloc, from->text, &names, em);
    if (rc == 0) rc = make_dir(s, *to, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        const char *name = names.v[i];
        const bool is_store = place == OFFLINE_SNAP && strcmp(name, "db") == 0;
        if (is_store != (which == ONLY_STORE) || !moves(s, place, from->text, name)) continue;
        const struct wal_path old = join(from->text, name);
        rc = s->disk->rename(s->disk->arg, old.text, join(to->text, name).text);
        if (rc < 0) (void)wal_fs_fail(em, rc, "move", old.text);
    }
    wal_fs_names_deinit(&names);
    if (rc == 0) rc = sync_dir(s, to->text, em);
    return rc < 0 ? rc : sync_dir(s, from->text, em);
}

static int move_all(const struct offline_swap *s, unsigned generation, enum phase direction,
                    struct errmsg *em)
{
    int rc = 0;
    if (direction == LEAVING) rc = move_files(s, OFFLINE_SNAP, generation, LEAVING, ONLY_STORE, em);
    for (enum offline_place p = OFFLINE_MEMBER; p <= s->wal && rc == 0; p++)
        rc = move_files(s, p, generation, direction, ALL_BUT_STORE, em);
    if (rc < 0 || direction == LEAVING) return rc;
    return move_files(s, OFFLINE_SNAP, generation, ARRIVING, ONLY_STORE, em);
}

/* --- the journal ------------------------------------------------------------------------------ */

static struct wal_path journal_wal(const struct offline_swap *s)
{
    return s->wal == OFFLINE_OWN_WAL ? (struct wal_path){"member/wal"} : resolved(s->paths.wal);
}

static int write_journal(const struct offline_swap *s, struct journal j, struct errmsg *em)
{
    ASSERT(j.aside != OFFLINE_STAGED); /* read_journal() rejects that */
    char line[WAL_PATH_BYTES_MAX + 64];
    (void)snprintf(line, sizeof line, "%u %u %u %s", j.phase, j.from, j.aside, journal_wal(s).text);
    return file_write_atomic(s->disk, join(s->marker.text, JOURNAL).text, bytes_str(line), 0600,
                             em);
}

/* A path may hold newlines itself. */
static bool begins_with_line(const char *text, const char *line)
{
    const size_t len = strlen(line);
    return strncmp(text, line, len) == 0 && (text[len] == '\0' || text[len] == '\n');
}

static int read_journal(const struct offline_swap *s, struct journal *j, struct errmsg *em)
{
    const struct wal_path path = join(s->marker.text, JOURNAL);
    struct buf line;
    buf_init(&line, s->alloc, (size_t)2 * WAL_PATH_BYTES_MAX);
    int rc = file_read_all(s->disk, path.text, &line, em);
    if (rc == 0) rc = small_file_check(buf_bytes(&line), path.text, em);
    if (rc == 0) rc = buf_put_u8(&line, 0);
    if (rc == 0) {
        char *rest = (char *)line.data;
        j->phase = (unsigned)strtoul(rest, &rest, 10);
        j->from = (unsigned)strtoul(rest, &rest, 10);
        j->aside = (unsigned)strtoul(rest, &rest, 10);
        rest += *rest == ' ';
        if (j->aside == 0 || !begins_with_line(rest, journal_wal(s).text)) {
            errmsg_set(em,
                       "an installation into %s was interrupted, and had the WAL in %s; repeat it "
                       "with the same directories",
                       s->paths.root, rest);
            rc = E_CONFIG;
        }
    }
    buf_deinit(&line);
    return rc;
}

/* With a store in place, either no file has moved yet or all have. */
static bool is_unfinished(const struct offline_swap *s)
{
    return offline_swap_exists(s, join(s->marker.text, JOURNAL).text) &&
           !offline_swap_exists(s, s->paths.db);
}

static int end_journal(const struct offline_swap *s, struct errmsg *em)
{
    const struct wal_path path = join(s->marker.text, JOURNAL);
    const int rc = s->disk->unlink(s->disk->arg, path.text);
    if (rc == E_NOENT) return 0;
    return rc < 0 ? wal_fs_fail(em, rc, "remove", path.text) : sync_dir(s, s->marker.text, em);
}

static int follow_journal(const struct offline_swap *s, struct journal j, struct errmsg *em)
{
    int rc = write_journal(s, j, em);
    if (rc == 0 && j.phase == LEAVING) {
        j.phase = ARRIVING;
        /* Even empty directories show an undo that it has the member's volumes. */
        rc = make_dir(s, offline_swap_path(s, s->wal, j.aside), em);
        if (rc == 0) rc = make_dir(s, offline_swap_path(s, OFFLINE_SNAP, j.aside), em);
        if (rc == 0) rc = move_all(s, j.aside, LEAVING, em);
        if (rc == 0) rc = write_journal(s, j, em);
    }
    if (rc == 0) rc = move_all(s, j.from, ARRIVING, em);
    if (rc == 0) rc = end_journal(s, em);
    if (rc == 0) remove_empty(s, j.from);
    if (rc == 0 && !offline_swap_has_files(s, j.aside)) remove_empty(s, j.aside);
    return rc;
}

int offline_swap_run(const struct offline_swap *s, unsigned from, struct errmsg *em)
{
    int rc = 0;
    for (enum offline_place p = OFFLINE_SNAP; p <= s->wal && rc == 0; p++) {
        const struct wal_path dir = offline_swap_path(s, p, from);
        if (!offline_swap_exists(s, dir.text)) continue;
        if (from == OFFLINE_STAGED) rc = give_to_member(s, dir.text, em);
        if (rc == 0) rc = sync_dir(s, dir.text, em);
    }
    unsigned last = 0;
    if (rc == 0) rc = offline_swap_last(s, &last, em);
    return rc < 0 ? rc : follow_journal(s, (struct journal){LEAVING, from, last + 1}, em);
}

/* The directories that the new files come from stay until the journal has ended. */
static int check_volumes(const struct offline_swap *s, unsigned from, struct errmsg *em)
{
    const enum offline_place place = offline_swap_absent(s, from);
    if (place == OFFLINE_PLACES) return 0;
    errmsg_set(em,
               "an installation into %s was interrupted, and %s is missing; mount the volume of "
               "%s, or delete %s if that volume is lost",
               s->paths.root, offline_swap_path(s, place, from).text, s->dir[place].text,
               s->marker.text);
    return E_CONFIG;
}

int offline_swap_resume(const struct offline_swap *s, unsigned *from, struct errmsg *em)
{
    struct journal j = {0, 0, 0};
    if (!is_unfinished(s)) return end_journal(s, em);
    int rc = read_journal(s, &j, em);
    if (rc == 0) rc = check_volumes(s, j.from, em);
    if (rc == 0) rc = follow_journal(s, j, em);
    *from = j.from;
    return rc < 0 ? rc : 1;
}

void offline_swap_clean(const struct offline_swap *s, bool unmarks)
{
    if (is_unfinished(s) || end_journal(s, NULL) < 0) return;
    for (enum offline_place p = OFFLINE_SNAP; p <= s->wal; p++)
        (void)wal_fs_remove_dir(s->disk, s->alloc, offline_swap_path(s, p, OFFLINE_STAGED).text,
                                NULL);
    remove_empty(s, OFFLINE_STAGED);
    if (!unmarks) return;
    (void)wal_fs_remove_dir(s->disk, s->alloc, s->marker.text, NULL);
    (void)sync_dir(s, s->paths.root, NULL);
}
