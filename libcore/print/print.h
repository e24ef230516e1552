/* Answers in the five output formats (cli-etcdctl.md 5), byte for byte as scripts know them. */
#ifndef PRINT_PRINT_H
#define PRINT_PRINT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/errmsg.h"
#include "cli/out.h"
#include "etcdserverpb.pb-c.h"

/* CLI_JSONL is ours: one object a line, for pipes (cli_put_pair()). */
enum cli_format { CLI_SIMPLE, CLI_JSON, CLI_FIELDS, CLI_PROTOBUF, CLI_TABLE, CLI_JSONL };

/* How pairs stand in format simple. All but the first are ours. */
enum cli_style {
    CLI_LINES, /* key and value, each with a newline behind it */
    CLI_NULS,  /* each with a zero byte behind it */
    CLI_ESCAPED, /* KEY<tab>VALUE, a pair a line; \xHH \n \r \t \\ stand for what would be in the way */
    CLI_RAW      /* nothing but the value */
};

struct cli_printer {
    struct cli_out *out;
    enum cli_format format;
    bool hex;        /* --hex: another meaning in each format */
    bool value_only; /* simple: values without their keys */
    bool keys_only;  /* there are no values: styles but CLI_LINES, and jsonl, show none */
    enum cli_style style;
    struct json_writer range; /* from cli_range_begin() to cli_range_end() */
};

/* Prints the JSON line {"NAME":count,"revision":revision}. */
void cli_put_count(struct cli_out *o, const char *name, int64_t count, int64_t revision);

/* E_INVAL: no such format. */
int cli_format_parse(struct bytes name, enum cli_format *out);

/* Each returns an exit code: CLI_BAD_FEATURE when the answer has no such form, and nothing was printed. */
int cli_print_range(struct cli_printer *p, const Etcdserverpb__RangeResponse *r, struct errmsg *em);
/* The same, pair by pair as they come: begin, then each pair, then end. The text is that of cli_print_range(). An answer
 * without header has none (`h` is NULL). */
int cli_range_begin(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h,
                    struct errmsg *em);
int cli_range_pair(struct cli_printer *p, const Mvccpb__KeyValue *kv, bool first,
                   struct errmsg *em);
int cli_range_end(struct cli_printer *p, bool any, bool more, int64_t count, struct errmsg *em);
int cli_print_put(struct cli_printer *p, const Etcdserverpb__PutResponse *r, struct errmsg *em);
int cli_print_delete(struct cli_printer *p, const Etcdserverpb__DeleteRangeResponse *r,
                     struct errmsg *em);
int cli_print_txn(struct cli_printer *p, const Etcdserverpb__TxnResponse *r, struct errmsg *em);
int cli_print_members(struct cli_printer *p, const Etcdserverpb__MemberListResponse *r,
                      struct errmsg *em);
int cli_print_alarms(struct cli_printer *p, const Etcdserverpb__AlarmResponse *r,
                     struct errmsg *em);

int cli_print_grant(struct cli_printer *p, const Etcdserverpb__LeaseGrantResponse *r,
                    struct errmsg *em);
int cli_print_keep_alive(struct cli_printer *p, const Etcdserverpb__LeaseKeepAliveResponse *r,
                         struct errmsg *em);
int cli_print_revoke(struct cli_printer *p, int64_t id, const Etcdserverpb__LeaseRevokeResponse *r,
                     struct errmsg *em);
/* `keys`: they were asked for. */
int cli_print_time_to_live(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r,
                           bool keys, struct errmsg *em);
int cli_print_leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r,
                     struct errmsg *em);

int cli_print_watch(struct cli_printer *p, const Etcdserverpb__WatchResponse *r, struct errmsg *em);

/* What one endpoint said of itself. */
struct cli_health {
    struct bytes endpoint;
    bool healthy;
    int64_t took_ns;
    const char *error; /* "" when healthy */
};
struct cli_response {
    struct bytes endpoint;
    union {
        const void *any;
        const Etcdserverpb__StatusResponse *status;
        const Etcdserverpb__HashKVResponse *hash;
    };
};

/* In simple form an unhealthy endpoint is a line for `err`. */
int cli_print_health(struct cli_printer *p, const struct cli_health *rows, size_t count,
                     struct cli_out *err, struct errmsg *em);
int cli_print_status(struct cli_printer *p, const struct cli_response *rows, size_t count,
                     struct errmsg *em);
int cli_print_hash(struct cli_printer *p, const struct cli_response *rows, size_t count,
                   struct errmsg *em);

/* The objects of a pair's JSON line: {"key":...,"value":...,"create_revision":...} without its newline. What is not UTF-8 stands as
 * base64 in key_b64 and value_b64; the lease is a hexadecimal string, left out when there is none. */
void cli_put_pair(struct cli_out *o, const Mvccpb__KeyValue *kv, bool with_value);

/* Where zero bytes end fields, none may hold one: nobody could tell where it ends. Looks at those that are printed. Returns an exit
 * code. */
int cli_check_nulls(struct bytes key, struct bytes value, bool prints_key, bool prints_value,
                    struct errmsg *em);

/* --- parts --------------------------------------------------------------------------------------- */

/* Draws `row_count` rows of `column_count` cells (row by row in `cells`) under their headings in a frame of lines. */
void cli_print_table(struct cli_out *o, const char *const *headings, size_t column_count,
                     const struct bytes *cells, size_t row_count);

#endif
