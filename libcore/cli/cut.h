/* Where the output of a killed program (cli/out.h) can end inside a line. Any thread. */
#ifndef CLI_CUT_H
#define CLI_CUT_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    /* A write ends inside a key or a value only after this many bytes of its record. */
    CLI_CUT_BYTES = PIPE_BUF / 2,
    /* A signal or a full disk ends a write to a file at a multiple of this offset. */
    CLI_CUT_PAGE_BYTES = 4096
};

/* Returns whether an input without a final newline may lack a part of its last record. */
static inline bool cli_may_be_cut(size_t record_bytes, uint64_t input_bytes)
{
    return record_bytes >= CLI_CUT_BYTES || input_bytes % CLI_CUT_PAGE_BYTES == 0;
}

#endif
