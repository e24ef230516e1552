/* Load for the v2 API: `v2_load PORT PUT|GET KEYS QUERY SECONDS` prints how many requests
 * succeeded, and in how many seconds.
 *
 * Each of 64 connections to the loopback address has one request in flight, with values
 * of 256 bytes. GET needs the keys of an earlier PUT. */
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS = 64, VALUE_BYTES = 256, TEXT_BYTES_MAX = 4096 };

struct workload {
    const char *method;
    unsigned keys;
    const char *query;
};

struct client {
    size_t len;
    char response[TEXT_BYTES_MAX];
};

static void require(int holds, const char *what)
{
    if (holds) return;
    (void)fprintf(stderr, "load: %s\n", what);
    _exit(1);
}

static double now_s(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void send_request(int fd, const struct workload *w, unsigned number)
{
    char text[TEXT_BYTES_MAX];
    int body_bytes = strcmp(w->method, "PUT") == 0 ? (int)strlen("value=") + VALUE_BYTES : 0;
    int len = snprintf(text, sizeof text,
                       "%s /v2/keys/load/%u%s HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                       "Content-Length: %d\r\n"
                       "Content-Type: application/x-www-form-urlencoded\r\n\r\n",
                       w->method, number % w->keys, w->query, body_bytes);
    (void)snprintf(text + len, sizeof text - (size_t)len, "value=%0*u", VALUE_BYTES, number);
    len += body_bytes;
    require(write(fd, text, (size_t)len) == len, "cannot send");
}

/* Returns whether the response is complete; its body is one line of JSON. */
static int receive(int fd, struct client *c)
{
    ssize_t n = read(fd, c->response + c->len, sizeof c->response - 1 - c->len);
    require(n > 0, "cannot receive");
    c->len += (size_t)n;
    c->response[c->len] = '\0';
    if (c->len < 2 || strcmp(c->response + c->len - 2, "}\n") != 0) return 0;
    require(strncmp(c->response, "HTTP/1.1 20", strlen("HTTP/1.1 20")) == 0, c->response);
    c->len = 0;
    return 1;
}

int main(int argc, char **argv)
{
    static struct client clients[CONNECTIONS];
    struct pollfd fds[CONNECTIONS];
    require(argc == 6, "usage: v2_load PORT PUT|GET KEYS QUERY SECONDS");
    const struct workload w = {argv[2], (unsigned)strtoul(argv[3], NULL, 10), argv[4]};
    const double seconds = strtod(argv[5], NULL);
    require(w.keys > 0, "KEYS must be a positive number");
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_port = htons((uint16_t)strtoul(argv[1], NULL, 10)),
                                   .sin_addr = {htonl(INADDR_LOOPBACK)}};
    unsigned sent = 0;
    const double start_s = now_s();
    for (size_t i = 0; i < CONNECTIONS; i++) {
        fds[i] = (struct pollfd){.fd = socket(AF_INET, SOCK_STREAM, 0), .events = POLLIN};
        require(connect(fds[i].fd, (const struct sockaddr *)&to, sizeof to) == 0, "cannot connect");
        send_request(fds[i].fd, &w, sent++);
    }
    while (now_s() < start_s + seconds || sent == CONNECTIONS) {
        require(poll(fds, CONNECTIONS, 60000) > 0, "no response");
        for (size_t i = 0; i < CONNECTIONS; i++) {
            if (fds[i].revents != 0 && receive(fds[i].fd, &clients[i])) {
                send_request(fds[i].fd, &w, sent++);
            }
        }
    }
    printf("%u %f\n", sent - CONNECTIONS, now_s() - start_s);
    return 0;
}
