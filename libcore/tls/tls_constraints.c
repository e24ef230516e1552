/* Name constraints (RFC 5280, section 4.2.1.10) as Go applies them.
 *
 * NAME_CONSTRAINTS_check() lets names pass that Go refuses: a wildcard that covers an excluded
 * host, and a mailbox or URI in a subdomain of an excluded domain. It also refuses some that Go
 * allows. Where Go's syntax of URIs and mailboxes has rare forms, they are refused here. */
#include <arpa/inet.h>

#include "base/url.h"
#include "tls/chain_int.h"

enum {
    IPV4_BYTES = 4,
    IPV6_BYTES = 16,
    COMPARISONS_MAX = 1 << 20 /* names times constraints, for one pair of certificates */
};

/* --- syntax ----------------------------------------------------------------------------------- */

static bool is_one_of(uint8_t c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

static bool is_letter(uint8_t c)
{
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

/* Returns whether `s` has only letters, digits and characters of `others`. */
static bool consists_of(struct bytes s, const char *others)
{
    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.data[i];
        if (!is_letter(c) && (c < '0' || c > '9') && !is_one_of(c, others)) return false;
    }
    return true;
}

static bool all_within(struct bytes s, uint8_t low, uint8_t high)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.data[i] < low || s.data[i] > high) return false;
    }
    return true;
}

/* Returns the part before the first character of `set`. */
static struct bytes before(struct bytes s, const char *set)
{
    size_t len = 0;
    while (len < s.len && !is_one_of(s.data[len], set))
        len++;
    return bytes_of(s.data, len);
}

static struct bytes after(struct bytes s, size_t count)
{
    return count >= s.len ? BYTES_EMPTY : bytes_of(s.data + count, s.len - count);
}

static bool has_empty_label(struct bytes s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.data[i] == '.' && (i == 0 || i == s.len - 1 || s.data[i - 1] == '.')) return true;
    }
    return false;
}

static bool is_domain(struct bytes s)
{
    return all_within(s, '!', '~') && !has_empty_label(s);
}

/* A leading dot stands for the subdomains only. */
static bool is_domain_constraint(struct bytes s)
{
    return is_domain(s.len > 1 && s.data[0] == '.' ? after(s, 1) : s);
}

static bool is_address(struct bytes s, int family)
{
    char text[INET6_ADDRSTRLEN] = "";
    unsigned char address[IPV6_BYTES];
    if (s.len == 0 || s.len >= sizeof text) return false;
    memcpy(text, s.data, s.len);
    return inet_pton(family, text, address) == 1;
}

static bool split_mailbox(struct bytes s, struct bytes *local, struct bytes *domain)
{
    *local = before(s, "@");
    *domain = after(s, local->len + 1);
    return local->len > 0 && local->len < s.len && consists_of(*local, "!#$%&'*+-/=?^_`{|}~.") &&
           !has_empty_label(*local) && is_domain(*domain);
}

static bool escapes_are_valid(struct bytes s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.data[i] == '%' && url_escape_at(s, i) < 0) return false;
    }
    return true;
}

/* `*host` stays empty for an IP address. */
static bool parse_authority(struct bytes s, struct bytes *host)
{
    struct bytes user = before(s, "@");
    if (user.len < s.len) {
        if (!consists_of(user, "-._:~!$&'()*+,;=%")) return false;
        s = after(s, user.len + 1);
    }
    struct bytes name = before(s, ":");
    size_t len = name.len;
    if (s.len > 0 && s.data[0] == '[') {
        len = before(s, "]").len + 1;
        if (len > s.len || !is_address(bytes_of(s.data + 1, len - 2), AF_INET6)) return false;
    } else {
        if (!consists_of(name, "-._~!$&'()*+,;=") || !is_domain(name)) return false;
        if (!is_address(name, AF_INET)) *host = name;
    }
    return len == s.len || (s.data[len] == ':' && all_within(after(s, len + 1), '0', '9'));
}

/* Finds the domain of a URI; it is empty if there is none. */
static bool parse_uri(struct bytes s, struct bytes *host)
{
    *host = BYTES_EMPTY;
    if (!all_within(s, ' ', '~') || !escapes_are_valid(s)) return false;
    s = before(s, "?#");
    struct bytes scheme = before(s, ":/");
    if (scheme.len < s.len && s.data[scheme.len] == ':') {
        if (!is_letter(s.data[0]) || !consists_of(scheme, "+-.")) return false;
        s = after(s, scheme.len + 1);
    }
    if (s.len < 2 || s.data[0] != '/' || s.data[1] != '/') return true;
    return parse_authority(before(after(s, 2), "/"), host);
}

bool tls__name_is_known(const GENERAL_NAME *name)
{
    return name->type == GEN_DNS || name->type == GEN_IPADD || name->type == GEN_EMAIL ||
           name->type == GEN_URI;
}

/* Of a known name. */
static struct bytes value_of(const GENERAL_NAME *name)
{
    return tls__bytes(GENERAL_NAME_get0_value(name, NULL));
}

bool tls__names_parse(const GENERAL_NAMES *names)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (!tls__name_is_known(name)) continue;
        struct bytes s = value_of(name), host;
        bool valid = name->type == GEN_IPADD ? s.len == IPV4_BYTES || s.len == IPV6_BYTES
                                             : all_within(s, 0, INT8_MAX);
        if (!valid || (name->type == GEN_URI && !parse_uri(s, &host))) return false;
    }
    return true;
}

/* An address, then a mask of ones followed by zeros. */
static bool is_network(struct bytes s)
{
    if (s.len != 2 * IPV4_BYTES && s.len != 2 * IPV6_BYTES) return false;
    size_t at = s.len / 2;
    while (at < s.len - 1 && s.data[at] == UINT8_MAX)
        at++;
    unsigned hosts = UINT8_MAX - s.data[at];
    return (hosts & (hosts + 1)) == 0 && all_within(after(s, at + 1), 0, 0);
}

static bool subtrees_parse(const STACK_OF(GENERAL_SUBTREE) * subtrees)
{
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); i++) {
        const GENERAL_NAME *base = sk_GENERAL_SUBTREE_value(subtrees, i)->base;
        if (!tls__name_is_known(base)) continue;
        struct bytes s = value_of(base), local, domain;
        bool valid = base->type == GEN_IPADD ? is_network(s) : is_domain_constraint(s);
        if (base->type == GEN_EMAIL && before(s, "@").len < s.len)
            valid = split_mailbox(s, &local, &domain);
        if (base->type == GEN_URI && (is_address(s, AF_INET) || is_address(s, AF_INET6)))
            valid = false;
        if (!valid) return false;
    }
    return true;
}

static int count_of(const STACK_OF(GENERAL_SUBTREE) * subtrees)
{
    return subtrees == NULL ? 0 : sk_GENERAL_SUBTREE_num(subtrees);
}

bool tls__constraints_parse(const NAME_CONSTRAINTS *c)
{
    return count_of(c->permittedSubtrees) + count_of(c->excludedSubtrees) > 0 &&
           subtrees_parse(c->permittedSubtrees) && subtrees_parse(c->excludedSubtrees);
}

/* --- matching --------------------------------------------------------------------------------- */

/* An alternative name, taken apart. */
struct subject {
    int type;
    struct bytes value; /* the address, or the domain */
    struct bytes local; /* of a mailbox */
};

static bool same_domain(struct bytes a, struct bytes b)
{
    if (a.len != b.len) return false;
    for (size_t i = 0; i < a.len; i++) {
        uint8_t difference = a.data[i] ^ b.data[i];
        if (difference != 0 && (difference != 0x20 || !is_letter(a.data[i]))) return false;
    }
    return true;
}

static bool in_domain(struct bytes name, struct bytes domain)
{
    if (domain.len == 0) return true;
    if (name.len < domain.len) return false;
    size_t start = name.len - domain.len;
    return same_domain(after(name, start), domain) &&
           (start == 0 || domain.data[0] == '.' || name.data[start - 1] == '.');
}

static bool wildcard_covers(struct bytes name, struct bytes host)
{
    struct bytes parent = after(host, before(host, ".").len);
    return name.len > 0 && name.data[0] == '*' && parent.len > 0 &&
           same_domain(after(name, before(name, ".").len), parent);
}

static bool in_network(struct bytes address, struct bytes network)
{
    if (network.len != 2 * address.len) return false;
    for (size_t i = 0; i < address.len; i++) {
        if (((address.data[i] ^ network.data[i]) & network.data[address.len + i]) != 0)
            return false;
    }
    return true;
}

static bool matches(const struct subject *s, struct bytes base, bool excluding)
{
    struct bytes local, domain;
    if (s->type == GEN_IPADD) return in_network(s->value, base);
    if (s->type == GEN_EMAIL && split_mailbox(base, &local, &domain))
        return bytes_eq(local, s->local) && same_domain(domain, s->value);
    return in_domain(s->value, base) || (excluding && wildcard_covers(s->value, base));
}

/* Go's binary search can miss a network that is written as 10.0.0.9/8, for an address below the
 * written one, if another network sorts before it. */
static bool go_misses(const struct subject *s, struct bytes network, struct bytes lowest)
{
    return bytes_cmp(s->value, bytes_of(network.data, s->value.len)) < 0 &&
           !bytes_eq(network, lowest);
}

static struct bytes lowest_network(const STACK_OF(GENERAL_SUBTREE) * subtrees, size_t len)
{
    struct bytes lowest = BYTES_EMPTY;
    for (int i = 0; i < count_of(subtrees); i++) {
        const GENERAL_NAME *base = sk_GENERAL_SUBTREE_value(subtrees, i)->base;
        if (base->type != GEN_IPADD || value_of(base).len != len) continue;
        if (lowest.len == 0 || bytes_cmp(value_of(base), lowest) < 0) lowest = value_of(base);
    }
    return lowest;
}

/* Go compares an IPv4 address inside an IPv6 one with no network, yet accepts it for that host. */
static bool is_mapped(const struct subject *s)
{
    static const uint8_t MAPPED[12] = {[10] = 0xff, [11] = 0xff};
    return s->type == GEN_IPADD && s->value.len == IPV6_BYTES &&
           memcmp(s->value.data, MAPPED, sizeof MAPPED) == 0;
}

/* Subtrees of another kind of name have no effect. */
static bool passes(const struct subject *s, const STACK_OF(GENERAL_SUBTREE) * subtrees,
                   bool excluding)
{
    bool constrained = false;
    bool ip = s->type == GEN_IPADD;
    struct bytes lowest = ip ? lowest_network(subtrees, 2 * s->value.len) : BYTES_EMPTY;
    for (int i = 0; i < count_of(subtrees); i++) {
        const GENERAL_NAME *base = sk_GENERAL_SUBTREE_value(subtrees, i)->base;
        if (base->type != s->type) continue;
        if (is_mapped(s)) return false;
        constrained = true;
        if (!matches(s, value_of(base), excluding)) continue;
        if (excluding) return false;
        if (!ip || !go_misses(s, value_of(base), lowest)) return true;
    }
    return excluding || !constrained;
}

/* Below any constraints, every name must be well formed, whatever its kind. */
static bool name_allowed(const NAME_CONSTRAINTS *c, const GENERAL_NAME *name)
{
    if (!tls__name_is_known(name)) return true;
    struct subject s = {name->type, value_of(name), BYTES_EMPTY};
    if (s.type == GEN_DNS && !is_domain(s.value)) return false;
    if (s.type == GEN_EMAIL && !split_mailbox(value_of(name), &s.local, &s.value)) return false;
    if (s.type == GEN_URI && (!parse_uri(value_of(name), &s.value) || s.value.len == 0))
        return false;
    return passes(&s, c->permittedSubtrees, false) && passes(&s, c->excludedSubtrees, true);
}

bool tls__names_allowed(const X509 *ca, const X509 *cert)
{
    if (!tls__has_extension(ca, NID_name_constraints) ||
        !tls__has_extension(cert, NID_subject_alt_name))
        return true;
    NAME_CONSTRAINTS *c = tls__extension(ca, NID_name_constraints);
    GENERAL_NAMES *names = tls__extension(cert, NID_subject_alt_name);
    bool allowed = c != NULL && names != NULL &&
                   (int64_t)sk_GENERAL_NAME_num(names) *
                           (count_of(c->permittedSubtrees) + count_of(c->excludedSubtrees)) <=
                       COMPARISONS_MAX;
    for (int i = 0; allowed && i < sk_GENERAL_NAME_num(names); i++)
        allowed = name_allowed(c, sk_GENERAL_NAME_value(names, i));
    NAME_CONSTRAINTS_free(c);
    GENERAL_NAMES_free(names);
    return allowed;
}
