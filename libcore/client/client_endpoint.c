/* The syntax of endpoints; see client/endpoint.h. */
#include "client/endpoint.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/err.h"

static bool cut_prefix(const char **text, const char *prefix)
{
    size_t n = strlen(prefix);
    if (strncasecmp(*text, prefix, n) != 0) return false;
    *text += n;
    return true;
}

/* Takes the scheme off `*text`; an endpoint without one, or with "unix", keeps `a->tls`. */
static void cut_scheme(const char **text, struct net_address *a)
{
    if (cut_prefix(text, "https://")) {
        a->tls = true;
    } else if (cut_prefix(text, "http://")) {
        a->tls = false;
    } else if (cut_prefix(text, "unixs:")) {
        a->tls = a->unix_socket = true;
    } else if (cut_prefix(text, "unix-abstract:")) {
        a->unix_socket = true;
        a->place[0] = '@';
    } else if (cut_prefix(text, "unix:")) {
        a->unix_socket = true;
    }
    if (a->unix_socket) (void)cut_prefix(text, "//");
}

/* Takes the scheme of one of gRPC's resolvers off `*text`, with its authority, which for dns is a
 * name server. Returns the port of an endpoint without one. */
static const char *cut_resolver(const char **text, struct net_address *a)
{
    struct bytes host;
    struct bytes port;
    bool dns = cut_prefix(text, "dns://");
    if (!dns && !cut_prefix(text, "passthrough://")) return "";
    const size_t len = strcspn(*text, "/");
    if (dns && len > 0) {
        const bool has_port = sock_split_host_port(bytes_of(*text, len), &host, &port, NULL) == 0;
        (void)snprintf(a->name_server, sizeof a->name_server, "%.*s%s", (int)len, *text,
                       has_port ? "" : ":53");
    }
    *text += len;
    (void)cut_prefix(text, "/");
    return dns ? ":443" : "";
}

int client_endpoint_parse(struct net_address *out, const char *text, bool tls, struct errmsg *em)
{
    const char *rest = text;
    struct net_address a = {.tls = tls, .proxy = NET_PROXY_GRPC};
    struct bytes host;
    struct bytes port;
    const char *default_port = cut_resolver(&rest, &a);
    cut_scheme(&rest, &a);
    /* Of a URL only the host counts. */
    size_t len = a.unix_socket ? strlen(rest) : strcspn(rest, "/?#");
    for (size_t at; !a.unix_socket && (at = strcspn(rest, "@")) < len; len -= at + 1)
        rest += at + 1;
    if (len + strlen(default_port) + 1 >= sizeof a.place) {
        errmsg_set(em, "endpoint \"%.32s...\" is too long", text);
        return E_INVAL;
    }
    if (a.unix_socket || sock_split_host_port(bytes_of(rest, len), &host, &port, NULL) == 0)
        default_port = "";
    (void)snprintf(a.place + strlen(a.place), sizeof a.place - 1, "%.*s%s", (int)len, rest,
                   default_port);
    *out = a;
    return 0;
}

const char *client_endpoint_authority(const struct net_address *a)
{
    const char *slash = a->unix_socket ? strrchr(a->place, '/') : NULL;
    return slash != NULL ? slash + 1 : a->place;
}

bool client_endpoint_drops_tls(const char *url)
{
    struct net_address a;
    return client_endpoint_parse(&a, url, true, NULL) == 0 && !a.tls;
}
