/* The relay's endpoints: parsing, checking and choosing them. */
#include <netinet/in.h>
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "relay/relay.h"

/* Beside weighted endpoints, those of weight 0 get one in this many connections, as upstream. */
enum { UNWEIGHTED_ODDS = 100 };

/* --- parsing ---------------------------------------------------------------------------------- */

static struct bytes strip_url(struct bytes text)
{
    const uint8_t *mark = text.len == 0 ? NULL : memmem(text.data, text.len, "://", 3);
    if (mark == NULL) return text;
    struct bytes rest = bytes_of(mark + 3, text.len - (size_t)(mark + 3 - text.data));
    const uint8_t *slash = memchr(rest.data, '/', rest.len);
    return slash == NULL ? rest : bytes_of(rest.data, (size_t)(slash - rest.data));
}

int relay_address_parse(struct net_address *out, struct bytes text)
{
    struct bytes place = strip_url(text_trim(text));
    struct bytes host;
    struct bytes port;
    uint64_t number = 0;
    if (place.len >= sizeof out->place || sock_split_host_port(place, &host, &port, NULL) < 0)
        return E_INVAL;
    if (text_parse_uint(port, 10, &number, NULL) < 0 || number == 0 || number > UINT16_MAX)
        return E_INVAL;
    if (host.len == 0 || memchr(host.data, '\0', host.len) != NULL) return E_INVAL;
    *out = (struct net_address){.unix_socket = false};
    memcpy(out->place, place.data, place.len);
    return 0;
}

/* --- checking --------------------------------------------------------------------------------- */

static bool is_wildcard(const char *ip)
{
    return strcmp(ip, "0.0.0.0") == 0 || strcmp(ip, "::") == 0;
}

static in_port_t port_of(const struct sock_addr *a)
{
    const void *address = &a->storage;
    if (a->storage.ss_family == AF_INET) return ((const struct sockaddr_in *)address)->sin_port;
    return ((const struct sockaddr_in6 *)address)->sin6_port;
}

/* Returns whether a connection to `to` would arrive at a listener on `listener`. */
static bool reaches(const struct sock_addr *to, const struct sock_addr *listener)
{
    char ip[SOCK_TEXT_BYTES_MAX];
    char own[SOCK_TEXT_BYTES_MAX];
    if (port_of(to) != port_of(listener)) return false;
    sock_addr_ip_text(to, ip);
    sock_addr_ip_text(listener, own);
    bool is_local = is_wildcard(ip) || strncmp(ip, "127.", 4) == 0 || strcmp(ip, "::1") == 0;
    return strcmp(ip, own) == 0 || (is_wildcard(own) && is_local);
}

struct resolved {
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count;
};

static int resolve(const char *place, const char *role, struct resolved *out, struct errmsg *em)
{
    struct bytes host = BYTES_EMPTY;
    struct bytes port;
    int rc = sock_split_host_port(bytes_str(place), &host, &port, NULL);
    if (rc == 0) rc = sock_resolve(place, out->addrs, &out->count, NULL);
    if (rc == E_INVAL) {
        errmsg_set(em, "failed to validate %s address: %s", role, place);
    } else if (rc < 0) {
        errmsg_set(em, "failed to resolve %s host: %.*s", role, (int)host.len,
                   (const char *)host.data);
    }
    return rc < 0 ? E_CONFIG : 0;
}

static const struct sock_addr *find_loop(const struct resolved *to, const struct resolved *own)
{
    for (size_t i = 0; i < to->count; i++) {
        for (size_t k = 0; k < own->count; k++) {
            if (reaches(&to->addrs[i], &own->addrs[k])) return &to->addrs[i];
        }
    }
    return NULL;
}

int relay_check_endpoints(const char *listen, const struct relay_endpoint *endpoints, size_t count,
                          struct errmsg *em)
{
    struct resolved own;
    struct resolved to;
    char text[SOCK_TEXT_BYTES_MAX];
    if (resolve(listen, "listen", &own, em) < 0) return E_CONFIG;
    for (size_t i = 0; i < count; i++) {
        const char *place = endpoints[i].address.place;
        if (resolve(place, "endpoint", &to, em) < 0) return E_CONFIG;
        const struct sock_addr *same = find_loop(&to, &own);
        if (same == NULL) continue;
        sock_addr_text(same, text);
        errmsg_set(em,
                   "SRV or endpoint (%s->%s) should not resolve to the gateway listen addr (%s)",
                   place, text, listen);
        return E_CONFIG;
    }
    if (count > 0) return 0;
    errmsg_set(em, "no endpoints found");
    return E_CONFIG;
}

/* --- choosing --------------------------------------------------------------------------------- */

/* The untried endpoints of the best rank. */
struct candidates {
    bool is_one[RELAY_ENDPOINTS_MAX];
    uint64_t weight_sum;
    size_t unweighted_count;
};

static uint32_t rank_of(const struct relay_endpoint *e)
{
    return (e->inactive ? UINT16_MAX + 1U : 0U) + e->priority;
}

static void find_candidates(const struct relay_picker *p, const bool *tried, struct candidates *c)
{
    uint32_t best = UINT32_MAX;
    for (size_t i = 0; i < p->count; i++) {
        if (!tried[i] && rank_of(&p->endpoints[i]) < best) best = rank_of(&p->endpoints[i]);
    }
    for (size_t i = 0; i < p->count; i++) {
        c->is_one[i] = !tried[i] && rank_of(&p->endpoints[i]) == best;
        if (!c->is_one[i]) continue;
        c->weight_sum += p->endpoints[i].weight;
        c->unweighted_count += p->endpoints[i].weight == 0;
    }
}

static size_t pick_by_weight(struct relay_picker *p, const struct candidates *c)
{
    uint64_t left = prng_below(&p->prng, c->weight_sum);
    size_t i = 0;
    for (; !c->is_one[i] || left >= p->endpoints[i].weight; i++) {
        if (c->is_one[i]) left -= p->endpoints[i].weight;
    }
    return i;
}

static size_t pick_in_turn(struct relay_picker *p, const struct candidates *c)
{
    size_t i = p->next;
    while (!c->is_one[i] || p->endpoints[i].weight > 0)
        i = (i + 1) % p->count;
    p->next = (i + 1) % p->count;
    return i;
}

size_t relay_pick(struct relay_picker *p, const bool *tried)
{
    struct candidates c = {.weight_sum = 0};
    find_candidates(p, tried, &c);
    if (c.unweighted_count == 0) return c.weight_sum == 0 ? p->count : pick_by_weight(p, &c);
    bool in_turn = c.weight_sum == 0 || prng_below(&p->prng, UNWEIGHTED_ODDS) == 0;
    return in_turn ? pick_in_turn(p, &c) : pick_by_weight(p, &c);
}
