/* Keeps names and URLs that upstream's members cannot take out of a cluster (own_values.h). */
#include "own_values.h"

#include "base/err.h"
#include "config/cluster.h"

static const struct bytes *spans_of(struct arena *a, const struct config_list *list)
{
    struct bytes *out = arena_new(a, (list->count + 1) * sizeof *out);
    for (size_t i = 0; out != NULL && i < list->count; i++)
        out[i] = bytes_str(list->items[i]);
    return out;
}

int check_own_values(struct config *c, bool is_new, const struct log *log, struct errmsg *em)
{
    const struct member own = {.name = bytes_str(c->name),
                               .peer_urls = spans_of(&c->arena, &c->initial_advertise_peer_urls),
                               .peer_url_count = c->initial_advertise_peer_urls.count,
                               .client_urls = spans_of(&c->arena, &c->advertise_client_urls),
                               .client_url_count = c->advertise_client_urls.count};
    struct errmsg why = {""};
    if (own.peer_urls == NULL || own.client_urls == NULL) return E_NOMEM;
    if (member_check_new(&own, &why) == 0) return 0;
    if (is_new) {
        errmsg_set(em,
                   "%s; correct it in --name, --initial-advertise-peer-urls or "
                   "--advertise-client-urls",
                   why.text);
        return E_CONFIG;
    }
    const struct bytes published = member_valid_text(&c->arena, own.name);
    if (published.data == NULL) return E_NOMEM;
    LOG(log, LOG_WARN, "upstream etcd cannot use this member's name or one of its URLs",
        LOGF_STR("error", why.text), LOGF_STR("published-name", (const char *)published.data),
        LOGF_STR("advice", "correct the setting, and a peer URL also with `etcd-ctl member "
                           "update`; bytes that are not UTF-8 are published as U+FFFD"));
    return 0;
}

int check_founders(struct config *c, struct errmsg *em)
{
    struct config_cluster all;
    if (strcmp(c->initial_cluster_state, "existing") == 0) return 0;
    int rc = config_cluster_parse(c->initial_cluster, "", &c->arena, &all, NULL);
    return rc < 0 ? 0 : config_cluster_check_new(&all, em);
}
