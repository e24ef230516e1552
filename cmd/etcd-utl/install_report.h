/* What `snapshot install` prints when it has succeeded. */
#ifndef ETCD_UTL_INSTALL_REPORT_H
#define ETCD_UTL_INSTALL_REPORT_H

#include "config/config.h"
#include "offline/install/install.h"
#include "utl.h"

struct install_report {
    struct utl *u;
    const char *program;
    const struct offline_install *job;
    const struct offline_installed *done;
    const struct config *settings; /* the server's; NULL: unknown */
};

/* Prints the result and the generations to standard output, with any command for an undo as the
 * last line. Warnings follow on standard error. */
void install_report_print(const struct install_report *r);

#endif
