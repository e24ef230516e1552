/* Parses --initial-cluster and derives the member and cluster IDs as upstream does. */
#include "config/cluster.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "membership/membership.h"
#include "raft/raft_types.h"

static struct member *find_name(const struct config_cluster *c, struct bytes name)
{
    for (size_t i = 0; i < c->count; i++) {
        if (bytes_eq(c->members[i].name, name)) return &c->members[i];
    }
    return NULL;
}

const struct member *config_cluster_named(const struct config_cluster *c, struct bytes name)
{
    return find_name(c, text_trim(name));
}

static int add_url(struct arena *a, struct member *m, struct bytes url)
{
    struct bytes *urls = arena_new(a, (m->peer_url_count + 1) * sizeof *urls);
    if (urls == NULL) return E_NOMEM;
    for (size_t i = 0; i < m->peer_url_count; i++)
        urls[i] = m->peer_urls[i];
    size_t at = m->peer_url_count++;
    for (; at > 0 && bytes_cmp(urls[at - 1], url) > 0; at--)
        urls[at] = urls[at - 1];
    urls[at] = url;
    m->peer_urls = urls;
    return 0;
}

static bool taken(const struct config_cluster *c, struct bytes url)
{
    for (size_t i = 0; i < c->count; i++) {
        for (size_t k = 0; k < c->members[i].peer_url_count; k++) {
            if (bytes_eq(c->members[i].peer_urls[k], url)) return true;
        }
    }
    return false;
}

/* One NAME=URL. */
static int take_pair(struct arena *a, struct config_cluster *c, const char *all, struct bytes pair,
                     struct errmsg *em)
{
    const uint8_t *equal = memchr(pair.data, '=', pair.len);
    size_t name_len = equal == NULL ? pair.len : (size_t)(equal - pair.data);
    size_t skip = equal == NULL ? pair.len : name_len + 1;
    struct bytes name = text_trim(bytes_of(pair.data, name_len));
    struct bytes url = bytes_of(pair.data + skip, pair.len - skip);
    int rc = url_list_clean(a, &url, 1, em);
    if (rc < 0) return rc;
    if (taken(c, url)) {
        errmsg_set(em, "initial cluster %s has duplicate url %.*s; give each member its own URL",
                   all, (int)url.len, (const char *)url.data);
        return E_CONFIG;
    }
    struct member *m = find_name(c, name);
    if (m == NULL) {
        if (c->count == RAFT_MEMBERS_MAX) {
            errmsg_set(em, "--initial-cluster names more than %d members", RAFT_MEMBERS_MAX);
            return E_CONFIG;
        }
        m = &c->members[c->count++];
        *m = (struct member){.name = name};
    }
    return add_url(a, m, url);
}

static int by_id(const void *a, const void *b)
{
    uint64_t x = ((const struct member *)a)->id;
    uint64_t y = ((const struct member *)b)->id;
    return (x > y) - (x < y);
}

static int set_ids(struct config_cluster *c, const char *token, const struct alloc *alloc,
                   struct errmsg *em)
{
    for (size_t i = 0; i < c->count; i++) {
        struct member *m = &c->members[i];
        m->id = member_id(m->peer_urls, m->peer_url_count, bytes_str(token), -1);
    }
    qsort(c->members, c->count, sizeof *c->members, by_id);
    const struct membership_content content = {.members = c->members, .member_count = c->count};
    struct membership *all = NULL;
    int rc = membership_new(alloc, &content, &all);
    if (rc < 0) {
        errmsg_set(em, "two members of --initial-cluster have the same ID: %s", err_text(rc));
        return E_CONFIG;
    }
    c->id = membership_cluster_id(all);
    membership_unref(all);
    return 0;
}

int config_cluster_parse(const char *text, const char *token, struct arena *arena,
                         struct config_cluster *out, struct errmsg *em)
{
    struct config_cluster c = {.members = arena_zero(arena, RAFT_MEMBERS_MAX * sizeof *c.members)};
    if (c.members == NULL) {
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    const char *all = text;
    int rc = 0;
    while (rc == 0) {
        size_t len = strcspn(text, ",");
        struct bytes pair = text_trim(bytes_of(text, len));
        if (pair.len > 0) rc = take_pair(arena, &c, all, pair, em);
        if (text[len] == '\0') break;
        text += len + 1;
    }
    if (rc == 0 && c.count == 0) {
        errmsg_set(em, "--initial-cluster names no member; it takes NAME=URL,...");
        return E_CONFIG;
    }
    if (rc == 0) rc = set_ids(&c, token, arena->alloc, em);
    if (rc == 0) *out = c;
    return rc;
}

int config_cluster_check_new(const struct config_cluster *c, struct errmsg *em)
{
    for (size_t i = 0; i < c->count; i++) {
        struct member m = c->members[i];
        m.name = BYTES_EMPTY; /* it is written as JSON, which replaces what is not UTF-8 */
        if (member_check_new(&m, em) == 0) continue;
        errmsg_advise(em, E_CONFIG, "correct it in --initial-cluster");
        return E_CONFIG;
    }
    return 0;
}
