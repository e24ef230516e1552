/* Matches host names and addresses against a certificate. X509_check_host() is not used: it
 * refuses wildcards such as "*.etcd", which Go accepts. The CommonName is never a host name. */
#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "os/heap.h"
#include "os/sock_names.h"
#include "tls/tls_int.h"

enum { KIND_DNS = 'D', KIND_IP = 'I' };
enum { NAMES_BYTES_MAX = 4 * TLS_CHAIN_BYTES_MAX /* an address is longer as text */ };

#define EACH_NAME(names, entry)                                                                    \
    for (const char *entry = (names)->text; entry < (names)->text + (names)->len;                  \
         entry += strlen(entry) + 1)

/* Writes the usual text of an address; an IPv4 address inside an IPv6 one counts as IPv4. */
static bool ip_text(const unsigned char *ip, size_t len, char out[INET6_ADDRSTRLEN])
{
    static const unsigned char MAPPED[12] = {[10] = 0xff, [11] = 0xff};
    if (len == 16 && memcmp(ip, MAPPED, sizeof MAPPED) == 0) {
        ip += sizeof MAPPED;
        len = 4;
    }
    if (len != 4 && len != 16) return false;
    return inet_ntop(len == 4 ? AF_INET : AF_INET6, ip, out, INET6_ADDRSTRLEN) != NULL;
}

/* Returns false if `host` is not an IP address. A zone is ignored. */
static bool canonical_ip(const char *host, char out[INET6_ADDRSTRLEN])
{
    unsigned char ip[16];
    char bare[TLS_HOST_BYTES_MAX];
    (void)snprintf(bare, sizeof bare, "%.*s", (int)strcspn(host, "%"), host);
    if (inet_pton(AF_INET, bare, ip) == 1) return ip_text(ip, 4, out);
    return inet_pton(AF_INET6, bare, ip) == 1 && ip_text(ip, 16, out);
}

bool tls__is_ip(const char *host)
{
    char ip[INET6_ADDRSTRLEN];
    return canonical_ip(host, ip);
}

/* A name that cannot be a host is kept as "?": it matches nothing, but the certificate still
 * counts as one that has names. */
static int add(struct buf *names, char kind, struct bytes name)
{
    if (name.len == 0 || name.len >= TLS_HOST_BYTES_MAX || memchr(name.data, 0, name.len) != NULL)
        name = bytes_str("?");
    return buf_printf(names, "%c%.*s%c", kind, (int)name.len, (const char *)name.data, '\0');
}

int tls__names_of(const X509 *cert, struct buf *text, struct tls_names *out)
{
    GENERAL_NAMES *all = tls__extension(cert, NID_subject_alt_name);
    int rc = 0;
    buf_init(text, &os_heap, NAMES_BYTES_MAX);
    for (int i = 0; rc == 0 && i < sk_GENERAL_NAME_num(all); i++) {
        char ip[INET6_ADDRSTRLEN];
        int type = 0;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(all, i), &type);
        if (type != GEN_DNS && type != GEN_IPADD) continue;
        struct bytes raw =
            bytes_of(ASN1_STRING_get0_data(value), (size_t)ASN1_STRING_length(value));
        if (type == GEN_DNS) rc = add(text, KIND_DNS, raw);
        if (type == GEN_IPADD)
            rc = add(text, KIND_IP, bytes_str(ip_text(raw.data, raw.len, ip) ? ip : ""));
    }
    GENERAL_NAMES_free(all);
    *out = (struct tls_names){text->len > 0 ? (const char *)text->data : "", text->len};
    return rc;
}

bool tls__names_have_dns(const struct tls_names *names)
{
    EACH_NAME(names, entry)
    {
        if (entry[0] == KIND_DNS) return true;
    }
    return false;
}

static bool is_wildcard(const char *name)
{
    return name[0] == '*' && name[1] == '.';
}

/* As in Go, a pattern with a final dot matches only a host that is written in the same way. */
static bool dns_matches(const char *pattern, const char *host)
{
    if (strcasecmp(pattern, host) == 0) return strcmp(host, ".") != 0;
    if (is_wildcard(pattern)) {
        size_t label = strcspn(host, ".");
        if (label == 0) return false;
        pattern++;
        host += label;
    }
    size_t len = strlen(host);
    if (len > 0 && host[len - 1] == '.') len--;
    return strlen(pattern) == len && strncasecmp(pattern, host, len) == 0;
}

bool tls_names_match(const struct tls_names *names, const char *host)
{
    char ip[INET6_ADDRSTRLEN];
    bool is_ip = canonical_ip(host, ip);
    EACH_NAME(names, entry)
    {
        if (entry[0] != (is_ip ? KIND_IP : KIND_DNS)) continue;
        if (is_ip ? strcmp(entry + 1, ip) == 0 : dns_matches(entry + 1, host)) return true;
    }
    return false;
}

void tls_names_text(const struct tls_names *names, char *out, size_t cap)
{
    size_t len = 0;
    out[0] = '\0';
    EACH_NAME(names, entry)
    {
        if (len >= cap) break;
        len += (size_t)snprintf(out + len, cap - len, "%s%s", len > 0 ? ", " : "", entry + 1);
    }
}

/* --- by DNS ----------------------------------------------------------------------------------- */

static bool matches_reverse(const char *name, const char *reverse)
{
    if (!is_wildcard(name)) return strcasecmp(name, reverse) == 0;
    size_t suffix = strlen(name + 1);
    size_t len = strlen(reverse);
    return len > suffix && strcasecmp(reverse + len - suffix, name + 1) == 0;
}

struct reverse_search {
    const struct tls_names *names;
    char seen[ERRMSG_BYTES_MAX / 4]; /* for the message */
};

static bool is_certified(void *arg, const char *reverse)
{
    struct reverse_search *s = arg;
    size_t len = strlen(s->seen);
    if (strstr(s->seen, reverse) == NULL)
        (void)snprintf(s->seen + len, sizeof s->seen - len, "%s%s", len > 0 ? ", " : "", reverse);
    EACH_NAME(s->names, entry)
    {
        if (entry[0] == KIND_DNS && matches_reverse(entry + 1, reverse)) return true;
    }
    return false;
}

bool tls_names_resolve_to(const struct tls_names *names, const char *ip, struct errmsg *em)
{
    struct reverse_search search = {.names = names};
    char list[ERRMSG_BYTES_MAX / 2];
    if (sock_any_reverse_name(ip, is_certified, &search)) return true;
    EACH_NAME(names, entry)
    {
        if (entry[0] == KIND_DNS && !is_wildcard(entry + 1) && sock_name_has_ip(entry + 1, ip))
            return true;
    }
    tls_names_text(names, list, sizeof list);
    errmsg_set(em, "tls: \"%s\" does not match any of DNSNames [%s] (its reverse name is %s)", ip,
               list, search.seen[0] != '\0' ? search.seen : "unknown");
    return false;
}
