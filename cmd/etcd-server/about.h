/* The output of --help and --version. Main thread only. */
#ifndef ETCD_SERVER_ABOUT_H
#define ETCD_SERVER_ABOUT_H

/* Each prints on standard output and returns the exit status. */
int show_help(void);
int show_version(void);

#endif
