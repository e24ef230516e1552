/* The rules for keeping backups; see retention.h. */
#include "backup/retention.h"

#include "backup/lineage.h"
#include "base/assert.h"

static bool is_baseline(const struct backup_entry *e)
{
    return e->state != BACKUP_UNDESCRIBED && !e->manifest.suspect;
}

const struct backup_manifest *backup_shrunk_since(const struct backup_catalog *c, size_t lineage,
                                                  const struct backup_manifest *m)
{
    const struct backup_entry *own = NULL;
    for (size_t i = 0; i < c->count; i++) {
        const struct backup_entry *e = &c->v[i];
        if (!is_baseline(e) || e->lineage != lineage) continue;
        if (own == NULL || backup_came_before(own, e)) own = e;
    }
    for (size_t i = c->count; i-- > 0;) {
        const struct backup_entry *e = &c->v[i];
        const bool counts = own == NULL || e == own ||
                            (e->manifest.cluster_id == m->cluster_id && backup_came_before(own, e));
        if (counts && is_baseline(e) && backup_has_shrunk(&e->manifest.content, &m->content))
            return &e->manifest;
    }
    return NULL;
}

bool backup_compares_unleased(const struct backup_content *before, const struct backup_content *now)
{
    return before->unleased_keys > 0 && now->unleased_keys >= 0;
}

bool backup_has_shrunk(const struct backup_content *before, const struct backup_content *now)
{
    if (now->revision < before->revision) return true;
    if (backup_compares_unleased(before, now))
        return now->unleased_keys <= before->unleased_keys / 2;
    return before->keys > 0 && now->keys <= before->keys / 2;
}

/* Another lineage's backup may have a higher number only because an earlier machine took it. */
static bool is_accepted(const struct backup_catalog *c, const struct backup_entry *suspect,
                        size_t lineage)
{
    for (size_t i = c->count; i-- > 0;) {
        const struct backup_entry *e = &c->v[i];
        if (!e->manifest.accepted || !backup_came_before(suspect, e)) continue;
        if (lineage == 0 || e->lineage == lineage ||
            backup_surely_before(&suspect->manifest, &e->manifest))
            return true;
    }
    return false;
}

const struct backup_entry *backup_unaccepted(const struct backup_catalog *c, size_t lineage)
{
    const struct backup_entry *last = NULL;
    for (size_t i = c->count; i-- > 0;) {
        const struct backup_entry *e = &c->v[i];
        if (lineage != 0 && e->lineage != lineage) continue;
        if (is_baseline(e) || (last != NULL && !backup_came_before(last, e))) continue;
        if (!is_accepted(c, e, lineage)) last = e;
    }
    return last;
}

static bool follows(const struct backup_entry *e, const struct backup_entry *suspect)
{
    return suspect == NULL || backup_came_before(suspect, e);
}

/* Within one boot of a machine, a clock that jumps ahead does not make backups old. */
static int64_t age_ms(const struct backup_moment *then, const struct backup_moment *now)
{
    const int64_t by_clock = now->time_ms - then->time_ms;
    const int64_t by_uptime = now->uptime_ms - then->uptime_ms;
    return backup_same_boot(then, now) && by_uptime < by_clock ? by_uptime : by_clock;
}

static bool is_good(const struct backup_entry *e)
{
    return e->state == BACKUP_PRESENT && !e->manifest.suspect;
}

size_t backup_retention_mark(struct backup_catalog *c, const struct backup_entry *newest,
                             struct backup_retention r)
{
    ASSERT(newest >= c->v);
    ASSERT(newest < c->v + c->count);
    const struct backup_entry *own = backup_unaccepted(c, newest->lineage);
    const struct backup_entry *any = backup_unaccepted(c, 0);
    const struct backup_moment *now = &newest->manifest.taken;
    int64_t newer_good = 1;
    size_t held = 0;
    if (!is_good(newest) || (r.count == 0 && r.age_ms == 0)) return 0;
    for (size_t i = c->count; i-- > 0;) {
        struct backup_entry *e = &c->v[i];
        if (e == newest || e->lineage != newest->lineage || e->state == BACKUP_CHANGED) continue;
        ASSERT(e->state != BACKUP_UNDESCRIBED); /* such an entry is of no lineage */
        const bool young = r.age_ms > 0 && age_ms(&e->manifest.taken, now) < r.age_ms;
        const bool due = newer_good >= r.count && !young;
        e->expired = due && follows(e, own) && follows(e, any);
        held += due && !e->expired;
        newer_good += is_good(e);
    }
    return held;
}
