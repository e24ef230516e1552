/* Decides whether a web page may make a request.
 *
 * A browser sends requests for every page that its user opens, also to 127.0.0.1. Two rules keep
 * those pages out. A page of another site reveals itself in the header Origin. A page whose own
 * name has been pointed at this server (DNS rebinding) reveals itself in Host. Only browsers are
 * held to the second rule, since programs reach a server under names that it cannot know. */
#ifndef HTTP1_BROWSER_H
#define HTTP1_BROWSER_H

#include "http1/http1.h"

/* Borrowed texts. The item "*" matches everything. */
struct http1_names {
    const char *const *items;
    size_t count;
};

/* Zeroed, it admits no foreign page, and only addresses and localhost. */
struct http1_pages {
    struct http1_names origins; /* scheme://host, with or without a port */
    struct http1_names hosts;   /* names without a port */
    struct http1_names urls[2]; /* the server's own, whose hosts are accepted too */
};

enum http1_page_verdict { HTTP1_PAGE_ALLOWED, HTTP1_PAGE_FOREIGN, HTTP1_PAGE_REBOUND };

/* All functions borrow their arguments for the call, cannot fail, and may run on any thread. */

/* Applies both rules. With `tls`, the browser has verified the name, so only the first applies. */
enum http1_page_verdict http1_check_page(const struct http1_pages *pages,
                                         const struct http1_request *req, bool tls);

/* Returns whether a browser has sent `req`. */
bool http1_is_from_browser(const struct http1_request *req);

/* Returns whether `origins` lists `origin`. A default port equals none. */
bool http1_lists_origin(struct http1_names origins, struct bytes origin);

/* Returns whether `hosts` lists the name `host`, in any letter case. */
bool http1_lists_host(struct http1_names hosts, struct bytes host);

/* Returns the part of the header Host without brackets and port. */
struct bytes http1_request_host(const struct http1_request *req);

#endif
