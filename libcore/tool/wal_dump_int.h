/* Shared by the two ways of dumping. */
#ifndef TOOL_WAL_DUMP_INT_H
#define TOOL_WAL_DUMP_INT_H

#include "base/arena.h"
#include "tool/wal_dump.h"
#include "wal/wal_read.h"

struct offline__dump {
    const struct offline_wal_dump *o;
    struct wal_opts wal;
    struct cli_out *out;
    struct arena arena; /* of one record */
    struct buf line;
};

/* All records as they lie in the files. */
int offline__dump_raw(struct offline__dump *d, struct errmsg *em);

/* Prints what `line` holds, ends it and forgets it. E_CLOSED: nobody reads. */
int offline__dump_line(struct offline__dump *d);

/* Puts a remark, printf-like. */
void offline__dump_say(const struct offline__dump *d, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
