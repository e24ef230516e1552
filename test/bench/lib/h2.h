/* The smallest HTTP/2 client that can load a gRPC server: calls of one message, and streams.
 *
 * The meter shares its processors with what it measures, so it must cost little: requests are frames written by hand (after
 * the first one the header block is seven bytes), answers are walked frame by frame, and only header blocks go through
 * nghttp2's decoder. One connection belongs to one thread. */
#ifndef BENCH_H2_H
#define BENCH_H2_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct h2;

struct h2_opts {
    const char *authority;
    const char *path;
    bool grpc;       /* ok means grpc-status 0; else it means :status 200 */
    size_t inflight; /* requests at a time, at most */
    bool gzip;       /* the caller has compressed its messages, and accepts compressed ones */
    bool narrow;     /* a stream's window is 64 KiB, and never opens again */
    /* A request has ended; `bytes` of its answer were data. */
    void (*done)(void *arg, uint64_t tag, bool ok, uint64_t bytes);
    /* One whole gRPC message has come; borrowed for the call. NULL: messages are counted, not put together. */
    void (*message)(void *arg, uint64_t tag, struct bytes message);
    void *arg;
};

/* Connects to an IPv4 address, waits for the server's SETTINGS, and makes the socket non-blocking. Ends the process with a
 * line when it cannot. */
struct h2 *h2_connect(const char *address, uint16_t port, const struct h2_opts *opts);
void h2_close(struct h2 *c);
int h2_fd(const struct h2 *c);

/* Whether h2_start() may be called now: a stream is free and the server lets `bytes` of body in. A body of more than a
 * frame is sent as the server's windows open; no other request is begun meanwhile. */
bool h2_room(const struct h2 *c, size_t bytes);
/* Queues a request; `tag` comes back with done(). For gRPC `body` is the message without its prefix. `path` NULL is the
 * one of h2_opts; the first request's path is the one that costs least from then on. */
void h2_start(struct h2 *c, const char *path, struct bytes body, uint64_t tag);
size_t h2_inflight(const struct h2 *c);
/* Whether the connection has ended. It tells done() why a request has failed. */
bool h2_is_over(const struct h2 *c);

/* Opens a stream whose messages h2_send() queues; it counts as a request until the server ends it. */
uint32_t h2_open(struct h2 *c, const char *path, uint64_t tag);
/* Queues one message of less than a frame; false, and nothing done, when the server lets it not in yet. */
bool h2_send(struct h2 *c, uint32_t stream, struct bytes message);

/* Takes in what has arrived, calling message() and done(). False when the connection is over. */
bool h2_read(struct h2 *c);
/* Sends what is queued; false when the socket is full: call again when it takes more. */
bool h2_flush(struct h2 *c);

#endif
