/* The keys of a prefix at one revision, one at a time, fetched in pages. One thread. */
#ifndef ETCD_CTL_KEYS_PAGER_H
#define ETCD_CTL_KEYS_PAGER_H

#include "../ctl.h"
#include "cli/bar.h"
#include "client/window.h"
#include "pb/kv.h"

/* Servers limit a page by rows, so one that meets large values after small ones can have any size.
 * Above this size it is refused unread, and requested again with as few rows as a first page. */
enum { KEY_PAGE_BYTES_MAX = 16 * 1024 * 1024 };

struct key_pager {
    /* Set by the caller, who zeroes the rest; borrowed until key_pager_close(): */
    struct ctl *ctl;
    struct client *client; /* NULL: `ctl->client` */
    struct bytes prefix;   /* empty: all keys */
    int64_t revision;      /* 0: the latest, which key_pager_open() then fills in */
    bool is_one_key;       /* the prefix is the only key */
    bool keys_only, serializable;
    bool no_timeout;     /* --command-timeout counts only if it was given */
    struct cli_bar *bar; /* shows the progress; may be NULL */
    /* Set by key_pager_open(): */
    uint64_t cluster_id;
    int64_t total; /* keys */
    /* private */
    struct buf from;
    struct client_window window;
    int64_t fetched;    /* keys of all pages */
    struct arena arena; /* of `page` */
    const Etcdserverpb__RangeResponse *page;
    size_t at;
    int64_t rows;
    int64_t returned;   /* keys of this page */
    size_t skipped_len; /* of the directory of the page's last key, if that is skipped; or 0 */
};

/* Fetches the first page. Call key_pager_close() in any case. Errors: those of the request, with
 * the server's text in `em`; E_NOMEM. */
int key_pager_open(struct key_pager *p, struct errmsg *em);
/* Only learns `revision`, `cluster_id` and `total`: opens the pager for keys, and closes it. */
int key_pager_peek(struct key_pager *p, struct errmsg *em);
/* A pager that was never opened is allowed. */
void key_pager_close(struct key_pager *p);

/* Returns the next key of the struct key_pager `arg`, valid until the next call, or E_NOTFOUND.
 * Errors: as key_pager_open(). */
int key_pager_next(void *arg, struct pb_kv *out, struct errmsg *em);

/* Skips the further keys of `directory`, a prefix of the last key that ends with a slash. Those
 * beyond the present page are not fetched. */
void key_pager_skip(struct key_pager *p, struct bytes directory);

/* Returns the `revision_exists` of a request that continues a read at the revision of its first
 * page. A serializable request may reach another member, which has not applied that one yet. */
static inline bool key_page_may_lag(const Etcdserverpb__RangeRequest *request)
{
    return request->serializable && request->revision > 0;
}

#endif
