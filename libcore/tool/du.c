/* Sums by prefix; see du.h.
 *
 * A record of the sort is the four sums, complemented so that the largest comes first, followed by
 * the prefix. */
#include "tool/du.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/text.h"
#include "pb/wire.h"

enum { SUMS_BYTES = 32, COLUMNS_MAX = 5 };

int offline_du_init(struct offline_du *du)
{
    const struct offline_du_values *v = du->values;
    buf_init(&du->path, du->opts->alloc, OFFLINE_SORT_RECORD_BYTES_MAX);
    buf_init(&du->record, du->opts->alloc, OFFLINE_SORT_RECORD_BYTES_MAX);
    if (v->depth < 0 || v->depth > OFFLINE_DU_DEPTH_MAX)
        return cli_fail(du->em, CLI_BAD_ARGS, "--depth must be from 0 to %d", OFFLINE_DU_DEPTH_MAX);
    if (v->separator.len != 1)
        return cli_fail(du->em, CLI_BAD_ARGS, "--separator must be one byte");
    if (du->format == CLI_FIELDS || du->format == CLI_PROTOBUF)
        return cli_fail(du->em, CLI_BAD_FEATURE, "du prints only simple, table, json or jsonl");
    du->open = 1;
    du->lengths[0] = du->prefix.len;
    int rc = buf_put_bytes(&du->path, du->prefix);
    if (rc == 0) rc = offline_sort_new(du->opts, 0, &du->finished, du->em);
    return rc < 0 ? cli_fail(du->em, CLI_ERROR, "%s", err_text(rc)) : CLI_OK;
}

void offline_du_deinit(struct offline_du *du)
{
    offline_sort_free(du->finished);
    buf_deinit(&du->path);
    buf_deinit(&du->record);
}

/* --- summing ---------------------------------------------------------------------------------- */

static struct bytes deepest(const struct offline_du *du)
{
    return bytes_of(du->path.data, du->lengths[du->open - 1]);
}

static int close_level(struct offline_du *du)
{
    const struct offline_du_sum *sum = &du->sums[du->open - 1];
    uint8_t sums[SUMS_BYTES];
    endian_store_be64(sums, ~sum->bytes);
    endian_store_be64(sums + 8, ~sum->history_bytes);
    endian_store_be64(sums + 16, ~sum->keys);
    endian_store_be64(sums + 24, ~sum->history_rows);
    buf_reset(&du->record);
    int rc = buf_put(&du->record, sums, sizeof sums);
    if (rc == 0) rc = buf_put_bytes(&du->record, deepest(du));
    du->open--;
    return rc < 0 ? rc : offline_sort_put(du->finished, buf_bytes(&du->record), du->em);
}

/* A separator right after the prefix, as in "/a/b" or in "/a" + "/b", does not end a level. */
static int open_levels(struct offline_du *du, struct bytes key)
{
    size_t at = du->path.len = deepest(du).len;
    if (du->open == 1) at++;
    while (du->open <= (size_t)du->values->depth && at < key.len) {
        const uint8_t *end = memchr(key.data + at, du->values->separator.data[0], key.len - at);
        if (end == NULL) break;
        at = (size_t)(end - key.data) + 1;
        int rc = buf_put(&du->path, key.data + du->path.len, at - du->path.len);
        if (rc < 0) return rc;
        du->lengths[du->open] = at;
        du->sums[du->open++] = (struct offline_du_sum){0};
    }
    return 0;
}

static bool is_below(struct bytes key, struct bytes prefix)
{
    return key.len >= prefix.len && bytes_eq(bytes_of(key.data, prefix.len), prefix);
}

int offline_du_add(void *arg, struct bytes key, uint64_t bytes, bool history)
{
    struct offline_du *du = arg;
    int rc = 0;
    ASSERT(du->open > 0);
    while (rc == 0 && du->open > 1 && !is_below(key, deepest(du)))
        rc = close_level(du);
    if (rc == 0) rc = open_levels(du, key);
    for (size_t i = 0; i < du->open; i++) {
        struct offline_du_sum *sum = &du->sums[i];
        *(history ? &sum->history_bytes : &sum->bytes) += bytes;
        *(history ? &sum->history_rows : &sum->keys) += 1;
    }
    return rc;
}

/* --- printing --------------------------------------------------------------------------------- */

struct row {
    struct offline_du_sum sum;
    struct bytes prefix;
};

static struct row row_of(struct bytes record)
{
    return (struct row){.sum = {.bytes = ~endian_load_be64(record.data),
                                .history_bytes = ~endian_load_be64(record.data + 8),
                                .keys = ~endian_load_be64(record.data + 16),
                                .history_rows = ~endian_load_be64(record.data + 24)},
                        .prefix = bytes_of(record.data + SUMS_BYTES, record.len - SUMS_BYTES)};
}

static void put_name(struct cli_out *out, struct bytes prefix)
{
    cli_put_plain(out, prefix.len > 0 ? prefix : bytes_str("total"));
}

static void put_simple(const struct offline_du *du, struct cli_out *out, const struct row *r)
{
    cli_printf(out, "%" PRIu64 "\t%" PRIu64 "\t", r->sum.bytes, r->sum.keys);
    if (du->with_history)
        cli_printf(out, "%" PRIu64 "\t%" PRIu64 "\t", r->sum.history_bytes, r->sum.history_rows);
    (du->values->null ? cli_put_shown : put_name)(out, r->prefix);
}

static void put_json(const struct offline_du *du, struct cli_out *out, const struct row *r)
{
    struct json_writer w = cli_json_begin(out);
    bool is_text = pb_utf8_valid(r->prefix);
    (is_text ? json_put_text : json_put_base64)(&w, is_text ? "prefix" : "prefix_b64", r->prefix);
    json_put_uint(&w, "bytes", r->sum.bytes);
    json_put_uint(&w, "keys", r->sum.keys);
    if (du->with_history) {
        json_put_uint(&w, "history_bytes", r->sum.history_bytes);
        json_put_uint(&w, "history_rows", r->sum.history_rows);
    }
    json_end_object(&w);
    cli_json_done(out, &w);
}

struct cells {
    struct arena arena;
    struct buf cells;    /* struct bytes, in `arena` */
    struct cli_out cell; /* the one being written */
};

static int end_cell(struct cells *t)
{
    struct bytes text = arena_copy(&t->arena, buf_bytes(&t->cell.buf));
    buf_reset(&t->cell.buf);
    if (t->cell.rc < 0) return t->cell.rc;
    return text.data == NULL ? E_NOMEM : buf_put(&t->cells, &text, sizeof text);
}

static int put_size_and_count(struct cells *t, uint64_t bytes, uint64_t count)
{
    char size[TEXT_SIZE_BYTES_MAX];
    text_size(bytes, size);
    cli_put(&t->cell, size);
    int rc = end_cell(t);
    cli_printf(&t->cell, "%" PRIu64, count);
    return rc < 0 ? rc : end_cell(t);
}

static int put_cells(const struct offline_du *du, struct cells *t, const struct row *r)
{
    put_name(&t->cell, r->prefix);
    int rc = end_cell(t);
    if (rc == 0) rc = put_size_and_count(t, r->sum.bytes, r->sum.keys);
    if (rc == 0 && du->with_history)
        rc = put_size_and_count(t, r->sum.history_bytes, r->sum.history_rows);
    return rc;
}

static int print_table(struct offline_du *du, struct cli_out *out)
{
    static const char *const HEADINGS[COLUMNS_MAX] = {"PREFIX", "SIZE", "KEYS", "HISTORY SIZE",
                                                      "HISTORY ROWS"};
    struct cells t;
    struct bytes record;
    int rc = 0;
    arena_init(&t.arena, du->opts->alloc, SIZE_MAX / 2);
    buf_init(&t.cells, du->opts->alloc, SIZE_MAX / 2);
    cli_out_init(&t.cell, du->opts->alloc, -1);
    while (rc == 0 && (rc = offline_sort_next(du->finished, &record, du->em)) == 0) {
        const struct row row = row_of(record);
        rc = put_cells(du, &t, &row);
    }
    if (rc == E_NOTFOUND)
        cli_print_table(out, HEADINGS, du->with_history ? COLUMNS_MAX : COLUMNS_MAX - 2,
                        (const struct bytes *)(const void *)t.cells.data,
                        (size_t)offline_sort_count(du->finished));
    cli_out_deinit(&t.cell);
    buf_deinit(&t.cells);
    arena_deinit(&t.arena);
    return rc;
}

static int print_lines(struct offline_du *du, struct cli_out *out)
{
    const char end = du->values->null ? '\0' : '\n';
    struct bytes record;
    int rc = 0;
    while (out->rc == 0 && (rc = offline_sort_next(du->finished, &record, du->em)) == 0) {
        const struct row row = row_of(record);
        (du->format == CLI_SIMPLE ? put_simple : put_json)(du, out, &row);
        cli_put_bytes(out, bytes_of(&end, 1));
    }
    return rc;
}

int offline_du_print(struct offline_du *du, struct cli_out *out)
{
    int rc = 0;
    while (rc == 0 && du->open > 0)
        rc = close_level(du);
    if (rc == 0) rc = offline_sort_end(du->finished, du->em);
    if (rc == 0) rc = du->format == CLI_TABLE ? print_table(du, out) : print_lines(du, out);
    return rc == E_NOTFOUND ? 0 : rc;
}
