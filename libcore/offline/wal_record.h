/* What the records of a log hold, opened for showing: requests and membership changes inside entries, and every record as
 * one line of JSON. */
#ifndef OFFLINE_WAL_RECORD_H
#define OFFLINE_WAL_RECORD_H

#include "base/arena.h"
#include "base/buf.h"
#include "etcdserverpb.pb-c.h"
#include "pb/raftpb.h"
#include "wal/wal_read.h"

enum offline_entry_kind {
    OFFLINE_ENTRY_REQUEST, /* normal, and it parses; without data it is a new leader's first entry */
    OFFLINE_ENTRY_CONF,    /* a change of members that parses */
    OFFLINE_ENTRY_BAD_CONF,
    OFFLINE_ENTRY_OPAQUE, /* normal, but no request */
    OFFLINE_ENTRY_OTHER   /* of another type */
};

struct offline_entry {
    struct pb_entry e;
    enum offline_entry_kind kind;
    const Etcdserverpb__InternalRaftRequest
        *request;                 /* REQUEST; the password of a change is masked */
    struct pb_conf_change change; /* CONF */
};

/* Opens an entry; what it points to lives in `arena` and in the entry's bytes. Errors: E_NOMEM. */
int offline_entry_open(const struct pb_entry *e, struct arena *arena, struct offline_entry *out);

/* The name of what the request asks for, a field of InternalRaftRequest ("put"); "" for an empty one. Static storage. */
const char *offline_request_name(const Etcdserverpb__InternalRaftRequest *r);

/* "ConfChangeAddNode", ...; NULL for a number that names none. */
const char *offline_conf_change_name(int32_t type);

/* Appends a record as a JSON object: "type" is metadata, entry, state, crc, snapshot or unknown. What does not parse has
 * its bytes in "data_b64". `arena` is scratch. Errors: E_NOMEM, as buf_put(). */
int offline_record_json(const struct wal_view *v, struct arena *arena, struct buf *out);

/* Appends a conf state as an object: voters, and what else is not empty, ids in hexadecimal. */
int offline_put_json_conf(struct buf *out, const struct pb_conf_state *cs);

#endif
