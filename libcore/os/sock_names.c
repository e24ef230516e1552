/* getnameinfo() returns one name, and gethostbyaddr() one line of /etc/hosts or one PTR record. So
 * the file is read here, and the records are queried. As in Go, an address that the file has is not
 * looked up in DNS. */
#include "os/sock_names.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <resolv.h>
#include <stdio.h>
#include <string.h>

#include "base/endian.h"
#include "os/sock.h"

enum {
    LINE_BYTES_MAX = 8192,     /* of /etc/hosts; the rest of a line is skipped */
    RESPONSE_BYTES_MAX = 65535 /* of DNS over TCP */
};

struct search {
    struct in6_addr ip; /* an IPv4 address is mapped */
    bool (*wanted)(void *arg, const char *name);
    void *arg;
    bool in_file;
};

static bool parse_ip(const char *text, struct in6_addr *out)
{
    *out = (struct in6_addr){.s6_addr = {[10] = 0xff, [11] = 0xff}};
    return inet_pton(AF_INET, text, &out->s6_addr[12]) == 1 || inet_pton(AF_INET6, text, out) == 1;
}

/* --- /etc/hosts ------------------------------------------------------------------------------- */

static bool search_line(struct search *s, char *line)
{
    static const char BLANKS[] = " \t\r\n";
    struct in6_addr ip;
    char *rest = NULL;
    line[strcspn(line, "#")] = '\0';
    char *word = strtok_r(line, BLANKS, &rest);
    if (word == NULL || !parse_ip(word, &ip) || !IN6_ARE_ADDR_EQUAL(&ip, &s->ip)) return false;
    while ((word = strtok_r(NULL, BLANKS, &rest)) != NULL) {
        char *last = word + strlen(word) - 1;
        if (*last == '.') *last = '\0';
        s->in_file = true;
        if (s->wanted(s->arg, word)) return true;
    }
    return false;
}

static bool search_file(struct search *s)
{
    char line[LINE_BYTES_MAX];
    bool found = false;
    bool continued = false;
    FILE *file = fopen("/etc/hosts", "re");
    if (file == NULL) return false;
    while (!found && fgets(line, sizeof line, file) != NULL) {
        bool truncated = strlen(line) + 1 == sizeof line && strchr(line, '\n') == NULL;
        if (truncated) line[sizeof line - 2] = '?'; /* half a name must not match */
        found = !continued && search_line(s, line);
        continued = truncated;
    }
    (void)fclose(file);
    return found;
}

/* --- PTR records ------------------------------------------------------------------------------ */

static void reverse_domain(const struct in6_addr *ip, char out[NS_MAXDNAME])
{
    bool v4 = IN6_IS_ADDR_V4MAPPED(ip);
    size_t len = 0;
    for (int i = 15; i >= (v4 ? 12 : 0); i--) {
        unsigned byte = ip->s6_addr[i];
        len +=
            (size_t)(v4 ? snprintf(out + len, NS_MAXDNAME - len, "%u.", byte)
                        : snprintf(out + len, NS_MAXDNAME - len, "%x.%x.", byte & 0xfU, byte >> 4));
    }
    (void)snprintf(out + len, NS_MAXDNAME - len, "%s", v4 ? "in-addr.arpa" : "ip6.arpa");
}

/* Returns the position after the name at `at` and `fixed` more bytes, or NULL beyond `end`. */
static const uint8_t *skip_name(const uint8_t *at, const uint8_t *end, int fixed)
{
    int len = at != NULL ? dn_skipname(at, end) : -1;
    return len < 0 || end - at < len + fixed ? NULL : at + len + fixed;
}

/* Takes each PTR record among the answers, as they may follow a CNAME (RFC 2317). */
static bool search_response(const struct search *s, const uint8_t *response, size_t len)
{
    enum { ANSWER_COUNT_AT = 6 };
    char name[NS_MAXDNAME];
    const uint8_t *end = response + len;
    const uint8_t *at = skip_name(response + NS_HFIXEDSZ, end, NS_QFIXEDSZ);
    for (unsigned left = endian_load_be16(response + ANSWER_COUNT_AT); left > 0; left--) {
        at = skip_name(at, end, NS_RRFIXEDSZ);
        if (at == NULL || end - at < endian_load_be16(at - 2)) return false;
        if (endian_load_be16(at - NS_RRFIXEDSZ) == ns_t_ptr &&
            dn_expand(response, end, at, name, sizeof name) > 0 && res_hnok(name) != 0 &&
            s->wanted(s->arg, name))
            return true;
        at += endian_load_be16(at - 2);
    }
    return false;
}

static bool search_records(const struct search *s)
{
    struct __res_state resolver = {0};
    char domain[NS_MAXDNAME];
    uint8_t response[RESPONSE_BYTES_MAX];
    if (res_ninit(&resolver) != 0) return false;
    reverse_domain(&s->ip, domain);
    int len = res_nquery(&resolver, domain, ns_c_in, ns_t_ptr, response, sizeof response);
    res_nclose(&resolver);
    return len >= NS_HFIXEDSZ && (size_t)len <= sizeof response &&
           search_response(s, response, (size_t)len);
}

/* --- both directions -------------------------------------------------------------------------- */

bool sock_any_reverse_name(const char *ip, bool (*wanted)(void *arg, const char *name), void *arg)
{
    struct search s = {.wanted = wanted, .arg = arg};
    char name[NI_MAXHOST];
    if (!parse_ip(ip, &s.ip)) return false;
    if (search_file(&s)) return true;
    /* Without a first name there is no second, and a silent name server is not asked again. */
    if (sock_reverse_name(ip, name, sizeof name) < 0) return false;
    return wanted(arg, name) || (!s.in_file && search_records(&s));
}

bool sock_name_has_ip(const char *name, const char *ip)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    bool found = false;
    /* RFC 6761, section 6.3, as in sock_resolve(). */
    if (strcmp(name, "localhost") == 0 && strcmp(ip, "127.0.0.1") == 0) return true;
    if (getaddrinfo(name, NULL, &hints, &list) != 0) return false;
    for (const struct addrinfo *ai = list; ai != NULL && !found; ai = ai->ai_next) {
        struct sock_addr addr = {.len = ai->ai_addrlen};
        char text[SOCK_TEXT_BYTES_MAX];
        memcpy(&addr.storage, ai->ai_addr, ai->ai_addrlen);
        sock_addr_ip_text(&addr, text);
        found = strcmp(text, ip) == 0;
    }
    freeaddrinfo(list);
    return found;
}
