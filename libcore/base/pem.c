/* PEM blocks (RFC 7468), and the other things that end up in the same files. */
#include "base/pem.h"

#include "base/err.h"
#include "base/file_type.h"
#include "base/text.h"

#define DASHES "-----"
#define BEGIN  "-----BEGIN "
#define END    "-----END "
#define BOM    "\xef\xbb\xbf"

enum { DER_SEQUENCE = 0x30, DER_LONG = 0x80, DER_LENGTH_BYTES_MAX = 4, DER_HEAD_BYTES = 8 };
enum { BASE64_LINE_BYTES = 64 };

static struct bytes after(struct bytes s, size_t count)
{
    return count >= s.len ? BYTES_EMPTY : bytes_of(s.data + count, s.len - count);
}

static bool starts_with(struct bytes s, const char *text)
{
    return s.len >= strlen(text) && memcmp(s.data, text, strlen(text)) == 0;
}

/* Returns the offset of `text` in `s`, or the length of `s`. */
static size_t find(struct bytes s, const char *text)
{
    size_t at = 0;
    while (at < s.len && (s.data[at] != (uint8_t)text[0] || !starts_with(after(s, at), text)))
        at++;
    return at;
}

static bool contains(struct bytes s, const char *text)
{
    return find(s, text) < s.len;
}

static struct bytes first_line(struct bytes s)
{
    return bytes_of(s.data, find(s, "\n"));
}

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

static struct bytes rest_of(const struct pem_reader *r)
{
    return after(r->content, r->at);
}

static void advance(struct pem_reader *r, size_t count)
{
    for (; count > 0 && r->at < r->content.len; count--)
        r->lines += r->content.data[r->at++] == '\n';
}

/* Some programs end a text file with NUL or Ctrl-Z. */
static void skip_blanks(struct pem_reader *r)
{
    for (struct bytes s = rest_of(r); s.len > 0; s = rest_of(r)) {
        bool bom = starts_with(s, BOM);
        if (!bom && !is_space(s.data[0]) && s.data[0] != 0 && s.data[0] != 0x1a) return;
        advance(r, bom ? strlen(BOM) : 1);
    }
}

/* --- DER -------------------------------------------------------------------------------------- */

/* A SEQUENCE begins with the character '0', but text has neither a long length after it nor the
 * tag of an INTEGER or an OBJECT IDENTIFIER. */
static bool is_der(struct bytes s)
{
    if (s.len < 2 || s.data[0] != DER_SEQUENCE) return false;
    struct bytes head = bytes_of(s.data, s.len < DER_HEAD_BYTES ? s.len : DER_HEAD_BYTES);
    if (s.data[1] >= DER_LONG) return s.data[1] <= DER_LONG + DER_LENGTH_BYTES_MAX;
    return contains(first_line(head), "\x02") || contains(first_line(head), "\x06");
}

static size_t der_header_size(struct bytes s)
{
    return s.data[1] < DER_LONG ? 2 : 2U + s.data[1] - DER_LONG;
}

static void read_der(struct pem_reader *r, struct pem_item *item)
{
    struct bytes s = rest_of(r);
    size_t header = der_header_size(s);
    uint64_t len = s.data[1] < DER_LONG ? s.data[1] : 0;
    for (size_t i = 2; i < header && i < s.len; i++)
        len = len << 8 | s.data[i];
    item->form = PEM_FORM_DER;
    if (s.data[1] == DER_LONG || header + len > s.len) {
        item->fault = "it is truncated";
    } else {
        item->der = s = bytes_of(s.data, header + len);
    }
    advance(r, s.len);
}

/* --- blocks ----------------------------------------------------------------------------------- */

static bool at_line_start(const struct pem_reader *r)
{
    size_t at = r->at;
    if (at >= strlen(BOM) && starts_with(after(r->content, at - strlen(BOM)), BOM))
        at -= strlen(BOM);
    return at == 0 || r->content.data[at - 1] == '\n';
}

static bool at_line_end(const struct pem_reader *r)
{
    struct bytes s = rest_of(r);
    size_t at = 0;
    while (at < s.len && s.data[at] != '\n' && is_space(s.data[at]))
        at++;
    return at == s.len || s.data[at] == '\n';
}

/* Returns what follows the lines of the form "Name: value". */
static struct bytes skip_headers(struct bytes body, struct pem_item *item)
{
    struct bytes s = after(body, first_line(body).len + 1);
    while (contains(first_line(s), ":")) {
        item->has_headers = true;
        body = s = after(s, first_line(s).len + 1);
    }
    return body;
}

/* Decodes one group at a time, so that no further copy of a key is made. */
static int decode(struct bytes body, struct buf *out)
{
    uint8_t group[4] = {0};
    size_t count = 0;
    buf_reset(out);
    for (size_t i = 0; i < body.len; i++) {
        if (is_space(body.data[i])) continue;
        if (group[3] == '=') return E_INVAL;
        group[count++] = body.data[i];
        if (count < sizeof group) continue;
        int rc = text_get_base64(out, bytes_of(group, count));
        if (rc < 0) return rc;
        count = 0;
    }
    return count == 0 ? 0 : E_INVAL;
}

/* Consumes the END line's marker if it is next, and returns whether it has this label. */
static bool read_end(struct pem_reader *r, struct bytes label)
{
    if (!starts_with(rest_of(r), END)) return false;
    advance(r, strlen(END));
    struct bytes s = rest_of(r);
    size_t len = find(s, DASHES);
    if (len == s.len || !bytes_eq(bytes_of(s.data, len), label)) return false;
    advance(r, len + strlen(DASHES));
    return true;
}

/* The reader is at BEGIN. */
static int read_block(struct pem_reader *r, struct pem_item *item)
{
    bool placed = at_line_start(r);
    advance(r, strlen(BEGIN));
    struct bytes s = rest_of(r);
    item->label = first_line(bytes_of(s.data, find(s, DASHES)));
    advance(r, item->label.len + strlen(DASHES));
    placed = placed && at_line_end(r);
    s = rest_of(r);
    struct bytes body = bytes_of(s.data, find(s, DASHES));
    advance(r, body.len);
    bool end_placed = at_line_start(r);
    bool ended = read_end(r, item->label);
    if (ended && !(end_placed && at_line_end(r))) placed = false;
    item->form = placed ? PEM_FORM_BLOCK : PEM_FORM_MISPLACED;
    int rc = ended ? decode(skip_headers(body, item), r->decoded) : 0;
    if (!ended) item->fault = "its END line is missing";
    if (rc == E_INVAL) item->fault = "it is not valid base64";
    if (item->fault == NULL) item->der = buf_bytes(r->decoded);
    return rc == E_INVAL ? 0 : rc;
}

/* Recognizes the first line of DER or PEM in base64. */
static bool is_encoded(struct bytes line)
{
    if (starts_with(line, "MII") || starts_with(line, "LS0tLS1CRUdJ")) return true;
    return starts_with(line, "MI") && line.len >= BASE64_LINE_BYTES && !contains(line, " ");
}

/* Returns why a line outside of the blocks is not commentary, or NULL. */
static const char *fault_of(struct bytes line)
{
    if (line.data[0] == '#') return NULL;
    if (contains(line, "--BEGIN") || contains(line, "--END") || is_encoded(line))
        return "it is a part of a PEM block without a valid BEGIN line";
    for (size_t i = 0; i < line.len; i++) {
        if (line.data[i] < '\t') return "it is binary data or UTF-16";
    }
    return NULL;
}

int pem_next(struct pem_reader *r, struct pem_item *out)
{
    for (skip_blanks(r); r->at < r->content.len; skip_blanks(r)) {
        struct bytes s = rest_of(r);
        *out = (struct pem_item){.form = PEM_FORM_OTHER, .line = r->lines + 1};
        if (is_der(s)) {
            read_der(r, out);
            return 1;
        }
        struct bytes line = starts_with(s, BEGIN) ? BYTES_EMPTY : first_line(s);
        line.len = find(line, BEGIN);
        advance(r, line.len);
        out->fault = line.len > 0 ? fault_of(line) : NULL;
        if (out->fault != NULL) return 1;
        if (!starts_with(rest_of(r), BEGIN)) continue;
        int rc = read_block(r, out);
        if (s.data[0] == '#') {
            *out = (struct pem_item){
                .form = PEM_FORM_COMMENTED, .line = out->line, .fault = "it is commented out"};
        }
        return rc < 0 ? rc : 1;
    }
    return 0;
}

bool pem_is_private_key(const struct pem_item *item)
{
    static const char SUFFIX[] = " PRIVATE KEY";
    struct bytes label = item->label;
    if (bytes_eq(label, bytes_str(&SUFFIX[1]))) return true;
    return label.len >= strlen(SUFFIX) &&
           starts_with(after(label, label.len - strlen(SUFFIX)), SUFFIX);
}

/* --- wrong files ------------------------------------------------------------------------------ */

/* By the end of the first block's label; the first match counts. */
static const struct {
    const char *label_end;
    const char *text;
} LABELS[] = {
    {"OPENSSH PRIVATE KEY-", "an OpenSSH key; convert a copy with \"ssh-keygen -p -m PKCS8\""},
    {"ENCRYPTED PRIVATE KEY-", "an encrypted private key; if it is the wanted file, decrypt it"},
    {"PRIVATE KEY-", "a private key; check whether two paths are swapped"},
    {"PUBLIC KEY-", "a public key; check the path"},
    {"REQUEST-", "a certificate request; have a CA sign it, and use the resulting certificate"},
    {"TRUSTED CERTIFICATE-", "in OpenSSL's own format; convert it with \"openssl x509\""},
    {"CERTIFICATE-", "a certificate; check whether two paths are swapped"},
    {"CRL-", "a revocation list; check whether two paths are swapped"},
    {"PKCS7-", "a PKCS#7 bundle; convert it with \"openssl pkcs7 -print_certs\""},
};

static const char *explain_der(struct bytes s)
{
    struct bytes inside = after(s, der_header_size(s));
    if (starts_with(inside, "\x02\x01\x03"))
        return "a PKCS#12 archive; extract its parts with \"openssl pkcs12 -noenc\"";
    if (starts_with(inside, "\x02\x01"))
        return "a private key in DER; convert it with \"openssl pkey -inform DER\"";
    if (starts_with(inside, "\x06"))
        return "a PKCS#7 bundle in DER; convert it with \"openssl pkcs7 -inform DER -print_certs\"";
    return "in DER; if it is a certificate, convert it with \"openssl x509 -inform DER\"";
}

const char *pem_explain(struct bytes content)
{
    if (text_trim(content).len == 0) return "empty; check the step that writes it";
    if (is_der(content)) return explain_der(content);
    bool wide = content.len >= 4 && (content.data[0] == 0) != (content.data[1] == 0) &&
                (content.data[2] == 0) != (content.data[3] == 0);
    if (wide || starts_with(content, "\xff\xfe") || starts_with(content, "\xfe\xff"))
        return "UTF-16 text; convert it with \"iconv -f UTF-16 -t UTF-8\"";
    if (starts_with(content, "\xfe\xed\xfe\xed"))
        return "a Java keystore; export its parts with \"keytool\"";
    if (starts_with(content, "LS0tLS1CRUdJ"))
        return "PEM that is encoded in base64 once more; decode it with \"base64 -d\"";
    struct bytes begin = first_line(after(content, find(content, BEGIN)));
    for (size_t i = 0; i < sizeof LABELS / sizeof *LABELS; i++) {
        if (contains(begin, LABELS[i].label_end)) return LABELS[i].text;
    }
    if (content.len > FILE_TYPE_HEAD_BYTES) content.len = FILE_TYPE_HEAD_BYTES;
    return file_type_explain(content);
}
