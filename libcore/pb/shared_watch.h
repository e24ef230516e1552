/* The fields that our proxy adds to requests for watches that several users share. Upstream ignores
 * them. See doc/decisions/proxy-and-auth.md. */
#ifndef PB_SHARED_WATCH_H
#define PB_SHARED_WATCH_H

enum {
    /* A bool, and the first field of a WatchRequest that creates a watcher: end the stream when any
     * user may have lost access, and not only its own. */
    PB_WATCH_SHARED = 2000,
    /* A bool, and the first field of a TxnRequest: check the token as that of a watch. */
    PB_TXN_FOR_WATCH = 2000
};

#endif
