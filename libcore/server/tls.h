/* The member's TLS contexts, and the thread that reloads their files. */
#ifndef SERVER_TLS_H
#define SERVER_TLS_H

#include "base/arena.h"
#include "os/reloader.h"
#include "tls/tls.h"

struct server;

struct server_tls {
    /* For listeners; NULL without a certificate. */
    struct tls_context *client;
    struct tls_context *metrics;
    struct tls_context *peer;
    struct tls_context *peer_dial; /* never NULL */
    /* Other files, such as JWT keys, may be added until server__tls_watch(). */
    struct reloader *reloader;
    struct arena names;   /* paths and hosts of generated certificates */
    int64_t next_check_s; /* of expiry dates, in Unix time; 0: due. Reloader's thread */
};

/* Loads the certificates, generating those of --auto-tls. server__tls_stop() must follow, also
 * after an error. Errors: E_CONFIG, and those of reading and writing files. */
int server__tls_start(struct server *s, struct errmsg *em);

/* Starts reloading the files when they change; a check only warns of their expiry dates.
 * Errors: E_BUSY, E_NOMEM. */
int server__tls_watch(struct server *s, struct errmsg *em);

/* Frees the contexts, after every connection has been closed. */
void server__tls_stop(struct server *s);

#endif
