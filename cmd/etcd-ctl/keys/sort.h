/* Keys and values in any order, returned in key order, in bounded memory. What does not fit goes to
 * files without a name in TMPDIR. One thread. */
#ifndef ETCD_CTL_KEYS_SORT_H
#define ETCD_CTL_KEYS_SORT_H

#include "offline/db_sort.h"
#include "pb/kv.h"

struct key_sort {
    bool keeps_first; /* of a repeated key, instead of the last; set it before the first put */
    uint64_t count;   /* of puts */
    /* private */
    struct offline_opts opts;
    struct offline_sort *records; /* NULL before the first put */
    bool reading;
    int fd; /* the older values; -1: there are none */
    uint64_t file_bytes;
    struct buf values; /* the newer values */
    struct buf record, key, value;
};

/* Returns the options for a sort of etcd-ctl, with TMPDIR. */
struct offline_opts key_sort_opts(void);

/* Allocates nothing. `s` must not move. key_sort_deinit() may be repeated. */
void key_sort_init(struct key_sort *s);
void key_sort_deinit(struct key_sort *s);

/* Copies a key. Not after key_sort_next(). Errors, with the cause in `em`: E_NOMEM; E_TOOBIG; those
 * of the temporary files. */
int key_sort_put(struct key_sort *s, const struct pb_kv *kv, struct errmsg *em);

/* Returns the next key of the struct key_sort `arg`, valid until the next call, or E_NOTFOUND.
 * Errors: as key_sort_put(). */
int key_sort_next(void *arg, struct pb_kv *out, struct errmsg *em);

#endif
