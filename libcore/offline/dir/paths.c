/* From a user's path to a member's files; see paths.h. */
#include "offline/dir/paths.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "os/heap.h"
#include "wal/wal_fs.h"

#define STORE_SUFFIX "/member/snap/db"

_Static_assert(WAL_PATH_BYTES_MAX >= PATH_MAX, "realpath() needs that much");
_Static_assert((int)WAL_PATH_BYTES_MAX == (int)DATADIR_PATH_BYTES_MAX, "paths are copied whole");

/* Returns whether `dir` has a directory `name`, and only then names it in `out`, if given. */
static bool has_dir(const struct disk *disk, const char *dir, const char *name, char *out)
{
    struct wal_path path;
    struct disk_stat st;
    if (wal_fs_join(dir, name, &path, NULL) < 0 || disk->stat(disk->arg, path.text, &st) < 0 ||
        !st.is_dir)
        return false;
    if (out != NULL) memcpy(out, path.text, strlen(path.text) + 1);
    return true;
}

/* A user's backups may end in .snap too, but do not have a term and an index as their name. */
static bool is_raft_snapshot(const char *name)
{
    static const char DIGITS[] = "0123456789abcdef";
    enum { NUMBER_BYTES = 16 };
    if (strspn(name, DIGITS) != NUMBER_BYTES || name[NUMBER_BYTES] != '-') return false;
    const char *index = name + NUMBER_BYTES + 1;
    return strspn(index, DIGITS) == NUMBER_BYTES && strcmp(index + NUMBER_BYTES, ".snap") == 0;
}

enum evidence { BESIDE_STORE, STORE_OR_BESIDE };

/* Returns whether `dir` has files of member/snap. What cannot be listed may have them. */
static bool has_members_files(const struct disk *disk, const char *dir, enum evidence evidence)
{
    struct wal_fs_names names = {0};
    bool any = wal_fs_list(disk, &os_heap, dir, &names, NULL) < 0;
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.v[i];
        any |= strcmp(name, "db-lock") == 0 || is_raft_snapshot(name);
        if (evidence == STORE_OR_BESIDE)
            any |= strcmp(name, "db") == 0 || strcmp(name, "db.upstream") == 0;
    }
    wal_fs_names_deinit(&names);
    return any;
}

/* --- from a directory ------------------------------------------------------------------------- */

/* Returns the ".replaced.N" of member.replaced.N, which lies in `real`, or NULL. */
static const char *generation_of(const char *given, struct wal_path *real)
{
    if (realpath(given, real->text) == NULL) return NULL;
    const char *name = strrchr(real->text, '/') + 1;
    return wal_fs_has_prefix(name, "member" WAL_FS_REPLACED) ? name + strlen("member") : NULL;
}

/* Finds `place`, which is snap or wal. If that was on a volume of its own, a generation has it
 * there (offline/install/swap.h). */
static bool find_place(const struct disk *disk, const char *given, const char *generation,
                       const char *place, char *out)
{
    static const char *const MEMBERS[] = {"../member", ".."};
    char name[NAME_MAX + 32];
    if (has_dir(disk, given, place, out)) return true;
    for (size_t i = 0; generation != NULL && i < sizeof MEMBERS / sizeof *MEMBERS; i++) {
        (void)snprintf(name, sizeof name, "%s/%s/%s%s", MEMBERS[i], place, place, generation);
        if (has_dir(disk, given, name, out)) return true;
    }
    return false;
}

/* A member's --wal-dir has the WAL of its present data, which must never be applied to the store
 * of a generation. So only a directory with the generation's name counts, even if it is missing. */
static int name_set_aside_wal(const char *wal_dir, const char *generation, char *out)
{
    struct wal_path real;
    char name[NAME_MAX + 32];
    (void)snprintf(name, sizeof name, "wal%s", generation);
    if (realpath(wal_dir, real.text) != NULL && strcmp(strrchr(real.text, '/') + 1, name) == 0)
        return 0;
    const int rc = wal_fs_join(wal_dir, name, &real, NULL);
    if (rc == 0) memcpy(out, real.text, strlen(real.text) + 1);
    return rc;
}

static int use_as_member(const struct disk *disk, const char *given, const char *wal_dir,
                         struct datadir *out)
{
    struct wal_path real;
    char snap[DATADIR_PATH_BYTES_MAX];
    const char *generation = generation_of(given, &real);
    if (!find_place(disk, given, generation, "snap", snap)) return 0;
    /* Other directories have that name too, such as the one in each home directory of Ubuntu. */
    if (generation == NULL && !has_members_files(disk, snap, STORE_OR_BESIDE)) return 0;
    memcpy(out->snap, snap, strlen(snap) + 1);
    memcpy(out->member, out->root, sizeof out->member);
    if (snprintf(out->db, sizeof out->db, "%s/db", out->snap) >= (int)sizeof out->db)
        return E_TOOBIG;
    if (wal_dir == NULL || wal_dir[0] == '\0') {
        (void)snprintf(out->wal, sizeof out->wal, "%s/wal", given);
        (void)find_place(disk, given, generation, "wal", out->wal);
    } else if (generation != NULL) {
        return name_set_aside_wal(wal_dir, generation, out->wal);
    }
    return 0;
}

int offline_dir_paths(const struct disk *disk, const char *given, const char *wal_dir,
                      struct datadir *out, struct errmsg *em)
{
    int rc = datadir_init(out, given, wal_dir);
    if (rc == 0 && !has_dir(disk, given, "member", NULL))
        rc = use_as_member(disk, given, wal_dir, out);
    if (rc < 0) errmsg_set(em, "the path is too long: %s", given);
    return rc;
}

/* --- from a store ----------------------------------------------------------------------------- */

static bool strip(const char *path, const char *suffix, char root[DATADIR_PATH_BYTES_MAX])
{
    if (!wal_fs_has_suffix(path, suffix)) return false;
    const size_t len = strlen(path) - strlen(suffix);
    (void)snprintf(root, DATADIR_PATH_BYTES_MAX, "%.*s", len > 0 ? (int)len : 1, path);
    return true;
}

/* `real` has no links. */
static bool has_members_files_beside(const struct disk *disk, const char *real)
{
    char dir[DATADIR_PATH_BYTES_MAX];
    if (!strip(real, "/db", dir) && !strip(real, "/db.upstream", dir)) return false;
    return has_members_files(disk, dir, BESIDE_STORE);
}

/* Upstream keeps nothing beside its store before the first snapshot, so the name counts too. */
bool offline_dir_of(const struct disk *disk, const char *path, char root[DATADIR_PATH_BYTES_MAX])
{
    struct wal_path real;
    struct disk_stat st;
    if (strlen(path) >= DATADIR_PATH_BYTES_MAX) return false;
    if (disk->stat(disk->arg, path, &st) == 0 && st.is_dir) {
        memcpy(root, path, strlen(path) + 1);
        return true;
    }
    if (strip(path, STORE_SUFFIX, root)) return true;
    if (realpath(path, real.text) == NULL) return false;
    if (strip(real.text, STORE_SUFFIX, root)) return true;
    return strip(real.text, "/snap/db", root) && has_dir(disk, root, "wal", NULL) &&
           !has_dir(disk, root, "member", NULL);
}

const char *offline_generation_or_file(const char *path, const char *wal_dir,
                                       char root[DATADIR_PATH_BYTES_MAX])
{
    struct wal_path real;
    const bool is_generations = wal_dir != NULL && wal_dir[0] != '\0' &&
                                strlen(path) < DATADIR_PATH_BYTES_MAX &&
                                strip(path, "/snap/db", root) && generation_of(root, &real) != NULL;
    return is_generations ? root : path;
}

bool offline_is_members_store(const struct disk *disk, const char *file)
{
    char root[DATADIR_PATH_BYTES_MAX];
    struct wal_path real;
    return offline_dir_of(disk, file, root) ||
           (realpath(file, real.text) != NULL && has_members_files_beside(disk, real.text));
}
