/* The output forms of get that upstream lacks: tables and templates. */
#include "get_show.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "os/heap.h"
#include "print/jsonl.h"

enum {
    TABLE_ROWS_MAX = 1000, /* a longer range becomes several tables, so that memory is bounded */
    CELL_COLUMNS_MAX = 48,
    CELL_BYTES_MAX = 4 * CELL_COLUMNS_MAX + 4,
    TEXTS_BYTES_MAX = 16 * 1024 * 1024
};

static const char *const HEADINGS[] = {"KEY", "VALUE", "VERSION", "CREATED", "MODIFIED", "LEASE"};
enum { COLUMNS = sizeof HEADINGS / sizeof *HEADINGS };

void get_show_init(struct get_show *s, struct cli_printer *printer, struct bytes template)
{
    *s = (struct get_show){.printer = printer, .template = template};
    arena_init(&s->texts, &os_heap, TEXTS_BYTES_MAX);
    buf_init(&s->cells, &os_heap, sizeof(struct bytes) * COLUMNS * TABLE_ROWS_MAX);
}

void get_show_deinit(struct get_show *s)
{
    buf_deinit(&s->cells);
    arena_deinit(&s->texts);
}

void get_show_only_keys(struct cli_printer *p)
{
    p->keys_only = true;
    p->style = CLI_ESCAPED;
}

const char *get_show_failure(const struct cli_printer *p, bool has_printed)
{
    if (p->format == CLI_JSONL || (p->format == CLI_JSON && !has_printed))
        return CLI_JSONL_INCOMPLETE;
    if (p->format != CLI_SIMPLE) return "";
    if (p->style == CLI_ESCAPED) return "\\";
    return has_printed || p->keys_only ? "" : "incomplete";
}

/* --- templates -------------------------------------------------------------------------------- */

int get_show_check_template(struct bytes template, struct errmsg *em)
{
    for (const char *at = cli_text(template); *at != '\0'; at++) {
        if (*at != '%' && *at != '\\') continue;
        if (at[1] == '\0' || strchr(*at == '%' ? "kvVcmrl%" : "tn0\\", at[1]) == NULL) {
            return cli_fail(em, CLI_BAD_ARGS,
                            "`--format` has an unknown sequence %.2s; the valid ones are "
                            "%%k %%v %%V %%c %%m %%r %%l %%%% \\t \\n \\0 \\\\",
                            at);
        }
        at++;
    }
    return CLI_OK;
}

static void put_data(const struct cli_printer *p, ProtobufCBinaryData data)
{
    (p->hex ? cli_put_escaped : cli_put_bytes)(p->out, bytes_of(data.data, data.len));
}

static void put_field(const struct cli_printer *p, char letter, const Mvccpb__KeyValue *kv)
{
    switch (letter) {
    case 'k': put_data(p, kv->key); return;
    case 'v': put_data(p, kv->value); return;
    case 'V': cli_printf(p->out, "%" PRId64, kv->version); return;
    case 'c': cli_printf(p->out, "%" PRId64, kv->create_revision); return;
    case 'm':
    case 'r': cli_printf(p->out, "%" PRId64, kv->mod_revision); return;
    case 'l': cli_printf(p->out, "%" PRIx64, (uint64_t)kv->lease); return;
    default: cli_put(p->out, "%");
    }
}

/* Ends with a newline, unless the template ends with \n or \0. */
static void put_template(const struct get_show *s, const Mvccpb__KeyValue *kv)
{
    bool ended = false;
    for (const char *at = cli_text(s->template); *at != '\0'; at++) {
        char c = *at;
        ended = false;
        if (c == '%') {
            put_field(s->printer, *++at, kv);
            continue;
        }
        if (c == '\\') {
            at++;
            c = *at == 't' ? '\t' : *at == 'n' ? '\n' : *at == '0' ? '\0' : '\\';
        }
        cli_put_bytes(s->printer->out, bytes_of(&c, 1));
        ended = c == '\n' || c == '\0';
    }
    if (!ended) cli_put(s->printer->out, "\n");
}

/* --- tables ----------------------------------------------------------------------------------- */

/* Returns `data`, or its start and "..." in `scratch` if it is wider than a cell. */
static struct bytes shortened(ProtobufCBinaryData data, char scratch[CELL_BYTES_MAX])
{
    size_t len = 0;
    for (size_t width = 0, size = 0; len < data.len; len += size) {
        (void)text_rune(bytes_of(data.data + len, data.len - len), &size);
        width += text_visible_width(bytes_of(data.data + len, size));
        if (width > CELL_COLUMNS_MAX) break;
    }
    if (len == data.len) return bytes_of(data.data, len);
    memcpy(scratch, data.data, len);
    memcpy(scratch + len, "...", 3);
    return bytes_of(scratch, len + 3);
}

static int add_cell(struct get_show *s, struct bytes text)
{
    struct bytes copy = arena_copy(&s->texts, text);
    return copy.data == NULL ? E_NOMEM : buf_put(&s->cells, &copy, sizeof copy);
}

static int add_row(struct get_show *s, const Mvccpb__KeyValue *kv)
{
    const int64_t numbers[] = {kv->version, kv->create_revision, kv->mod_revision};
    char text[CELL_BYTES_MAX];
    int rc = add_cell(s, shortened(kv->key, text));
    if (rc == 0) rc = add_cell(s, shortened(kv->value, text));
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers && rc == 0; i++) {
        (void)snprintf(text, sizeof text, "%" PRId64, numbers[i]);
        rc = add_cell(s, bytes_str(text));
    }
    (void)snprintf(text, sizeof text, "%" PRIx64, (uint64_t)kv->lease);
    return rc == 0 ? add_cell(s, bytes_str(kv->lease == 0 ? "" : text)) : rc;
}

static void print_rows(struct get_show *s)
{
    size_t rows = s->cells.len / sizeof(struct bytes) / COLUMNS;
    cli_print_table(s->printer->out, HEADINGS, COLUMNS, (const void *)s->cells.data, rows);
    buf_reset(&s->cells);
    arena_reset(&s->texts);
}

/* --- any form --------------------------------------------------------------------------------- */

int get_show_begin(struct get_show *s, const Etcdserverpb__ResponseHeader *h, struct errmsg *em)
{
    return s->printer->format == CLI_TABLE ? CLI_OK : cli_range_begin(s->printer, h, em);
}

int get_show_pair(struct get_show *s, const Mvccpb__KeyValue *kv, struct errmsg *em)
{
    bool first = s->count++ == 0;
    if (s->template.len > 0) {
        put_template(s, kv);
        return CLI_OK;
    }
    if (s->printer->format != CLI_TABLE) return cli_range_pair(s->printer, kv, first, em);
    if (s->cells.len == s->cells.bytes_max) print_rows(s);
    int rc = add_row(s, kv);
    return rc < 0 ? cli_fail_rc(em, rc) : CLI_OK;
}

int get_show_end(struct get_show *s, bool more, int64_t count, struct errmsg *em)
{
    if (s->printer->format != CLI_TABLE)
        return cli_range_end(s->printer, s->count > 0, more, count, em);
    print_rows(s);
    return CLI_OK;
}
