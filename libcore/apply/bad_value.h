/* Names and URLs in committed entries at which upstream's members crash. This server does not
 * propose them, but our earlier releases and etcd 3.6 did. They are hazards (apply/hazard.h).
 *
 * Thread: any. Both functions borrow their arguments. */
#ifndef APPLY_BAD_VALUE_H
#define APPLY_BAD_VALUE_H

#include "base/alloc.h"
#include "pb/raftpb.h"

/* Returns whether the data of a normal entry is an auth or member request with a string that is not
 * UTF-8. Requests for keys and leases are not searched: their only string is the caller's name,
 * and the later entry that deletes such a user has it too. */
bool apply_has_bad_text(struct bytes data);

/* Returns whether `e` has such a string or a peer URL that upstream cannot parse, or deletes a user
 * or role whose name bbolt cannot store. Only the deletion counts, since before it no snapshot can
 * be sent in place of the entries. Without memory, a change of members counts. */
bool apply_has_bad_value(const struct pb_entry *e, const struct alloc *alloc);

#endif
