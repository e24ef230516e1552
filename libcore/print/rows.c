/* Rows of values: lines, JSON lines, fields, a table. */
#include "print/rows.h"

#include "base/assert.h"
#include "base/err.h"

void cli_rows_begin(struct cli_rows *r, struct cli_out *out, struct arena *arena,
                    const struct cli_column *columns, size_t count)
{
    ASSERT(count > 0 && count <= CLI_COLUMNS_MAX);
    *r = (struct cli_rows){.out = out, .arena = arena, .columns = columns, .count = count};
    buf_init(&r->texts, arena->alloc, SIZE_MAX / 2);
}

static void end_line(const struct cli_rows *r)
{
    cli_put_bytes(r->out, r->null ? bytes_of("", 1) : bytes_str("\n"));
}

static void put_value(const struct cli_rows *r, size_t i, const char *text)
{
    if (r->columns[i].number) {
        cli_put(r->out, text);
    } else {
        cli_put_json(r->out, bytes_str(text));
    }
}

static void put_simple(const struct cli_rows *r, const char *const *texts)
{
    for (size_t i = 0; i < r->count; i++) {
        cli_put(r->out, i == 0 ? "" : ", ");
        (r->null ? cli_put_shown : cli_put_visible)(r->out, bytes_str(texts[i]));
    }
    end_line(r);
}

static void put_json(const struct cli_rows *r, const char *const *texts)
{
    struct json_writer w = cli_json_begin(r->out);
    for (size_t i = 0; i < r->count; i++) {
        const struct cli_column *c = &r->columns[i];
        (c->number ? json_put_raw : json_put_text)(&w, c->name, bytes_str(texts[i]));
    }
    json_end_object(&w);
    cli_json_done(r->out, &w);
    end_line(r);
}

static void put_fields(const struct cli_rows *r, const char *const *texts)
{
    for (size_t i = 0; i < r->count; i++) {
        cli_printf(r->out, "\"%s\" : ", r->columns[i].field);
        put_value(r, i, texts[i]);
        end_line(r);
    }
}

static int put_cells(struct cli_rows *r, const char *const *texts)
{
    for (size_t i = 0; i < r->count; i++) {
        struct bytes copy = arena_copy(r->arena, bytes_str(texts[i]));
        int rc = copy.data == NULL ? E_NOMEM : buf_put(&r->texts, &copy, sizeof copy);
        if (rc < 0) return rc;
    }
    return 0;
}

int cli_rows_put(struct cli_rows *r, const char *const *texts)
{
    switch (r->format) {
    case CLI_TABLE: return put_cells(r, texts);
    case CLI_JSON:
    case CLI_JSONL: put_json(r, texts); break;
    case CLI_FIELDS: put_fields(r, texts); break;
    case CLI_SIMPLE:
    case CLI_PROTOBUF: put_simple(r, texts); break;
    }
    return r->out->rc;
}

void cli_rows_end(struct cli_rows *r)
{
    const char *headings[CLI_COLUMNS_MAX];
    for (size_t i = 0; i < r->count; i++)
        headings[i] = r->columns[i].heading;
    if (r->format == CLI_TABLE)
        cli_print_table(r->out, headings, r->count,
                        (const struct bytes *)(const void *)r->texts.data,
                        r->texts.len / sizeof(struct bytes) / r->count);
    buf_deinit(&r->texts);
}
