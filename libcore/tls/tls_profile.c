/* What Go's x509.ParseCertificate() refuses although OpenSSL has decoded it. */
#include "base/text.h"
#include "tls/chain_int.h"

enum {
    EXTENSIONS_MAX = 256, /* they are compared in pairs */
    POLICIES_MAX = 256,   /* likewise */
    ARC_BYTES_MAX = 5,    /* of one number of an OID; Go's limit is 31 bits */
    GENERALIZED_TIME_DIGITS = 14,
    HEADER_ERROR = 0x80, /* results of ASN1_get_object() */
    HEADER_INDEFINITE = 0x01
};

bool tls__has_extension(const X509 *cert, int nid)
{
    return X509_get_version(cert) == X509_VERSION_3 && X509_get_ext_by_NID(cert, nid, -1) >= 0;
}

void *tls__extension(const X509 *cert, int nid)
{
    return tls__has_extension(cert, nid) ? X509_get_ext_d2i(cert, nid, NULL, NULL) : NULL;
}

/* OpenSSL 4 returns a constant, which the functions of OpenSSL 3 do not take. */
static X509_EXTENSION *extension_at(const X509 *cert, int index)
{
    return tls__unconst(X509_get_ext(cert, index));
}

struct bytes tls__extension_bytes(const X509 *cert, int nid)
{
    if (!tls__has_extension(cert, nid)) return BYTES_EMPTY;
    return tls__bytes(
        X509_EXTENSION_get_data(extension_at(cert, X509_get_ext_by_NID(cert, nid, -1))));
}

/* --- encoding --------------------------------------------------------------------------------- */

static bool oid_fits(struct bytes oid)
{
    size_t start = 0;
    for (size_t i = 0; i < oid.len; i++) {
        size_t len = i - start + 1;
        if (len > ARC_BYTES_MAX || (len == ARC_BYTES_MAX && oid.data[start] > 0x87)) return false;
        if (oid.data[i] < 0x80) start = i + 1;
    }
    return true;
}

static bool primitive_is_der(int tag, struct bytes v, bool large_oids)
{
    if (tag == V_ASN1_SEQUENCE || tag == V_ASN1_SET || tag == V_ASN1_EOC) return false;
    if (tag == V_ASN1_BOOLEAN) return v.len == 1 && (v.data[0] == 0 || v.data[0] == UINT8_MAX);
    if (tag == V_ASN1_OBJECT) return large_oids || oid_fits(v);
    if (tag != V_ASN1_BIT_STRING) return true;
    if (v.len == 0 || v.data[0] > 7) return false;
    return v.len == 1 ? v.data[0] == 0 : (v.data[v.len - 1] & ((1U << v.data[0]) - 1)) == 0;
}

/* OpenSSL also reads BER. The walk enters each constructed value, so it needs no stack. */
static bool is_der(struct bytes der, bool large_oids)
{
    const unsigned char *end = der.data + der.len;
    for (const unsigned char *at = der.data; at < end;) {
        const unsigned char *start = at;
        long len = 0;
        int tag = 0, class = 0;
        int form = ASN1_get_object(&at, &len, &tag, &class, end - at);
        if ((form & (HEADER_ERROR | HEADER_INDEFINITE)) != 0 || tag >= V_ASN1_PRIMITIVE_TAG ||
            ASN1_object_size(0, (int)len, tag) != at - start + len)
            return false;
        bool universal = class == V_ASN1_UNIVERSAL;
        if ((form & V_ASN1_CONSTRUCTED) != 0) {
            if (universal && tag != V_ASN1_SEQUENCE && tag != V_ASN1_SET) return false;
            continue;
        }
        if (universal && !primitive_is_der(tag, bytes_of(at, (size_t)len), large_oids))
            return false;
        at += len;
    }
    return true;
}

static bool certificate_is_der(const X509 *cert)
{
    unsigned char *der = NULL;
    int len = i2d_X509(cert, &der);
    bool valid = len > 0 && is_der(bytes_of(der, (size_t)len), false);
    OPENSSL_free(der);
    return valid;
}

static bool character_suits(int type, uint8_t c)
{
    bool digit = c >= '0' && c <= '9';
    if (type == V_ASN1_IA5STRING) return c < 0x80;
    if (type == V_ASN1_NUMERICSTRING) return digit || c == ' ';
    bool letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
    return digit || letter || (c != 0 && strchr("'()+,-./ :=?*&", c) != NULL);
}

static bool bmp_is_valid(struct bytes s)
{
    for (size_t i = 0; i + 1 < s.len; i += 2) {
        unsigned c = (unsigned)s.data[i] << 8 | s.data[i + 1];
        if (c >= 0xfffe || (c >= 0xfdd0 && c <= 0xfdef) || (c >= 0xd800 && c <= 0xdfff))
            return false;
    }
    return s.len % 2 == 0;
}

static bool string_is_valid(const ASN1_STRING *string)
{
    struct bytes s = tls__bytes(string);
    int type = ASN1_STRING_type(string);
    size_t size = 1;
    if (type == V_ASN1_T61STRING) return true;
    if (type == V_ASN1_BMPSTRING) return bmp_is_valid(s);
    bool utf8 = type == V_ASN1_UTF8STRING;
    if (!utf8 && type != V_ASN1_PRINTABLESTRING && type != V_ASN1_IA5STRING &&
        type != V_ASN1_NUMERICSTRING)
        return false;
    for (size_t i = 0; i < s.len; i += size) {
        bool valid = utf8 ? text_rune(bytes_of(s.data + i, s.len - i), &size) != TEXT_RUNE_BAD ||
                                size > 1
                          : character_suits(type, s.data[i]);
        if (!valid) return false;
    }
    return true;
}

static bool name_is_valid(const X509_NAME *name)
{
    for (int i = 0; i < X509_NAME_entry_count(name); i++) {
        if (!string_is_valid(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i)))) return false;
    }
    return true;
}

/* Go demands that the time is written as it would write it: no fraction, and Z for UTC. */
static bool time_is_valid(const ASN1_TIME *when)
{
    struct bytes s = tls__bytes(when);
    if (ASN1_TIME_check(when) != 1 || memchr(s.data, '.', s.len) != NULL) return false;
    bool utc = s.data[s.len - 1] == 'Z';
    size_t digits = s.len - (utc ? strlen("Z") : strlen("+0100"));
    if (!utc && memcmp(s.data + digits + 1, "0000", 4) == 0) return false;
    return ASN1_STRING_type(when) == V_ASN1_UTCTIME || digits == GENERALIZED_TIME_DIGITS;
}

/* --- extensions ------------------------------------------------------------------------------- */

static bool count_is_valid(const ASN1_INTEGER *count)
{
    int64_t value = 0;
    return count == NULL || (ASN1_INTEGER_get_int64(&value, count) == 1 && value >= 0);
}

/* Moves `der` past its first value, if that is DER and begins with the byte `identifier`. */
static bool take_value(struct bytes *der, uint8_t identifier, struct bytes *content)
{
    const unsigned char *at = der->data;
    long len = 0;
    int tag = 0, class = 0;
    if (der->len == 0 || der->data[0] != identifier) return false;
    int form = ASN1_get_object(&at, &len, &tag, &class, (long)der->len);
    long size = at - der->data + len;
    if ((form & (HEADER_ERROR | HEADER_INDEFINITE)) != 0 ||
        ASN1_object_size(0, (int)len, tag) != size)
        return false;
    *content = bytes_of(at, (size_t)len);
    *der = bytes_of(der->data + size, der->len - (size_t)size);
    return true;
}

static bool add_policy(STACK_OF(ASN1_OBJECT) * all, struct bytes policy)
{
    struct bytes rest = policy, content;
    if (!take_value(&rest, V_ASN1_OBJECT, &content)) return false;
    ASN1_OBJECT *oid = d2i_ASN1_OBJECT(NULL, &policy.data, (long)policy.len);
    bool valid = oid != NULL && sk_ASN1_OBJECT_num(all) < POLICIES_MAX;
    for (int i = 0; valid && i < sk_ASN1_OBJECT_num(all); i++)
        valid = OBJ_cmp(sk_ASN1_OBJECT_value(all, i), oid) != 0;
    if (valid && sk_ASN1_OBJECT_push(all, oid) > 0) return true;
    ASN1_OBJECT_free(oid);
    return false;
}

/* Go skips what follows a policy's OID. OpenSSL's decoder would refuse the CAs whose notice or link
 * there has the wrong type of string. */
STACK_OF(ASN1_OBJECT) * tls__decode_policies(struct bytes der)
{
    enum { SEQUENCE = V_ASN1_CONSTRUCTED | V_ASN1_SEQUENCE };
    STACK_OF(ASN1_OBJECT) *all = sk_ASN1_OBJECT_new_null();
    struct bytes list = BYTES_EMPTY, policy = BYTES_EMPTY;
    bool valid = all != NULL && take_value(&der, SEQUENCE, &list) && der.len == 0;
    while (valid && list.len > 0)
        valid = take_value(&list, SEQUENCE, &policy) && add_policy(all, policy);
    if (valid) return all;
    sk_ASN1_OBJECT_pop_free(all, ASN1_OBJECT_free);
    return NULL;
}

static bool policies_parse(struct bytes der)
{
    STACK_OF(ASN1_OBJECT) *all = tls__decode_policies(der);
    bool valid = all != NULL;
    sk_ASN1_OBJECT_pop_free(all, ASN1_OBJECT_free);
    return valid;
}

static bool points_have_full_names(const CRL_DIST_POINTS *points)
{
    for (int i = 0; i < sk_DIST_POINT_num(points); i++) {
        const DIST_POINT_NAME *name = sk_DIST_POINT_value(points, i)->distpoint;
        if (name != NULL && name->type != 0) return false;
    }
    return true;
}

static bool content_is_valid(int nid, const void *content)
{
    const POLICY_CONSTRAINTS *policy = content;
    switch (nid) {
    case NID_basic_constraints:
        return count_is_valid(((const BASIC_CONSTRAINTS *)content)->pathlen);
    case NID_subject_alt_name: return tls__names_parse(content);
    case NID_name_constraints: return tls__constraints_parse(content);
    case NID_crl_distribution_points: return points_have_full_names(content);
    case NID_inhibit_any_policy: return count_is_valid(content);
    case NID_policy_constraints:
        return count_is_valid(policy->requireExplicitPolicy) &&
               count_is_valid(policy->inhibitPolicyMapping);
    default: return true;
    }
}

/* The extensions that Go parses. */
static const struct known {
    int nid;
    bool may_be_critical;
    const char *flaw;
} KNOWN[] = {
    {NID_key_usage, true, "invalid key usage"},
    {NID_basic_constraints, true, "invalid basic constraints"},
    {NID_subject_alt_name, true, "invalid subject alternative names"},
    {NID_name_constraints, true, "invalid name constraints"},
    {NID_crl_distribution_points, true, "invalid CRL distribution points"},
    {NID_ext_key_usage, true, "invalid extended key usages"},
    {NID_certificate_policies, true, "invalid certificate policies"},
    {NID_policy_constraints, true, "invalid policy constraints"},
    {NID_policy_mappings, true, "invalid policy mappings"},
    {NID_inhibit_any_policy, true, "invalid inhibitAnyPolicy"},
    {NID_authority_key_identifier, false, "invalid or critical authority key identifier"},
    {NID_subject_key_identifier, false, "invalid or critical subject key identifier"},
    {NID_info_access, false, "invalid or critical authority info access"},
};

static const struct known *find_known(X509_EXTENSION *extension)
{
    int nid = OBJ_obj2nid(X509_EXTENSION_get_object(extension));
    for (size_t i = 0; i < sizeof KNOWN / sizeof *KNOWN; i++) {
        if (KNOWN[i].nid == nid) return &KNOWN[i];
    }
    return NULL;
}

/* A value that OpenSSL encodes again with other bytes is one that it has read leniently. Only a
 * key usage and basic constraints are commonly written in a second way that Go takes too. */
static bool extension_is_valid(X509_EXTENSION *extension, const struct known *known)
{
    struct bytes der = tls__bytes(X509_EXTENSION_get_data(extension));
    if (X509_EXTENSION_get_critical(extension) != 0 && !known->may_be_critical) return false;
    if (known->nid == NID_certificate_policies) return policies_parse(der);
    const ASN1_ITEM *item = ASN1_ITEM_ptr(X509V3_EXT_get(extension)->it);
    ASN1_VALUE *content = X509V3_EXT_d2i(extension);
    unsigned char *again = NULL;
    int len = content == NULL ? 0 : ASN1_item_i2d(content, &again, item);
    bool canonical = known->nid == NID_key_usage || known->nid == NID_basic_constraints ||
                     (len > 0 && bytes_eq(der, bytes_of(again, (size_t)len)));
    bool large_oids = known->nid != NID_ext_key_usage && known->nid != NID_info_access;
    bool valid = len > 0 && canonical && is_der(der, large_oids) &&
                 content_is_valid(known->nid, content);
    OPENSSL_free(again);
    ASN1_item_free(content, item);
    return valid;
}

static const char *flaw_of_extensions(const X509 *cert)
{
    if (X509_get_ext_count(cert) > EXTENSIONS_MAX) return "too many extensions";
    for (int i = 0; i < X509_get_ext_count(cert); i++) {
        X509_EXTENSION *extension = extension_at(cert, i);
        const struct known *known = find_known(extension);
        if (X509_get_ext_by_OBJ(cert, X509_EXTENSION_get_object(extension), i) >= 0)
            return "duplicate extension";
        if (known != NULL && !extension_is_valid(extension, known)) return known->flaw;
    }
    return NULL;
}

static bool has_known_name(const X509 *cert)
{
    GENERAL_NAMES *names = tls__extension(cert, NID_subject_alt_name);
    bool any = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
        any = any || tls__name_is_known(sk_GENERAL_NAME_value(names, i));
    GENERAL_NAMES_free(names);
    return any;
}

static bool all_known(const STACK_OF(GENERAL_SUBTREE) * subtrees)
{
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); i++) {
        if (!tls__name_is_known(sk_GENERAL_SUBTREE_value(subtrees, i)->base)) return false;
    }
    return true;
}

static bool has_only_known_constraints(const X509 *cert)
{
    NAME_CONSTRAINTS *c = tls__extension(cert, NID_name_constraints);
    bool known = c != NULL && all_known(c->permittedSubtrees) && all_known(c->excludedSubtrees);
    NAME_CONSTRAINTS_free(c);
    return known;
}

bool tls__has_unhandled_critical_extension(const X509 *cert)
{
    if (X509_get_version(cert) != X509_VERSION_3) return false;
    for (int i = 0; i < X509_get_ext_count(cert); i++) {
        X509_EXTENSION *extension = extension_at(cert, i);
        if (X509_EXTENSION_get_critical(extension) == 0) continue;
        const struct known *known = find_known(extension);
        if (known == NULL || (known->nid == NID_subject_alt_name && !has_known_name(cert)) ||
            (known->nid == NID_name_constraints && !has_only_known_constraints(cert)))
            return true;
    }
    return false;
}

const char *tls__flaw(const X509 *cert)
{
    const X509_ALGOR *outer = NULL;
    long version = X509_get_version(cert);
    X509_get0_signature(NULL, &outer, cert);
    if (version < X509_VERSION_1 || version > X509_VERSION_3) return "invalid version";
    if (!certificate_is_der(cert)) return "malformed certificate";
    if (ASN1_STRING_type(X509_get0_serialNumber(cert)) == V_ASN1_NEG_INTEGER)
        return "negative serial number";
    if (X509_ALGOR_cmp(outer, X509_get0_tbs_sigalg(cert)) != 0)
        return "inner and outer signature algorithm identifiers don't match";
    if (!name_is_valid(X509_get_subject_name(cert)) || !name_is_valid(X509_get_issuer_name(cert)))
        return "invalid characters in the subject or issuer";
    if (!time_is_valid(X509_get0_notBefore(cert)) || !time_is_valid(X509_get0_notAfter(cert)))
        return "malformed validity";
    if (!tls__key_parses(cert)) return "unsupported elliptic curve or invalid public key";
    return version == X509_VERSION_3 ? flaw_of_extensions(cert) : NULL;
}
