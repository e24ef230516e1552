/* The URLs that upstream can parse: the grammar of Go's net/url, as of Go 1.26, together with
 * types.NewURLs(). An upstream member panics at a peer URL outside it. */
#include "base/url.h"

#include "base/err.h"
#include "base/text.h"

enum { SHOWN_BYTES_MAX = 256, IPV6_GROUPS = 8 };

/* Besides letters and digits. */
static const char HOST_MARKS[] = "-_.~!$&'()*+,;=:[]<>\"";
static const char USER_MARKS[] = "-_.~!$&'()*+,;=:%@";

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool is_among(uint8_t c, const char *marks)
{
    bool letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
    return letter || is_digit(c) || (c != 0 && strchr(marks, c) != NULL);
}

/* Both return `s.len` if `c` does not occur. */
static size_t first(struct bytes s, char c)
{
    size_t at = 0;
    while (at < s.len && s.data[at] != (uint8_t)c)
        at++;
    return at;
}

static size_t last(struct bytes s, char c)
{
    for (size_t at = s.len; at > 0; at--) {
        if (s.data[at - 1] == (uint8_t)c) return at - 1;
    }
    return s.len;
}

static struct bytes before(struct bytes s, size_t at)
{
    return bytes_of(s.data, at);
}

static struct bytes from(struct bytes s, size_t at)
{
    return at < s.len ? bytes_of(s.data + at, s.len - at) : bytes_of(s.data, 0);
}

static bool has_valid_escapes(struct bytes s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.data[i] == '%' && url_escape_at(s, i) < 0) return false;
    }
    return true;
}

/* --- addresses -------------------------------------------------------------------------------- */

static bool is_ipv4(struct bytes s)
{
    for (int i = 0; i < 4; i++) {
        const struct bytes field = before(s, i < 3 ? first(s, '.') : s.len);
        uint64_t value = 0;
        if (text_parse_uint(field, 10, &value, NULL) < 0 || value > UINT8_MAX) return false;
        if (field.len > 1 && field.data[0] == '0') return false;
        s = from(s, field.len + 1);
    }
    return true;
}

/* Returns the number of 16-bit groups in "a:b:c", or a number above IPV6_GROUPS. */
static size_t count_groups(struct bytes s, bool may_end_in_ipv4)
{
    if (s.len == 0) return 0;
    for (size_t count = 1; count <= IPV6_GROUPS; count++) {
        const struct bytes group = before(s, first(s, ':'));
        uint64_t value = 0;
        if (may_end_in_ipv4 && is_ipv4(s)) return count + 1;
        if (group.len > 4 || text_parse_uint(group, 16, &value, NULL) < 0) break;
        if (group.len == s.len) return count;
        s = from(s, group.len + 1);
    }
    return IPV6_GROUPS + 1;
}

static bool is_ipv6(struct bytes s)
{
    for (size_t i = 0; i + 1 < s.len; i++) {
        if (s.data[i] == ':' && s.data[i + 1] == ':')
            return count_groups(before(s, i), false) + count_groups(from(s, i + 2), true) <
                   IPV6_GROUPS;
    }
    return count_groups(s, true) == IPV6_GROUPS;
}

/* `s` is empty, or "%25" and an interface. Go reads bytes above 127 here, but not the escapes that
 * it writes for them. */
static bool is_zone(struct bytes s, bool unix_socket)
{
    if (s.len > 0 && (s.len <= 3 || url_escape_at(s, 0) != '%')) return false;
    for (size_t i = 3; i < s.len; i++) {
        const bool escaped = s.data[i] == '%';
        const int c = escaped ? url_escape_at(s, i) : s.data[i];
        if (c < 0 || c == '[' || (c == ']' && !unix_socket)) return false;
        if (!is_among((uint8_t)c, HOST_MARKS) && !(escaped && (c == '%' || c == ' '))) return false;
    }
    return true;
}

static bool is_host_name(struct bytes s, bool unix_socket)
{
    for (size_t i = 0; i < s.len; i++) {
        const uint8_t c = s.data[i];
        if (c == '[' || (c == ']' && !unix_socket)) return false;
        const int escaped = url_escape_at(s, i);
        if (c < 0x80 && !is_among(c, HOST_MARKS) && escaped < 0x80 && escaped != '%') return false;
    }
    return true;
}

/* `s` is empty, or a colon and digits. */
static bool is_port(struct bytes s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (i == 0 ? s.data[i] != ':' : !is_digit(s.data[i])) return false;
    }
    return true;
}

/* --- the parts; each function returns what is wrong, or NULL ---------------------------------- */

static const char *fault_of_host(struct bytes s, bool unix_socket)
{
    size_t end = last(s, ':');
    if (s.len > 0 && s.data[0] == '[') {
        end = last(s, ']');
        if (end == s.len) return "missing ']' in host";
        const struct bytes inside = from(before(s, end++), 1);
        const size_t zone = first(inside, '%');
        if (!is_ipv6(before(inside, zone))) return "only an IPv6 address may be in brackets";
        if (!is_zone(from(inside, zone), unix_socket))
            return "invalid IPv6 zone; write it as in [fe80::1%25eth0]";
    } else if (!is_host_name(before(s, end), unix_socket)) {
        return "invalid character in host name";
    }
    return is_port(from(s, end)) ? NULL : "invalid port after host";
}

static const char *fault_of_authority(struct bytes s, bool unix_socket)
{
    const size_t at = last(s, '@');
    if (at == s.len) return fault_of_host(s, unix_socket);
    for (size_t i = 0; i < at; i++) {
        if (!is_among(s.data[i], USER_MARKS)) return "invalid character before '@'";
    }
    if (!has_valid_escapes(before(s, at))) return "invalid URL escape";
    return fault_of_host(from(s, at + 1), unix_socket);
}

/* `text` has passed url_parse(). */
static const char *fault_of(struct bytes text, bool unix_socket)
{
    const size_t hash = first(text, '#');
    if (!has_valid_escapes(from(text, hash))) return "invalid URL escape";
    for (size_t i = 0; i < hash; i++) {
        if (text.data[i] < ' ' || text.data[i] == 0x7f) return "invalid control character in URL";
    }
    struct bytes rest = from(before(text, first(before(text, hash), '?')), first(text, ':') + 1);
    if (rest.len < 2 || rest.data[0] != '/' || rest.data[1] != '/') {
        if (!unix_socket) return "missing \"//\" after the scheme";
        return first(rest, '/') != 0 || has_valid_escapes(rest) ? NULL : "invalid URL escape";
    }
    rest = from(rest, 2);
    const size_t slash = first(rest, '/');
    if (!has_valid_escapes(from(rest, slash))) return "invalid URL escape";
    return fault_of_authority(before(rest, slash), unix_socket);
}

int url_check(struct bytes text, struct errmsg *em)
{
    struct url u;
    int rc = url_parse(&u, text, em);
    if (rc < 0) return rc;
    text = text_trim(text);
    const char *fault = fault_of(text, u.unix_socket);
    if (fault == NULL) return 0;
    errmsg_set(em, "parse \"%.*s\": %s",
               (int)(text.len < SHOWN_BYTES_MAX ? text.len : SHOWN_BYTES_MAX), text.data, fault);
    return E_INVAL;
}
