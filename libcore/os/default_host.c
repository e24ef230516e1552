/* Reads routes and addresses through rtnetlink(7); os/default_host.h has the rule. */
#include "os/default_host.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/bytes.h"

enum { DATAGRAM_BYTES_MAX = 32 * 1024 }; /* the most that the kernel sends of a list at a time */

struct search {
    uint8_t family;
    bool has_route, has_address;
    uint32_t interface;
    struct in6_addr address; /* or an IPv4 address in its first bytes */
};

/* Receives the body of one message: a fixed header, and then attributes. */
typedef void (*visit_fn)(struct search *s, struct bytes body);

/* Copies the attribute `type` to `out`. Returns false if it is missing, or longer than `size`. */
static bool get_attribute(struct bytes body, size_t header_bytes, unsigned type, void *out,
                          size_t size)
{
    struct rtattr a;
    for (size_t at = header_bytes; at + sizeof a <= body.len; at += RTA_ALIGN(a.rta_len)) {
        memcpy(&a, body.data + at, sizeof a);
        if (a.rta_len < sizeof a || a.rta_len > body.len - at) return false;
        if (a.rta_type != type || a.rta_len - sizeof a > size) continue;
        memcpy(out, body.data + at + sizeof a, a.rta_len - sizeof a);
        return true;
    }
    return false;
}

static void visit_route(struct search *s, struct bytes body)
{
    struct rtmsg r;
    if (body.len < sizeof r) return;
    memcpy(&r, body.data, sizeof r);
    if (r.rtm_family != s->family || r.rtm_dst_len != 0 || r.rtm_table != RT_TABLE_MAIN) return;
    *s = (struct search){.family = s->family, .has_route = true};
    s->has_address = get_attribute(body, sizeof r, RTA_OIF, &s->interface, sizeof s->interface) &&
                     get_attribute(body, sizeof r, RTA_PREFSRC, &s->address, sizeof s->address);
}

/* On a point-to-point link, IFA_ADDRESS is the other end. A link-local IPv6 address is of no use
 * without the client's own interface. */
static void visit_address(struct search *s, struct bytes body)
{
    struct ifaddrmsg a;
    if (s->has_address || body.len < sizeof a) return;
    memcpy(&a, body.data, sizeof a);
    if (a.ifa_family != s->family || a.ifa_index != s->interface) return;
    if (a.ifa_family == AF_INET6 && a.ifa_scope == RT_SCOPE_LINK) return;
    s->has_address = get_attribute(body, sizeof a, IFA_LOCAL, &s->address, sizeof s->address) ||
                     get_attribute(body, sizeof a, IFA_ADDRESS, &s->address, sizeof s->address);
}

/* Visits the messages of one datagram. Returns true if the list continues. */
static bool receive(int fd, visit_fn visit, struct search *s)
{
    uint8_t data[DATAGRAM_BYTES_MAX];
    struct nlmsghdr h;
    const ssize_t len = TEMP_FAILURE_RETRY(recv(fd, data, sizeof data, 0));
    if (len <= 0) return false;
    for (size_t at = 0; at + sizeof h <= (size_t)len; at += NLMSG_ALIGN(h.nlmsg_len)) {
        memcpy(&h, data + at, sizeof h);
        if (h.nlmsg_len < sizeof h || h.nlmsg_len > (size_t)len - at) return false;
        if (h.nlmsg_type == NLMSG_DONE || h.nlmsg_type == NLMSG_ERROR) return false;
        visit(s, bytes_of(data + at + sizeof h, h.nlmsg_len - sizeof h));
    }
    return true;
}

static void list(uint16_t type, visit_fn visit, struct search *s)
{
    const struct {
        struct nlmsghdr header;
        struct rtmsg body; /* the kernel reads only the family, which comes first in every type */
    } request = {{.nlmsg_len = sizeof request,
                  .nlmsg_type = type,
                  .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP},
                 {.rtm_family = s->family}};
    const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (fd < 0) return;
    bool more = send(fd, &request, sizeof request, 0) > 0;
    while (more)
        more = receive(fd, visit, s);
    (void)close(fd);
}

bool default_host_find(char out[DEFAULT_HOST_BYTES_MAX])
{
    char text[INET6_ADDRSTRLEN];
    struct search s = {.family = AF_INET};
    list(RTM_GETROUTE, visit_route, &s);
    if (!s.has_route) {
        s.family = AF_INET6;
        list(RTM_GETROUTE, visit_route, &s);
    }
    if (s.has_route && !s.has_address) list(RTM_GETADDR, visit_address, &s);
    if (!s.has_address || inet_ntop(s.family, &s.address, text, sizeof text) == NULL) return false;
    (void)snprintf(out, DEFAULT_HOST_BYTES_MAX, s.family == AF_INET6 ? "[%s]" : "%s", text);
    return true;
}
