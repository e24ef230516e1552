/* What the handlers of the Cluster service share. The io thread of the call. */
#ifndef RPC_RPC_CLUSTER_H
#define RPC_RPC_CLUSTER_H

#include "rpc/rpc_int.h"

/* Ends the call with a header and `members` (borrowed): the response of MemberList, MemberRemove,
 * MemberUpdate and MemberPromote. If `added` is not 0, it is that of MemberAdd for this member. */
void rpc__reply_members(struct rpc_call *c, const struct membership *members, uint64_t added);

/* Ends the call with the present members, or with the error of its wait. */
void rpc__answer_members(struct rpc_call *c);

/* Frees the entry of a change of members that was not proposed. */
void rpc__change_drop(struct rpc_call *c);

#endif
