/* The checks of Origin and Host; see browser.h. */
#include "http1/browser.h"

#include <arpa/inet.h>
#include <strings.h>

/* The parts of "scheme://host:port" or "host:port". Absent ones are empty. */
struct site {
    struct bytes scheme, host, port;
};

static bool same_text(struct bytes a, struct bytes b)
{
    return a.len == b.len &&
           (a.len == 0 || strncasecmp((const char *)a.data, (const char *)b.data, a.len) == 0);
}

static const uint8_t *find(struct bytes s, const char *part)
{
    return s.len == 0 ? NULL : memmem(s.data, s.len, part, strlen(part));
}

static struct bytes before(struct bytes s, const uint8_t *at)
{
    return bytes_of(s.data, (size_t)(at - s.data));
}

static struct bytes from(struct bytes s, const uint8_t *at)
{
    return bytes_of(at, s.len - (size_t)(at - s.data));
}

static struct site site_of(struct bytes text)
{
    struct site s = {.host = text};
    const uint8_t *slashes = find(text, "://");
    if (slashes != NULL) {
        s.scheme = before(text, slashes);
        s.host = from(text, slashes + strlen("://"));
    }
    const uint8_t *bracket = find(s.host, "]");
    const uint8_t *colon = find(bracket != NULL ? from(s.host, bracket) : s.host, ":");
    if (colon != NULL) {
        s.port = from(s.host, colon + 1);
        s.host = before(s.host, colon);
    }
    if (s.host.len >= 2 && s.host.data[0] == '[' && s.host.data[s.host.len - 1] == ']')
        s.host = bytes_of(s.host.data + 1, s.host.len - 2);
    return s;
}

/* A port that is left out is the default of `scheme`. */
static bool same_place(struct site a, struct site b, struct bytes scheme)
{
    const struct bytes usual = bytes_str(same_text(scheme, bytes_str("https")) ? "443" : "80");
    return same_text(a.host, b.host) &&
           bytes_eq(a.port.len > 0 ? a.port : usual, b.port.len > 0 ? b.port : usual);
}

bool http1_lists_origin(struct http1_names origins, struct bytes origin)
{
    const struct site page = site_of(origin);
    for (size_t i = 0; i < origins.count; i++) {
        const struct site listed = site_of(bytes_str(origins.items[i]));
        if (strcmp(origins.items[i], "*") == 0) return true;
        if (same_text(listed.scheme, page.scheme) && same_place(listed, page, page.scheme))
            return true;
    }
    return false;
}

bool http1_lists_host(struct http1_names hosts, struct bytes host)
{
    for (size_t i = 0; i < hosts.count; i++) {
        if (strcmp(hosts.items[i], "*") == 0 || same_text(bytes_str(hosts.items[i]), host))
            return true;
    }
    return false;
}

struct bytes http1_request_host(const struct http1_request *req)
{
    return site_of(http1_request_get(req, "Host")).host;
}

static bool has_field(const struct http1_request *req, const char *name)
{
    return http1_request_get(req, name).data != NULL;
}

/* These implement fetch() outside a browser, and so send Accept-Language. */
static bool is_from_runtime(const struct http1_request *req)
{
    /* Node sends the first alone. A browser sends both, or neither. */
    if (has_field(req, "Sec-Fetch-Mode")) return !has_field(req, "Sec-Fetch-Site");
    /* This is Deno's list. A browser's has deflate, and spaces. */
    return bytes_eq(http1_request_get(req, "Accept-Encoding"), bytes_str("gzip,br"));
}

/* Qt adds Accept-Language to every request. A page can neither set Connection, which browsers write
 * in lower case, nor remove Accept. The first alone would not do, since a proxy may rewrite it. */
static bool is_from_qt(const struct http1_request *req)
{
    return !has_field(req, "Accept") &&
           bytes_eq(http1_request_get(req, "Connection"), bytes_str("Keep-Alive"));
}

/* A page can change most headers of its requests, in Firefox also the User-Agent. But the Fetch
 * standard keeps it from setting or removing Origin, Accept-Encoding and Sec-Fetch-*, and it can
 * give Accept-Language another value, but cannot remove that header. */
bool http1_is_from_browser(const struct http1_request *req)
{
    if (is_from_runtime(req)) return false;
    const struct bytes agent = http1_request_get(req, "User-Agent");
    const bool has_language = has_field(req, "Accept-Language");
    /* A WebSocket need not have a language, but a page cannot change its agent. */
    if (has_field(req, "Origin")) return has_language || find(agent, "Mozilla/") != NULL;
    /* A browser may be set to no language. Each names Gecko, unlike the libraries that only begin
     * their agent with Mozilla/. */
    return ((has_language && !is_from_qt(req)) || find(agent, "Gecko") != NULL) &&
           (bytes_eq(req->method, bytes_str("GET")) || bytes_eq(req->method, bytes_str("HEAD")));
}

static bool is_address(struct bytes host)
{
    char text[INET6_ADDRSTRLEN] = "";
    struct in6_addr address;
    if (host.len == 0 || host.len >= sizeof text) return false;
    memcpy(text, host.data, host.len);
    return inet_pton(AF_INET, text, &address) == 1 || inet_pton(AF_INET6, text, &address) == 1;
}

static bool has_url_with(struct http1_names urls, struct bytes host)
{
    for (size_t i = 0; i < urls.count; i++) {
        if (same_text(site_of(bytes_str(urls.items[i])).host, host)) return true;
    }
    return false;
}

static bool is_known_host(const struct http1_pages *pages, struct bytes host)
{
    return is_address(host) || same_text(host, bytes_str("localhost")) ||
           http1_lists_host(pages->hosts, host) || has_url_with(pages->urls[0], host) ||
           has_url_with(pages->urls[1], host);
}

/* WebSocket libraries send the server itself as the origin, some always with the scheme http. */
static bool is_own_origin(const struct http1_request *req, struct bytes origin)
{
    const struct site page = site_of(origin);
    return page.scheme.len > 0 &&
           same_place(page, site_of(http1_request_get(req, "Host")), page.scheme);
}

enum http1_page_verdict http1_check_page(const struct http1_pages *pages,
                                         const struct http1_request *req, bool tls)
{
    const struct bytes origin = http1_request_get(req, "Origin");
    if (origin.data != NULL && !is_own_origin(req, origin) &&
        !http1_lists_origin(pages->origins, origin))
        return HTTP1_PAGE_FOREIGN;
    if (tls || !http1_is_from_browser(req) || is_known_host(pages, http1_request_host(req)))
        return HTTP1_PAGE_ALLOWED;
    return HTTP1_PAGE_REBOUND;
}
