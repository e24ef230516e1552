/* Which names and URLs a member may have, so that upstream can decode, parse and store them. */
#include "membership/member.h"

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "pb/wire.h"

static int check_text(const char *what, struct bytes text, size_t *bytes, struct errmsg *em)
{
    *bytes += text.len + 1;
    if (*bytes > MEMBER_TEXT_BYTES_MAX) {
        errmsg_set(em, "a member's name and URLs exceed %d bytes", MEMBER_TEXT_BYTES_MAX);
        return E_INVAL;
    }
    if (pb_utf8_valid(text)) return 0;
    errmsg_set(em, "%s \"%.*s\" is not valid UTF-8", what, (int)text.len, text.data);
    return E_INVAL;
}

static int check_urls(const char *what, const struct bytes *urls, size_t count, size_t *bytes,
                      struct errmsg *em)
{
    for (size_t i = 0; i < count; i++) {
        int rc = check_text(what, urls[i], bytes, em);
        if (rc < 0) return rc;
        rc = url_check(urls[i], em);
        if (rc < 0) {
            errmsg_prefix(em, "invalid %s", what);
            return rc;
        }
    }
    return 0;
}

int member_check_new(const struct member *m, struct errmsg *em)
{
    size_t bytes = 0;
    int rc = check_text("the name", m->name, &bytes, em);
    if (rc == 0) rc = check_urls("peer URL", m->peer_urls, m->peer_url_count, &bytes, em);
    return rc < 0 ? rc : check_urls("client URL", m->client_urls, m->client_url_count, &bytes, em);
}

bool member_has_bad_peer_url(const struct member *m)
{
    for (size_t i = 0; i < m->peer_url_count; i++) {
        /* Upstream's prober, unlike its transport, does not trim a stored URL. */
        const struct bytes url = m->peer_urls[i];
        if (url_check(url, NULL) < 0 || text_trim(url).len != url.len) return true;
    }
    return false;
}

struct bytes member_valid_text(struct arena *arena, struct bytes text)
{
    static const uint8_t REPLACEMENT[] = {0xef, 0xbf, 0xbd};
    if (pb_utf8_valid(text)) return arena_copy(arena, text);
    uint8_t *out = arena_zero(arena, text.len * sizeof REPLACEMENT + 1);
    size_t len = 0;
    if (out == NULL) return BYTES_EMPTY;
    for (size_t at = 0, size = 0; at < text.len; at += size) {
        const bool bad = text_rune(bytes_of(text.data + at, text.len - at), &size) == TEXT_RUNE_BAD;
        const size_t written = bad ? sizeof REPLACEMENT : size;
        memcpy(out + len, bad ? REPLACEMENT : text.data + at, written);
        len += written;
    }
    return bytes_of(out, len);
}
