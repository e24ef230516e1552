/* Rows of named values in any format: lines, JSON lines, fields, a table. One thread. */
#ifndef PRINT_ROWS_H
#define PRINT_ROWS_H

#include "base/arena.h"
#include "print/print.h"

enum {
    CLI_COLUMNS_MAX = 8,
    CLI_ROW_FORMATS = 1 << CLI_SIMPLE | 1 << CLI_TABLE | 1 << CLI_JSON | 1 << CLI_JSONL |
                      1 << CLI_FIELDS
};

struct cli_column {
    const char *name;    /* in JSON */
    const char *heading; /* of tables */
    const char *field;   /* in format fields */
    bool number;         /* or text */
};

struct cli_rows {
    enum cli_format format; /* the caller's to set, before the first row */
    bool null;              /* likewise: lines end in a zero byte */
    struct cli_out *out;
    struct arena *arena;
    const struct cli_column *columns;
    size_t count;
    struct buf texts; /* of a table: struct bytes in the arena */
};

/* Begins rows of 1 to CLI_COLUMNS_MAX columns, in format simple. Borrows all until cli_rows_end(). */
void cli_rows_begin(struct cli_rows *r, struct cli_out *out, struct arena *arena,
                    const struct cli_column *columns, size_t count);
/* One row: a text for each column, borrowed for the call. Errors: E_NOMEM, E_CLOSED nobody reads. */
int cli_rows_put(struct cli_rows *r, const char *const *texts);
/* A table is printed only now, when its widths are known. */
void cli_rows_end(struct cli_rows *r);

#endif
