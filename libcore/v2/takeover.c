/* Converts a data directory, and corrects its members on the way; see takeover.h. */
#include "v2/takeover.h"

#include <stdio.h>

#include "base/err.h"
#include "v2/old_txn.h"

bool v2_takeover_is_old(const char *storage_version, struct bytes cluster_version)
{
    const etcd_version version = etcd_version_parse(cluster_version);
    return storage_version[0] == '\0' || (version != 0 && version <= ETCD_VERSION_UNSTORED);
}

int v2_takeover_members(const struct convert_dir_opts *o, const char *path,
                        struct v2_correction *out, struct errmsg *doubt, struct errmsg *em)
{
    const struct v2_legacy_dir dir = {o->base.disk, o->base.alloc, o->dir};
    doubt->text[0] = '\0';
    int rc = v2_correction_read(out, &o->base, path, doubt);
    if (rc == 0) rc = v2_correct_by_wal(out, &dir, doubt);
    if (rc == E_NOMEM || rc == E_IO) {
        errmsg_set(em, "cannot read the members in %s: %s", o->dir->root, err_text(rc));
        return rc;
    }
    if (rc == 0 || out->members == NULL) return 0;
    if (membership_voter_count(out->members) == membership_count(out->members)) return 0;
    errmsg_set(
        em,
        "cannot tell whether the learners in %s were promoted: %s; start and stop upstream's "
        "server once, or replace the member",
        path, doubt->text);
    return E_UNSUPPORTED;
}

int v2_takeover_check_txns(const struct convert_dir_opts *o, const char *path, struct errmsg *em)
{
    const struct v2_legacy_dir dir = {o->base.disk, o->base.alloc, o->dir};
    struct convert_peek peek;
    struct errmsg ignored = {""};
    size_t members = 0, voters = 0;
    if (convert_peek(&o->base, path, &peek, &ignored) < 0) return 0;
    const struct bytes version = bytes_str(peek.cluster_version);
    const bool is_old = v2_takeover_is_old(peek.storage_version, version);
    if (!is_old && etcd_version_parse(version) != ETCD_VERSION(3, 6)) return 0;
    /* A cluster of 3.6 is migrated while it serves, so a member that has stopped in good order can
     * have entries that it did not know to be committed. */
    if (!is_old) (void)convert_count_members(&o->base, path, &members, &voters, &ignored);
    const struct v2_old_txns_opts store = {peek.consistent_index, peek.auth_enabled, voters > 1};
    return v2_check_old_txns(&dir, store, em);
}

int v2_takeover(const struct convert_dir_opts *o, bool *changed, struct convert_result *result,
                struct errmsg *doubt, struct errmsg *em)
{
    char path[DATADIR_PATH_BYTES_MAX + sizeof ".upstream"];
    struct convert_dir_opts corrected = *o;
    struct v2_correction c = {.members = NULL};
    enum convert_kind kind = CONVERT_OTHER;
    doubt->text[0] = '\0';
    int rc = convert_dir_takes_leftover(o, em);
    (void)snprintf(path, sizeof path, "%s%s", o->dir->db, rc > 0 ? ".upstream" : "");
    if (rc >= 0) rc = convert_kind(o->base.disk, path, &kind, em);
    if (rc == 0 && kind == CONVERT_BBOLT && !o->force) rc = v2_takeover_check_txns(o, path, em);
    if (rc == 0 && kind == CONVERT_BBOLT) rc = v2_takeover_members(o, path, &c, doubt, em);
    corrected.base = v2_corrected(&c, o->base);
    if (rc == 0) rc = convert_dir_to_lmdb(&corrected, changed, result, em);
    v2_correction_deinit(&c);
    return rc;
}
