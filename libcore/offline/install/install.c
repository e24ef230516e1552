/* The checks and the order of an installation; see install.h. */
#include "offline/install/install.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "offline/check.h"
#include "offline/install/copy.h"
#include "offline/install/data_name.h"
#include "offline/install/identity.h"
#include "offline/snap_look.h"
#include "offline/wal_check.h"
#include "os/disk.h"
#include "os/filelock.h"

enum { COMPARE_BYTES = 32 * 1024 };

struct installation {
    const struct offline_install *job;
    struct offline_installed *result;
    struct offline_swap *swap;
    struct offline__identity old, new;
    struct membership *members; /* of `new` */
    struct filelock marker, store, segment;
    bool member_locked; /* lock_member() has succeeded; a missing file has no lock */
};

/* No file of the member may move while a server or another installation can use it. */
static void assert_exclusive(const struct installation *in)
{
    ASSERT(in->marker.fd >= 0);
    ASSERT(in->member_locked);
}

static int swap_in(const struct installation *in, unsigned generation, struct errmsg *em)
{
    assert_exclusive(in);
    return offline_swap_run(in->swap, generation, em);
}

/* --- the two members -------------------------------------------------------------------------- */

/* A restore writes one entry for each member. */
static int check_source(const struct installation *in, struct errmsg *em)
{
    const struct offline__identity *n = &in->new;
    const char *source = in->job->source;
    if (n->name[0] != '\0' && n->applied == n->member_count && n->wal_end == (int64_t)n->applied)
        return 0;
    const bool is_stream = strcmp(source, "-") == 0;
    if (n->ids.cluster_id != 0 && !n->has_store) {
        errmsg_set(em, "the restored member is damaged: its store is missing or cannot be read; "
                       "copy it again");
        return E_CORRUPT;
    }
    const struct disk *disk = in->swap->disk;
    struct disk_stat st;
    const int rc = is_stream ? 0 : disk->stat(disk->arg, source, &st);
    if (is_stream) {
        errmsg_set(em, "standard input does not contain a newly restored member");
    } else if (rc < 0) {
        errmsg_set(em, "cannot open the directory \"%s\": %s", source, err_text(rc));
    } else if (n->has_store) {
        errmsg_set(em, "the member in \"%s\" is not newly restored: a server may have run on it",
                   source);
    } else {
        errmsg_set(em, "\"%s\" does not contain a newly restored member", source);
    }
    errmsg_set(em, "%s; run `etcd-utl snapshot restore --all --output-dir OUT`, and %s", em->text,
               is_stream ? "send `tar --format ustar -cC OUT/NAME .`"
                         : "give this member's directory, OUT/NAME");
    return E_CONFIG;
}

/* A store whose compacted revision is below the restore's does not descend from it. */
static bool has_run_on(const struct offline__identity *old, const struct offline__identity *new)
{
    if (old->has_store && old->compacted < new->compacted) return false;
    const bool same = old->ids.cluster_id != 0
                          ? old->ids.cluster_id == new->ids.cluster_id
                          : new->compacted > 0 && old->compacted == new->compacted;
    return same && (old->has_voted || old->wal_end > new->wal_end || old->applied > new->applied);
}

static int check_pair(const struct installation *in, struct errmsg *em)
{
    const char *root = in->job->data_dir;
    const char *name = in->job->name[0] != '\0' ? in->job->name : in->old.name;
    const int rc = check_source(in, em);
    if (rc < 0) return rc;
    if (name[0] != '\0' && strcmp(name, in->new.name) != 0) {
        errmsg_set(em,
                   "%s belongs to member \"%s\", but the restored member is \"%s\"; install each "
                   "member on its own machine, or give --name if it is being renamed",
                   root, name, in->new.name);
        return E_CONFIG;
    }
    if (!has_run_on(&in->old, &in->new)) return 0;
    errmsg_set(em,
               "the member in %s has already run on this restore, or under its cluster ID %" PRIx64
               ", and would lose writes that it has acknowledged; start it as it is, or restore "
               "all members again, without --bump-revision and --initial-cluster-token; "
               "see \"Restoring a cluster\" in backup.md",
               root, in->new.ids.cluster_id);
    return E_CONFIG;
}

/* After an undo or another installation, what the member has acknowledged is set aside. */
static int check_set_aside(const struct installation *in, struct errmsg *em)
{
    const struct offline_swap *s = in->swap;
    unsigned last = 0;
    const int rc = offline_swap_last(s, &last, em);
    for (unsigned n = last; n > 0 && last - n < OFFLINE_GENERATIONS_MAX; n--) {
        const struct offline__identity aside = offline__identify_aside(in->job->opts, s, n);
        if (!has_run_on(&aside, &in->new)) continue;
        errmsg_set(em,
                   "the member in %s has already run on this restore, and would lose writes that "
                   "it has acknowledged; bring those files back with --undo %u, or restore all "
                   "members again, without --bump-revision and --initial-cluster-token",
                   s->paths.root, n);
        return E_CONFIG;
    }
    return rc;
}

/* --- the directories -------------------------------------------------------------------------- */

static struct wal_opts wal_opts_of(const struct offline_swap *s)
{
    return (struct wal_opts){.disk = s->disk, .alloc = s->alloc};
}

static bool has_wal(const struct offline_swap *s, const char *dir)
{
    const struct wal_opts o = wal_opts_of(s);
    bool exists = false;
    return wal_exists(&o, dir, &exists, NULL) == 0 && exists;
}

static int refuse_without_wal(const struct offline_swap *s, struct errmsg *em)
{
    errmsg_set(em, "%s has no WAL; give the server's --wal-dir, or --empty if its WAL is lost",
               s->paths.wal);
    return E_CONFIG;
}

/* A wrong path must not look like a restore, while the server goes on with its real directories. */
static int check_target(const struct installation *in, struct errmsg *em)
{
    const struct offline_swap *s = in->swap;
    struct disk_stat st;
    unsigned last = 0;
    int rc = s->disk->stat(s->disk->arg, s->paths.snap, &st);
    if (rc < 0 && rc != E_NOENT) return wal_fs_fail(em, rc, "open", s->paths.snap);
    if (in->job->empty || in->job->undoes) return 0;
    if (!offline_swap_exists(s, s->paths.member)) {
        errmsg_set(em,
                   "the data directory \"%s\" has no member%s; mount its volume, correct "
                   "--data-dir, or give --empty if the machine or its volume is new",
                   s->paths.root,
                   offline_swap_exists(s, s->paths.root) ? "" : ", since it does not exist");
        return E_CONFIG;
    }
    if (has_wal(s, s->paths.wal)) return 0;
    rc = offline_swap_last(s, &last, em);
    if (rc < 0) return rc;
    /* Setting an emptied member aside again changes nothing. */
    if (in->job->source == NULL && !offline_swap_exists(s, s->paths.db) && last > 0) return 0;
    return refuse_without_wal(s, em);
}

static void unlock_member(struct installation *in)
{
    filelock_drop(&in->store);
    filelock_drop(&in->segment);
    in->member_locked = false;
}

/* A file that fails for another reason than a lock or its permissions is missing or damaged. */
static int lock_member(struct installation *in, struct errmsg *em)
{
    const struct offline_swap *s = in->swap;
    struct wal_fs_names names = {0};
    struct wal_path last = {""};
    (void)wal_fs_list(s->disk, s->alloc, s->paths.wal, &names, NULL);
    for (size_t i = 0; i < names.count; i++) {
        if (wal_fs_has_suffix(names.v[i], ".wal"))
            (void)wal_fs_join(s->paths.wal, names.v[i], &last, NULL);
    }
    wal_fs_names_deinit(&names);
    unlock_member(in);
    const int64_t wait_ns = in->job->opts->lock_wait_ns;
    int rc = filelock_wait(s->paths.db, wait_ns);
    if (rc != E_LOCKED && rc != E_ACCES) rc = filelock_wait(last.text, wait_ns);
    if (rc == E_ACCES) {
        errmsg_set(em,
                   "cannot tell whether the member in %s is running: permission denied; run this "
                   "as root, or as the owner of its files",
                   s->paths.root);
        return rc;
    }
    if (rc != E_LOCKED) {
        in->old = offline__identify(in->job->opts, s->paths.db, s->paths.wal, NULL);
        in->member_locked = filelock_take_readable(s->paths.db, &in->store) != E_LOCKED &&
                            filelock_take_readable(last.text, &in->segment) != E_LOCKED;
        if (in->member_locked) return 0;
    }
    /* Only a restore needs the whole cluster stopped; during a replacement the others serve. */
    errmsg_set(em, "the member in %s is running; stop %s first", s->paths.root,
               in->job->source != NULL ? "all members" : "this member");
    return E_LOCKED;
}

static int mark(struct installation *in, struct errmsg *em)
{
    ASSERT(in->member_locked);
    const struct offline_swap *s = in->swap;
    int rc = offline_swap_mark(s, em);
    if (rc < 0) return rc;
    rc = filelock_take_dir(s->marker.text, &in->marker);
    if (rc != E_LOCKED) return rc < 0 ? wal_fs_fail(em, rc, "open", s->marker.text) : 0;
    errmsg_set(em, "another installation into %s is running; wait for it, or end it",
               s->paths.root);
    return rc;
}

/* --- the copy --------------------------------------------------------------------------------- */

/* Returns 0 if the restore's raft snapshot, which has the members, is intact. */
static int check_snap_file(const struct installation *in, struct errmsg *em)
{
    const struct offline_swap *s = in->swap;
    char name[sizeof "0000000000000001-0000000000000001.snap"];
    struct offline_snap snap;
    struct wal_path path;
    (void)snprintf(name, sizeof name, "0000000000000001-%016" PRIx64 ".snap", in->new.applied);
    int rc = wal_fs_join(offline_swap_path(s, OFFLINE_SNAP, OFFLINE_STAGED).text, name, &path, em);
    if (rc == 0) rc = offline_snap_read(s->disk, s->alloc, path.text, &snap, em);
    if (rc == 0) offline_snap_deinit(&snap);
    return rc;
}

static int verify(const struct installation *in, const char *store, const char *wal,
                  struct errmsg *em)
{
    /* check_source() has accepted the identity, against which the files are checked. */
    ASSERT(in->new.applied == in->new.member_count);
    const struct wal_opts o = wal_opts_of(in->swap);
    struct offline_wal_report report = {.fault = OFFLINE_WAL_SOUND};
    int rc = offline_check_usable_file(in->job->opts, store, OFFLINE_TO_START, em);
    if (rc == 0) rc = offline_wal_check(&o, wal, in->new.applied, NULL, NULL, &report, em);
    if (rc == 0 && check_snap_file(in, em) < 0) rc = E_CORRUPT;
    if (rc != E_CORRUPT && report.fault == OFFLINE_WAL_SOUND) return rc;
    errmsg_set(em, "the restored member is damaged: %s; copy it again",
               rc < 0 ? em->text : report.words);
    return E_CORRUPT;
}

static bool are_equal(const struct disk *d, const char *const paths[2])
{
    uint8_t data[2][COMPARE_BYTES];
    struct disk_file *files[2] = {NULL, NULL};
    size_t got[2] = {COMPARE_BYTES, 0};
    bool equal = true;
    for (size_t i = 0; i < 2 && equal; i++)
        equal = d->open(d->arg, paths[i], DISK_READ, 0, &files[i]) == 0;
    for (uint64_t at = 0; equal && got[0] == COMPARE_BYTES; at += COMPARE_BYTES) {
        for (size_t i = 0; i < 2 && equal; i++)
            equal = d->read(d->arg, files[i], at, data[i], COMPARE_BYTES, &got[i]) == 0;
        equal = equal && bytes_eq(bytes_of(data[0], got[0]), bytes_of(data[1], got[1]));
    }
    for (size_t i = 0; i < 2; i++) {
        if (files[i] != NULL) d->close(d->arg, files[i]);
    }
    return equal;
}

/* Checks the new member at these paths. Returns 1 if it is in place already. */
static int consider(struct installation *in, const char *store, const char *wal, struct errmsg *em)
{
    const struct offline__identity *old = &in->old;
    in->new = offline__identify(in->job->opts, store, wal, &in->members);
    const int rc = check_pair(in, em);
    if (rc < 0) return rc;
    const char *const stores[2] = {store, in->swap->paths.db};
    const bool same_wal = old->ids.cluster_id == in->new.ids.cluster_id &&
                          old->ids.node_id == in->new.ids.node_id &&
                          old->wal_end == in->new.wal_end;
    return same_wal && are_equal(in->swap->disk, stores) ? 1 : check_set_aside(in, em);
}

/* A directory is checked before it is copied, and again afterwards, as a stream has to be.
 *
 * The member is not locked during the copy. Upstream's server would wait for the lock, and then
 * run on the store that has been set aside, with the new WAL. */
static int install(struct installation *in, struct errmsg *em)
{
    const struct offline_swap *s = in->swap;
    const struct wal_opts o = wal_opts_of(s);
    const struct wal_path wal = offline_swap_path(s, s->wal, OFFLINE_STAGED);
    const char *source = in->job->source;
    const bool is_stream = strcmp(source, "-") == 0;
    struct datadir from;
    struct wal_path store;
    unlock_member(in);
    int rc = wal_fs_join(offline_swap_path(s, OFFLINE_SNAP, OFFLINE_STAGED).text, "db", &store, em);
    if (rc == 0) rc = datadir_init(&from, source, NULL);
    if (rc == 0 && !is_stream) rc = consider(in, from.db, from.wal, em);
    if (rc == 0) rc = offline_swap_stage(s, em);
    if (rc == 0)
        rc = is_stream ? offline__stage_tar(s, STDIN_FILENO, em)
                       : offline__stage_directory(s, source, em);
    if (rc == 0) rc = consider(in, store.text, wal.text, em);
    if (rc == 0) rc = wal_check_space(&o, wal.text, em); /* for the server's next segment */
    if (rc == 0) rc = verify(in, store.text, wal.text, em);
    if (rc == 0) rc = lock_member(in, em);
    if (rc == 0) rc = check_pair(in, em);
    if (rc == 0) rc = swap_in(in, OFFLINE_STAGED, em);
    return rc < 0 ? rc : 0;
}

/* Returns whether both the member and `generation` seem to have their WAL in another directory. A
 * leftover member/wal ends before its store. */
static bool misses_wal_dir(const struct installation *in, unsigned generation)
{
    const struct offline_swap *s = in->swap;
    if (in->job->empty || in->old.member_count == 0 || has_wal(s, s->paths.wal)) return false;
    const struct offline__identity aside = offline__identify_aside(in->job->opts, s, generation);
    return (uint64_t)aside.wal_end < aside.applied;
}

static int bring_back(const struct installation *in, unsigned from, struct errmsg *em)
{
    ASSERT(from != OFFLINE_STAGED);
    const struct offline_swap *s = in->swap;
    if (misses_wal_dir(in, from)) return refuse_without_wal(s, em);
    if (offline__can_undo(s, from)) return swap_in(in, from, em);
    const enum offline_place absent = offline_swap_absent(s, from);
    errmsg_set(
        em,
        "nothing is set aside in %s; it is back in place already, its volume is not mounted, "
        "or the flags differ from those that the installation has printed",
        offline_swap_path(s, absent == OFFLINE_PLACES ? s->wal : absent, from).text);
    return E_CONFIG;
}

/* `resumed` is the generation that an interrupted undo has just brought back, if any. */
static int undo(const struct installation *in, unsigned resumed, struct errmsg *em)
{
    const struct offline_install *job = in->job;
    if (job->undo_number != 0)
        return job->undo_number == resumed ? 0 : bring_back(in, job->undo_number, em);
    unsigned from = 0;
    int rc = offline__list_generations(job->opts, in->result, em);
    if (rc < 0) return rc;
    offline__name_in_place(in->result, &in->old);
    rc = offline_generation_named(in->result, job->undo_name, &from);
    if (rc == 0) return bring_back(in, from, em);
    const bool in_place = offline_data_may_be(&in->result->in_place, job->undo_name);
    if (in_place && resumed != OFFLINE_STAGED) return 0;
    if (rc == E_EXIST) {
        errmsg_set(em,
                   "%s may mean more than one generation in %s; give --undo the number that the "
                   "installation on this machine has printed",
                   job->undo_name, job->data_dir);
    } else if (in_place) {
        errmsg_set(em,
                   "%s is back in place already in %s; start the member, or give --undo the number "
                   "of other files",
                   job->undo_name, job->data_dir);
    } else {
        errmsg_set(em,
                   "nothing is set aside as %s in %s; check the volumes and flags, or replace this "
                   "member once the others serve that data",
                   job->undo_name, job->data_dir);
    }
    return E_CONFIG;
}

static int set_aside(const struct installation *in, struct errmsg *em)
{
    const int rc = offline_swap_stage(in->swap, em);
    return rc < 0 ? rc : swap_in(in, OFFLINE_STAGED, em);
}

/* A mark that was there before stays after a failure, so that no server starts empty. */
static int run(struct installation *in, struct errmsg *em)
{
    const struct offline_swap *s = in->swap;
    const bool was_marked = offline_swap_exists(s, s->marker.text);
    unsigned resumed = OFFLINE_STAGED;
    int rc = was_marked ? 0 : check_target(in, em);
    if (rc == 0) rc = lock_member(in, em);
    if (rc == 0) rc = mark(in, em);
    if (rc < 0) return rc;
    assert_exclusive(in);
    rc = offline_swap_resume(s, &resumed, em);
    if (rc > 0) rc = lock_member(in, em);
    if (rc == 0) rc = check_target(in, em);
    if (rc == 0 && !in->job->undoes)
        rc = in->job->source != NULL ? install(in, em) : set_aside(in, em);
    if (rc == 0 && in->job->undoes) rc = undo(in, resumed, em);
    ASSERT(in->marker.fd >= 0); /* or the staged files might be another installation's */
    offline_swap_clean(s, rc == 0 || !was_marked || offline_swap_exists(s, s->paths.db));
    return rc;
}

int offline_install(const struct offline_install *job, struct offline_installed *out,
                    struct errmsg *em)
{
    ASSERT(!job->undoes || job->source == NULL);
    const struct snap_opts o = {.disk = job->opts->disk, .alloc = job->opts->alloc};
    struct installation in = {.job = job,
                              .result = out,
                              .swap = &out->swap,
                              .marker = FILELOCK_NONE,
                              .store = FILELOCK_NONE,
                              .segment = FILELOCK_NONE};
    int rc = offline_swap_init(in.swap, &o, job->data_dir, job->wal_dir, os_disk_dir_is_fixed, em);
    if (rc == 0) rc = run(&in, em);
    unlock_member(&in); /* the locks have moved with the old files, which are read next */
    if (rc == 0) rc = offline__list_generations(job->opts, out, em);
    if (rc == 0 && job->undoes)
        in.new = offline__identify(job->opts, in.swap->paths.db, in.swap->paths.wal, NULL);
    if (rc == 0) offline__name_in_place(out, &in.new);
    filelock_drop(&in.marker);
    if (rc < 0) {
        membership_unref(in.members);
        return rc;
    }
    out->members = in.members;
    out->member_id = in.new.ids.node_id;
    out->cluster_id = in.new.ids.cluster_id;
    out->revision = in.new.revision;
    return 0;
}
