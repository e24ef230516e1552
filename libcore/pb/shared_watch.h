/* The fields with which our proxy checks a watcher before it shares a watch. Upstream ignores them.
 * See doc/decisions/security.md. */
#ifndef PB_SHARED_WATCH_H
#define PB_SHARED_WATCH_H

enum {
    /* A bool, and the first field of a TxnRequest: check the token as that of a watch. */
    PB_TXN_FOR_WATCH = 2000,
    /* Opaque bytes in the response to such a request with a token. They are equal only for tokens
     * of the same user and password, and empty if the member knows no user. */
    PB_TXN_LOGIN = 2000,
    /* A number in the response to such a request: the member's lineage, unless it has none. */
    PB_TXN_LINEAGE = 2001
};

#endif
