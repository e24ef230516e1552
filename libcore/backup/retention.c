/* The rules for keeping backups; see retention.h. */
#include "backup/retention.h"

static bool is_baseline(const struct backup_entry *e)
{
    return e->state != BACKUP_UNDESCRIBED && !e->manifest.suspect;
}

const struct backup_manifest *backup_shrunk_since(const struct backup_catalog *c,
                                                  const struct backup_manifest *m)
{
    const struct backup_manifest *larger = NULL;
    bool cluster_seen = false;
    for (size_t i = c->count; i-- > 0;) {
        const struct backup_manifest *before = &c->v[i].manifest;
        if (!is_baseline(&c->v[i])) continue;
        const bool shrunk = backup_has_shrunk(&before->content, &m->content);
        if (!cluster_seen && backup_same_history(before, m)) return shrunk ? before : NULL;
        cluster_seen |= before->cluster_id == m->cluster_id;
        if (shrunk && larger == NULL) larger = before;
    }
    return larger;
}

bool backup_has_shrunk(const struct backup_content *before, const struct backup_content *now)
{
    return now->revision < before->revision || (before->keys > 0 && now->keys <= before->keys / 2);
}

static uint64_t history_of(const struct backup_manifest *m)
{
    return m->history_id != 0 ? m->history_id : BACKUP_HISTORY_INHERITED;
}

bool backup_same_history(const struct backup_manifest *a, const struct backup_manifest *b)
{
    return a->cluster_id == b->cluster_id && history_of(a) == history_of(b);
}

/* Within one boot of a machine, a clock that jumps ahead does not make backups old. */
static int64_t age_ms(const struct backup_moment *then, const struct backup_moment *now)
{
    const int64_t by_clock = now->time_ms - then->time_ms;
    const int64_t by_uptime = now->uptime_ms - then->uptime_ms;
    bool same_boot = now->boot_id[0] != '\0' && strcmp(now->boot_id, then->boot_id) == 0;
    return same_boot && by_uptime < by_clock ? by_uptime : by_clock;
}

static bool is_good(const struct backup_entry *e)
{
    return e->state == BACKUP_PRESENT && !e->manifest.suspect;
}

void backup_retention_mark(struct backup_catalog *c, const struct backup_manifest *newest,
                           struct backup_retention r)
{
    size_t at = c->count;
    while (at > 0 && strcmp(c->v[at - 1].manifest.file, newest->file) != 0)
        at--;
    if (at == 0 || !is_good(&c->v[at - 1]) || (r.count == 0 && r.age_ms == 0)) return;
    int64_t newer_good = 1;
    for (size_t i = at - 1; i-- > 0;) {
        struct backup_entry *e = &c->v[i];
        bool ours = e->state == BACKUP_PRESENT || e->state == BACKUP_MISSING;
        if (!ours || !backup_same_history(&e->manifest, newest)) continue;
        bool young = r.age_ms > 0 && age_ms(&e->manifest.taken, &newest->taken) < r.age_ms;
        e->expired = newer_good >= r.count && !young;
        newer_good += is_good(e);
    }
}
