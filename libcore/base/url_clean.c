/* The canonical spelling of URLs, as upstream's types.NewURLs() produces it. */
#include "base/url.h"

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

int url_list_clean(struct arena *arena, struct bytes *urls, size_t count, struct errmsg *em)
{
    for (size_t i = 0; i < count; i++) {
        struct url u;
        struct bytes clean = url_clean(arena, urls[i]);
        if (clean.data == NULL) return E_NOMEM;
        if (url_parse(&u, clean, em) < 0) return E_CONFIG;
        size_t at = i;
        for (; at > 0 && bytes_cmp(urls[at - 1], clean) > 0; at--)
            urls[at] = urls[at - 1];
        urls[at] = clean;
    }
    return 0;
}
