/* Signals before the server runs. */
#ifndef ETCD_SERVER_EARLY_SIGNALS_H
#define ETCD_SERVER_EARLY_SIGNALS_H

/* Makes SIGTERM and SIGINT end a start that waits for discovery or for a name, until the running
 * server takes the signals over. Until then SIGUSR1 has no effect, and SIGHUP only that of
 * os/hangup.h. Main thread. */
void handle_early_signals(void);

#endif
