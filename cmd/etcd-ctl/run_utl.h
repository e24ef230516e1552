/* Running etcd-utl, which has the code that reads stores and snapshots. */
#ifndef ETCD_CTL_RUN_UTL_H
#define ETCD_CTL_RUN_UTL_H

enum { CTL_UTL_PATH_BYTES = 4096 + 16 };

/* Returns the path of the etcd-utl or etcdutl beside this program or in PATH, in `path`, or else
 * its bare name. */
const char *ctl_utl_path(char path[CTL_UTL_PATH_BYTES]);

/* Replaces this process by the etcd-utl beside it or, failing that, in PATH. `words` begins with
 * the program's name and ends with NULL. Returns the error. */
int ctl_exec_utl(const char **words);

#endif
