/* get, put and del as flags and arguments, for the commands of that name and for the lines of a txn. */
#ifndef CLI_KV_H
#define CLI_KV_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/errmsg.h"
#include "cli/cli.h"
#include "cli/flag.h"
#include "etcdserverpb.pb-c.h"

struct cli_get_values {
    struct bytes consistency, order, sort_by;
    int64_t limit, revision;
    int64_t min_create, max_create, min_mod, max_mod;
    bool prefix, from_key, keys_only, count_only, value_only, stream;
    bool null, raw, escape, must_exist, lines; /* of the command only */
    struct bytes format;                       /* likewise */
};

/* Many keys from standard input. */
struct cli_bulk_values {
    bool null, jsonl, base64, lines, escape, no_leases;
    int64_t batch, skip;
    bool if_absent, if_unchanged;
};

/* --if-mod-rev and --if-value. */
struct cli_if_values {
    int64_t mod_revision;
    struct bytes value;
};

struct cli_put_values {
    struct bytes lease;
    bool prev_kv, ignore_value, ignore_lease;
    struct cli_bulk_values bulk;  /* of the command only */
    struct cli_if_values only_if; /* likewise */
    int64_t ttl_s;                /* likewise */
};

struct cli_del_values {
    bool prefix, from_key, prev_kv, range;
    bool dry_run;                 /* of the command only */
    int64_t expect;               /* likewise */
    struct cli_bulk_values bulk;  /* of the command only */
    struct cli_if_values only_if; /* likewise */
};

/* The first rows of each table are those of a txn's lines, all of them those of the command. */
enum { CLI_GET_ROWS = 15, CLI_PUT_ROWS = 4, CLI_DEL_ROWS = 4 };
enum {
    CLI_GET_ALL_ROWS = CLI_GET_ROWS + 6,
    CLI_PUT_ALL_ROWS = CLI_PUT_ROWS + 12,
    CLI_DEL_ALL_ROWS = CLI_DEL_ROWS + 12
};
extern const struct cli_flag cli_get_rows[CLI_GET_ALL_ROWS];
extern const struct cli_flag cli_put_rows[CLI_PUT_ALL_ROWS];
extern const struct cli_flag cli_del_rows[CLI_DEL_ALL_ROWS];

/* Each fills `out` (initialised by the callee), whose bytes live as long as words and arena, and returns an exit code. */
int cli_get_request(const struct cli_get_values *v, const struct cli_words *args,
                    struct arena *arena, Etcdserverpb__RangeRequest *out, struct errmsg *em);

/* Reads a lease's ID in hexadecimal. A negative ID may have a sign, as upstream prints it, or be
 * its two's complement, as `lease list` does. Errors: as text_parse_int(). */
int cli_parse_lease(struct bytes text, int64_t *out, struct errmsg *em);

/* The lease of --lease. Returns an exit code. */
int cli_put_lease(const struct cli_put_values *v, int64_t *out, struct errmsg *em);

/* Whether the value is to come from standard input; it is then what cli_put_request() gets as `input`. */
bool cli_put_wants_input(const struct cli_put_values *v, const struct cli_words *args);
/* An `input` without bytes is no value. */
int cli_put_request(const struct cli_put_values *v, const struct cli_words *args,
                    struct bytes input, Etcdserverpb__PutRequest *out, struct errmsg *em);

/* `*risky`: a range that was given without --range, which gets a warning and two seconds' grace. */
int cli_del_request(const struct cli_del_values *v, const struct cli_words *args,
                    struct arena *arena, Etcdserverpb__DeleteRangeRequest *out, bool *risky,
                    struct errmsg *em);

/* "l" or "s" (serializable); CLI_BAD_FEATURE otherwise. */
int cli_consistency(struct bytes value, bool *serializable, struct errmsg *em);

/* The end of the range of all keys that begin with `prefix`: the next greater of its length or shorter, "\0" (no end) when
 * there is none. `prefix` is not empty. E_NOMEM. */
int cli_prefix_end(struct bytes prefix, struct arena *arena, struct bytes *out);

/* Turns a key and the two flags into the two ends of a range. E_NOMEM. */
int cli_widen(struct bytes *key, bool prefix, bool from_key, struct arena *arena,
              struct bytes *end);

#endif
