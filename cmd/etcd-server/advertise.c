/* Replaces the default client URL by the machine's address; advertise.h has the rule. */
#include "advertise.h"

#include <stdio.h>

#include "base/err.h"
#include "base/url.h"
#include "os/default_host.h"

int advertise_default_host(struct config *c, const struct log *log)
{
    struct config_list *urls = &c->advertise_client_urls;
    struct url listener;
    char host[DEFAULT_HOST_BYTES_MAX];
    if (urls->count != 1 || strcmp(urls->items[0], "http://localhost:2379") != 0) return 0;
    if (c->listen_client_urls.count == 0 ||
        url_parse(&listener, bytes_str(c->listen_client_urls.items[0]), NULL) < 0 ||
        bytes_cmp(listener.host, bytes_str("0.0.0.0")) != 0)
        return 0;
    if (!default_host_find(host)) {
        LOG(log, LOG_INFO, "failed to detect default host",
            LOGF_STR("advice", "set --advertise-client-urls if other machines have clients"));
        return 0;
    }
    const size_t size = sizeof "http://:" + strlen(host) + listener.port.len;
    char *url = arena_new(&c->arena, size);
    if (url == NULL) return E_NOMEM;
    (void)snprintf(url, size, "http://%s:%.*s", host, (int)listener.port.len, listener.port.data);
    urls->items[0] = url;
    LOG(log, LOG_INFO, "detected default host for advertise", LOGF_STR("host", host));
    return 0;
}
