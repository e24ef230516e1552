/* HTTP_PROXY, HTTPS_PROXY and NO_PROXY, read as Go's net/http reads them. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "net/route_int.h"

enum { IP_BITS = 128, IPV4_BITS = 32 };

static const char *variable(const char *name, const char *lower_name)
{
    const char *value = secure_getenv(name);
    if (value == NULL || value[0] == '\0') value = secure_getenv(lower_name);
    return value != NULL ? value : "";
}

struct net_proxy_variables net__proxy_variables(void)
{
    /* In a CGI program, a request's header "Proxy" would set HTTP_PROXY. */
    bool cgi = secure_getenv("REQUEST_METHOD") != NULL;
    return (struct net_proxy_variables){cgi ? "" : variable("HTTP_PROXY", "http_proxy"),
                                        variable("HTTPS_PROXY", "https_proxy"),
                                        variable("NO_PROXY", "no_proxy")};
}

/* --- exceptions ------------------------------------------------------------------------------- */

struct host {
    struct bytes name, port;
    unsigned bits;      /* of its address's family; 0: it is a name */
    struct in6_addr ip; /* an IPv4 address is mapped */
};

static struct host host_of(struct bytes text)
{
    struct host h = {.name = text};
    char copy[INET6_ADDRSTRLEN];
    (void)sock_split_host_port(text, &h.name, &h.port, NULL);
    if (h.name.len == 0 || h.name.len >= sizeof copy) return h;
    (void)snprintf(copy, sizeof copy, "%.*s", (int)h.name.len, (const char *)h.name.data);
    copy[strcspn(copy, "%")] = '\0';
    if (inet_pton(AF_INET, copy, &h.ip.s6_addr[12]) == 1) {
        h.ip.s6_addr[10] = h.ip.s6_addr[11] = 0xff;
        h.bits = IPV4_BITS;
    } else if (inet_pton(AF_INET6, copy, &h.ip) == 1) {
        h.bits = IP_BITS;
    }
    return h;
}

static bool is_loopback(const struct host *h)
{
    if (h->bits == 0) return bytes_eq(h->name, bytes_str("localhost"));
    return IN6_IS_ADDR_LOOPBACK(&h->ip) ||
           (IN6_IS_ADDR_V4MAPPED(&h->ip) && h->ip.s6_addr[12] == IN_LOOPBACKNET);
}

static bool in_network(const struct host *h, const struct host *network, uint64_t prefix_bits)
{
    if (h->bits == 0 || network->bits == 0 || prefix_bits > network->bits) return false;
    if (IN6_IS_ADDR_V4MAPPED(&h->ip) != IN6_IS_ADDR_V4MAPPED(&network->ip)) return false;
    for (uint64_t bit = 0; bit < IP_BITS - network->bits + prefix_bits; bit++) {
        unsigned differing = (unsigned)h->ip.s6_addr[bit / 8] ^ network->ip.s6_addr[bit / 8];
        if ((differing & 0x80U >> bit % 8) != 0) return false;
    }
    return true;
}

/* "a.b" covers itself and its subdomains; ".a.b" and "*.a.b" cover only the subdomains. */
static bool in_domain(struct bytes name, struct bytes domain)
{
    if (domain.len > 1 && memcmp(domain.data, "*.", 2) == 0)
        domain = bytes_of(domain.data + 1, domain.len - 1);
    if (domain.len == 0 || domain.len > name.len) return false;
    const char *tail = (const char *)name.data + name.len - domain.len;
    if (strncasecmp(tail, (const char *)domain.data, domain.len) != 0) return false;
    return domain.data[0] == '.' || name.len == domain.len || tail[-1] == '.';
}

static bool is_covered(const struct host *h, struct bytes item)
{
    if (item.len == 0) return false;
    if (bytes_eq(item, bytes_str("*"))) return true;
    const uint8_t *slash = memchr(item.data, '/', item.len);
    size_t len = slash != NULL ? (size_t)(slash - item.data) : item.len;
    const struct host rule = host_of(bytes_of(item.data, len));
    uint64_t prefix_bits = rule.bits;
    if (slash != NULL &&
        text_parse_uint(bytes_of(slash + 1, item.len - len - 1), 10, &prefix_bits, NULL) < 0)
        return false;
    if (rule.port.len > 0 && !bytes_eq(rule.port, h->port)) return false;
    if (rule.bits > 0 || slash != NULL) return in_network(h, &rule, prefix_bits);
    return h->bits == 0 && in_domain(h->name, rule.name);
}

const char *net__proxy_choose(struct net_proxy_variables v, const struct net_address *target)
{
    const char *url = target->proxy == NET_PROXY_GRPC || target->tls ? v.https : v.http;
    if (target->proxy == NET_PROXY_NONE || target->unix_socket || url[0] == '\0') return NULL;
    const struct host h = host_of(bytes_str(target->place));
    if (h.name.len == 0 || h.port.len == 0 || is_loopback(&h)) return NULL;
    for (const char *item = v.exceptions; *item != '\0'; item += strspn(item, ",")) {
        size_t len = strcspn(item, ",");
        if (is_covered(&h, text_trim(bytes_of(item, len)))) return NULL;
        item += len;
    }
    return url;
}

/* --- the proxy's URL -------------------------------------------------------------------------- */

/* Decodes "user[:password]", which is shorter than the buffer. */
static void set_login(struct net_proxy *p, const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        const int escaped = url_escape_at(bytes_of(text, len), i);
        p->login[p->login_len++] = escaped < 0 ? (uint8_t)text[i] : (uint8_t)escaped;
        if (escaped >= 0) i += 2;
    }
    if (memchr(text, ':', len) == NULL) p->login[p->login_len++] = ':';
}

int net__proxy_parse(const char *url, enum net_proxy_rule rule, struct net_proxy *out,
                     struct errmsg *em)
{
    static const char SCHEME[] = "http://";
    if (strncasecmp(url, SCHEME, strlen(SCHEME)) == 0) {
        url += strlen(SCHEME);
    } else if (strstr(url, "://") != NULL && rule == NET_PROXY_GRPC && strchr(url, '@') == NULL) {
        /* Go's gRPC speaks plain HTTP whatever the scheme. We do not send a password that way. */
        url = strstr(url, "://") + strlen("://");
    } else if (strstr(url, "://") != NULL) {
        errmsg_set(em, "only http:// proxies are supported; name one that allows CONNECT");
        return E_UNSUPPORTED;
    }
    const char *at = strrchr(url, '@');
    const char *place = at != NULL ? at + 1 : url;
    struct bytes host = bytes_of(place, strcspn(place, "/?#"));
    if (host.len == 0 || host.len > NET_PLACE_BYTES_MAX / 2 || strlen(url) >= sizeof out->login) {
        errmsg_set(em, "the proxy's URL has no host, or is too long");
        return E_INVAL;
    }
    /* The default ports are those of Go's gRPC and HTTP clients. */
    const char *port = rule == NET_PROXY_GRPC ? ":443" : ":80";
    *out = (struct net_proxy){0};
    (void)snprintf(out->address.place, sizeof out->address.place, "%.*s%s", (int)host.len, place,
                   host_of(host).port.len > 0 ? "" : port);
    if (at != NULL) set_login(out, url, (size_t)(at - url));
    return 0;
}
