/* Refused clients: a hint for them, and a rate-limited line in the log. */
#include <stdio.h>

#include "base/err.h"
#include "net/net_int.h"

enum { LINES_BURST = 10, LINE_INTERVAL_NS = 1000 * 1000 * 1000 };

void net_log_refusals(struct net *n, const struct log *log, const char *message)
{
    n->refusals.log = log;
    n->refusals.message = message;
}

void net__refuse(struct net_conn *c, const char *remote, int rc, const char *why)
{
    struct net_refusals *r = &c->net->refusals;
    uint8_t unread[4096];
    size_t got = 0;
    /* Closing with unread input resets the connection, and the client may miss the reason. */
    (void)sock_read(c->fd, unread, sizeof unread, &got);
    if (rc == E_EOF || rc == E_CLOSED) { /* port scans and TCP health checks */
        LOG(r->log, LOG_DEBUG, r->message, LOGF_STR("remote-addr", remote), LOGF_STR("error", why));
    } else if (log_limit_admit(&r->limit, loop_now_ns(c->net->loop), LINE_INTERVAL_NS,
                               LINES_BURST)) {
        LOG(r->log, LOG_WARN, r->message, LOGF_STR("remote-addr", remote), LOGF_STR("error", why),
            LOGF_UINT("suppressed", log_limit_take_suppressed(&r->limit)));
    }
}

void net__send_hint(struct net_conn *c, const char *hint)
{
    char response[ERRMSG_BYTES_MAX + 64];
    struct errmsg em;
    size_t done = 0;
    (void)snprintf(response, sizeof response, "HTTP/1.0 400 Bad Request\r\n\r\n%s\n", hint);
    if (c->tls == NULL || c->tls->session == NULL) {
        (void)sock_write(c->fd, bytes_str(response), &done);
        return;
    }
    (void)tls_session_write(c->tls->session, bytes_str(response), &em);
    net__tls_transmit_last(c);
}

bool net__refuse_if_tls(struct net_conn *c, struct bytes first)
{
    static const char WHY[] = "the client began a TLS handshake on a plain-text address; it must "
                              "use http://, or the address needs https://";
    char remote[SOCK_TEXT_BYTES_MAX];
    if (first.len < 2 || first.data[0] != NET_TLS_FIRST_BYTE || first.data[1] != 3) return false;
    net_remote_text(c, remote);
    net__send_hint(c, "Client sent a TLS handshake to an HTTP server.");
    net__refuse(c, remote, E_PROTO, WHY);
    (void)net__fail(c, E_PROTO, WHY);
    return true;
}
