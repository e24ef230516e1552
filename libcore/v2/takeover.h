/* The conversion of a data directory that etcd 3.5 or older may have left.
 *
 * The new store gets the real members (correction.h). If the files that have them are damaged, it
 * keeps the old store's members, with a warning. But a store that lists a learner is then refused:
 * that member may have been promoted, and a server that counts too few voters can commit alone.
 *
 * Thread: any that may block. */
#ifndef V2_TAKEOVER_H
#define V2_TAKEOVER_H

#include "v2/correction.h"

/* Returns whether the store's last server may have been 3.5 or older. Such a server keeps the
 * storage version of a later one's backup. */
bool v2_takeover_is_old(const char *storage_version, struct bytes cluster_version);

/* Gives the members with which `path`, a store of upstream's in the directory, is to be converted.
 * If they cannot be checked, `doubt` gets the cause; otherwise it is empty. `out->members` is NULL
 * if the store cannot be read. Call v2_correction_deinit() in any case.
 * Errors: E_UNSUPPORTED there is such a doubt about a learner; E_NOMEM, E_IO. */
int v2_takeover_members(const struct convert_dir_opts *o, const char *path,
                        struct v2_correction *out, struct errmsg *doubt, struct errmsg *em);

/* Checks that the entries after `path`, a store of upstream's in the directory, can be applied as
 * its server did. A store that cannot be read passes. Errors: those of v2_check_old_txns(). */
int v2_takeover_check_txns(const struct convert_dir_opts *o, const char *path, struct errmsg *em);

/* As convert_dir_to_lmdb(), with the members, the doubt and the errors of v2_takeover_members(),
 * and unless `o->force` those of v2_takeover_check_txns().
 * `o` has no overlay. */
int v2_takeover(const struct convert_dir_opts *o, bool *changed, struct convert_result *result,
                struct errmsg *doubt, struct errmsg *em);

/* The warning about a doubt, and the next step. */
#define V2_TAKEOVER_DOUBT  "the store's members may be out of date"
#define V2_TAKEOVER_REMEDY "compare `etcd-ctl member list` on this member with the real members"

#endif
