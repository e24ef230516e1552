/* How a stored KeyValue shows in a response; shared by ranges and the results of writes. */
#ifndef RPC_RPC_ROW_H
#define RPC_RPC_ROW_H

#include "mvcc/view.h"

struct rpc_showing {
    bool keys_only;
    bool keeps_lease; /* with keys_only: upstream drops the lease too, unless it sorts by value */
    bool length_only; /* the caller needs no bytes, so nothing is decompressed */
};

/* Reads what a response shows of a row: `*head`, then `*lease`. Spans and errors: as
 * mvcc_view_kv(). */
int rpc__row_shown(struct mvcc_view *v, const struct mvcc_row *row, struct rpc_showing how,
                   struct bytes *head, struct bytes *lease);

#endif
