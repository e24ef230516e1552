/* What the commands on keys share: a write on a condition, a lease, and errors that name a key.
 * The calls use `ctl->client`, on the thread that owns it. */
#ifndef ETCD_CTL_KEYS_CALL_H
#define ETCD_CTL_KEYS_CALL_H

#include "../ctl.h"
#include "pb/pair.h"

enum { KEY_RESPONSE_BYTES_MAX = INT32_MAX /* of one call's arena; the client limits messages */ };

/* Appends a slash to a prefix that ends with a letter or digit, in the run's arena. Returns an exit
 * code. */
int key_add_slash(struct ctl *ctl, struct bytes *prefix, struct errmsg *em);

/* Puts the quoted key, shortened if it is long, before the text of `em`. */
void key_blame(struct errmsg *em, struct bytes key);

/* Returns whether a write that has failed with `code` was surely not applied. */
bool key_write_refused(enum grpc_code code);

/* Adds a remark to the run's error, that of a write, if the write may have been applied. */
void key_note_doubt(const struct ctl *ctl, struct errmsg *em);

struct key_write {
    Etcdserverpb__Compare conditions[2];
    size_t condition_count;
    Etcdserverpb__PutRequest *put; /* or else: */
    Etcdserverpb__DeleteRangeRequest *del;
};

/* Makes the write if all conditions hold, and prints the result as `put` or `del` does. A write
 * whose outcome is unknown is not repeated. Returns an exit code; with CLI_CONDITION_FALSE the
 * caller supplies the message. */
int key_write_if(struct ctl *ctl, struct key_write *w, struct errmsg *em);

/* Puts `value` if the key is still as `old`, which key_read() has given, and keeps its lease.
 * Otherwise as key_write_if(). */
int key_replace(struct ctl *ctl, const struct pb_kv *old, struct bytes value, struct errmsg *em);

/* Gives the key as it was at `revision` (0: is now), with `key` itself and a value that lasts
 * until the next transient call. An absent key has no revisions.
 * Returns 0 or the error of the call. */
int key_read(struct ctl *ctl, struct bytes key, int64_t revision, struct pb_kv *out,
             struct errmsg *em);

/* Grants a lease, and sets `*ttl_s` to the time that the server chose. With `persists`, it waits
 * for the cluster without a limit. Returns an exit code. */
int key_grant(struct ctl *ctl, bool persists, int64_t *ttl_s, int64_t *lease, struct errmsg *em);

/* Prints a warning if `del` selects every key. */
void key_warn_if_all(struct ctl *ctl, const Etcdserverpb__DeleteRangeRequest *del);

/* The `complete` function of commands whose first argument is a key (cmd_ls.c). */
void key_complete(void *arg, struct cli_call *call, struct bytes word);

#endif
