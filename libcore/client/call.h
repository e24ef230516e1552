/* Unary calls by the type of their request, with decoded responses. The client's thread. */
#ifndef CLIENT_CALL_H
#define CLIENT_CALL_H

#include "client/client.h"

struct client_call_opts {
    struct client *client;
    struct arena *arena; /* gets the response */
    uint64_t timeout_ns; /* 0: none */
    bool repeats;        /* a write that may be tried again, as every read is */
    bool persists; /* it is repeated until the cluster responds; the timeout is that of each try */
    bool needs_leader;
    bool revision_exists; /* as in struct client_request */
};

/* Calls the method that takes `request`, and gives its response in `o->arena`. Borrows `o` and
 * `request`. Errors: as client_unary(); `*st` stays as it was for a local one, such as E_NOMEM. */
int client_call(const struct client_call_opts *o, const ProtobufCMessage *request,
                ProtobufCMessage **response, struct client_status *st);

/* The same for an encoded request of that `type`. */
int client_call_packed(const struct client_call_opts *o, const ProtobufCMessageDescriptor *type,
                       struct bytes request, ProtobufCMessage **response, struct client_status *st);

#endif
