/* Certificate policies (RFC 5280, section 6.1), for a verifier that accepts any policy.
 *
 * Such a verifier only needs to know whether the policy tree reaches the leaf, so the tree is
 * reduced to the set of policies that its last level expects. X509_policy_check() is not used: it
 * accepts paths that the RFC and Go refuse, such as one with a self-issued leaf and no policy. */
#include "tls/chain_int.h"

enum { POLICIES_MAX = 256 }; /* in a set, and mappings in a certificate; more refuse the path */

struct set {
    ASN1_OBJECT *items[POLICIES_MAX];
    int count;
};

/* The counters are the RFC's: each is the number of certificates until its rule applies. */
struct state {
    struct set expected;
    int64_t explicit_policy, policy_mapping, inhibit_any;
    bool failed;
};

static bool is_any(const ASN1_OBJECT *policy)
{
    return OBJ_obj2nid(policy) == NID_any_policy;
}

static bool has(const struct set *set, const ASN1_OBJECT *policy)
{
    for (int i = 0; i < set->count; i++) {
        if (OBJ_cmp(set->items[i], policy) == 0) return true;
    }
    return false;
}

static bool expects(const struct state *s, const ASN1_OBJECT *policy)
{
    return has(&s->expected, policy) || has(&s->expected, OBJ_nid2obj(NID_any_policy));
}

static void add(struct state *s, struct set *set, const ASN1_OBJECT *policy)
{
    if (has(set, policy)) return;
    ASN1_OBJECT *copy = set->count < POLICIES_MAX ? OBJ_dup(policy) : NULL;
    if (copy == NULL) s->failed = true;
    if (copy != NULL) set->items[set->count++] = copy;
}

/* Takes the items of `next`. */
static void expect_next(struct state *s, const struct set *next)
{
    for (int i = 0; i < s->expected.count; i++)
        ASN1_OBJECT_free(s->expected.items[i]);
    s->expected = *next;
}

/* Gives a decoded extension, or NULL. */
static void *extension(struct state *s, const X509 *cert, int nid)
{
    void *content = tls__extension(cert, nid);
    if (content == NULL && tls__has_extension(cert, nid)) s->failed = true;
    return content;
}

/* Section 6.1.3 (d) and (e). */
static void apply_policies(struct state *s, const X509 *cert, bool any_counts)
{
    const struct bytes der = tls__extension_bytes(cert, NID_certificate_policies);
    STACK_OF(ASN1_OBJECT) *policies = tls__decode_policies(der);
    if (policies == NULL && der.len > 0) s->failed = true;
    struct set next = {.count = 0};
    for (int i = 0; i < sk_ASN1_OBJECT_num(policies); i++) {
        const ASN1_OBJECT *policy = sk_ASN1_OBJECT_value(policies, i);
        if (!is_any(policy) && expects(s, policy)) add(s, &next, policy);
        for (int k = 0; is_any(policy) && any_counts && k < s->expected.count; k++)
            add(s, &next, s->expected.items[k]);
    }
    sk_ASN1_OBJECT_pop_free(policies, ASN1_OBJECT_free);
    expect_next(s, &next);
}

static bool is_mapped(const POLICY_MAPPINGS *mappings, const ASN1_OBJECT *policy)
{
    for (int i = 0; i < sk_POLICY_MAPPING_num(mappings); i++) {
        if (OBJ_cmp(sk_POLICY_MAPPING_value(mappings, i)->issuerDomainPolicy, policy) == 0)
            return true;
    }
    return false;
}

/* Section 6.1.4 (a) and (b). */
static void apply_mappings(struct state *s, const X509 *cert)
{
    POLICY_MAPPINGS *mappings = extension(s, cert, NID_policy_mappings);
    struct set next = {.count = 0};
    if (sk_POLICY_MAPPING_num(mappings) > POLICIES_MAX) s->failed = true;
    for (int i = 0; !s->failed && i < s->expected.count; i++) {
        if (!is_mapped(mappings, s->expected.items[i])) add(s, &next, s->expected.items[i]);
    }
    for (int i = 0; !s->failed && i < sk_POLICY_MAPPING_num(mappings); i++) {
        const POLICY_MAPPING *m = sk_POLICY_MAPPING_value(mappings, i);
        if (is_any(m->issuerDomainPolicy) || is_any(m->subjectDomainPolicy)) s->failed = true;
        if (s->policy_mapping > 0 && expects(s, m->issuerDomainPolicy))
            add(s, &next, m->subjectDomainPolicy);
    }
    sk_POLICY_MAPPING_pop_free(mappings, POLICY_MAPPING_free);
    expect_next(s, &next);
}

static void count_down(int64_t *counter, bool counts, const ASN1_INTEGER *limit)
{
    if (counts && *counter > 0) --*counter;
    if (limit != NULL && ASN1_INTEGER_get(limit) < *counter) *counter = ASN1_INTEGER_get(limit);
}

/* Section 6.1.4 (h) to (j). For the leaf this gives the result of section 6.1.5 (a) and (b). */
static void apply_limits(struct state *s, const X509 *cert, bool counts)
{
    POLICY_CONSTRAINTS *c = extension(s, cert, NID_policy_constraints);
    ASN1_INTEGER *inhibit_any = extension(s, cert, NID_inhibit_any_policy);
    count_down(&s->explicit_policy, counts, c != NULL ? c->requireExplicitPolicy : NULL);
    count_down(&s->policy_mapping, counts, c != NULL ? c->inhibitPolicyMapping : NULL);
    count_down(&s->inhibit_any, counts, inhibit_any);
    POLICY_CONSTRAINTS_free(c);
    ASN1_INTEGER_free(inhibit_any);
}

bool tls__policies_are_valid(X509 *const *path, int count)
{
    struct state s = {.explicit_policy = count, .policy_mapping = count, .inhibit_any = count};
    add(&s, &s.expected, OBJ_nid2obj(NID_any_policy));
    for (int i = count - 2; i >= 0 && !s.failed; i--) { /* the root's extensions do not count */
        const X509 *cert = path[i];
        bool skipped = i > 0 &&
                       tls__same_name(X509_get_subject_name(cert), X509_get_issuer_name(cert));
        apply_policies(&s, cert, s.inhibit_any > 0 || skipped);
        if (i > 0) apply_mappings(&s, cert);
        apply_limits(&s, cert, !skipped);
    }
    bool valid = !s.failed && (s.explicit_policy > 0 || s.expected.count > 0);
    expect_next(&s, &(struct set){.count = 0});
    return valid;
}
