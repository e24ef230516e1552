/* The grammar of txn, line by line. */
#include "cli/txn.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/text.h"
#include "cli/kv.h"
#include "cli/strict.h"
#include "pb/pack.h"

enum { MESSAGE_BYTES_MAX = 64 * 1024 };

void cli_txn_init(struct cli_txn *t, struct arena *arena)
{
    *t = (struct cli_txn){.arena = arena};
    etcdserverpb__txn_request__init(&t->request);
}

/* --- lists ------------------------------------------------------------------------------------------ */

/* Makes room for one more pointer in a list of the arena. */
static int reserve_one(struct arena *arena, void *list_of_pointers, size_t count, size_t *capacity)
{
    void **list = NULL;
    if (count < *capacity) return 0;
    size_t more = *capacity == 0 ? 8 : *capacity * 2;
    void **bigger = arena_new(arena, more * sizeof *bigger);
    if (bigger == NULL) return E_NOMEM;
    memcpy(&list, list_of_pointers, sizeof list);
    if (count > 0) memcpy(bigger, list, count * sizeof *bigger);
    memcpy(list_of_pointers, &bigger, sizeof bigger);
    *capacity = more;
    return 0;
}

/* --- comparisons ------------------------------------------------------------------------------------- */

/* One line taken apart; what was not read is empty. */
struct parts {
    struct bytes target, key, op, value;
    struct bytes rest; /* after the value */
};

/* Returns whether there were any. */
static bool skip_blanks(struct bytes *text)
{
    const size_t before = text->len;
    while (text->len > 0 && (text->data[0] == ' ' || text->data[0] == '\t'))
        *text = bytes_of(text->data + 1, text->len - 1);
    return text->len < before;
}

/* KEY ")" blank OP blank VALUE. Errors: E_INVAL, with `p` as far as it went; E_NOMEM. */
static int split_compare(struct bytes rest, struct arena *arena, struct parts *p)
{
    (void)skip_blanks(&rest);
    int rc = cli_unquote(&rest, arena, &p->key);
    if (rc < 0) return rc;
    if (rest.len < 2 || rest.data[0] != ')') return E_INVAL;
    rest = bytes_of(rest.data + 1, rest.len - 1);
    if (!skip_blanks(&rest)) return E_INVAL;
    size_t n = 0;
    while (n < rest.len && rest.data[n] != ' ' && rest.data[n] != '\t')
        n++;
    p->op = bytes_of(rest.data, n);
    rest = bytes_of(rest.data + n, rest.len - n);
    if (!skip_blanks(&rest)) return E_INVAL;
    rc = cli_unquote(&rest, arena, &p->value);
    p->rest = text_trim(rest);
    return rc;
}

static int malformed(struct cli_txn *t, struct bytes line, const struct parts *p, struct errmsg *em)
{
    struct alloc alloc = arena_alloc(t->arena);
    struct buf b;
    buf_init(&b, &alloc, MESSAGE_BYTES_MAX);
    int rc = buf_put_bytes(&b, line);
    if (rc == 0) rc = buf_put_str(&b, "; got ");
    if (rc == 0) rc = buf_put_bytes(&b, p->target);
    if (rc == 0) rc = buf_put_u8(&b, '(');
    if (rc == 0) rc = text_put_quoted(&b, p->key);
    if (rc == 0) rc = buf_put_str(&b, ") ");
    if (rc == 0) rc = buf_put_bytes(&b, p->op);
    if (rc == 0) rc = buf_put_u8(&b, ' ');
    if (rc == 0) rc = text_put_quoted(&b, p->value);
    if (rc == E_NOMEM) return cli_fail_rc(em, E_NOMEM);
    return cli_fail(em, CLI_BAD_INPUT, "malformed comparison: %.*s", (int)b.len,
                    b.len == 0 ? "" : (const char *)b.data);
}

#define TARGET(name, member)                                                                       \
    ETCDSERVERPB__COMPARE__COMPARE_TARGET__##name, ETCDSERVERPB__COMPARE__TARGET_UNION_##member

static const struct target {
    const char *name, *short_name;
    Etcdserverpb__Compare__CompareTarget target;
    Etcdserverpb__Compare__TargetUnionCase which;
    unsigned base; /* of the number; 0: a value */
} TARGETS[] = {
    {"version", "ver", TARGET(VERSION, VERSION), 10},
    {"create", "c", TARGET(CREATE, CREATE_REVISION), 10},
    {"mod", "m", TARGET(MOD, MOD_REVISION), 10},
    {"value", "val", TARGET(VALUE, VALUE), 0},
    {"lease", "lease", TARGET(LEASE, LEASE), 16},
};

static const struct target *target_named(struct bytes name)
{
    for (size_t i = 0; i < sizeof TARGETS / sizeof *TARGETS; i++) {
        if (bytes_eq(name, bytes_str(TARGETS[i].name)) ||
            bytes_eq(name, bytes_str(TARGETS[i].short_name)))
            return &TARGETS[i];
    }
    return NULL;
}

static int parse_number(const struct target *target, struct bytes text, int64_t *out)
{
    if (target->base == 0) return 0;
    return target->base == 16 ? cli_parse_lease(text, out, NULL)
                              : text_parse_int(text, target->base, out, NULL);
}

static int set_result(struct bytes op, Etcdserverpb__Compare *c)
{
    static const struct {
        const char *op;
        Etcdserverpb__Compare__CompareResult result;
    } OPS[] = {{"=", ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL},
               {"!=", ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL},
               {">", ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER},
               {"<", ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS}};
    for (size_t i = 0; i < sizeof OPS / sizeof *OPS; i++) {
        if (!bytes_eq(op, bytes_str(OPS[i].op))) continue;
        c->result = OPS[i].result;
        return 0;
    }
    return E_INVAL;
}

static int add_compare(struct cli_txn *t, const Etcdserverpb__Compare *c, struct errmsg *em)
{
    Etcdserverpb__Compare *kept = arena_new(t->arena, sizeof *kept);
    if (kept == NULL || reserve_one(t->arena, &t->request.compare, t->request.n_compare,
                                    &t->capacity[CLI_TXN_COMPARES]) < 0) {
        return cli_fail_rc(em, E_NOMEM);
    }
    *kept = *c;
    t->request.compare[t->request.n_compare++] = kept;
    return CLI_OK;
}

static int compare_line(struct cli_txn *t, struct bytes line, struct errmsg *em)
{
    const char *text = cli_text(line);
    struct parts p = {0};
    const uint8_t *open = memchr(line.data, '(', line.len);
    if (open == NULL) return cli_fail(em, CLI_BAD_INPUT, "malformed comparison: %s", text);
    p.target = bytes_of(line.data, (size_t)(open - line.data));
    int rc = split_compare(bytes_of(open + 1, line.len - p.target.len - 1), t->arena, &p);
    if (rc == E_NOMEM) return cli_fail_rc(em, E_NOMEM);
    if (rc < 0) return malformed(t, line, &p, em);
    if (p.rest.len > 0 && p.rest.data[0] != '#') {
        return cli_fail(em, CLI_BAD_INPUT,
                        "line %zu: text follows the comparison; write one comparison on each line",
                        t->line);
    }
    const struct target *target = target_named(p.target);
    if (target == NULL) {
        return cli_fail(em, CLI_BAD_INPUT, "malformed comparison: %s (unknown target %.*s)", text,
                        (int)p.target.len, (const char *)p.target.data);
    }
    Etcdserverpb__Compare c = ETCDSERVERPB__COMPARE__INIT;
    int64_t number = 0;
    if (parse_number(target, p.value, &number) < 0)
        return cli_fail(em, CLI_BAD_INPUT, "invalid txn compare request: %s", text);
    if (set_result(p.op, &c) < 0) {
        return cli_fail(em, CLI_BAD_INPUT, "malformed comparison: %s (unknown operator %.*s)", text,
                        (int)p.op.len, (const char *)p.op.data);
    }
    c.target = target->target;
    c.key = pb_binary(p.key);
    c.target_union_case = target->which;
    c.version = number; /* all numbers of the union lie in the same place */
    if (target->base == 0) c.value = pb_binary(p.value);
    return add_compare(t, &c, em);
}

/* --- requests ------------------------------------------------------------------------------------------ */

/* A line as one of the three commands. */
struct verb {
    const char *name;
    const struct cli_flag *rows;
    size_t row_count, values_bytes, request_bytes;
    Etcdserverpb__RequestOp__RequestCase which;
};

static int make_request(struct cli_txn *t, const struct verb *v, const void *values,
                        const struct cli_words *args, Etcdserverpb__RequestOp *op,
                        struct errmsg *em)
{
    void *request = arena_new(t->arena, v->request_bytes);
    if (request == NULL) return cli_fail_rc(em, E_NOMEM);
    op->request_case = v->which;
    op->request_range = request; /* all pointers of the union lie in the same place */
    if (v->rows == cli_get_rows) return cli_get_request(values, args, t->arena, request, em);
    if (v->rows == cli_put_rows) return cli_put_request(values, args, BYTES_EMPTY, request, em);
    const int status = cli_del_request(values, args, t->arena, request, &t->risky, em);
    if (t->risky) {
        t->from = args->items[0];
        t->to = args->items[1];
    }
    return status;
}

static const struct verb VERBS[] = {
    {"get", cli_get_rows, CLI_GET_ROWS, sizeof(struct cli_get_values),
     sizeof(Etcdserverpb__RangeRequest), ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE},
    {"put", cli_put_rows, CLI_PUT_ROWS, sizeof(struct cli_put_values),
     sizeof(Etcdserverpb__PutRequest), ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT},
    {"del", cli_del_rows, CLI_DEL_ROWS, sizeof(struct cli_del_values),
     sizeof(Etcdserverpb__DeleteRangeRequest),
     ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE}};

/* No two of the names begin alike, so any beginning names one, as on the command line. */
static const struct verb *verb_named(struct bytes word)
{
    for (size_t i = 0; i < sizeof VERBS / sizeof *VERBS && word.len > 0; i++) {
        if (word.len <= 3 && memcmp(VERBS[i].name, word.data, word.len) == 0) return &VERBS[i];
    }
    return NULL;
}

/* Upstream drops a quote that is not closed, and arguments after the second. That would store a
 * part of a value, or read or delete other keys, so only a comment may be dropped. */
static int check_dropped(struct cli_txn *t, const struct verb *v, struct bytes line,
                         const struct cli_words *args, struct errmsg *em)
{
    const struct bytes third = args->count > 2 ? args->items[2] : BYTES_EMPTY;
    const bool has_hash = third.len > 0 && third.data[0] == '#';
    const struct bytes rest = cli_skip_words(line, has_hash ? third : BYTES_EMPTY);
    if (rest.len > 0 && rest.data[0] == '#') {
        t->dropped = "the words from # on are ignored, except flags; quote a value that has them";
    } else if (rest.len > 0) {
        return cli_fail(
            em, CLI_BAD_INPUT,
            "line %zu: a quote is not closed; write a newline inside a value as \"\\n\"", t->line);
    } else if (args->count > 2 && v->rows != cli_del_rows) {
        return cli_fail(em, CLI_BAD_INPUT,
                        "line %zu: %s has %zu arguments but takes at most 2; put quotes around a "
                        "key or value with spaces, as in put key '{\"a\": 1}'",
                        t->line, v->name, args->count);
    }
    return CLI_OK;
}

static int make_op(struct cli_txn *t, struct bytes line, struct cli_words words,
                   Etcdserverpb__RequestOp *op, struct errmsg *em)
{
    const struct verb *v = verb_named(words.items[0]);
    struct cli_flags flags = {.arena = t->arena};
    void *values = v == NULL ? NULL : arena_zero(t->arena, v->values_bytes);
    if (v == NULL) return cli_fail(em, CLI_BAD_INPUT, "invalid txn request: %s", cli_text(line));
    if (values == NULL || cli_flags_add(&flags, v->rows, v->row_count, values) < 0)
        return cli_fail_rc(em, E_NOMEM);
    struct cli_words args = {words.items + 1, words.count - 1};
    struct errmsg cause;
    int rc = cli_flags_parse(&flags, &args, &cause);
    if (rc == E_NOMEM) return cli_fail_rc(em, E_NOMEM);
    if (rc < 0) {
        t->usage_of = v->name;
        return cli_fail(em, CLI_BAD_INPUT, "invalid txn request: %s", cli_text(line));
    }
    int status = check_dropped(t, v, line, &args, em);
    if (status == CLI_OK) status = cli_check_flags(&flags, em);
    return status != CLI_OK ? status : make_request(t, v, values, &args, op, em);
}

static int request_line(struct cli_txn *t, struct bytes line, struct errmsg *em)
{
    struct cli_words words;
    int rc = cli_split_words(line, t->arena, &words);
    if (rc == E_NOMEM) return cli_fail_rc(em, E_NOMEM);
    if (rc < 0) return cli_fail(em, CLI_BAD_INPUT, "invalid syntax");
    if (words.count < 2)
        return cli_fail(em, CLI_BAD_INPUT, "invalid txn compare request: %s", cli_text(line));
    Etcdserverpb__RequestOp *op = arena_new(t->arena, sizeof *op);
    if (op == NULL) return cli_fail_rc(em, E_NOMEM);
    etcdserverpb__request_op__init(op);
    int status = make_op(t, line, words, op, em);
    if (status != CLI_OK) return status;
    bool success = t->part == CLI_TXN_SUCCESS;
    Etcdserverpb__RequestOp ***list = success ? &t->request.success : &t->request.failure;
    size_t *count = success ? &t->request.n_success : &t->request.n_failure;
    if (reserve_one(t->arena, list, *count, &t->capacity[t->part]) < 0)
        return cli_fail_rc(em, E_NOMEM);
    (*list)[(*count)++] = op;
    return CLI_OK;
}

/* --- lines ---------------------------------------------------------------------------------------------- */

/* Adds the remedy to the error of a line that is in the wrong part. */
static int explain_place(const struct cli_txn *t, struct bytes line, int status, struct errmsg *em)
{
    const char *text = cli_text(line);
    size_t word = strcspn(text, " \t(");
    bool is_request = text[word] != '(' && word == 3 && verb_named(bytes_of(text, word)) != NULL;
    bool is_comparison = text[word] == '(';
    if (status != CLI_BAD_INPUT) return status;
    if (t->part == CLI_TXN_COMPARES && is_request) {
        errmsg_set(em,
                   "%s; line %zu is a request, so an empty line must end the comparisons before it",
                   em->text, t->line);
    } else if (t->part != CLI_TXN_COMPARES && is_comparison) {
        errmsg_set(em, "%s; line %zu is a comparison, so remove the empty line before it", em->text,
                   t->line);
    }
    return status;
}

int cli_txn_line(struct cli_txn *t, struct bytes line, struct errmsg *em)
{
    ASSERT(t->part < CLI_TXN_DONE);
    t->risky = false;
    t->dropped = NULL;
    t->line++;
    line = text_trim(line);
    if (line.len == 0) {
        t->part = (enum cli_txn_part)(t->part + 1);
        return CLI_OK;
    }
    /* Messages quote the line, and the request keeps parts of it. */
    line = arena_copy(t->arena, line);
    if (line.data == NULL) return cli_fail_rc(em, E_NOMEM);
    int status = t->part == CLI_TXN_COMPARES ? compare_line(t, line, em)
                                             : request_line(t, line, em);
    return explain_place(t, line, status, em);
}
