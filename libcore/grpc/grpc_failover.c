/* Recognizes the clients of grpc_failover.h. */
#include "grpc/grpc_failover.h"

/* grpc-go and grpc-js put their own name after the application's. */
static bool is_agent(struct bytes agent, const char *library)
{
    const struct bytes name = bytes_str(library);
    size_t at = agent.len;
    while (at > 0 && agent.data[at - 1] != ' ')
        at--;
    return agent.len - at >= name.len && bytes_eq(bytes_of(agent.data + at, name.len), name);
}

/* In Go's client, the interceptor that retries is also the one that adds the API version. */
enum grpc_failover grpc_failover_of(const struct grpc_head *head)
{
    if (head->field_count == 0) return GRPC_FAILOVER_NONE;
    if (is_agent(head->user_agent, "grpc-go/") && grpc_head_get(head, "client-api-version").len > 0)
        return GRPC_FAILOVER_GO;
    const bool own = bytes_eq(grpc_head_get(head, GRPC_FAILOVER_FIELD), bytes_str("true"));
    return own ? GRPC_FAILOVER_OWN : GRPC_FAILOVER_NONE;
}

enum grpc_library grpc_library_of(const struct grpc_head *head, enum grpc_failover kind)
{
    if (kind == GRPC_FAILOVER_GO) return GRPC_LIBRARY_GO;
    if (bytes_eq(head->user_agent, bytes_str("etcd-c-grpc-proxy"))) return GRPC_LIBRARY_PROXY;
    if (kind == GRPC_FAILOVER_OWN) return GRPC_LIBRARY_MOVES;
    if (grpc_head_get(head, GRPC_FAILOVER_FIELD).len > 0) return GRPC_LIBRARY_OWN;
    return is_agent(head->user_agent, "grpc-node-js/") ? GRPC_LIBRARY_NODE : GRPC_LIBRARY_OTHER;
}

bool grpc_awaits_creation(enum grpc_library library, int64_t start, bool progress_notify)
{
    return library == GRPC_LIBRARY_NODE && start > 0 && progress_notify;
}
