/* Inside net: the two routes of a dial. A connector reaches an address directly, and a tunnel
 * reaches it through an HTTP proxy. Both are embedded in their owner, on the loop's thread. */
#ifndef NET_ROUTE_INT_H
#define NET_ROUTE_INT_H

#include "net/net_int.h"

/* Reports the end of a route, once: takes the connected socket `result`, or `result` is a negative
 * error as for closed(), with the message `why`. May close and free the route, which ends `why`. */
typedef void (*net_route_fn)(void *arg, int result, const char *why);

enum { NET_HEAD_START_MS = 1000 }; /* well below the deadlines of commands and peers' requests */

/* --- net_dead_end.c --------------------------------------------------------------------------- */

/* Returns a hash. Two targets that share it merely try their routes in the same order. */
uint32_t net__target_of(const struct net_address *address);
/* Returns whether a tunnel to the connection's target was blamed in the last ten minutes. */
bool net__is_dead_end(const struct net_conn *c);

/* --- net_connect.c ---------------------------------------------------------------------------- */

/* A name and its addresses; self-contained, because another thread works on a copy. */
struct net_resolution {
    char place[NET_PLACE_BYTES_MAX];
    char name_server[NET_NAME_SERVER_BYTES_MAX];
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count;
    int rc;
    struct errmsg em;
};

struct net_attempt {
    struct net_connector *connector;
    struct loop_watch *watch; /* NULL unless it is in flight */
    int fd;
};

struct net_connector {
    /* Set by the owner, and the rest zeroed: */
    struct net *net;
    uint64_t timeout_ms; /* from the end of the lookup */
    net_route_fn done;
    void *arg;

    struct net_resolution found; /* its rc and em hold the failure to report */
    int weight;                  /* of that failure */
    struct sock_lookup *lookup;
    uint64_t lookup_began_ms, lookup_ms;
    struct net_attempt attempts[SOCK_ADDRS_MAX]; /* by address */
    size_t next;                                 /* the next address to try */
    size_t flying;                               /* attempts in flight */
    struct loop_timer *deadline, *stagger;
};

/* Starts to connect. After an error, whose message is in `k->found.em`, `done` is not called.
 * Either way, net__connector_close() must follow. */
int net__connector_start(struct net_connector *k, const struct net_address *address);
/* Abandons what is in flight. May be repeated, and is allowed without a start. */
void net__connector_close(struct net_connector *k);
/* Returns how long the lookup has taken so far. */
uint64_t net__connector_lookup_ms(const struct net_connector *k);

/* --- net_proxy.c ------------------------------------------------------------------------------ */

enum { NET_PROXY_URL_BYTES_MAX = 2048 };

/* The values of HTTP_PROXY, HTTPS_PROXY and NO_PROXY; "" where unset. */
struct net_proxy_variables {
    const char *http, *https, *exceptions;
};

struct net_proxy {
    struct net_address address;
    uint8_t login[NET_PROXY_URL_BYTES_MAX]; /* "user:password" */
    size_t login_len;
};

struct net_proxy_variables net__proxy_variables(void);
/* Returns the URL of the proxy for `target`, which points into `v`, or NULL for none. */
const char *net__proxy_choose(struct net_proxy_variables v, const struct net_address *target);
/* Errors: E_INVAL, E_UNSUPPORTED another scheme than http. `em` never has the password. */
int net__proxy_parse(const char *url, enum net_proxy_rule rule, struct net_proxy *out,
                     struct errmsg *em);

/* --- net_tunnel.c ----------------------------------------------------------------------------- */

enum { NET_TUNNEL_STATUS_BYTES = 64 };

struct net_tunnel {
    /* Set by the owner, and the rest zeroed: */
    struct net *net;
    uint64_t timeout_ms; /* for the connection to the proxy, and again for its response */
    net_route_fn done;
    void *arg;

    struct net_proxy proxy;
    struct net_connector connector;
    struct buf request;
    size_t sent_bytes, received_bytes;
    char status[NET_TUNNEL_STATUS_BYTES]; /* the beginning of the response */
    size_t line_bytes;                    /* of the line that is being read */
    struct loop_timer *timer;
    struct loop_watch *watch; /* NULL unless it has `fd` */
    int fd;
};

/* As the connector's functions, with the message of an error in `em`. */
int net__tunnel_start(struct net_tunnel *t, const char *url, const struct net_address *target,
                      struct errmsg *em);
void net__tunnel_close(struct net_tunnel *t);

#endif
