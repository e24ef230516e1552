/* Lineages among backups; see lineage.h.
 *
 * Two backups are of one lineage if they have the same IDs and branch, and none of these holds:
 * - The one with the higher index has a lower revision or term, or they differ in those at the same
 *   index.
 * - They have the same revision, but other keys or, at the same compacted revision, another hash. A
 *   manifest without unleased_keys may count one key more.
 * - The one with the lower index was taken later: by the uptime of one boot or, if it has no
 *   branch, by both time and sequence number.
 *
 * Within a lineage the index orders them, and the time breaks ties. */
#include "backup/lineage.h"

#include <stdlib.h>

/* A backup is compared with so many before it, which bounds the time for a large directory. */
enum { COMPARED_MAX = 1000 };

uint64_t backup_lineage_id(const struct backup_manifest *m)
{
    return m->lineage_id != 0 ? m->lineage_id : BACKUP_LINEAGE_INHERITED;
}

static bool same_ids(const struct backup_manifest *a, const struct backup_manifest *b)
{
    return a->cluster_id == b->cluster_id && backup_lineage_id(a) == backup_lineage_id(b);
}

bool backup_same_branch(const struct backup_manifest *a, const struct backup_manifest *b)
{
    return same_ids(a, b) && a->branch == b->branch;
}

static int compare(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

/* --- order ------------------------------------------------------------------------------------ */

bool backup_surely_before(const struct backup_manifest *a, const struct backup_manifest *b)
{
    if (a->sequence >= b->sequence) return false;
    return backup_same_boot(&a->taken, &b->taken) ? a->taken.uptime_ms <= b->taken.uptime_ms
                                                  : a->taken.time_ms <= b->taken.time_ms;
}

bool backup_came_before(const struct backup_entry *a, const struct backup_entry *b)
{
    const struct backup_manifest *x = &a->manifest;
    const struct backup_manifest *y = &b->manifest;
    int order = a->lineage == b->lineage ? compare(x->content.index, y->content.index) : 0;
    if (order == 0 && backup_same_boot(&x->taken, &y->taken))
        order = compare(x->taken.uptime_ms, y->taken.uptime_ms);
    return order != 0 ? order < 0 : x->sequence < y->sequence;
}

static int by_time(const void *a, const void *b)
{
    const struct backup_entry *x = a;
    const struct backup_entry *y = b;
    int order = compare(x->manifest.taken.time_ms, y->manifest.taken.time_ms);
    return order != 0 ? order : strcmp(x->name.text, y->name.text);
}

static int by_lineage(const void *a, const void *b)
{
    const struct backup_entry *x = a;
    const struct backup_entry *y = b;
    int order = compare((int64_t)x->lineage, (int64_t)y->lineage);
    if (order == 0) order = compare(x->manifest.content.index, y->manifest.content.index);
    return order != 0 ? order : by_time(a, b);
}

/* --- lineages --------------------------------------------------------------------------------- */

/* Up to 0.3.0, the count included the empty key that --bump-revision leaves. */
static bool has_keys_of(const struct backup_content *a, const struct backup_content *b)
{
    return a->keys == b->keys || (a->unleased_keys < 0 && a->keys - 1 == b->keys);
}

bool backup_leads_to(const struct backup_content *a, const struct backup_content *b)
{
    if (a->index > b->index || a->revision > b->revision || a->term > b->term) return false;
    if (a->revision < b->revision) return a->index < b->index;
    if (a->index == b->index && a->term != b->term) return false;
    if (!has_keys_of(a, b) && !has_keys_of(b, a)) return false;
    return a->compact_revision != b->compact_revision || a->hash == b->hash;
}

/* A run that sees the index fall records a new branch. It does not if it is of an earlier release,
 * or writes into another directory. */
static bool can_precede(const struct backup_manifest *a, const struct backup_manifest *b)
{
    if (!backup_leads_to(&a->content, &b->content)) return false;
    if (a->content.index == b->content.index) return true;
    if (backup_same_boot(&a->taken, &b->taken)) return a->taken.uptime_ms <= b->taken.uptime_ms;
    return !a->lacks_branch || !backup_surely_before(b, a);
}

/* Returns the lineage of the last entry before `at` with the same IDs and branch, or 0 if there is
 * none or a backup of that lineage contradicts the entry `at`. */
static size_t find_lineage(const struct backup_catalog *c, size_t at)
{
    const struct backup_manifest *m = &c->v[at].manifest;
    size_t lineage = 0;
    for (size_t i = at; i-- > 0 && at - i <= COMPARED_MAX;) {
        const struct backup_entry *e = &c->v[i];
        if (lineage == 0 && backup_same_branch(&e->manifest, m)) lineage = e->lineage;
        if (lineage == 0 || e->lineage != lineage) continue;
        if (!can_precede(&e->manifest, m) && !can_precede(m, &e->manifest)) return 0;
    }
    return lineage;
}

void backup_lineage_sort(struct backup_catalog *c)
{
    c->lineage_count = 0;
    if (c->count == 0) return;
    qsort(c->v, c->count, sizeof *c->v, by_time);
    for (size_t i = 0; i < c->count; i++) {
        const bool described = c->v[i].state != BACKUP_UNDESCRIBED;
        c->v[i].lineage = described ? find_lineage(c, i) : 0;
        if (described && c->v[i].lineage == 0) c->v[i].lineage = ++c->lineage_count;
    }
    qsort(c->v, c->count, sizeof *c->v, by_lineage);
}

size_t backup_lineage_place(const struct backup_catalog *c, struct backup_manifest *m,
                            const struct backup_manifest **other)
{
    const struct backup_entry *last = NULL;
    m->branch = 0;
    *other = NULL;
    for (size_t i = 0; i < c->count; i++) {
        const struct backup_entry *e = &c->v[i];
        if (e->lineage == 0 || !same_ids(&e->manifest, m)) continue;
        if (last == NULL || backup_came_before(last, e)) last = e;
    }
    if (last == NULL) return 0;
    /* Lineages that share a branch would merge once their contradicting backups are deleted. */
    for (size_t i = 0; i < c->count; i++) {
        const struct backup_entry *e = &c->v[i];
        if (!backup_same_branch(&e->manifest, &last->manifest)) continue;
        if (e->lineage != last->lineage || !backup_leads_to(&e->manifest.content, &m->content))
            *other = &e->manifest;
    }
    const uint64_t unused = (uint64_t)m->taken.time_ms << 16 | (uint16_t)m->sequence;
    m->branch = *other == NULL ? last->manifest.branch : unused;
    return *other == NULL ? last->lineage : 0;
}
