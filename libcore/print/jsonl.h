/* Lines of JSON as input: the inverse of what cli_put_pair() writes. */
#ifndef PRINT_JSONL_H
#define PRINT_JSONL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "base/json.h"

/* One pair of a line, or of two fields that end with a zero byte. */
struct cli_pair {
    struct bytes key, value;
    bool has_value;
    int64_t lease;                                  /* 0: none */
    int64_t create_revision, mod_revision, version; /* 0 unless the line has such a number */
    bool has_mod_revision;
};

/* A reader of JSON lines. The caller zeroes it, and initializes and frees `scratch`. One thread. */
struct cli_jsonl {
    struct buf scratch;      /* the last pair's key and value */
    bool base64;             /* lines are elements of `get -w json`: "key" and "value" are base64 */
    struct json_reader list; /* inside the array of the last CLI_JSONL_LIST */
    bool list_has_values;    /* some pair of that array has a value */
    bool value_is_last;      /* the last pair has its members in upstream's order */
    bool has_flags;          /* the last pair has "flags", as those of `consul kv export` do */
    bool has_count;
    int64_t count; /* the last "count" of a header or a list */
};

enum cli_jsonl_kind {
    CLI_JSONL_NOTHING, /* the header of an export, or a response without keys */
    CLI_JSONL_PAIR,
    CLI_JSONL_LIST /* a response of `get -w json`; cli_jsonl_listed() returns its pairs */
};

/* Parses one line and returns its kind. A pair has key or key_b64, value or value_b64, lease,
 * revisions and version; other members are skipped.
 * `*out` is set for CLI_JSONL_PAIR only, and is valid until the next
 * call. Invalid UTF-8, an unpaired surrogate and a repeated member are errors, since they would
 * change data. Errors: E_INVAL with the cause in `em`; E_NOMEM, E_TOOBIG. */
int cli_jsonl_line(struct cli_jsonl *j, struct bytes line, struct cli_pair *out, struct errmsg *em);

/* Takes the next pair of a CLI_JSONL_LIST, whose line must still be valid. Returns 1, or 0 after
 * the last one. Errors: as cli_jsonl_line(). */
int cli_jsonl_listed(struct cli_jsonl *j, struct cli_pair *out, struct errmsg *em);

/* Returns whether `pair`, the last one of cli_jsonl_line(), is probably undecoded base64. */
bool cli_jsonl_looks_base64(const struct cli_jsonl *j, const struct cli_pair *pair);

/* Returns whether that pair is probably one of `consul kv export`, whose value alone is base64. */
bool cli_jsonl_looks_consul(const struct cli_jsonl *j, const struct cli_pair *pair);

/* The filter that turns the output of `consul kv export` into lines. */
#define CLI_JSONL_CONSUL_FILTER "`jq -c '.[] | {key, value_b64: .value}'`"

/* Ends the lines of an export that has failed. Every release rejects it, since it has no key. */
#define CLI_JSONL_INCOMPLETE "{\"incomplete\":true}\n"

/* Parses a line of `get --escape`, which is not empty (escaped.c). The pair points into `scratch`,
 * whose content is replaced; a line without a tab has no value. Errors: as cli_jsonl_line(). */
int cli_escaped_pair(struct bytes line, struct buf *scratch, struct cli_pair *out,
                     struct errmsg *em);

#endif
