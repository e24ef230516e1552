/* Prints the keys of a range as they arrive: in the printer's format, as a table, or by the
 * template of --format. One thread. */
#ifndef ETCD_CTL_KEYS_GET_SHOW_H
#define ETCD_CTL_KEYS_GET_SHOW_H

#include "../ctl.h"

struct get_show {
    struct cli_printer *printer;
    struct bytes template; /* empty: none */
    uint64_t count;        /* keys so far */
    struct arena texts;    /* of the table's cells */
    struct buf cells;      /* struct bytes: the rows that are not printed yet */
};

/* Checks the value of --format. Returns an exit code. */
int get_show_check_template(struct bytes template, struct errmsg *em);

/* Borrows `printer` and `template`, which has been checked, until get_show_deinit(). */
void get_show_init(struct get_show *s, struct cli_printer *printer, struct bytes template);
void get_show_deinit(struct get_show *s);

/* As cli_range_begin(), cli_range_pair() and cli_range_end(). Each returns an exit code. */
int get_show_begin(struct get_show *s, const Etcdserverpb__ResponseHeader *h, struct errmsg *em);
int get_show_pair(struct get_show *s, const Mvccpb__KeyValue *kv, struct errmsg *em);
int get_show_end(struct get_show *s, bool more, int64_t count, struct errmsg *em);

/* Makes the printer list keys without values, escaped in format simple. */
void get_show_only_keys(struct cli_printer *p);

/* Returns what import rejects, since a pipe does not pass on the exit code. After a part of the
 * output, -0 and -w json need nothing more: they lack the last NUL or bracket. */
const char *get_show_failure(const struct cli_printer *p, bool has_printed);

#endif
