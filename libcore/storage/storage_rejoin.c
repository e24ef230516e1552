/* The ticket of a rejoin, and setting old data aside (storage/rejoin.h).
 *
 * The ticket is one line: the role, "voter" or "learner", a space, and the ID in hexadecimal. */
#include "storage/rejoin.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"
#include "health/lineage.h"
#include "pb/raftpb.h"
#include "snap/marker.h"
#include "snap/marks.h"
#include "wal/wal_fs.h"
#include "wal/wal_read.h"

enum { TICKET_BYTES_MAX = 32, GENERATIONS_MAX = 1000000 };

bool storage_is_beyond_repair(const struct storage_start *st, int rc)
{
    static const int codes[] = {E_CORRUPT,
                                E_EOF,
                                E_WAL_CRC,
                                E_WAL_HOLE,
                                E_WAL_METADATA,
                                E_WAL_SEQUENCE,
                                E_WAL_FILE_NOT_FOUND,
                                E_WAL_SNAPSHOT_NOT_FOUND,
                                E_NOENT,
                                E_FILE_TYPE,
                                E_WAL_SNAPSHOT_MISMATCH};
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++) {
        if (codes[i] == rc) return true;
    }
    return rc == E_TOOBIG && st->unreadable; /* the length of a record is damaged */
}

/* --- the ticket ------------------------------------------------------------------------------- */

static struct bytes ticket_text(struct health_ticket t, char out[TICKET_BYTES_MAX])
{
    (void)snprintf(out, TICKET_BYTES_MAX, "%s %016" PRIx64 "\n", t.voter ? "voter" : "learner",
                   t.id);
    return bytes_str(out);
}

static struct health_ticket parse_ticket(struct bytes text)
{
    const size_t digits = MEMBER_ID_TEXT_BYTES - 1;
    char expected[TICKET_BYTES_MAX];
    struct health_ticket t = {.voter = text.len > 0 && text.data[0] == 'v'};
    bool valid = text.len > digits &&
                 member_id_parse(bytes_of(text.data + text.len - digits - 1, digits), &t.id) == 0 &&
                 bytes_eq(text, ticket_text(t, expected));
    return valid ? t : (struct health_ticket){0};
}

int storage_read_ticket(const struct storage *s, struct health_ticket *out, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    char text[TICKET_BYTES_MAX];
    int got = snap_marker_read_line(d, s->dir->member, SNAP_MARKER_REJOIN, text, sizeof text, em);
    if (got < 0) return got;
    int rc = storage_sync_dirs(d, s->dir->member, SIZE_MAX, em);
    if (rc == 0) *out = parse_ticket(bytes_of(text, (size_t)got));
    return rc;
}

static int sync_dir(const struct disk *d, const char *dir, struct errmsg *em)
{
    int rc = d->sync_dir(d->arg, dir);
    return rc < 0 ? wal_fs_fail(em, rc, "sync directory", dir) : 0;
}

static int rename_to(const struct disk *d, const char *from, const char *to, struct errmsg *em)
{
    int rc = d->rename(d->arg, from, to);
    return rc < 0 ? wal_fs_fail(em, rc, "rename", from) : 0;
}

int storage_write_ticket(const struct storage *s, struct health_ticket ticket, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    char text[TICKET_BYTES_MAX];
    const struct bytes line = ticket_text(ticket, text);
    ASSERT(parse_ticket(line).id == ticket.id); /* a reader must not take it for damaged */
    int rc = wal_fs_mkdir_all(d, s->dir->member, em);
    if (rc == 0) rc = snap_marker_write(d, s->dir->member, SNAP_MARKER_REJOIN, line, em);
    return rc < 0 ? rc : storage_sync_dirs(d, s->dir->member, SIZE_MAX, em);
}

int storage_drop_ticket(const struct storage *s, struct errmsg *em)
{
    return snap_marker_remove(s->opts->disk, s->dir->member, SNAP_MARKER_REJOIN, em);
}

/* --- old data --------------------------------------------------------------------------------- */

void storage_read_identity(const struct storage *s, struct health_rejoin_question *q)
{
    struct pb_metadata meta;
    const struct snap_lineage h = snap_lineage_read(s->opts->disk, s->dir->member);
    q->lineage = health_lineage_id((struct health_lineage){h.origin, h.branch});
    if (wal_read_first_owner(s->opts, s->dir->wal, &meta) < 0) return;
    q->ran_id = meta.node_id;
    q->cluster_id = meta.cluster_id;
}

static int rename_aside(const struct storage *s, const char *path, unsigned generation,
                        struct errmsg *em)
{
    ASSERT(generation > 0);
    char to[WAL_PATH_BYTES_MAX + 32];
    (void)snprintf(to, sizeof to, "%s" WAL_FS_REPLACED "%u", path, generation);
    int rc = rename_to(s->opts->disk, path, to, em);
    if (rc == 0)
        LOG(s->opts->log, LOG_WARN, "auto-rejoin: set old data aside", LOGF_STR("path", to));
    return rc;
}

unsigned storage_next_generation(const struct wal_fs_names *names, unsigned from)
{
    ASSERT(from > 0);
    for (size_t i = 0; i < names->count; i++) {
        uint64_t number = 0;
        if (!wal_fs_is_replaced(names->v[i])) continue;
        const char *digits = strrchr(names->v[i], '.') + 1;
        if (text_parse_uint(bytes_str(digits), 10, &number, NULL) == 0 && number >= from &&
            number < GENERATIONS_MAX)
            from = (unsigned)number + 1;
    }
    return from;
}

/* The ballast and the lock file hold no data, and serve the new ID too. Hidden files belong to
 * other programs. */
static bool stays(const char *name)
{
    return name[0] == '.' || wal_fs_is_replaced(name) ||
           wal_fs_has_prefix(name, snap_marker_name(SNAP_MARKER_REJOIN)) ||
           wal_fs_has_suffix(name, ".tmp") || strcmp(name, "ballast") == 0 ||
           strcmp(name, "db-lock") == 0;
}

static int set_files_aside(const struct storage *s, const char *dir,
                           const struct wal_fs_names *names, unsigned generation, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    int rc = 0;
    for (size_t i = 0; i < names->count && rc == 0; i++) {
        struct wal_path path;
        struct disk_stat st;
        if (stays(names->v[i])) continue;
        rc = wal_fs_join(dir, names->v[i], &path, em);
        if (rc == 0 && (d->stat(d->arg, path.text, &st) < 0 || !st.is_dir))
            rc = rename_aside(s, path.text, generation, em);
    }
    return rc < 0 || names->count == 0 ? rc : sync_dir(d, dir, em);
}

static bool has_own_wal_dir(const struct datadir *dir)
{
    size_t len = strlen(dir->member);
    return strncmp(dir->wal, dir->member, len) != 0 || dir->wal[len] != '/';
}

static int list(const struct storage *s, const char *dir, struct wal_fs_names *out,
                struct errmsg *em)
{
    int rc = wal_fs_list(s->opts->disk, s->opts->alloc, dir, out, em);
    return rc == E_NOENT || rc == E_NOT_DIR ? 0 : rc;
}

/* A mount point cannot be renamed, and the successor of a link would be on another disk. */
static bool member_stays(const struct datadir *dir, storage_fixed_fn is_fixed)
{
    return is_fixed != NULL && (is_fixed(dir->member) || is_fixed(dir->snap) ||
                                (!has_own_wal_dir(dir) && is_fixed(dir->wal)));
}

static bool exists(const struct storage *s, const char *path)
{
    struct disk_stat st;
    return s->opts->disk->stat(s->opts->disk->arg, path, &st) != E_NOENT;
}

static int check_dir(const struct storage *s, const char *dir, storage_fixed_fn is_fixed,
                     struct errmsg *em)
{
    const struct snap_opts quiet = {.disk = s->opts->disk, .alloc = s->opts->alloc};
    if (exists(s, dir)) return datadir_touch(&quiet, dir, em);
    if (is_fixed == NULL || !is_fixed(dir)) return 0;
    errmsg_set(em, "the link %s leads nowhere; mount its volume, or create its target", dir);
    return E_CONFIG;
}

int storage_rejoin_check(const struct storage *s, storage_fixed_fn is_fixed, struct errmsg *em)
{
    const struct datadir *d = s->dir;
    const char *const dirs[] = {d->root, d->member, d->snap, d->wal};
    if (is_fixed != NULL && is_fixed(d->db)) {
        errmsg_set(em,
                   "%s is a link or a mount point, so a new store would be on another disk; link "
                   "or mount its directory instead",
                   d->db);
        return E_CONFIG;
    }
    int rc = wal_fs_mkdir_all(s->opts->disk, d->root, em);
    for (size_t i = 0; i < sizeof dirs / sizeof *dirs && rc == 0; i++)
        rc = check_dir(s, dirs[i], is_fixed, em);
    if (rc < 0) return rc;
    if (!has_own_wal_dir(d) && !member_stays(d, is_fixed))
        return wal_check_space(s->opts, d->root, em);
    rc = wal_fs_mkdir_all(s->opts->disk, d->wal, em);
    if (rc == 0) rc = wal_check_reusable(s->opts, d->wal, em);
    return rc < 0 ? rc : wal_check_space(s->opts, d->wal, em);
}

/* In the order in which their files are renamed. The root only gives its numbers. */
enum place { WAL, SNAP, MEMBER, ROOT, PLACES };

static int set_aside(const struct storage *s, const char *const *dirs,
                     const struct wal_fs_names *names, bool in_place, struct errmsg *em)
{
    const bool wal_apart = has_own_wal_dir(s->dir);
    unsigned generation = 1;
    bool has_data = false;
    for (enum place p = WAL; p < PLACES; p++)
        generation = storage_next_generation(&names[p], generation);
    for (size_t i = 0; i < names[MEMBER].count; i++)
        has_data |= !stays(names[MEMBER].v[i]);
    int rc = wal_apart ? set_files_aside(s, dirs[WAL], &names[WAL], generation, em) : 0;
    /* An overlay file system may refuse to rename a directory. */
    if (rc == 0 && has_data && !in_place && rename_aside(s, dirs[MEMBER], generation, NULL) == 0)
        return sync_dir(s->opts->disk, dirs[ROOT], em);
    for (enum place p = wal_apart ? SNAP : WAL; p < ROOT && rc == 0; p++)
        rc = set_files_aside(s, dirs[p], &names[p], generation, em);
    return rc < 0 ? rc : storage_drop_ticket(s, em);
}

int storage_rejoin_set_aside(const struct storage *s, storage_fixed_fn is_fixed, struct errmsg *em)
{
    const char *const dirs[PLACES] = {s->dir->wal, s->dir->snap, s->dir->member, s->dir->root};
    struct wal_fs_names names[PLACES] = {{0}};
    struct health_ticket ticket;
    int rc = storage_read_ticket(s, &ticket, em);
    if (rc == E_NOENT) rc = storage_write_ticket(s, (struct health_ticket){0}, em);
    for (enum place p = WAL; p < PLACES && rc == 0; p++)
        rc = list(s, dirs[p], &names[p], em);
    if (rc == 0) rc = set_aside(s, dirs, names, member_stays(s->dir, is_fixed), em);
    for (enum place p = WAL; p < PLACES; p++)
        wal_fs_names_deinit(&names[p]);
    return rc;
}
