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

/* Returns a zero-terminated copy of `url`, with "%HH" for each byte above 127 in `authority`, which
 * is a part of it. Upstream leaves "unix:NAME", without slashes, as it is. */
static struct bytes escape_host(struct arena *arena, struct bytes url, struct bytes authority)
{
    const size_t start = (size_t)(authority.data - url.data);
    const size_t end = start + authority.len;
    if (url.data[start - 1] == ':') return url;
    char *out = arena_zero(arena, url.len + 2 * authority.len + 1);
    if (out == NULL) return BYTES_EMPTY;
    memcpy(out, url.data, start);
    size_t len = start;
    for (size_t at = 0; at < authority.len;) {
        const uint8_t c = url_authority_next(authority, &at);
        if (c < 0x80) {
            out[len++] = (char)c;
        } else {
            len += (size_t)snprintf(out + len, sizeof "%HH", "%%%02X", c);
        }
    }
    memcpy(out + len, url.data + end, url.len - end);
    return bytes_of(out, len + url.len - end);
}

int url_list_clean(struct arena *arena, struct bytes *urls, size_t count, struct errmsg *em)
{
    for (size_t i = 0; i < count; i++) {
        struct url u;
        struct bytes clean = url_clean(arena, urls[i]);
        if (clean.data == NULL) return E_NOMEM;
        if (url_parse(&u, clean, em) < 0) return E_CONFIG;
        clean = escape_host(arena, clean, u.authority);
        if (clean.data == NULL) return E_NOMEM;
        size_t at = i;
        for (; at > 0 && bytes_cmp(urls[at - 1], clean) > 0; at--)
            urls[at] = urls[at - 1];
        urls[at] = clean;
    }
    return 0;
}
