/* The canonical spelling of URLs, as upstream's types.NewURLs() produces it. */
#include "config/urls.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"

struct bytes config_url_clean(struct arena *arena, struct bytes url)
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
    return bytes_of(copy, url.len);
}

static int by_text(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

int config_urls_clean(struct arena *arena, struct bytes *urls, size_t count, struct errmsg *em)
{
    for (size_t i = 0; i < count; i++) {
        struct url u;
        struct bytes clean = config_url_clean(arena, urls[i]);
        if (clean.data == NULL) return E_NOMEM;
        if (url_parse(&u, clean, em) < 0) return E_CONFIG;
        urls[i] = clean;
    }
    if (count > 1) qsort(urls, count, sizeof *urls, by_text);
    return 0;
}
