/* Inside of the conversions. */
#ifndef CONVERT_CONVERT_INT_H
#define CONVERT_CONVERT_INT_H

#include "convert/copy.h"

enum { CONVERT_PATH_BYTES_MAX = DATADIR_PATH_BYTES_MAX + 32 };

/* Syncs the folder that holds `path`. */
int convert__sync_folder(const struct disk *disk, const char *path, struct errmsg *em);

/* As convert_publish(), with a bbolt copy of `path` itself. */
int convert__replace_by_bbolt(const struct convert_opts *o, const char *path, const char *temp,
                              struct convert_result *result, struct errmsg *em);

/* Returns a copy of `s` with the overlay and the compression of its options, and with its owner. */
struct convert_copy convert__copy_of(struct convert_source *s, bool to_bbolt);

struct convert__expected; /* convert/check.h */

/* As convert_copy(), and notes the source's rows in `expected`, unless that is NULL. */
int convert__write(const struct convert_copy *c, const char *path,
                   struct convert__expected *expected, struct convert_result *result,
                   struct errmsg *em);

/* Why a copy failed. Only the text about the source names its file. */
struct convert__faults {
    struct errmsg source, target;
};

/* Each writes and syncs the empty `file`. `result` starts as zeros. */
int convert__fill_lmdb(const struct convert_copy *c, struct disk_file *file,
                       struct convert__expected *expected, struct convert_result *result,
                       struct convert__faults *why);
int convert__fill_bbolt(const struct convert_copy *c, struct disk_file *file,
                        struct convert__expected *expected, struct convert_result *result,
                        struct convert__faults *why);

static inline bool convert__drops(const struct convert_copy *c, uint64_t key_row)
{
    return key_row < c->drop_rows && (c->drop[key_row / 8] & 1U << key_row % 8) != 0;
}

#endif
