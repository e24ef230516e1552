/* Keeps passwords, their hashes and simple tokens out of what is shown of a WAL. */
#ifndef OFFLINE_WAL_SECRETS_H
#define OFFLINE_WAL_SECRETS_H

#include "base/arena.h"
#include "wal/wal_read.h"

/* If the record is an entry with secrets, points `v->data` at a copy in `arena` in which each byte
 * of them is '*'. The copy parses as the original does. Errors: E_NOMEM. */
int offline_hide_secrets(struct wal_view *v, struct arena *arena);

#endif
