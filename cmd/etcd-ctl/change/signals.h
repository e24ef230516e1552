/* Lets a command report how far it has come before a signal ends it. The main thread. */
#ifndef ETCD_CTL_CHANGE_SIGNALS_H
#define ETCD_CTL_CHANGE_SIGNALS_H

#include "client/client.h"

/* From now on SIGINT, SIGTERM and SIGHUP only interrupt the wait of `client` and are noted. SIGPIPE
 * is ignored for the rest of the run, so that a reader that leaves cannot stop the changes. */
void signals_catch(struct client *client);
bool signals_caught(void);
/* Restores the default actions. If a signal was caught, it now ends the process. */
void signals_release(void);

#endif
