/* verify: files, or all snapshots of a folder, judged as a whole. */
#include <stdio.h>
#include <string.h>

#include "backup/archive.h"
#include "backup/loose.h"
#include "base/err.h"
#include "offline/archive/verify.h"
#include "offline/check.h"
#include "offline/dir/backups.h"
#include "offline/dir/current.h"
#include "offline/dir/paths.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/sha256.h"
#include "snap.h"
#include "wal/wal_fs.h"

enum { FILE_COLUMN, KIND, VERDICT, MESSAGE, COLUMNS };

static const struct cli_column CELLS[COLUMNS] = {
    [FILE_COLUMN] = {"file", "FILE", "File", false},
    [KIND] = {"kind", "KIND", "Kind", false},
    [VERDICT] = {"verdict", "VERDICT", "Verdict", false},
    [MESSAGE] = {"message", "MESSAGE", "Message", false}};

struct verifier {
    struct snap_tool *t;
    struct cli_rows rows;
    bool corrupt;
    bool trouble;
};

struct first_fault {
    struct errmsg text;
    unsigned count;
};

static void on_finding(void *arg, enum offline_finding kind, const char *part, const char *text)
{
    struct first_fault *f = arg;
    (void)part;
    if (kind < OFFLINE_FLAW) return;
    if (f->count++ == 0) errmsg_set(&f->text, "%s", text);
}

/* E_CORRUPT: faults, the first one in `em`. */
static int check_db(struct verifier *v, const char *path, struct errmsg *em)
{
    struct first_fault f = {.count = 0};
    unsigned faults = 0;
    const struct offline_check c = {
        .opts = &v->t->tool.opts, .path = path, .finding = on_finding, .arg = &f};
    int rc = offline_check(&c, &faults, em);
    if (rc < 0 || faults == 0) return rc;
    errmsg_set(em, "%s", f.text.text);
    if (faults > 1) errmsg_set(em, "%s (and %u more faults)", f.text.text, faults - 1);
    return E_CORRUPT;
}

static int check_snap(const char *path, struct errmsg *em)
{
    struct offline_snap s;
    int rc = offline_snap_read(os_disk(), &os_heap, path, &s, em);
    if (rc < 0) return rc;
    if (!offline_snap_named(&s, path)) {
        errmsg_set(em, "the term or index in the file name does not match the content");
        rc = E_CORRUPT;
    }
    offline_snap_deinit(&s);
    return rc;
}

static bool is_corrupt(int rc)
{
    return rc == E_CORRUPT || rc == E_FILE_TYPE || rc == E_SNAP_CRC || rc == E_SNAP_EMPTY ||
           rc == E_TOOBIG || rc == E_EOF || rc == E_UNSUPPORTED;
}

/* `name` is how the file is called in the output. */
static int put_verdict(struct verifier *v, const char *name, const char *kind, int rc,
                       const char *message)
{
    cli_bar_end(&v->t->bar);
    bool corrupt = is_corrupt(rc);
    v->corrupt |= corrupt;
    v->trouble |= rc < 0 && !corrupt;
    const char *failure = corrupt ? "corrupt" : "unreadable";
    const char *const texts[COLUMNS] = {[FILE_COLUMN] = name,
                                        [KIND] = kind,
                                        [VERDICT] = rc == 0 ? "ok" : failure,
                                        [MESSAGE] = rc < 0 && message[0] == '\0' ? err_text(rc)
                                                                                 : message};
    if (v->rows.format != CLI_SIMPLE) return cli_rows_put(&v->rows, texts);
    (v->rows.null ? cli_put_bytes : cli_put_visible)(&v->t->out, bytes_str(name));
    cli_printf(&v->t->out, ": %s", texts[VERDICT]);
    if (texts[MESSAGE][0] != '\0') cli_put(&v->t->out, ": ");
    cli_put_visible(&v->t->out, bytes_str(texts[MESSAGE]));
    cli_put_bytes(&v->t->out, v->rows.null ? bytes_of("", 1) : bytes_str("\n"));
    return v->t->out.rc;
}

static int verify_file(struct verifier *v, const char *name, const char *path)
{
    enum offline_file_kind kind;
    struct errmsg why = {""};
    int rc = offline_file_kind(os_disk(), path, &kind, &why);
    if (rc < 0) return put_verdict(v, name, "", rc, snap_words(path, why.text));
    bool snap = kind == OFFLINE_FILE_SNAP;
    rc = snap ? check_snap(path, &why) : check_db(v, path, &why);
    return put_verdict(v, name, snap ? "snap" : "db", rc,
                       rc == 0 ? "" : snap_words(path, why.text));
}

static int verify_backup(struct verifier *v, const struct backup_dir *dir,
                         const struct backup_entry *e, struct errmsg *em)
{
    const struct backup_manifest *m = &e->manifest;
    struct errmsg why = {""};
    struct wal_path path;
    int rc =
        wal_fs_join(dir->path, e->state == BACKUP_UNDESCRIBED ? e->name.text : m->file, &path, em);
    if (rc < 0) return rc;
    rc = backup_file_check(dir, e, &why);
    if (rc == 0 && !m->filtered) rc = check_db(v, path.text, &why);
    if (rc == 0)
        errmsg_set(&why, "%s", m->filtered ? "filtered, so only its checksum was verified" : "");
    return put_verdict(v, path.text, "backup", rc, snap_words(path.text, why.text));
}

/* A manifest is valid if its backup is the file that it describes. */
static int verify_manifest(struct verifier *v, const struct backup_dir *dir,
                           const struct backup_entry *e, struct errmsg *em)
{
    struct errmsg why = {""};
    struct wal_path path;
    const int rc = wal_fs_join(dir->path, e->name.text, &path, em);
    if (rc < 0) return rc;
    return put_verdict(v, path.text, "manifest", backup_file_check(dir, e, &why), why.text);
}

/* Verifies the backups of the directory, or only the backup or manifest in the file `only`. Returns
 * their number. */
static int verify_backups(struct verifier *v, const char *given, const char *only,
                          struct errmsg *em)
{
    const struct backup_dir dir = {os_disk(), &os_heap, given};
    struct backup_catalog c;
    int count = 0;
    int rc = 0;
    snap_find_backups(&dir, &c);
    for (size_t i = 0; i < c.count && rc == 0; i++) {
        const bool is_manifest = only != NULL && strcmp(c.v[i].name.text, only) == 0;
        if (only != NULL && !is_manifest && strcmp(c.v[i].manifest.file, only) != 0) continue;
        rc = (is_manifest ? verify_manifest : verify_backup)(v, &dir, &c.v[i], em);
        count++;
    }
    backup_catalog_deinit(&c);
    return rc < 0 ? rc : count;
}

static int check_replay(struct verifier *v, const char *archive, const struct backup_dir *backups,
                        struct errmsg *em)
{
    struct backup_catalog c;
    snap_find_backups(backups, &c);
    const int rc = offline_archive_continues(&v->t->tool.opts, archive, backups->path, &c, em);
    backup_catalog_deinit(&c);
    return rc;
}

/* The archive has to continue `backups`, unless that is NULL. */
static int verify_archive(struct verifier *v, const char *path, const struct backup_dir *backups)
{
    const struct backup_dir archive = {os_disk(), &os_heap, path};
    struct errmsg why = {""};
    int rc = offline_archive_check(&archive, &why);
    if (rc == 0) errmsg_set(&why, "%s", "");
    if (rc == 0 && backups != NULL) rc = check_replay(v, path, backups, &why);
    return put_verdict(v, path, "archive", rc, why.text);
}

/* Verifies the archive in a directory of backups, and the earlier ones that are set aside in it. */
static int verify_archives(struct verifier *v, const char *given, struct errmsg *em)
{
    const struct backup_dir dir = {os_disk(), &os_heap, given};
    struct wal_fs_names names = {0};
    struct wal_path archive;
    struct wal_path earlier;
    if (!backup_archive_beside(&dir, &archive)) return 0;
    int rc = verify_archive(v, archive.text, &dir);
    (void)wal_fs_list(dir.disk, dir.alloc, archive.text, &names, NULL);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (!wal_fs_has_prefix(names.v[i], BACKUP_ASIDE_PREFIX)) continue;
        rc = wal_fs_join(archive.text, names.v[i], &earlier, em);
        if (rc == 0) rc = verify_archive(v, earlier.text, NULL);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

static bool is_members_file(const char *name)
{
    return strcmp(name, "db") == 0 || wal_fs_has_suffix(name, ".snap") ||
           wal_fs_has_suffix(name, ".snap.db");
}

/* Verifies the files that no manifest describes, and returns their number. Sets `*has_backups` if
 * one of them is a snapshot outside a member's directory. */
static int verify_files(struct verifier *v, const char *where, bool is_member, bool *has_backups,
                        struct errmsg *em)
{
    const struct backup_dir dir = {os_disk(), &os_heap, where};
    struct wal_fs_names names = {0};
    struct wal_path path;
    int count = 0;
    int rc = wal_fs_list(dir.disk, dir.alloc, where, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        const char *name = names.v[i];
        if (!is_members_file(name)) {
            if (is_member || backup_loose_kind(&dir, name) != BACKUP_LOOSE_PLAIN) continue;
            *has_backups = true;
        }
        count++;
        rc = wal_fs_join(where, name, &path, em);
        if (rc == 0) rc = verify_file(v, path.text, path.text);
    }
    wal_fs_names_deinit(&names);
    return rc < 0 ? rc : count;
}

static int verify_folder(struct verifier *v, const char *given, struct errmsg *em)
{
    struct datadir dir;
    struct disk_stat st;
    const struct disk *d = os_disk();
    if (backup_is_archive(&(struct backup_dir){d, &os_heap, given}))
        return verify_archive(v, given, NULL);
    int rc = offline_check_unmixed(&v->t->tool.opts, given, em);
    if (rc == 0) rc = verify_backups(v, given, NULL, em);
    bool has_backups = rc > 0;
    if (rc >= 0) rc = offline_dir_paths(d, given, NULL, &dir, em);
    if (rc < 0) return rc;
    const bool is_member = d->stat(d->arg, dir.snap, &st) == 0 && st.is_dir;
    rc = verify_files(v, is_member ? dir.snap : given, is_member, &has_backups, em);
    if (rc < 0) return rc;
    if (has_backups) return verify_archives(v, given, em);
    if (rc > 0) return 0;
    errmsg_set(em, "no snapshot or store found in \"%s\" or in its member/snap", given);
    return E_NOENT;
}

static int verify(struct verifier *v, struct bytes file, struct errmsg *em)
{
    const char *path;
    struct disk_stat st;
    if (snap_path_of(v->t, file, &path, em) != CLI_OK) return E_IO;
    if (os_disk()->stat(os_disk()->arg, path, &st) == 0 && st.is_dir)
        return verify_folder(v, path, em);
    struct wal_path parent;
    const char *slash = strrchr(path, '/');
    int count = 0;
    /* Only its manifest can vouch for a filtered file. */
    if ((wal_fs_has_suffix(path, ".filtered") || wal_fs_has_suffix(path, ".json")) &&
        wal_fs_parent(path, &parent, NULL) == 0)
        count = verify_backups(v, parent.text, slash == NULL ? path : slash + 1, em);
    if (count != 0) return count < 0 ? count : 0;
    offline_warn_of_wal(&v->t->tool.opts, path);
    return verify_file(v, cli_text(file), path);
}

int snap_verify_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct snap_tool *t = arg;
    const struct snap_null_values *values = call->values;
    struct verifier v = {.t = t};
    snap_begin(t, call);
    offline_use_source(&t->tool, &(struct offline_source){.wal_dir = bytes_str("")});
    if (call->args.count == 0)
        return cli_fail(em, CLI_BAD_ARGS,
                        "verify needs at least one argument, a file or directory");
    cli_rows_begin(&v.rows, &t->out, &t->arena, CELLS, COLUMNS);
    v.rows.null = values->null;
    int status = offline_format(&t->tool, CLI_ROW_FORMATS, &v.rows.format, em);
    int rc = 0;
    for (size_t i = 0; i < call->args.count && status == CLI_OK && rc == 0; i++)
        rc = verify(&v, call->args.items[i], em);
    cli_rows_end(&v.rows);
    if (status != CLI_OK) return status;
    if (rc < 0 && rc != E_CLOSED) {
        if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
        return SNAP_EXIT_TROUBLE;
    }
    if (v.corrupt) return SNAP_EXIT_CORRUPT;
    return v.trouble ? SNAP_EXIT_TROUBLE : CLI_OK;
}
