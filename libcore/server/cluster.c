/* --initial-cluster: who the first members are, and what ids follow from that (disk-format.md 6). */
#include "server/server_int.h"

#include "base/err.h"
#include "config/cluster.h"

/* The own entry must be what this member advertises. */
static int check_own(const struct server *s, const struct member *own, struct arena *arena,
                     struct errmsg *em)
{
    const struct config *c = s->config;
    const struct config_list *mine = &c->initial_advertise_peer_urls;
    if (own == NULL) {
        errmsg_set(em, "couldn't find local name \"%s\" in the initial cluster configuration",
                   c->name);
        return E_CONFIG;
    }
    if (server__joins(c)) return 0; /* it has the URLs with which it was added */
    struct bytes *urls = arena_new(arena, mine->count * sizeof *urls);
    if (urls == NULL) return E_NOMEM;
    for (size_t i = 0; i < mine->count; i++)
        urls[i] = bytes_str(mine->items[i]);
    struct errmsg why = {""};
    const int rc = s->checking ? config_cluster_check_urls_offline(own, urls, mine->count, &why)
                               : config_cluster_await_urls(own, urls, mine->count, s->log, &why);
    if (s->checking && rc == E_AGAIN) {
        LOG(s->log, LOG_WARN,
            "--initial-cluster and --initial-advertise-peer-urls give this member different URLs; "
            "the start fails unless they resolve to the same addresses, which was not checked");
        return 0;
    }
    if (rc == 0) return 0;
    if (rc == E_AGAIN) {
        errmsg_set(em, "%s", why.text);
        return E_CONFIG;
    }
    /* A name that is repeated in --initial-cluster means one member with several URLs. */
    if (own->peer_url_count > mine->count) {
        errmsg_set(em,
                   "%s; the name \"%s\" appears %zu times in --initial-cluster: give each member "
                   "its own name, or advertise all of these URLs",
                   why.text, c->name, own->peer_url_count);
    } else {
        errmsg_set(em, "%s; give this member the same peer URLs in both flags", why.text);
    }
    return rc;
}

int server__first_cluster(const struct server *s, struct arena *arena, struct first_cluster *out,
                          struct errmsg *em)
{
    const struct config *c = s->config;
    struct config_cluster all;
    int rc = config_cluster_parse(c->initial_cluster, c->initial_cluster_token, arena, &all, em);
    if (rc < 0) {
        errmsg_prefix(em, "invalid value \"%s\" for flag -initial-cluster", c->initial_cluster);
        return rc;
    }
    const struct member *own = config_cluster_named(&all, bytes_str(c->name));
    rc = check_own(s, own, arena, em);
    if (rc < 0) return rc;
    *out = (struct first_cluster){
        .members = all.members, .count = all.count, .own_id = own->id, .cluster_id = all.id};
    return 0;
}
