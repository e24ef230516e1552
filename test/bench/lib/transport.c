/* OpenSSL directly rather than libcore/net: the load generator has its own epoll loop. */
#include "lib/transport.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

struct transport transport_open(int fd)
{
    static const unsigned char ALPN[] = {2, 'h', '2'};
    const char *cert = secure_getenv("BENCH_TLS_CERT");
    const char *key = secure_getenv("BENCH_TLS_KEY");
    if (cert == NULL || key == NULL) return (struct transport){fd, NULL};
    (void)signal(SIGPIPE, SIG_IGN);
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *ssl = context == NULL ? NULL : SSL_new(context);
    SSL_CTX_free(context);
    if (ssl == NULL || SSL_use_certificate_chain_file(ssl, cert) != 1 ||
        SSL_use_PrivateKey_file(ssl, key, SSL_FILETYPE_PEM) != 1 ||
        SSL_set_alpn_protos(ssl, ALPN, sizeof ALPN) != 0 || SSL_set_fd(ssl, fd) != 1 ||
        SSL_set1_groups_list(ssl, "X25519:P-256") != 1 || /* as Go, whatever the system prefers */
        SSL_connect(ssl) != 1) {
        (void)fprintf(stderr, "load: the TLS handshake failed\n");
        ERR_print_errors_fp(stderr);
        _exit(1);
    }
    (void)SSL_set_mode(ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_set_read_ahead(ssl, 1);
    (void)fcntl(fd, F_SETFL, O_NONBLOCK);
    return (struct transport){fd, ssl};
}

void transport_close(struct transport *t)
{
    SSL_free(t->ssl);
    (void)close(t->fd);
}

static ssize_t failure(const struct transport *t)
{
    int error = SSL_get_error(t->ssl, 0);
    errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : EPROTO;
    return -1;
}

ssize_t transport_send(struct transport *t, const void *data, size_t len)
{
    size_t done = 0;
    if (t->ssl == NULL) return send(t->fd, data, len, MSG_NOSIGNAL);
    return SSL_write_ex(t->ssl, data, len, &done) == 1 ? (ssize_t)done : failure(t);
}

ssize_t transport_recv(struct transport *t, void *out, size_t cap)
{
    size_t len = 0;
    size_t got = 0;
    if (t->ssl == NULL) return recv(t->fd, out, cap, 0);
    while (len < cap && SSL_read_ex(t->ssl, (char *)out + len, cap - len, &got) == 1) {
        len += got;
        if (SSL_has_pending(t->ssl) == 0) break; /* the rest is in the socket, which epoll sees */
    }
    return len > 0 ? (ssize_t)len : failure(t);
}
