/* Puts a new store in the place of an old one. Inside of the module. */
#ifndef OFFLINE_DB_REPLACE_H
#define OFFLINE_DB_REPLACE_H

#include "convert/publish.h"
#include "offline/db_file.h"
#include "os/filelock.h"

/* A store that is to be changed: locked against servers, and open for reading. */
struct offline__target {
    struct filelock lock;
    struct offline_db *db;
    const char *path; /* of the file */
    char found[4096]; /* what `path` points into */
};

/* FILE is a store, a snapshot or a data directory. Errors: as offline_db_open(). Close it in any case. */
int offline__target_open(const struct offline_opts *o, const char *file,
                         struct offline__target *out, struct errmsg *em);
void offline__target_close(struct offline__target *t);

/* Lets servers in again. If the file was replaced, `t->db` must not be read afterwards. */
void offline__target_unlock(struct offline__target *t);

/* Scans all of it: sound, and nothing in it that a copy would lose. */
int offline__target_check(struct offline__target *t, const struct convert_scan *s,
                          struct errmsg *em);

/* Returns a copy with the kind and format of the store, and with a SHA-256 if it has one. */
struct convert_copy offline__target_copy(const struct offline__target *t);

/* As convert_publish(), through PATH.tmp.<suffix>. `bytes` may be NULL. */
int offline__target_replace(struct offline__target *t, const struct convert_copy *c,
                            const char *suffix, uint64_t *bytes, struct errmsg *em);

#endif
