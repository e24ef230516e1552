/* Addresses from URLs, and listeners. */
#include <idn2.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/url.h"
#include "net/net.h"

enum { ACCEPTS_PER_EVENT = 64, ACCEPT_RETRY_MS = 100 };

struct net_listener {
    const struct alloc *alloc;
    struct net_address address;
    int fd;
    struct loop_watch *watch;
    struct loop_timer *retry;
    const struct net_listener_handler *handler;
    void *arg;
};

static int too_long(const char *url, struct errmsg *em)
{
    errmsg_set(em, "URL \"%.32s...\" is too long", url);
    return E_INVAL;
}

static bool is_ascii(const char *text)
{
    while (*text != '\0' && (uint8_t)*text < 0x80)
        text++;
    return *text == '\0';
}

/* Gives the host in "host:port" the form in which upstream dials it, that of UTS #46. As there, a
 * name stays as it is if it is ASCII or not valid. */
static int convert_host(struct net_address *a, const char *url, struct errmsg *em)
{
    if (is_ascii(a->place)) return 0;
    char host[sizeof a->place];
    memcpy(host, a->place, sizeof host);
    char *port = strrchr(host, ':');
    ASSERT(port != NULL);
    *port++ = '\0';
    char *ascii = NULL;
    int status = idn2_to_ascii_8z(host, &ascii, IDN2_NONTRANSITIONAL);
    /* Go also takes symbols, such as emoji. libidn2 does so only in its other mode. */
    if (status == IDN2_DISALLOWED) status = idn2_to_ascii_8z(host, &ascii, IDN2_TRANSITIONAL);
    if (status != IDN2_OK) return status == IDN2_MALLOC ? E_NOMEM : 0;
    const int len = snprintf(a->place, sizeof a->place, "%s:%s", ascii, port);
    idn2_free(ascii);
    return len < (int)sizeof a->place ? 0 : too_long(url, em);
}

int net_address_parse(struct net_address *out, const char *url, struct errmsg *em)
{
    struct url u;
    int rc = url_parse(&u, bytes_str(url), em);
    if (rc < 0) return rc;
    struct bytes place = u.unix_socket ? url_unix_path(&u) : u.authority;
    if (place.len >= sizeof out->place) return too_long(url, em);
    size_t len = 0;
    for (size_t i = 0; i < place.len;) {
        /* As in "[fe80::1%25eth0]". A zone without the escape, which we once required, stays. */
        const bool escaped = !u.unix_socket && url_escape_at(place, i) == '%' &&
                             place.data[i + 3] != ']';
        out->place[len++] =
            (char)(i < u.authority.len ? url_authority_next(u.authority, &i) : place.data[i++]);
        if (escaped) i += 2;
    }
    out->place[len] = '\0';
    out->unix_socket = u.unix_socket;
    out->tls = u.scheme.data[u.scheme.len - 1] == 's';
    return u.unix_socket || out->place[0] == '[' ? 0 : convert_host(out, url, em);
}

int net_listen(const struct alloc *alloc, const struct net_address *address,
               const struct sock_listen_opts *opts, struct net_listener **out, struct errmsg *em)
{
    struct net_listener *l = alloc_new(alloc, sizeof *l);
    if (l == NULL) return E_NOMEM;
    *l = (struct net_listener){.alloc = alloc, .address = *address};
    int rc = address->unix_socket ? sock_listen_unix(address->place, &l->fd, em)
                                  : sock_listen_tcp(address->place, opts, &l->fd, em);
    if (rc < 0) {
        alloc_free(alloc, l, sizeof *l);
        return rc;
    }
    /* Accepted sockets inherit this, which saves three system calls for each. */
    if (!address->unix_socket) sock_keepalive(l->fd, NET_KEEPALIVE_S, NET_KEEPALIVE_S);
    *out = l;
    return 0;
}

static void on_connection(void *arg, unsigned events)
{
    struct net_listener *l = arg;
    for (int i = 0; i < ACCEPTS_PER_EVENT; i++) {
        int fd = -1;
        bool full = l->handler->is_full != NULL && l->handler->is_full(l->arg);
        int rc = full ? E_BUSY : sock_accept(l->fd, &fd, NULL);
        if (rc == E_AGAIN) return;
        if (rc < 0) {
            /* The socket stays readable, so the loop would spin. */
            loop_watch_set(l->watch, 0);
            loop_timer_start(l->retry, ACCEPT_RETRY_MS, 0);
            return;
        }
        l->handler->accepted(l->arg, fd);
    }
}

static void on_retry(void *arg)
{
    struct net_listener *l = arg;
    loop_watch_set(l->watch, LOOP_READABLE);
}

int net_listener_start(struct net_listener *l, struct loop *loop,
                       const struct net_listener_handler *handler, void *arg)
{
    ASSERT(l->retry == NULL);
    l->handler = handler;
    l->arg = arg;
    int rc = loop_timer_open(loop, on_retry, l, &l->retry);
    if (rc == 0) rc = loop_watch_open(loop, l->fd, on_connection, l, &l->watch);
    if (rc == 0) loop_watch_set(l->watch, LOOP_READABLE);
    return rc;
}

void net_listener_text(const struct net_listener *l, char out[SOCK_TEXT_BYTES_MAX])
{
    sock_local_text(l->fd, out);
}

void net_listener_close(struct net_listener *l)
{
    if (l == NULL) return;
    loop_watch_close(l->watch);
    loop_timer_close(l->retry);
    sock_close(l->fd);
    if (l->address.unix_socket && l->address.place[0] != '@') (void)unlink(l->address.place);
    alloc_free(l->alloc, l, sizeof *l);
}
