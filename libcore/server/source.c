/* The feature gate SetMemberLocalAddr: connections to peers come from the advertised address, which
 * is the one that the member's certificate names. */
#include "server/server_int.h"

/* Returns whether `url` has an IP address that other machines can reach, and sets `out` to it. */
static bool routable_address(const char *url, struct sock_addr *out)
{
    struct net_address address;
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    char ip[SOCK_TEXT_BYTES_MAX];
    size_t count = 0;
    if (net_address_parse(&address, url, NULL) < 0 || address.unix_socket) return false;
    if (sock_needs_lookup(address.place)) return false;
    strrchr(address.place, ':')[1] = '\0'; /* any port */
    if (sock_resolve(address.place, addrs, &count, NULL) < 0) return false;
    *out = addrs[0];
    sock_addr_ip_text(out, ip);
    return strncmp(ip, "127.", 4) != 0 && strcmp(ip, "::1") != 0 && strcmp(ip, "0.0.0.0") != 0 &&
           strcmp(ip, "::") != 0;
}

void server__choose_source(struct server *s)
{
    const struct config_list *urls = &s->config->initial_advertise_peer_urls;
    char ip[SOCK_TEXT_BYTES_MAX];
    if (!config_gate(s->config, "SetMemberLocalAddr")) return;
    for (size_t i = 0; i < urls->count; i++) {
        if (!routable_address(urls->items[i], &s->peers.source_storage)) continue;
        s->peers.source = &s->peers.source_storage;
        sock_addr_ip_text(s->peers.source, ip);
        LOG(s->log, LOG_INFO, "setting member local address", LOGF_STR("LocalAddr", ip));
        return;
    }
    LOG(s->log, LOG_WARN,
        "unable to set a member local address due to lack of suitable local addresses");
}
