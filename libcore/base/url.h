/* URLs as etcd's flags and member lists use them: scheme, host, port, nothing behind.
 *
 * RFC 3986 is read only as far as these need; spans borrow from the text. */
#ifndef BASE_URL_H
#define BASE_URL_H

#include <stdbool.h>

#include "base/arena.h"
#include "base/bytes.h"
#include "base/errmsg.h"

struct url {
    struct bytes scheme; /* in lower case */
    struct bytes
        host; /* without brackets of IPv6; for unix schemes host:port or the path is the file name */
    struct bytes port;      /* decimal digits; empty when absent */
    struct bytes authority; /* host:port as written */
    struct bytes path;      /* "" or with its leading slash */
    bool unix_socket;       /* scheme is unix or unixs */
};

/* Splits `text` and demands what upstream's list flags demand: a scheme of http, https, unix, unixs; for http(s) a
 * port and no path. White space around it and the case of the scheme do not matter.
 * Errors: E_INVAL with upstream's words in `em` (server-flags.tsv, "each item"). */
int url_parse(struct url *out, struct bytes text, struct errmsg *em);

/* Checks that upstream can parse `text`. url_parse() accepts more, because our earlier releases
 * have stored such URLs. Errors: E_INVAL, with the URL and its fault in `em`. */
int url_check(struct bytes text, struct errmsg *em);

/* Returns whether both URLs have the same scheme, address and path. */
bool url_same(struct bytes a, struct bytes b);

/* Returns the byte that "%HH" at offset `at` stands for, or -1 if no such escape is there. */
int url_escape_at(struct bytes text, size_t at);

/* Returns the byte at offset `*at` of an authority, and moves `*at` past it. Upstream writes a byte
 * above 127 in a host name as "%HH", which counts as that byte. */
uint8_t url_authority_next(struct bytes authority, size_t *at);

/* The file name of a unix URL: "unix://a:1" is "a:1", "unix:///x/y" is "/x/y". */
struct bytes url_unix_path(const struct url *u);

/* Returns a zero-terminated copy in `arena` without surrounding blanks and with a lower-case
 * scheme. Its data is NULL without memory. */
struct bytes url_clean(struct arena *arena, struct bytes url);

/* Cleans, validates and sorts the peer URLs `urls` in place; the new texts live in `arena`. They
 * get upstream's escapes, except in a socket's path, since a member's ID depends on its URLs.
 * Errors: E_CONFIG, with upstream's message; E_NOMEM. */
int url_list_clean(struct arena *arena, struct bytes *urls, size_t count, struct errmsg *em);

#endif
