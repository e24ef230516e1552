/* Inside cli: what the printers of all answers share. */
#ifndef PRINT_PRINT_INT_H
#define PRINT_PRINT_INT_H

#include <stdbool.h>
#include <stdint.h>

#include "cli/cli.h"
#include "print/print.h"

/* The answer has no such form; names the printer's format. */
int cli__unsupported(const struct cli_printer *p, struct errmsg *em);

/* The serialized message. */
int cli__protobuf(struct cli_printer *p, const ProtobufCMessage *m, struct errmsg *em);

/* --- json: an object's members, those that are zero or empty left out ------------------------------- */

/* One object. Members that are always present are written with `w` directly. */
struct json {
    struct cli_out *out;
    struct json_writer w;
};

struct json json__open(struct cli_out *out); /* "{" */
void json__close(struct json *j);            /* "}" */
void json__close_line(struct json *j);       /* "}" and a newline */
/* Begins a member, or with NULL an element of an array; the caller then prints the value. */
void json__name(struct json *j, const char *name);
/* Begin and end a line that is an array of `count` elements, or null when there are none. */
struct json json__open_rows(struct cli_out *out, size_t count);
void json__close_rows(struct json *j, size_t count);
void json__int(struct json *j, const char *name, int64_t v);
void json__uint(struct json *j, const char *name, uint64_t v);
/* An id: a number, or in hexadecimal a string. */
void json__id(struct json *j, const char *name, uint64_t v, bool hex);
/* A lease ID, which is signed, and printed even if it is 0. */
void json__lease(struct json *j, const char *name, int64_t id);
void json__true(struct json *j, const char *name, bool v);
void json__text(struct json *j, const char *name, const char *v);
void json__base64(struct json *j, const char *name, ProtobufCBinaryData v);
void json__texts(struct json *j, const char *name, char *const *v, size_t count);
/* As json__texts(), but an empty array is printed too. */
void json__all_texts(struct json *j, const char *name, char *const *v, size_t count);
void json__header(struct json *j, const Etcdserverpb__ResponseHeader *h, bool hex);

/* --- fields: lines of `"Name" : value` ---------------------------------------------------------------- */

void fields__header(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h);
void fields__int(struct cli_printer *p, const char *name, int64_t v);
void fields__uint(struct cli_printer *p, const char *name, uint64_t v);
/* An id: decimal, or with --hex hexadecimal. */
void fields__id(struct cli_printer *p, const char *name, uint64_t v);
void fields__bool(struct cli_printer *p, const char *name, bool v);
void fields__quoted(struct cli_printer *p, const char *name, struct bytes v);

/* --- a pair in three formats ---------------------------------------------------------------------------- */

void simple__kv(struct cli_printer *p, const Mvccpb__KeyValue *kv);
void json__kv(struct cli_out *out, const Mvccpb__KeyValue *kv);
/* `prefix` stands before each name: "" or "Prev". */
void fields__kv(struct cli_printer *p, const char *prefix, const Mvccpb__KeyValue *kv);

/* --- JSON lines (print_jsonl.c) --------------------------------------------------------------------------- */

void jsonl__put(struct cli_printer *p, const Etcdserverpb__PutResponse *r);
void jsonl__delete(struct cli_printer *p, const Etcdserverpb__DeleteRangeResponse *r);
void jsonl__txn(struct cli_printer *p, const Etcdserverpb__TxnResponse *r);
void jsonl__watch(struct cli_printer *p, const Etcdserverpb__WatchResponse *r);

/* Of print_jsonl_cluster.c. */
void jsonl__lease(struct cli_printer *p, int64_t id, int64_t ttl_s);
void jsonl__revoked(struct cli_printer *p, int64_t id);
void jsonl__time_to_live(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r);
void jsonl__leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r);
void jsonl__members(struct cli_printer *p, const Etcdserverpb__MemberListResponse *r);
void jsonl__alarms(struct cli_printer *p, const Etcdserverpb__AlarmResponse *r);
void jsonl__health(struct cli_printer *p, const struct cli_health *rows, size_t count);
void jsonl__status(struct cli_printer *p, const struct cli_response *rows, size_t count);
void jsonl__hash(struct cli_printer *p, const struct cli_response *rows, size_t count);

/* Prints header, `added` (may be NULL) and members as one line of JSON. */
void json__members(struct cli_printer *p, const Etcdserverpb__MemberListResponse *r,
                   const Etcdserverpb__Member *added);

/* Upstream's word for it; borrowed for ever. */
const char *cli__alarm_name(Etcdserverpb__AlarmType type);

/* --- rows of cells: simple lines and tables show the same ------------------------------------------------ */

/* Cells as they are made: each ends at its place in `text`. */
struct cells {
    struct buf text;
    struct buf ends; /* of size_t */
};

/* cells__show() ends what this begins. */
void cells__init(struct cells *c, const struct alloc *alloc);
/* Each makes one cell. Errors as buf_put(). */
int cells__text(struct cells *c, const char *text);
int cells__span(struct cells *c, struct bytes text);
int cells__uint(struct cells *c, uint64_t v);
int cells__int(struct cells *c, int64_t v);
int cells__hex(struct cells *c, uint64_t v);
int cells__size(struct cells *c, int64_t v);
int cells__bool(struct cells *c, bool v);
int cells__joined(struct cells *c, char *const *texts, size_t count, const char *between);
/* Ends the cell whose text was put into `text`; `rc` is how putting it went. */
int cells__end(struct cells *c, int rc);

/* Shows the cells in the printer's format, simple or table; `rc` is how making them went. Returns an exit code. */
int cells__show(struct cli_printer *p, struct cells *c, const char *const *headings, size_t columns,
                int rc, struct errmsg *em);

static inline struct bytes cli__bytes(ProtobufCBinaryData d)
{
    return bytes_of(d.data, d.len);
}

/* Returns the size in use without compression, of a member that compresses or one that does not. */
int64_t status__uncompressed(const Etcdserverpb__StatusResponse *s);

#endif
