/* Prints responses in etcdctl's five output formats (test/spec/cli-etcdctl.md, section 5), and as
 * JSON lines. Scripts parse the five formats, so the output must match upstream's byte for byte. */
#ifndef PRINT_PRINT_H
#define PRINT_PRINT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/errmsg.h"
#include "cli/out.h"
#include "etcdserverpb.pb-c.h"

/* CLI_JSONL is not in upstream. It prints one object per line, for pipes; see cli_put_pair(). */
enum cli_format { CLI_SIMPLE, CLI_JSON, CLI_FIELDS, CLI_PROTOBUF, CLI_TABLE, CLI_JSONL };

/* How the simple format prints a key and its value. Only CLI_LINES is in upstream. */
enum cli_style {
    CLI_LINES,   /* key and value, each followed by a newline */
    CLI_NULS,    /* key and value, each followed by NUL */
    CLI_ESCAPED, /* KEY<tab>VALUE on one line, with the escapes \xHH \n \r \t \\ */
    CLI_RAW      /* only the value */
};

struct cli_printer {
    struct cli_out *out;
    enum cli_format format;
    bool hex;        /* --hex: simple prints keys and values in hex; json and fields, IDs */
    bool value_only; /* the simple format omits the keys */
    bool keys_only;  /* values were not requested; jsonl and all styles but CLI_LINES omit them */
    enum cli_style style;
    struct json_writer range; /* from cli_range_begin() to cli_range_end() */
};

/* Prints the JSON line {"NAME":count,"revision":revision}. */
void cli_put_count(struct cli_out *o, const char *name, int64_t count, int64_t revision);

/* Parses the name of an output format. Errors: E_INVAL the name is unknown. */
int cli_format_parse(struct bytes name, enum cli_format *out);

/* The cli_print_ and cli_range_ functions return an exit code. CLI_BAD_FEATURE means that the
 * response cannot be printed in the chosen format, and that nothing was printed. */
int cli_print_range(struct cli_printer *p, const Etcdserverpb__RangeResponse *r, struct errmsg *em);
/* Print a range incrementally, with the same output as cli_print_range(): call cli_range_begin(),
 * cli_range_pair() for each pair, and cli_range_end(). `h` is NULL for a response without a header.
 * `any` is true if at least one pair was printed. */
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
/* `keys` is true if the request asked for the lease's keys. */
int cli_print_time_to_live(struct cli_printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *r,
                           bool keys, struct errmsg *em);
int cli_print_leases(struct cli_printer *p, const Etcdserverpb__LeaseLeasesResponse *r,
                     struct errmsg *em);

int cli_print_watch(struct cli_printer *p, const Etcdserverpb__WatchResponse *r, struct errmsg *em);

/* The result of one endpoint's health check. */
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

/* In the simple format, the line of an unhealthy endpoint is written to `err`. */
int cli_print_health(struct cli_printer *p, const struct cli_health *rows, size_t count,
                     struct cli_out *err, struct errmsg *em);
int cli_print_status(struct cli_printer *p, const struct cli_response *rows, size_t count,
                     struct errmsg *em);
int cli_print_hash(struct cli_printer *p, const struct cli_response *rows, size_t count,
                   struct errmsg *em);

/* Prints a pair as the JSON object {"key":...,"value":...,"create_revision":...}, without a
 * newline. A key or value that is not UTF-8 is printed in base64, as key_b64 or value_b64. The
 * lease is a hexadecimal string, and is omitted for a key without a lease. */
void cli_put_pair(struct cli_out *o, const Mvccpb__KeyValue *kv, bool with_value);

/* Checks that the printed parts of a pair contain no NUL, which a reader of --null output would
 * take for the end of the field. Returns an exit code. */
int cli_check_nulls(struct bytes key, struct bytes value, bool prints_key, bool prints_value,
                    struct errmsg *em);

/* --- parts --------------------------------------------------------------------------------- */

/* Prints a framed table with `row_count` rows and `column_count` columns. `cells` is ordered row by
 * row. */
void cli_print_table(struct cli_out *o, const char *const *headings, size_t column_count,
                     const struct bytes *cells, size_t row_count);

#endif
