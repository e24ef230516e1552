/* The next step after an error of an offline tool. Any thread. */
#ifndef OFFLINE_ADVICE_H
#define OFFLINE_ADVICE_H

#include "base/errmsg.h"
#include "env/disk.h"

/* After a job failed with `rc`: fills an empty `em`, and adds the next step for that code. */
void offline_advise(int rc, struct errmsg *em);

/* Checks whether `path` is empty, an archive or a web page. Returns E_FILE_TYPE with the type and
 * the next step in `em`; 0 for any other file, also one that cannot be read. */
int offline_check_file_type(const struct disk *d, const char *path, struct errmsg *em);
/* The same, but the message calls the file `name`. */
int offline_check_file_type_as(const struct disk *d, const char *path, const char *name,
                               struct errmsg *em);

#endif
