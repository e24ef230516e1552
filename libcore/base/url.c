/* URLs, read from left to right: scheme, authority, path. Each step takes its part off the rest. */
#include "base/url.h"

#include <openssl/crypto.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"

/* `name` consists of lower-case letters. */
static bool is_scheme(struct bytes s, const char *name)
{
    bool same = s.len == strlen(name);
    for (size_t i = 0; same && i < s.len; i++)
        same = (s.data[i] | 0x20) == name[i];
    return same;
}

static size_t find(struct bytes s, char c)
{
    const uint8_t *at = s.len == 0 ? NULL : memchr(s.data, c, s.len);
    return at == NULL ? s.len : (size_t)(at - s.data);
}

/* "host:port" or "[v6]:port"; false without the colon, or when the port is not made of digits. */
static bool split_authority(struct url *u)
{
    struct bytes a = u->authority;
    size_t host_start = 0;
    size_t host_end = 0;
    if (a.len > 0 && a.data[0] == '[') {
        host_start = 1;
        host_end = find(a, ']');
        if (host_end == a.len) return false;
    } else {
        host_end = find(a, ':');
    }
    size_t colon = host_end + host_start; /* behind the bracket */
    u->host = bytes_of(a.data + host_start, host_end - host_start);
    if (colon >= a.len || a.data[colon] != ':') return false;
    u->port = bytes_of(a.data + colon + 1, a.len - colon - 1);
    for (size_t i = 0; i < u->port.len; i++) {
        if (u->port.data[i] < '0' || u->port.data[i] > '9') return false;
    }
    return true;
}

static bool split_scheme(struct url *u, struct bytes *rest)
{
    static const char *const SCHEMES[] = {"http", "https", "unix", "unixs"};
    size_t colon = find(*rest, ':');
    for (size_t i = 0; i < sizeof SCHEMES / sizeof *SCHEMES && colon < rest->len; i++) {
        if (!is_scheme(bytes_of(rest->data, colon), SCHEMES[i])) continue;
        u->scheme = bytes_str(SCHEMES[i]);
        u->unix_socket = SCHEMES[i][0] == 'u';
        *rest = bytes_of(rest->data + colon + 1, rest->len - colon - 1);
        return true;
    }
    return false;
}

/* Drops the user name, the query and the fragment, which upstream accepts and does not use. */
static struct bytes address_and_path(struct bytes rest)
{
    rest.len = find(rest, '#');
    rest.len = find(rest, '?');
    size_t start = find(rest, '/');
    while (start > 0 && rest.data[start - 1] != '@')
        start--;
    return bytes_of(rest.data + start, rest.len - start);
}

int url_parse(struct url *out, struct bytes text, struct errmsg *em)
{
    struct url u = {0};
    text = text_trim(text);
    struct bytes rest = text;
    int width = (int)(text.len > 512 ? 512 : text.len);
    if (!split_scheme(&u, &rest)) {
        errmsg_set(em, "URL scheme must be http, https, unix, or unixs: %.*s", width, text.data);
        return E_INVAL;
    }
    if (rest.len >= 2 && rest.data[0] == '/' && rest.data[1] == '/') {
        rest = bytes_of(rest.data + 2, rest.len - 2);
    }
    if (!u.unix_socket) rest = address_and_path(rest);
    size_t slash = find(rest, '/');
    u.authority = bytes_of(rest.data, slash);
    u.path = bytes_of(rest.data + slash, rest.len - slash);
    bool has_port = split_authority(&u);
    if (!u.unix_socket && !has_port) {
        errmsg_set(em, "URL address does not have the form \"host:port\": %.*s", width, text.data);
        return E_INVAL;
    }
    if (!u.unix_socket && u.path.len > 0) {
        errmsg_set(em, "URL must not contain a path: %.*s", width, text.data);
        return E_INVAL;
    }
    *out = u;
    return 0;
}

struct bytes url_unix_path(const struct url *u)
{
    ASSERT(u->unix_socket);
    return u->authority.len == 0 ? u->path
                                 : bytes_of(u->authority.data, u->authority.len + u->path.len);
}

int url_escape_at(struct bytes text, size_t at)
{
    if (at + 2 >= text.len || text.data[at] != '%') return -1;
    const int high = OPENSSL_hexchar2int(text.data[at + 1]);
    const int low = OPENSSL_hexchar2int(text.data[at + 2]);
    return high < 0 || low < 0 ? -1 : high << 4 | low;
}

uint8_t url_authority_next(struct bytes authority, size_t *at)
{
    ASSERT(*at < authority.len);
    const int escaped = authority.data[0] == '[' ? -1 : url_escape_at(authority, *at);
    if (escaped < 0x80) return authority.data[(*at)++];
    *at += 3;
    return (uint8_t)escaped;
}

static bool same_authority(struct bytes a, struct bytes b)
{
    size_t i = 0;
    size_t k = 0;
    while (i < a.len && k < b.len) {
        if (url_authority_next(a, &i) != url_authority_next(b, &k)) return false;
    }
    return i == a.len && k == b.len;
}

bool url_same(struct bytes a, struct bytes b)
{
    struct url x;
    struct url y;
    if (url_parse(&x, a, NULL) < 0 || url_parse(&y, b, NULL) < 0) return bytes_eq(a, b);
    return bytes_eq(x.scheme, y.scheme) && same_authority(x.authority, y.authority) &&
           bytes_eq(x.path, y.path);
}
