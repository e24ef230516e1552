/* Finds the method of a request, and decodes its response; see client/call.h. */
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "client/call.h"
#include "etcdserverpb.pb-c.h"
#include "grpc_health_v1.pb-c.h"
#include "os/heap.h"
#include "pb/pack.h"
#include "pb/unpack.h"

enum { PATH_BYTES_MAX = 96 };

/* Returns the first method that takes `type`, and gives its path. */
static const ProtobufCMethodDescriptor *find_method(const ProtobufCMessageDescriptor *type,
                                                    char path[PATH_BYTES_MAX])
{
    static const ProtobufCServiceDescriptor *const SERVICES[] = {
        &etcdserverpb__kv__descriptor,      &etcdserverpb__lease__descriptor,
        &etcdserverpb__cluster__descriptor, &etcdserverpb__maintenance__descriptor,
        &etcdserverpb__auth__descriptor,    &grpc__health__v1__health__descriptor};
    for (size_t i = 0;; i++) {
        ASSERT(i < sizeof SERVICES / sizeof *SERVICES);
        for (size_t k = 0; k < SERVICES[i]->n_methods; k++) {
            const ProtobufCMethodDescriptor *method = &SERVICES[i]->methods[k];
            if (method->input != type) continue;
            (void)snprintf(path, PATH_BYTES_MAX, "/%s/%s", SERVICES[i]->name, method->name);
            return method;
        }
    }
}

/* The calls that upstream's client tries again. */
static bool is_read(const ProtobufCMethodDescriptor *method)
{
    static const char *const READS[] = {"Range",           "Status",      "HashKV",  "MemberList",
                                        "LeaseTimeToLive", "LeaseLeases", "UserGet", "UserList",
                                        "RoleGet",         "RoleList"};
    for (size_t i = 0; i < sizeof READS / sizeof *READS; i++) {
        if (strcmp(method->name, READS[i]) == 0) return true;
    }
    return false;
}

int client_call_packed(const struct client_call_opts *o, const ProtobufCMessageDescriptor *type,
                       struct bytes request, ProtobufCMessage **response, struct client_status *st)
{
    char path[PATH_BYTES_MAX];
    const ProtobufCMethodDescriptor *method = find_method(type, path);
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    struct alloc alloc = arena_alloc(o->arena);
    struct client_retry retry = {.repeat = CLIENT_REPEAT_ALWAYS};
    const struct client_request req = {.path = path,
                                       .body = request,
                                       .timeout_ns = o->timeout_ns,
                                       .read = o->repeats || is_read(method),
                                       .retry = o->persists ? &retry : NULL,
                                       .require_leader = o->needs_leader,
                                       .revision_exists = o->revision_exists};
    struct buf in;
    buf_init(&in, &alloc, SIZE_MAX / 2);
    const int rc = client_unary(o->client, &req, &in, st);
    if (rc < 0) return rc;
    return pb_unpack_opts(method->output, buf_bytes(&in), &opts, o->arena, response, NULL);
}

int client_call(const struct client_call_opts *o, const ProtobufCMessage *request,
                ProtobufCMessage **response, struct client_status *st)
{
    struct buf body;
    buf_init(&body, &os_heap, SIZE_MAX / 2);
    int rc = pb_pack(request, &body);
    if (rc == 0) rc = client_call_packed(o, request->descriptor, buf_bytes(&body), response, st);
    buf_deinit(&body);
    return rc;
}
