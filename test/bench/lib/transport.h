/* The byte stream under a bench connection: a socket, with mutual TLS if the environment has
 * BENCH_TLS_CERT and BENCH_TLS_KEY. The server is the bench's own, so it is not verified. */
#ifndef BENCH_TRANSPORT_H
#define BENCH_TRANSPORT_H

#include <stddef.h>
#include <sys/types.h>

struct transport {
    int fd;
    struct ssl_st *ssl; /* NULL: plain text */
};

/* Takes a connected, blocking socket. With TLS it does the handshake and makes the socket
 * non-blocking. Ends the process with a message if that fails. */
struct transport transport_open(int fd);
void transport_close(struct transport *t);

/* As send() and recv(). After a short read, any further input makes the socket readable. */
ssize_t transport_send(struct transport *t, const void *data, size_t len);
ssize_t transport_recv(struct transport *t, void *out, size_t cap);

#endif
