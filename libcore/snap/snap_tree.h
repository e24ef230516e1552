/* The membership out of a .snap file: the JSON dump of a v2 key tree, read back
 * (doc/formats/snap.md). */
#ifndef SNAP_SNAP_TREE_H
#define SNAP_SNAP_TREE_H

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "membership/membership.h"

/* Members of one tree; far more than any cluster has. */
enum { SNAP_TREE_MEMBERS_MAX = 4096 };

/* Gives the members, removed members and cluster version of a tree (membership_unref()).
 *
 * Errors: E_CORRUPT it is no such JSON, or a node of a member does not parse: `em` names it;
 *         E_TOOBIG more than SNAP_TREE_MEMBERS_MAX; E_NOMEM. */
int snap_tree_read(const struct alloc *alloc, struct bytes json, struct membership **out,
                   struct errmsg *em);

#endif
