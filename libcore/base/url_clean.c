/* The canonical spelling of URLs, as upstream's types.NewURLs() produces it. */
#include "base/url.h"

#include <stdio.h>

#include "base/err.h"
#include "base/text.h"

struct bytes url_clean(struct arena *arena, struct bytes url)
{
    url = text_trim(url);
    uint8_t *copy = arena_zero(arena, url.len + 1);
    if (copy == NULL) return BYTES_EMPTY;
    if (url.len > 0) memcpy(copy, url.data, url.len);
    size_t scheme_len = strcspn((const char *)copy, ":");
    bool has_scheme = strncmp((const char *)copy + scheme_len, ":/", 2) == 0;
    for (size_t i = 0; has_scheme && i < scheme_len; i++) {
        if (copy[i] >= 'A' && copy[i] <= 'Z') copy[i] = (uint8_t)(copy[i] - 'A' + 'a');
    }
    /* Upstream drops an empty fragment, and a member's ID depends on its URLs. */
    if (url.len > 0 && copy[0] == 'h' && strcspn((const char *)copy, "#") == url.len - 1)
        copy[--url.len] = '\0';
    return bytes_of(copy, url.len);
}

/* --- escapes, as Go's URL.String() writes them ------------------------------------------------ */

/* What stays as it is, besides letters and digits. */
#define USER_MARKS     "-_.~$&+,;="
#define FRAGMENT_MARKS USER_MARKS "/:?@!()*"

static bool is_among(uint8_t c, const char *marks)
{
    const bool letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
    return letter || (c >= '0' && c <= '9') || (c != 0 && strchr(marks, c) != NULL);
}

/* Each of these writes at most three bytes for one, and returns the end of what it has written. */
static char *put_byte(char *out, uint8_t c, bool plain)
{
    return out + snprintf(out, sizeof "%HH", plain ? "%c" : "%%%02X", c);
}

static char *put_text(char *out, const char *from, const char *end)
{
    memcpy(out, from, (size_t)(end - from));
    return out + (end - from);
}

static char *put_escaped(char *out, const char *from, const char *end, const char *marks)
{
    const struct bytes text = bytes_of((const uint8_t *)from, (size_t)(end - from));
    for (size_t at = 0; at < text.len;) {
        const int escaped = url_escape_at(text, at);
        const uint8_t c = escaped < 0 ? text.data[at] : (uint8_t)escaped;
        out = put_byte(out, c, is_among(c, marks));
        at += escaped < 0 ? 1 : 3;
    }
    return out;
}

/* `end` is at the '@'. */
static char *put_user(char *out, const char *from, const char *end)
{
    const char *colon = memchr(from, ':', (size_t)(end - from));
    if (colon != NULL) {
        out = put_text(put_escaped(out, from, colon, USER_MARKS), colon, colon + 1);
        from = colon + 1;
    }
    return put_text(put_escaped(out, from, end, USER_MARKS), end, end + 1);
}

/* Go keeps the spelling of a fragment in which nothing needs an escape. */
static char *put_fragment(char *out, const char *from, const char *end)
{
    for (const char *at = from; at < end; at++) {
        if (!is_among((uint8_t)*at, FRAGMENT_MARKS "'[]%"))
            return put_escaped(out, from, end, FRAGMENT_MARKS);
    }
    return put_text(out, from, end);
}

/* Returns a zero-terminated copy of `url`, which `u` describes, with upstream's escapes. Upstream
 * leaves "unix:NAME", without slashes, as it is. In a unix URL only the host name changes, since we
 * take all of it for a file name. A URL that upstream refuses keeps its fault. */
static struct bytes escape(struct arena *arena, struct bytes url, const struct url *u)
{
    const char *text = (const char *)url.data;
    const char *end = text + url.len;
    const char *host = (const char *)u->authority.data;
    if (host[-1] == ':') return url;
    char *copy = arena_zero(arena, 3 * url.len + 1);
    if (copy == NULL) return BYTES_EMPTY;
    const bool whole = !u->unix_socket && url_check(url, NULL) == 0;
    const char *user = whole ? text + u->scheme.len + strlen("://") : host;
    const char *hash = whole ? memchr(text, '#', url.len) : NULL;
    if (hash == end - 1) end = hash; /* Go drops an empty fragment */
    const char *fragment = hash == NULL || hash == end ? end : hash + 1;
    char *out = put_text(copy, text, user);
    if (user < host) out = put_user(out, user, host - 1);
    for (size_t at = 0; at < u->authority.len;) {
        const uint8_t c = url_authority_next(u->authority, &at);
        out = put_byte(out, c, c < 0x80);
    }
    out = put_fragment(put_text(out, host + u->authority.len, fragment), fragment, end);
    return bytes_of((const uint8_t *)copy, (size_t)(out - copy));
}

int url_list_clean(struct arena *arena, struct bytes *urls, size_t count, struct errmsg *em)
{
    for (size_t i = 0; i < count; i++) {
        struct url u;
        struct bytes clean = url_clean(arena, urls[i]);
        if (clean.data == NULL) return E_NOMEM;
        if (url_parse(&u, clean, em) < 0) return E_CONFIG;
        clean = escape(arena, clean, &u);
        if (clean.data == NULL) return E_NOMEM;
        size_t at = i;
        for (; at > 0 && bytes_cmp(urls[at - 1], clean) > 0; at--)
            urls[at] = urls[at - 1];
        urls[at] = clean;
    }
    return 0;
}
