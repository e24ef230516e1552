/* Commands on store files; see db_tool.h. */
#include "tool/db_tool.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/prefix.h"
#include "base/text.h"
#include "offline/db_keys.h"
#include "offline/db_status.h"
#include "offline/dir/backups.h"
#include "offline/dir/current.h"
#include "print/print.h"
#include "tool/diff.h"

enum { FAULTS_SHOWN_MAX = 1000 };

/* --- what all share ---------------------------------------------------------------------------------------- */

int offline_format(const struct offline_tool *t, unsigned allowed, enum cli_format *out,
                   struct errmsg *em)
{
    if (cli_format_parse(*t->write_out, out) < 0) {
        return cli_fail(em, CLI_BAD_FEATURE, "unsupported output format");
    }
    if ((allowed & 1U << *out) != 0) return CLI_OK;
    return cli_fail(em, CLI_BAD_FEATURE, "%s not supported as output format",
                    cli_text(*t->write_out));
}

static void put_warning(void *arg, const char *text)
{
    cli_put(arg, "warning: ");
    cli_put_visible(arg, bytes_str(text));
    cli_put(arg, "\n");
}

static void put_note(void *arg, const char *text)
{
    cli_put(arg, "note: ");
    cli_put_visible(arg, bytes_str(text));
    cli_put(arg, "\n");
}

void offline_use_source(struct offline_tool *t, const struct offline_source *source)
{
    t->opts.wal_dir = cli_text(source->wal_dir);
    t->opts.store_only = source->store_only;
    t->opts.warn = put_warning;
    t->opts.note = put_note;
    t->opts.warn_arg = t->err;
}

void offline_use_data_dir(struct offline_tool *t, struct cli_call *call,
                          const struct offline_source *source)
{
    if (source->data_dir.len == 0 || call->args.count >= OFFLINE_WORDS_MAX) return;
    t->opts.names_member = true;
    t->words[0] = source->data_dir;
    for (size_t i = 0; i < call->args.count; i++)
        t->words[i + 1] = call->args.items[i];
    call->args = (struct cli_words){t->words, call->args.count + 1};
}

static int open_any(struct offline_tool *t, struct bytes file, struct offline_db **out,
                    struct errmsg *em)
{
    if (!bytes_eq(file, bytes_str("-")))
        return offline_db_open_current(&t->opts, cli_text(file), out, em);
    int rc = offline_check_no_wal_dir("standard input", t->opts.wal_dir, em);
    if (rc == 0) rc = offline_spool_stdin(&t->opts, &t->input, em);
    return rc < 0 ? rc : offline_db_open_as(&t->opts, t->input.path, "standard input", out, em);
}

static int check_digest(struct bytes file, struct offline_db *db, struct errmsg *em)
{
    int rc = offline_db_check_digest(db, em);
    if (rc == E_CORRUPT) errmsg_prefix(em, "%s", cli_text(file));
    return rc;
}

int offline_tool_open(struct offline_tool *t, struct bytes file, struct offline_db **out,
                      struct errmsg *em)
{
    struct offline_db *db = NULL;
    int rc = open_any(t, file, &db, em);
    if (rc < 0) return rc;
    rc = check_digest(file, db, em);
    if (rc == E_CORRUPT && offline_db_was_rewritten(db)) {
        errmsg_set(em, "%s; upstream's etcd or etcdutl has written to it, which can hide damage",
                   em->text);
        put_warning(t->err, em->text);
        em->text[0] = '\0';
        rc = 0;
    } else if (rc == E_CORRUPT) {
        errmsg_set(em,
                   "%s; use another backup, or read this one unverified by cutting a "
                   "(decompressed) copy with `head -c %" PRIu64 "`",
                   em->text, offline_db_info(db)->total_bytes);
    }
    if (rc < 0) offline_db_close(db);
    if (rc == 0) *out = db;
    return rc;
}

/* Opens FILE, or `-`. Returns an exit code. */
static int open_db(struct offline_tool *t, struct bytes file, const struct offline_source *source,
                   struct offline_db **out, struct errmsg *em)
{
    offline_use_source(t, source);
    return offline_tool_open(t, file, out, em) < 0 ? CLI_ERROR : CLI_OK;
}

/* That FILE is there, before formats are looked at, as upstream does it. */
static int check_file(const struct offline_tool *t, struct bytes file, struct errmsg *em)
{
    const struct disk *d = t->opts.disk;
    struct disk_stat st;
    int rc = bytes_eq(file, bytes_str("-")) ? 0 : d->stat(d->arg, cli_text(file), &st);
    return rc == 0 ? CLI_OK : cli_fail(em, CLI_ERROR, "stat %s: %s", cli_text(file), err_text(rc));
}

int offline_wrong_count(struct cli_call *call, size_t wanted, struct errmsg *em)
{
    if (call->args.count == wanted) return CLI_OK;
    call->show_usage = true;
    return cli_fail(em, CLI_ERROR, "accepts %zu arg(s), received %zu", wanted, call->args.count);
}

static int out_of_memory(struct errmsg *em)
{
    return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
}

/* --- status -------------------------------------------------------------------------------------------------- */

const struct cli_flag offline_status_rows[OFFLINE_STATUS_ROWS] = {OFFLINE_DATA_DIR_ROW(0),
                                                                  OFFLINE_SOURCE_ROWS(0)};

struct faults {
    struct cli_out text; /* kept, the number comes first */
    unsigned count;
};

static int note_fault(void *arg, const char *what)
{
    struct faults *f = arg;
    if (f->count++ < FAULTS_SHOWN_MAX) cli_printf(&f->text, "\n%s", what);
    return 0;
}

/* Looks at the whole file again, for all that is wrong with it. */
static int say_faults(struct offline_tool *t, struct offline_db *db, struct errmsg *em)
{
    struct faults f = {.count = 0};
    struct errmsg why = {{0}};
    const struct convert_scan scan = {.fault = note_fault, .arg = &f};
    cli_out_init(&f.text, t->opts.alloc, -1);
    int rc = offline_db_scan(db, &scan, &why);
    if (f.count == 0 || rc == E_LOCKED) {
        cli_out_deinit(&f.text);
        return rc < 0 ? cli_fail(em, CLI_ERROR, "%s", why.text) : CLI_OK;
    }
    cli_printf(t->err, "Error: snapshot file integrity check failed. %u errors found.", f.count);
    cli_put_bytes(t->err, buf_bytes(&f.text.buf));
    cli_put(t->err, "\n");
    cli_out_deinit(&f.text);
    em->text[0] = '\0';
    return CLI_ERROR;
}

static void status_json(struct cli_out *o, const struct offline_status *s)
{
    struct json_writer w = cli_json_begin(o);
    json_put_uint(&w, "hash", s->hash);
    json_put_int(&w, "revision", s->revision);
    json_put_uint(&w, "totalKey", s->total_keys);
    json_put_uint(&w, "totalSize", s->total_bytes);
    json_put_str(&w, "version", s->version);
    cli_json_end(o, &w);
}

static void status_table(struct cli_out *o, const struct offline_status *s)
{
    static const char *const HEADINGS[] = {"HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE",
                                           "VERSION"};
    char hash[16], revision[24], keys[24], size[TEXT_SIZE_BYTES_MAX];
    snprintf(hash, sizeof hash, "%" PRIx32, s->hash);
    snprintf(revision, sizeof revision, "%" PRId64, s->revision);
    snprintf(keys, sizeof keys, "%" PRIu64, s->total_keys);
    text_size(s->total_bytes, size);
    const struct bytes cells[] = {bytes_str(hash), bytes_str(revision), bytes_str(keys),
                                  bytes_str(size), bytes_str(s->version)};
    cli_print_table(o, HEADINGS, sizeof cells / sizeof *cells, cells, 1);
}

static void print_status(struct cli_out *o, enum cli_format format, const struct offline_status *s)
{
    char size[TEXT_SIZE_BYTES_MAX];
    text_size(s->total_bytes, size);
    switch (format) {
    case CLI_SIMPLE:
        cli_printf(o, "%" PRIx32 ", %" PRId64 ", %" PRIu64 ", %s, %s\n", s->hash, s->revision,
                   s->total_keys, size, s->version);
        break;
    case CLI_FIELDS:
        cli_printf(o, "\"Hash\" : %" PRIu32 "\n\"Revision\" : %" PRId64 "\n", s->hash, s->revision);
        cli_printf(o, "\"Keys\" : %" PRIu64 "\n\"Size\" : %" PRIu64 "\n", s->total_keys,
                   s->total_bytes);
        cli_printf(o, "\"Version\" : %s\n", s->version);
        break;
    case CLI_JSON:
    case CLI_JSONL: status_json(o, s); break;
    case CLI_TABLE: status_table(o, s); break;
    case CLI_PROTOBUF: break;
    }
}

enum {
    SUM_FORMATS = 1 << CLI_SIMPLE | 1 << CLI_FIELDS | 1 << CLI_JSON | 1 << CLI_JSONL |
                  1 << CLI_TABLE
};

int offline_run_status(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct offline_tool *t = arg;
    struct offline_db *db = NULL;
    struct offline_status s;
    enum cli_format format = CLI_SIMPLE;
    offline_use_data_dir(t, call, call->values);
    if (call->args.count != 1) {
        return cli_fail(em, CLI_BAD_ARGS, "snapshot status requires exactly one argument");
    }
    int status = check_file(t, call->args.items[0], em);
    if (status == CLI_OK) status = offline_format(t, SUM_FORMATS, &format, em);
    t->opts.unnamed = true;
    t->opts.takes_newest = true;
    offline_use_source(t, call->values);
    if (status != CLI_OK) return status;
    if (open_any(t, call->args.items[0], &db, em) < 0) return CLI_ERROR;
    int rc = offline_db_outcome(db, offline_db_status(db, &s, em), em);
    if (rc == 0) print_status(t->out, format, &s);
    if (rc == 0 && check_digest(call->args.items[0], db, em) < 0) status = CLI_ERROR;
    if (rc < 0) {
        struct errmsg first = *em;
        status = rc == E_CORRUPT ? say_faults(t, db, em) : CLI_ERROR;
        if (status == CLI_OK) { /* the pages are sound, a row is not */
            *em = first;
            status = CLI_ERROR;
        }
    }
    offline_db_close(db);
    return status;
}

/* --- hashkv --------------------------------------------------------------------------------------------------- */

const struct cli_flag offline_hashkv_rows[OFFLINE_HASHKV_ROWS] = {
    {"rev", CLI_INT, 0, offsetof(struct offline_hashkv_values, revision), NULL,
     "last revision to hash; 0 means the latest", NULL},
    OFFLINE_DATA_DIR_ROW(offsetof(struct offline_hashkv_values, source)),
    OFFLINE_SOURCE_ROWS(offsetof(struct offline_hashkv_values, source))};

static void hashkv_table(struct cli_out *o, const struct offline_hashkv *h)
{
    static const char *const HEADINGS[] = {"HASH", "HASH REVISION", "COMPACT REVISION"};
    char hash[16], revision[24], compact[24];
    snprintf(hash, sizeof hash, "%" PRIu32, h->hash);
    snprintf(revision, sizeof revision, "%" PRId64, h->hash_revision);
    snprintf(compact, sizeof compact, "%" PRId64, h->compact_revision);
    const struct bytes cells[] = {bytes_str(hash), bytes_str(revision), bytes_str(compact)};
    cli_print_table(o, HEADINGS, 3, cells, 1);
}

static void hashkv_json(struct cli_out *o, const struct offline_hashkv *h)
{
    struct json_writer w = cli_json_begin(o);
    json_put_uint(&w, "hash", h->hash);
    json_put_int(&w, "hashRevision", h->hash_revision);
    json_put_int(&w, "compactRevision", h->compact_revision);
    cli_json_end(o, &w);
}

static void print_hashkv(struct cli_out *o, enum cli_format format, const struct offline_hashkv *h)
{
    switch (format) {
    case CLI_SIMPLE:
        cli_printf(o, "%" PRIu32 ", %" PRId64 ", %" PRId64 "\n", h->hash, h->hash_revision,
                   h->compact_revision);
        break;
    case CLI_FIELDS:
        cli_printf(o,
                   "\"Hash\" : %" PRIu32 "\n\"Hash revision\" : %" PRId64
                   "\n\"Compact revision\" : %" PRId64 "\n",
                   h->hash, h->hash_revision, h->compact_revision);
        break;
    case CLI_JSON:
    case CLI_JSONL: hashkv_json(o, h); break;
    case CLI_TABLE: hashkv_table(o, h); break;
    case CLI_PROTOBUF: break;
    }
}

int offline_run_hashkv(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct offline_tool *t = arg;
    const struct offline_hashkv_values *v = call->values;
    struct offline_db *db = NULL;
    struct offline_hashkv h;
    enum cli_format format = CLI_SIMPLE;
    offline_use_data_dir(t, call, &v->source);
    int status = offline_wrong_count(call, 1, em);
    if (status == CLI_OK) status = check_file(t, call->args.items[0], em);
    if (status == CLI_OK) status = offline_format(t, SUM_FORMATS, &format, em);
    if (status == CLI_OK) status = open_db(t, call->args.items[0], &v->source, &db, em);
    if (status != CLI_OK) return status;
    int rc = offline_db_outcome(db, offline_db_hashkv(db, v->revision, &h, em), em);
    if (rc == 0) print_hashkv(t->out, format, &h);
    offline_db_close(db);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

/* --- keys ------------------------------------------------------------------------------------------------------- */

static void put_fields(struct cli_out *o, const struct pb_kv *kv, bool with_value)
{
    cli_put(o, "\"Key\" : ");
    cli_put_quoted(o, kv->key);
    cli_printf(o,
               "\n\"CreateRevision\" : %" PRId64 "\n\"ModRevision\" : %" PRId64
               "\n\"Version\" : %" PRId64 "\n",
               kv->create_revision, kv->mod_revision, kv->version);
    if (with_value) {
        cli_put(o, "\"Value\" : ");
        cli_put_quoted(o, kv->value);
        cli_put(o, "\n");
    }
    cli_printf(o, "\"Lease\" : %" PRId64 "\n", kv->lease);
}

enum { KEY_FORMATS = 1 << CLI_SIMPLE | 1 << CLI_FIELDS | 1 << CLI_JSON | 1 << CLI_JSONL };

#define GET(field) offsetof(struct offline_get_values, field)

const struct cli_flag offline_get_rows[OFFLINE_GET_ROWS] = {
    {"rev", CLI_INT, 0, GET(revision), NULL, "revision to read; 0 means the latest", NULL},
    {"limit", CLI_INT, 0, GET(limit), NULL, "maximum number of keys; 0 means no limit", NULL},
    {"prefix", CLI_BOOL, 0, GET(prefix), NULL, "select all keys with the given prefix", NULL},
    {"from-key", CLI_BOOL, 0, GET(from_key), NULL, "select all keys from the given key onwards",
     NULL},
    {"keys-only", CLI_BOOL, 0, GET(keys_only), NULL, "print only the keys", NULL},
    {"count-only", CLI_BOOL, 0, GET(count_only), NULL, "print only the number of keys", NULL},
    {"print-value-only", CLI_BOOL, 0, GET(value_only), NULL, "print only the values", NULL},
    {"raw", CLI_BOOL, 0, GET(raw), NULL, "print one value with no newline", NULL},
    {"null", CLI_BOOL, '0', GET(null), NULL, "end each key and value with NUL", NULL},
    {"must-exist", CLI_BOOL, 0, GET(must_exist), NULL, "exit with status 6 if no key is found",
     NULL},
    OFFLINE_DATA_DIR_ROW(GET(source)),
    OFFLINE_SOURCE_ROWS(GET(source))};

static void put_lines(struct cli_out *o, const struct offline_get_values *v, const struct pb_kv *kv)
{
    struct bytes end = v->null ? bytes_of("", 1) : bytes_str("\n");
    if (v->raw) {
        cli_put_bytes(o, kv->value);
        return;
    }
    if (!v->value_only) {
        cli_put_bytes(o, kv->key);
        cli_put_bytes(o, end);
    }
    if (v->keys_only) return;
    cli_put_bytes(o, kv->value);
    cli_put_bytes(o, end);
}

/* Returns an exit code. */
static int put_kv(struct offline_tool *t, enum cli_format format,
                  const struct offline_get_values *v, const struct pb_kv *kv, struct errmsg *em)
{
    int status = CLI_OK;
    switch (format) {
    case CLI_SIMPLE:
        if (v->null && !v->raw)
            status = cli_check_nulls(kv->key, kv->value, !v->value_only, !v->keys_only, em);
        if (status == CLI_OK) put_lines(t->out, v, kv);
        break;
    case CLI_FIELDS: put_fields(t->out, kv, !v->keys_only); break;
    case CLI_JSON:
    case CLI_JSONL:
        offline_put_pair(t->out, kv, !v->keys_only);
        cli_put(t->out, "\n");
        break;
    case CLI_TABLE:
    case CLI_PROTOBUF: break;
    }
    return status;
}

/* Prints keys up to the limit. Returns 0 or an error; E_CLOSED when nobody reads on. */
static int put_keys(struct offline_tool *t, enum cli_format format,
                    const struct offline_get_values *v, struct offline_keys *k, struct errmsg *em)
{
    struct pb_kv kv;
    int rc = 0;
    /* `import --sync` must not take a part of the pairs for all of them. */
    if (format == CLI_SIMPLE && v->null && !v->keys_only && !v->value_only) t->out->closer = "";
    if (format == CLI_JSON || format == CLI_JSONL) t->out->closer = "}";
    for (int64_t n = 0; v->limit <= 0 || n < v->limit; n++) {
        rc = offline_keys_next(k, &kv, em);
        if (rc < 0) break;
        if (put_kv(t, format, v, &kv, em) != CLI_OK) return E_UNSUPPORTED;
        if (t->out->rc < 0) return 0; /* cli_run() tells */
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

/* The words of a `get`, before they are a range. Returns an exit code. */
static int check_get(const struct cli_call *call, const struct offline_get_values *v,
                     struct errmsg *em)
{
    size_t args = call->args.count;
    if (args < 2 || args > 3) {
        return cli_fail(em, CLI_BAD_ARGS, "get needs a file, a key and an optional range end");
    }
    unsigned ends = (args == 3) + v->prefix + v->from_key;
    if (ends > 1) {
        return cli_fail(em, CLI_BAD_ARGS, "give only one of --prefix, --from-key and a range end");
    }
    if (v->count_only && v->limit > 0)
        return cli_fail(em, CLI_BAD_ARGS, "--count-only counts the whole range, so omit --limit");
    if (ends == 0 && call->args.items[1].len == 0) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "the key is empty: add --prefix or --from-key to get all keys");
    }
    return CLI_OK;
}

static int get_range(const struct cli_call *call, const struct offline_get_values *v,
                     struct buf *end, struct offline_keys_opts *o, struct errmsg *em)
{
    int status = check_get(call, v, em);
    if (status != CLI_OK) return status;
    o->revision = v->revision;
    o->key = call->args.items[1];
    if (call->args.count == 3) o->end = call->args.items[2];
    int rc = v->prefix ? prefix_put_end(end, o->key) : 0;
    if (rc == 0 && v->from_key) rc = buf_put_u8(end, 0);
    if (end->len > 0) o->end = buf_bytes(end);
    return rc < 0 ? out_of_memory(em) : CLI_OK;
}

static int show_range(struct offline_tool *t, const struct offline_get_values *v,
                      enum cli_format format, struct offline_db *db,
                      const struct offline_keys_opts *o, struct errmsg *em)
{
    struct offline_keys *k = NULL;
    int rc = offline_keys_open(db, o, &k, em);
    if (rc < 0) return CLI_ERROR;
    uint64_t count = offline_keys_count(k);
    if (v->must_exist && count == 0) {
        offline_keys_close(k);
        return cli_fail(em, (enum cli_exit)OFFLINE_EXIT_NOT_FOUND, "key not found");
    }
    if (v->count_only)
        cli_printf(t->out, "%" PRIu64 "\n", count);
    else
        rc = put_keys(t, format, v, k, em);
    offline_keys_close(k);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

int offline_run_get(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct offline_tool *t = arg;
    const struct offline_get_values *v = call->values;
    struct offline_keys_opts o = {.revision = 0};
    struct offline_db *db = NULL;
    enum cli_format format = CLI_SIMPLE;
    struct buf end;
    buf_init(&end, t->opts.alloc, SIZE_MAX / 2);
    offline_use_data_dir(t, call, &v->source);
    int status = get_range(call, v, &end, &o, em);
    if (status == CLI_OK) status = offline_format(t, KEY_FORMATS, &format, em);
    if (status == CLI_OK) status = open_db(t, call->args.items[0], &v->source, &db, em);
    if (status == CLI_OK) status = show_range(t, v, format, db, &o, em);
    if (db != NULL && offline_db_outcome(db, 0, em) < 0) status = CLI_ERROR;
    offline_db_close(db);
    buf_deinit(&end);
    return status;
}

/* Of commands that print lines, in words or as JSON. */
enum { LINE_FORMATS = 1U << CLI_SIMPLE | 1U << CLI_JSON | 1U << CLI_JSONL };

/* --- export -------------------------------------------------------------------------------------------------------- */

const struct cli_flag offline_export_rows[OFFLINE_EXPORT_ROWS] = {
    {"rev", CLI_INT, 0, offsetof(struct offline_export_values, revision), NULL,
     "revision to read; 0 means the latest", NULL},
    {"prefix", CLI_STRING, 0, offsetof(struct offline_export_values, prefix), NULL,
     "select only keys with this prefix", NULL},
    {"null", CLI_BOOL, '0', offsetof(struct offline_export_values, null), NULL,
     "print keys and values terminated by NUL instead of JSON", NULL},
    OFFLINE_DATA_DIR_ROW(offsetof(struct offline_export_values, source)),
    OFFLINE_SOURCE_ROWS(offsetof(struct offline_export_values, source))};

/* All keys of a prefix, "" being every key there is. */
static int open_prefix(struct offline_tool *t, struct offline_db *db, struct bytes prefix,
                       int64_t revision, struct offline_keys **out, struct errmsg *em)
{
    struct buf end;
    buf_init(&end, t->opts.alloc, SIZE_MAX / 2);
    int rc = prefix_put_end(&end, prefix);
    const struct offline_keys_opts o = {
        .key = prefix, .end = buf_bytes(&end), .revision = revision};
    if (rc < 0)
        errmsg_set(em, "%s", err_text(rc));
    else
        rc = offline_keys_open(db, &o, out, em);
    buf_deinit(&end);
    return rc;
}

int offline_run_export(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct offline_tool *t = arg;
    const struct offline_export_values *v = call->values;
    const struct offline_get_values lines = {.null = v->null};
    struct offline_db *db = NULL;
    struct offline_keys *k = NULL;
    enum cli_format format = CLI_SIMPLE;
    offline_use_data_dir(t, call, &v->source);
    const size_t count = call->args.count;
    if (count != 1 && (count != 2 || v->prefix.len > 0))
        return cli_fail(em, CLI_BAD_ARGS, "export needs one file, and at most one prefix");
    const struct bytes prefix = count == 2 ? call->args.items[1] : v->prefix;
    int status = offline_format(t, LINE_FORMATS, &format, em);
    if (status == CLI_OK) status = open_db(t, call->args.items[0], &v->source, &db, em);
    if (status != CLI_OK) return status;
    int rc = open_prefix(t, db, prefix, v->revision, &k, em);
    if (rc == 0 && !v->null) {
        struct json_writer w = cli_json_begin(t->out);
        json_put_int(&w, "revision", offline_keys_revision(k));
        json_put_uint(&w, "count", offline_keys_count(k));
        cli_json_end(t->out, &w);
    }
    if (rc == 0) rc = put_keys(t, v->null ? CLI_SIMPLE : CLI_JSONL, &lines, k, em);
    rc = offline_db_outcome(db, rc, em);
    if (rc < 0) cli_out_break_off(t->out);
    offline_keys_close(k);
    offline_db_close(db);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

/* --- diff ----------------------------------------------------------------------------------------------------------- */

static int next_key(void *arg, struct pb_kv *out, struct errmsg *em)
{
    return offline_keys_next(arg, out, em);
}

/* Opens both sides, and compares. Returns 0 or an error. */
static int diff_files(struct offline_tool *t, const struct cli_call *call,
                      const struct offline_diff_values *v, struct offline_diff_out *d,
                      struct errmsg *em)
{
    struct offline_db *db[2] = {NULL, NULL};
    struct offline_keys *k[2] = {NULL, NULL};
    int rc = 0;
    for (unsigned i = 0; i < 2 && rc == 0; i++) {
        int64_t revision = i == 0 ? v->revision : v->revision_b;
        const struct offline_source source = offline_diff_source(t->opts.disk, call, i);
        if (open_db(t, call->args.items[i], &source, &db[i], em) != CLI_OK) {
            rc = E_INVAL; /* the words name the file */
            break;
        }
        rc = open_prefix(t, db[i], v->prefix, revision, &k[i], em);
        if (rc < 0) errmsg_prefix(em, "%s", cli_text(call->args.items[i]));
    }
    const struct offline_key_stream sides[2] = {{next_key, k[0]}, {next_key, k[1]}};
    if (rc == 0) rc = offline_diff(sides, v->value_only, offline_put_difference, d, em);
    for (unsigned i = 0; i < 2; i++) {
        if (db[i] != NULL) rc = offline_db_outcome(db[i], rc, em);
        offline_keys_close(k[i]);
        offline_db_close(db[i]);
    }
    return rc;
}

int offline_run_diff(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct offline_tool *t = arg;
    const struct offline_diff_values *v = call->values;
    struct offline_diff_out d = {.out = t->out, .null = v->null, .patch = v->patch, .em = em};
    if (call->args.count != 2) return cli_fail(em, CLI_BAD_ARGS, "diff needs two files");
    int status = offline_format(t, LINE_FORMATS, &d.format, em);
    if (status == CLI_OK) status = offline_check_patch(&d, em);
    if (status != CLI_OK) return status;
    int rc = diff_files(t, call, v, &d, em);
    return offline_diff_status(&d, rc);
}
