/* The audit log: one JSON line for each audited action (doc/security.md lists the actions). A line
 * never contains a value, a password or a token.
 *
 * Lines wait in a bounded queue for a writer thread, so a blocked file delays no request. A line is
 * dropped and counted if the queue is full or the write fails. */
#ifndef AUDIT_AUDIT_H
#define AUDIT_AUDIT_H

#include <protobuf-c/protobuf-c.h>

#include "base/buf.h"
#include "base/errmsg.h"
#include "os/log_rotate.h"

struct audit;

struct audit_opts {
    const char *path;                    /* as log_output_open() takes it */
    const struct log_rotation *rotation; /* NULL: no rotation */
    const struct clock *clock;           /* must outlive the log */
    bool writes;                         /* --audit-writes */
};

enum audit_outcome {
    AUDIT_OK,
    AUDIT_DENIED,
    AUDIT_FAILED,
    AUDIT_UNKNOWN /* the request was proposed, and may still take effect */
};

/* A zero field is written as empty, or left out. */
struct audit_record {
    struct bytes user;
    const char *address; /* NULL: the server acted by itself */
    const char *method;
    struct bytes keys;     /* the elements of a JSON array, from audit/audit_keys.h */
    uint64_t keys_omitted; /* the number of keys that `keys` omits */
    const ProtobufCMessageDescriptor *type; /* of `request`, which is shown without its secrets */
    struct bytes request;
    uint64_t member; /* the member that a change of membership concerns */
    enum audit_outcome outcome;
    const char *error;
    int64_t revision;
};

/* Opens the file, with mode 0600 if it is new, and gives the log. Errors: as log_output_open() and
 * log_queue_open(). */
int audit_open(const struct audit_opts *opts, struct audit **out, struct errmsg *em);
/* Checks that audit_open() could open its output, as log_output_check() does. */
int audit_check(const struct audit_opts *opts, const char *coming, struct errmsg *em);

/* Write the queued lines, unless the file is blocked. audit_close() also frees `a`. NULL is
 * allowed. */
void audit_flush(struct audit *a);
void audit_close(struct audit *a);

/* The functions below are for any thread, and borrow their arguments. */

/* Returns whether ordinary writes are recorded too. */
bool audit_wants_writes(const struct audit *a);

/* Queues a line, or drops it. Never blocks. */
void audit_write(struct audit *a, const struct audit_record *r);

/* Counts a line that the caller could not make for lack of memory. */
void audit_drop(struct audit *a);

/* Returns the number of lines that were dropped; 0 for NULL. */
uint64_t audit_dropped(struct audit *a);

/* An applied entry that the server proposed by itself. */
struct audit_own {
    struct bytes entry;
    bool conf_change;
    bool alarms_changed; /* each write over the quota raises the same alarm again */
    int64_t revision;
};

/* Records the entry if it changed the members or alarms, or is a compaction. With --audit-writes,
 * also records the expiry of a lease. */
void audit_write_own(struct audit *a, const struct audit_own *own);

#endif
