/* Routes: a row of rpc/rpc.def names the paths, and its service's descriptor the message types. */
#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "gateway/gateway_int.h"
#include "v3electionpb.pb-c.h"
#include "v3lockpb.pb-c.h"

enum { ROUTES_MAX = 256 };

static const struct service {
    const ProtobufCServiceDescriptor *descriptor;
    bool endless;
} SERVICES[] = {
    {&etcdserverpb__kv__descriptor, false},      {&etcdserverpb__lease__descriptor, false},
    {&etcdserverpb__cluster__descriptor, false}, {&etcdserverpb__maintenance__descriptor, false},
    {&etcdserverpb__auth__descriptor, false},    {&etcdserverpb__watch__descriptor, true},
    {&v3lockpb__lock__descriptor, true},         {&v3electionpb__election__descriptor, true},
};

static const struct service *find_service(const char *name)
{
    size_t i = 0;
    while (strcmp(SERVICES[i].descriptor->name, name) != 0) {
        i++;
        ASSERT(i < sizeof SERVICES / sizeof *SERVICES);
    }
    return &SERVICES[i];
}

static int add_routes(struct gateway *g, size_t method)
{
    const struct rpc_method_name row = rpc_method_name(method);
    if (row.routes == NULL) return 0;
    const struct service *service = find_service(row.service);
    const ProtobufCMethodDescriptor *types =
        protobuf_c_service_descriptor_get_method_by_name(service->descriptor, row.name);
    ASSERT(types != NULL);
    struct gateway_route route = {.method = method,
                                  .kind = row.kind,
                                  .endless = service->endless,
                                  .request = types->input,
                                  .response = types->output};
    int rc = 0;
    for (const char *at = row.routes; rc == 0 && *at != '\0'; at += strspn(at, " ")) {
        route.path = bytes_of(at, strcspn(at, " "));
        rc = buf_put(&g->routes, &route, sizeof route);
        at += route.path.len;
    }
    return rc;
}

int gateway__routes_build(struct gateway *g)
{
    buf_init(&g->routes, g->opts.alloc, ROUTES_MAX * sizeof(struct gateway_route));
    int rc = 0;
    for (size_t i = 0; i < rpc_method_count() && rc == 0; i++)
        rc = add_routes(g, i);
    return rc;
}

static bool strip_prefix(struct bytes *path, const char *prefix)
{
    size_t len = strlen(prefix);
    if (path->len < len || memcmp(path->data, prefix, len) != 0) return false;
    *path = bytes_of(path->data + len, path->len - len);
    return true;
}

bool gateway__route(const struct gateway *g, struct bytes path, const struct gateway_route **route)
{
    if (!strip_prefix(&path, "/v3/") && !strip_prefix(&path, "/v3beta/")) return false;
    const struct gateway_route *routes = (const void *)g->routes.data;
    *route = NULL;
    for (size_t i = 0; i < g->routes.len / sizeof *routes && *route == NULL; i++) {
        if (bytes_eq(path, routes[i].path)) *route = &routes[i];
    }
    return true;
}
